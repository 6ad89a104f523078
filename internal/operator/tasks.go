package operator

import (
	"context"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/operator/placement"
	"github.com/moldau-broker/moldau/internal/units"
	"github.com/moldau-broker/moldau/protocol/config"
)

// PlanMoves returns the moves for a goal, with notes about what will slow them down or hinder them.
func (s *State) PlanMoves(goal placement.Goal) Plan {
	var plan Plan
	goal.BalanceBytes = goal.BalanceBytes && !s.hasMoved
	plan.Moves, plan.Refused = placement.Plan(s.Cluster, goal)
	slices.SortStableFunc(plan.Refused, s.userTopicsFirst)
	if len(s.Moving) > 0 {
		plan.notef("a reassignment of %s is already in progress; the plan waits for it to complete", units.Count(len(s.Moving), "partition"))
	}
	for _, b := range s.Brokers {
		switch {
		case !goal.Balance || slices.Contains(goal.Leave, b.ID):
		case !b.Up:
			plan.notef("broker %d is down, so it gets no replicas, and its partitions are not balanced", b.ID)
		case b.Cordoned:
			plan.notef("broker %d is cordoned, so it gets no replicas, and its partitions are not balanced; deleting its %s undoes that", b.ID, config.CordonedLogDirs)
		}
	}
	s.noteOtherThrottles(&plan)
	return plan
}

// Balance evens out racks, replicas, bytes and leaders, and then the disks of each broker.
func Balance() Task {
	return func(s *State) (Plan, error) {
		plan := s.PlanMoves(placement.Goal{Balance: true, BalanceBytes: true})
		s.planElections(&plan)
		s.planDisks(&plan)
		return plan, nil
	}
}

// planElections lets the preferred leaders of the partitions that do not move lead, too. After its restart, a broker
// leads nothing until the controller's next check.
func (s *State) planElections(plan *Plan) {
	moves := map[client.TopicPartition]bool{}
	for _, m := range plan.Moves {
		moves[partitionOf(m)] = true
	}
	var partitions []client.TopicPartition
	for _, p := range s.Partitions {
		name, first := client.TopicPartition{Topic: p.Topic, Partition: p.Number}, p.Replicas[0]
		if !moves[name] && !p.Moving && p.Leader != first && slices.Contains(p.ISR, first) && s.broker(first).Up {
			partitions = append(partitions, name)
		}
	}
	if len(partitions) > 0 {
		plan.After = append(plan.After, Step{"elect the preferred leader of each partition", func(ctx context.Context, o *Operator) error {
			return o.Client.ElectPreferredLeaders(ctx, partitions)
		}})
	}
}

// SetReplication gives each partition of a topic a number of replicas, at least 1.
func SetReplication(topic string, factor int, ignoreRacks bool) Task {
	return func(s *State) (Plan, error) {
		if err := s.checkTopicsExist(topic); err != nil {
			return Plan{}, err
		}
		return s.PlanMoves(placement.Goal{Factors: map[string]int{topic: factor}, IgnoreRacks: ignoreRacks}), nil
	}
}

// Departure says which nodes give their replicas away.
type Departure struct {
	Nodes []int32
	// Successors take the replicas and votes of the nodes. Without any, all other nodes share them.
	Successors  []int32
	IgnoreRacks bool // See placement.Goal.
	// MayBeGone lets Remove go on if it finds none of the nodes, so that a job can repeat it.
	MayBeGone bool
}

// Drain cordons brokers, and moves all their replicas away.
func Drain(d Departure) Task {
	return func(s *State) (Plan, error) {
		if err := s.checkNodesExist(d.Nodes...); err != nil {
			return Plan{}, err
		}
		return s.planDrain(d)
	}
}

func (s *State) planDrain(d Departure) (Plan, error) {
	for _, id := range d.Successors {
		if b := s.broker(id); !b.Up || b.Cordoned || slices.Contains(d.Nodes, id) {
			return Plan{}, fmt.Errorf("node %d cannot take replicas: it must be another broker that is up and not cordoned", id)
		}
	}
	plan := s.PlanMoves(placement.Goal{Leave: d.Nodes, Successors: d.Successors, IgnoreRacks: d.IgnoreRacks})
	for _, id := range d.Nodes {
		b := s.broker(id)
		if !b.Up {
			continue
		}
		if _, canCordon := s.nodes[id].settings[config.CordonedLogDirs]; !canCordon {
			plan.notef("broker %d cannot be cordoned, so new topics may get replicas there", id)
		} else if !b.Cordoned {
			plan.Before = append(plan.Before, cordonStep(id))
		}
		if len(s.nodes[id].disks.Replicas) > 0 {
			plan.After = append(plan.After, awaitEmptyStep(id))
		}
	}
	return plan, nil
}

func cordonStep(id int32) Step {
	return Step{fmt.Sprintf("cordon broker %d, so that it gets no new replicas", id), func(ctx context.Context, o *Operator) error {
		err := o.Client.ChangeSettings(ctx, client.SettingChanges{client.BrokerResource(id): {config.CordonedLogDirs: new("*")}})
		if err != nil && ignore(err, kerr.InvalidConfig) == nil { // metadata.version is below 4.3.
			o.OnEvent(fmt.Sprintf("broker %d cannot be cordoned, so new topics may get replicas there: %v", id, err))
			return nil
		}
		return err
	}}
}

// awaitEmptyStep asks the broker itself, because the metadata leaves out the topics that the user may not describe.
func awaitEmptyStep(id int32) Step {
	return Step{fmt.Sprintf("check that broker %d is empty", id), func(ctx context.Context, o *Operator) error {
		disks, failures := o.Client.DescribeDisks(ctx, []int32{id}, nil)
		for p := range disks[id].Replicas {
			return fmt.Errorf("it still has %s; check that you may describe all topics, and run the command again", p)
		}
		return failures[id]
	}}
}

