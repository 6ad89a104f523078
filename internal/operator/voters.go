package operator

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/protocol/config"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// quorum is the metadata quorum as its leader sees it.
type quorum struct {
	voters, observers []member // Sorted by id.
	isStatic          bool     // kraft.version is 0.
}

// member is a node that copies the metadata log.
type member struct {
	id        int32
	directory kafkaid.ID
	end       int64 // Of its log.
	isLeader  bool
	follows   bool // It has fetched a moment ago.
}

const maxFetchAgeMs = int64(client.MaxFetchAge / time.Millisecond)

func newQuorum(q *kmsg.DescribeQuorumResponseTopicPartition) quorum {
	var now int64 // The leader reports its current time as its own last fetch.
	for _, r := range slices.Concat(q.CurrentVoters, q.Observers) {
		now = max(now, r.LastFetchTimestamp)
	}
	newest := map[int32]int64{}
	for _, r := range q.Observers {
		newest[r.ReplicaID] = max(newest[r.ReplicaID], r.LastFetchTimestamp)
	}
	convert := func(replicas []kmsg.DescribeQuorumResponseTopicPartitionReplicaState) (members []member) {
		for _, r := range replicas {
			members = append(members, member{r.ReplicaID, r.ReplicaDirectoryID, r.LogEndOffset, r.ReplicaID == q.LeaderID, now-r.LastFetchTimestamp <= maxFetchAgeMs})
		}
		slices.SortFunc(members, func(a, b member) int { return cmp.Compare(a.id, b.id) })
		return members
	}
	// The leader also lists the earlier disks of a node. One that was replaced a moment ago seems to follow.
	observers := slices.DeleteFunc(slices.Clone(q.Observers), func(r kmsg.DescribeQuorumResponseTopicPartitionReplicaState) bool {
		return r.LastFetchTimestamp < newest[r.ReplicaID]
	})
	return quorum{convert(q.CurrentVoters), convert(observers), client.HasStaticVoters(q)}
}

func (q quorum) isVoter(id int32) bool {
	return slices.ContainsFunc(q.voters, func(v member) bool { return v.id == id })
}

// observer returns the node with this id if it follows the log without a vote.
func (q quorum) observer(id int32) (member, bool) {
	i := slices.IndexFunc(q.observers, func(o member) bool { return o.id == id && o.follows })
	if i < 0 {
		return member{}, false
	}
	return q.observers[i], true
}

// newestFirst returns the nodes that follow the log, those with the longest log first.
func (q quorum) newestFirst() (ids []int32) {
	members := slices.Concat(q.voters, q.observers)
	slices.SortStableFunc(members, func(a, b member) int { return cmp.Or(cmp.Compare(b.end, a.end), toInt(b.isLeader)-toInt(a.isLeader)) })
	for _, m := range members {
		if m.follows {
			ids = append(ids, m.id)
		}
	}
	return ids
}

// canVote reports whether a voter would take part in an election now.
func (s *State) canVote(v member) bool {
	n := s.nodes[v.id]
	return v.follows && (!n.isLive || n.settings != nil)
}

// hasMajority reports whether enough of some voters would vote without the nodes that are away.
func (s *State) hasMajority(voters []member, away ...int32) bool {
	votes := 0
	for _, v := range voters {
		votes += toInt(s.canVote(v) && !slices.Contains(away, v.id))
	}
	return votes > len(voters)/2
}

// spareControllers returns the observers that can become voters. A node that is only a controller is not
// among them, because no broker tells its address.
func (s *State) spareControllers() (spares []member) {
	for _, o := range s.quorum.observers {
		if o.follows && !s.quorum.isVoter(o.id) && len(s.controllerListeners(o.id)) > 0 && !s.broker(o.id).Cordoned {
			spares = append(spares, o)
		}
	}
	return slices.CompactFunc(spares, func(a, b member) bool { return a.id == b.id })
}

