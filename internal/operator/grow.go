package operator

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/operator/placement"
	"github.com/moldau-broker/moldau/internal/units"
	"github.com/moldau-broker/moldau/protocol/config"
)

// Growth says what a cluster becomes after it has got more nodes.
type Growth struct {
	// Replicas is the lowest replication factor afterwards, at least 2.
	Replicas int
	// Voters is the lowest number of voters afterwards. With 0, it is the highest odd number that the
	// controllers allow, up to five.
	Voters int
	// Topics get more replicas, as the internal topics always do. Without any, all topics do.
	Topics []string
}

// defaultMaxVoters survive two failures. More voters make each change of the metadata slower.
const defaultMaxVoters = 5

// minISR lets producers go on while one replica is away.
func (g Growth) minISR() int { return min(config.SafeMinISR, g.Replicas-1) }

// Grow makes use of new nodes: it adds voters, raises replication factors, balances the replicas, and at
// last raises min.insync.replicas.
func Grow(g Growth) Task {
	return func(s *State) (Plan, error) {
		if err := cmp.Or(s.checkTopicsExist(g.Topics...), s.checkReachable(g.Replicas)); err != nil {
			return Plan{}, err
		}
		goal := placement.Goal{Balance: true, BalanceBytes: true, Factors: map[string]int{}}
		for _, p := range s.Partitions {
			if len(g.Topics) == 0 || s.internal[p.Topic] || slices.Contains(g.Topics, p.Topic) {
				goal.Factors[p.Topic] = max(goal.Factors[p.Topic], g.Replicas, len(p.Replicas))
			}
		}
		plan := s.PlanMoves(goal)
		if err := s.planMoreVoters(&plan, g.Voters); err != nil {
			return plan, err
		}
		s.planMinISR(&plan, g, slices.Sorted(maps.Keys(goal.Factors)))
		for _, b := range s.Brokers {
			for _, name := range config.ReplicationFactors {
				if n, err := strconv.Atoi(s.nodes[b.ID].settings[name].Value); err == nil && n < min(g.Replicas, config.SafeReplicas) {
					plan.notef("broker %d has %s=%d, so it creates topics with too few replicas; raise it in the settings file", b.ID, name, n)
				}
			}
		}
		return plan, nil
	}
}

// checkReachable returns an error unless enough brokers are up, at addresses where they reach each other.
func (s *State) checkReachable(brokers int) error {
	var local, remote []int32
	for _, b := range s.Brokers {
		switch host := s.nodes[b.ID].host; {
		case !b.Up || b.Cordoned:
		case strings.EqualFold(host, "localhost") || net.ParseIP(host).IsLoopback():
			local = append(local, b.ID)
		default:
			remote = append(remote, b.ID)
		}
	}
	switch up := len(local) + len(remote); {
	case up < brokers:
		return fmt.Errorf("%d replicas need %[1]d brokers, and only %d are up and not cordoned; start the new nodes first (docs/guide/scaling.md)", brokers, up)
	case len(local) > 0 && len(remote) > 0:
		return fmt.Errorf("broker %d advertises %s, where broker %d may not reach it; correct its advertised.listeners", local[0], s.nodes[local[0]].host, remote[0])
	}
	return nil
}

func (s *State) planMoreVoters(plan *Plan, wanted int) error {
	have, spares := len(s.quorum.voters), s.spareControllers()
	if wanted > have+len(spares) {
		return fmt.Errorf("the cluster has %s, and only %s running with process.roles=broker,controller", units.Count(have, "voter"), units.Count(len(spares), "other node"))
	}
	wanted = cmp.Or(wanted, oddFloor(min(have+len(spares), defaultMaxVoters)))
	if have > 0 && max(have, wanted) < 3 {
		plan.notef("the quorum will have only %s, so losing a voter stops all elections; three nodes must run with process.roles=broker,controller", units.Count(max(have, wanted), "voter"))
	}
	// Take the racks in turn, so that the loss of one rack leaves a majority.
	var add []member
	for len(spares) > 0 && have+len(add) < wanted {
		inRack := map[string]int{}
		for _, v := range slices.Concat(s.quorum.voters, add) {
			inRack[s.broker(v.id).Rack]++
		}
		slices.SortStableFunc(spares, func(a, b member) int { return inRack[s.broker(a.id).Rack] - inRack[s.broker(b.id).Rack] })
		add, spares = append(add, spares[0]), spares[1:]
	}
	steps, err := s.changeVoters(plan, add, nil)
	plan.Before = append(plan.Before, steps...)
	return err
}

// planMinISR raises min.insync.replicas of the topics after the moves.
func (s *State) planMinISR(plan *Plan, g Growth, topics []string) {
	wanted := g.minISR()
	var raise []string
	for _, topic := range topics {
		now, isNamed := s.minISR(topic), s.internal[topic] || len(g.Topics) > 0
		switch {
		case now >= wanted:
		case isNamed:
			raise = append(raise, topic)
		case s.settings[client.TopicResource(topic)][config.MinInsyncReplicas].IsOwn:
			plan.notef("topic %s sets min.insync.replicas=%d itself, which is not changed; to raise it, run this command with --topic %[1]s", topic, now)
		}
	}
	if len(raise) > 0 {
		plan.After = append(plan.After, minISRStep(wanted, strings.Join(raise, ", "), topicResources(raise)...))
	}
	if len(g.Topics) == 0 && slices.ContainsFunc(s.Brokers, func(b placement.Broker) bool {
		n, err := strconv.Atoi(s.nodes[b.ID].settings[config.MinInsyncReplicas].Value)
		return err == nil && n < wanted
	}) {
		plan.After = append(plan.After, minISRStep(wanted, "the cluster", client.AllBrokers))
	}
}

func minISRStep(n int, owner string, resources ...client.Resource) Step {
	return Step{fmt.Sprintf("set min.insync.replicas=%d for %s", n, owner), func(ctx context.Context, o *Operator) error {
		changes := client.SettingChanges{}
		for _, r := range resources {
			changes.Add(r, config.MinInsyncReplicas, new(strconv.Itoa(n)))
		}
		return o.Client.ChangeSettings(ctx, changes)
	}}
}

func topicResources(topics []string) (resources []client.Resource) {
	for _, topic := range topics {
		resources = append(resources, client.TopicResource(topic))
	}
	return resources
}