// Remove drains nodes and removes them from the voters. Spare controllers take their votes. It unregisters
// the nodes that are stopped; a node that runs would register again.
func Remove(d Departure) Task {
	return func(s *State) (Plan, error) {
		// One known node is enough, because an interrupted run may have unregistered the others.
		isKnown := func(id int32) bool {
			return s.checkNodesExist(id) == nil || slices.Contains(s.quorum.newestFirst(), id)
		}
		if err := s.checkNodesExist(d.Nodes...); err != nil && !d.MayBeGone && len(s.taken) == 0 && !slices.ContainsFunc(d.Nodes, isKnown) {
			return Plan{}, fmt.Errorf("%w; to unregister a stopped controller that has no vote, use `moldau cluster remove --stopped`", err)
		}
		plan, err := s.planDrain(d)
		if err != nil {
			return plan, err
		}
		leaves := func(m member) bool { return slices.Contains(d.Nodes, m.id) }
		leaving := slices.DeleteFunc(slices.Clone(s.quorum.voters), func(m member) bool { return !leaves(m) })
		if i := slices.IndexFunc(s.quorum.voters, func(v member) bool { return !s.canVote(v) }); len(leaving) > 0 && s.quorum.isStatic && i >= 0 {
			plan.notef("only the replicas move: fixed voters can change only while all of them run, and node %d does not; "+
				"start an empty node with its id and address, and run the command again", s.quorum.voters[i].id)
			return plan, nil
		}
		var add []member
		if len(leaving) > 0 {
			spares, staying := slices.DeleteFunc(s.spareControllers(), leaves), len(s.quorum.voters)-len(leaving)
			slices.SortStableFunc(spares, func(a, b member) int {
				return toInt(slices.Contains(d.Successors, b.id)) - toInt(slices.Contains(d.Successors, a.id))
			})
			wanted := oddFloor(min(len(s.quorum.voters), staying+len(spares)))
			add = spares[:min(len(spares), max(0, wanted-staying))]
			if left := staying + len(add); left > 0 && left < 3 && len(s.quorum.voters) >= 3 {
				plan.notef("the quorum will have only %s, so losing a voter stops all elections", units.Count(left, "voter"))
			}
		}
		steps, err := s.changeVoters(&plan, add, leaving)
		plan.After = append(plan.After, steps...)
		for _, id := range d.Nodes {
			// A broker that has just stopped still seems to follow the log. Once unregistered, it looks like a controller.
			isStopped := s.isFencedBroker(id) || s.taken[unregisterStep(id).text]
			if s.nodes[id].isLive || slices.Contains(s.quorum.newestFirst(), id) && !isStopped {
				plan.notef("node %d is still running; when this command finishes, stop the node and run the command again to unregister it", id)
			} else {
				plan.After = append(plan.After, unregisterStep(id))
			}
		}
		return plan, err
	}
}

func (s *State) isFencedBroker(id int32) bool {
	n, ok := s.nodes[id]
	return ok && !n.isLive
}

func unregisterStep(id int32) Step {
	return Step{fmt.Sprintf("unregister node %d", id), func(ctx context.Context, o *Operator) error {
		if err := ignore(o.Client.UnregisterBroker(ctx, id), kerr.BrokerIDNotRegistered); err != nil {
			return err
		}
		// Before Kafka 4.4, the registration of a controller cannot be removed.
		if err := o.Client.UnregisterController(ctx, id); !client.IsUnsupportedAPIError(err) {
			return ignore(err, kerr.ControllerIDNotRegistered, kerr.UnsupportedVersion)
		}
		return nil
	}}
}

// ReplaceDisk gives its vote back to a node that runs with a new, empty data directory. The node copies
// its replicas by itself.
func ReplaceDisk(id int32) Task {
	return func(s *State) (plan Plan, err error) {
		if err := s.checkNodesExist(id); err != nil {
			return plan, err
		}
		plan.IgnoresMoves = true // Moves can take hours, and the quorum lacks a vote meanwhile.
		now, isObserver := s.quorum.observer(id)
		if !s.broker(id).Up && !slices.Contains(s.quorum.newestFirst(), id) {
			return plan, fmt.Errorf("node %d is down; start it with an empty data directory, or name another node with --with", id)
		}
		i := slices.IndexFunc(s.quorum.voters, func(v member) bool { return v.id == id })
		isController := len(s.controllerListeners(id)) > 0
		switch {
		case s.quorum.isStatic || !isObserver || i >= 0 && s.quorum.voters[i].directory == now.directory:
		case i >= 0 && s.quorum.voters[i].follows:
			return plan, fmt.Errorf("two nodes run with node.id=%d, and the one that votes has not lost its disk; stop one of the two, or give it another id", id)
		case i >= 0 && !isController:
			return plan, fmt.Errorf("no broker reports the address of controller %d; use remove-controller and add-controller of kafka-metadata-quorum", id)
		case i >= 0:
			plan.After = []Step{removeVoterStep(s.quorum.voters[i]), s.addVoterStep(now)}
		case isController && len(s.quorum.voters)%2 == 0: // The last run has ended between the two steps.
			plan.After = []Step{s.addVoterStep(now)}
		}
		behind := 0
		for _, p := range s.Partitions {
			behind += toInt(slices.Contains(p.Replicas, id) && !slices.Contains(p.ISR, id))
		}
		if behind > 0 {
			plan.notef("broker %d is still copying %s; `moldau cluster status` succeeds when it is done", id, units.Count(behind, "partition"))
		}
		return plan, nil
	}
}