// controllerListeners returns the addresses at which the other voters reach a node. It returns nothing
// if the node is no controller.
func (s *State) controllerListeners(id int32) (listeners []kmsg.AddRaftVoterRequestListener) {
	n := s.nodes[id]
	list := func(name string) []string { return config.SplitList(n.settings[name].Value) }
	if !slices.Contains(list("process.roles"), "controller") {
		return nil
	}
	for _, wanted := range list("controller.listener.names") {
		for _, text := range slices.Concat(list("advertised.listeners"), list("listeners")) {
			name, address, _ := strings.Cut(text, "://")
			host, portText, _ := net.SplitHostPort(address)
			port, err := strconv.ParseUint(portText, 10, 16)
			if err != nil || !strings.EqualFold(name, wanted) {
				continue
			}
			if host == "" || net.ParseIP(host).IsUnspecified() {
				host = n.host
			}
			listeners = append(listeners, kmsg.AddRaftVoterRequestListener{Name: strings.ToUpper(name), Host: host, Port: uint16(port)})
			break
		}
	}
	return listeners
}

// oddFloor returns the largest odd number up to n, or 1. An even number of voters survives no more failures.
func oddFloor(n int) int { return max(1, n-(n+1)%2) }

// changeVoters returns the steps that add and remove voters, or an error if the quorum would lose its
// majority on the way.
//
// It adds a voter before it removes one, and then takes turns. So the number of voters is never more
// than one above the odd number that it began with, and a second run can tell that number.
func (s *State) changeVoters(plan *Plan, add, remove []member) (steps []Step, _ error) {
	if len(add)+len(remove) > 0 && s.quorum.isStatic {
		plan.Before = append(plan.Before, Step{"raise kraft.version to 1, which cannot be undone", func(ctx context.Context, o *Operator) error {
			return o.Client.AllowVoterChanges(ctx, false)
		}})
		plan.notef("afterwards, replace controller.quorum.voters by controller.quorum.bootstrap.servers in the settings of all nodes")
	}
	// Silent voters go first. The leader goes last, so that there is only one election.
	rank := func(v member) int { return toInt(s.canVote(v)) + toInt(v.isLeader) }
	slices.SortStableFunc(remove, func(a, b member) int { return rank(a) - rank(b) })
	for voters := slices.Clone(s.quorum.voters); len(add)+len(remove) > 0; {
		if len(add) > 0 && (len(voters)%2 == 1 || len(remove) == 0) {
			steps = append(steps, s.addVoterStep(add[0]))
			voters, add = append(voters, add[0]), add[1:]
		} else {
			steps = append(steps, removeVoterStep(remove[0]))
			voters, remove = slices.DeleteFunc(voters, func(v member) bool { return v == remove[0] }), remove[1:]
		}
		if !s.hasMajority(voters) {
			return nil, fmt.Errorf("cannot %s, because no majority of the voters would run afterwards; first start the unreachable voters, or another controller",
				steps[len(steps)-1])
		}
	}
	return steps, nil
}

func (s *State) addVoterStep(m member) Step {
	voter := client.Voter{ID: m.id, DirectoryID: m.directory, Listeners: s.controllerListeners(m.id)}
	address := net.JoinHostPort(voter.Listeners[0].Host, strconv.Itoa(int(voter.Listeners[0].Port)))
	return Step{fmt.Sprintf("make node %d at %s a voter", m.id, address), func(ctx context.Context, o *Operator) error {
		return ignore(o.Client.AddVoter(ctx, voter), kerr.DuplicateVoter)
	}}
}

func removeVoterStep(m member) Step {
	return Step{fmt.Sprintf("remove node %d from the voters", m.id), func(ctx context.Context, o *Operator) error {
		return ignore(o.Client.RemoveVoter(ctx, m.id, m.directory), kerr.VoterNotFound)
	}}
}

// ignore returns nil for the errors which mean that a step is done already, or not needed.
func ignore(err error, harmless ...error) error {
	if slices.ContainsFunc(harmless, func(h error) bool { return errors.Is(err, h) }) {
		return nil
	}
	return err
}

func toInt(b bool) int {
	if b {
		return 1
	}
	return 0
}
