package zookeeper

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"
)

const (
	// settleTime is how long a broker without data waits before it founds a cluster. Running brokers
	// need a second to write the roster into a ZooKeeper that has come back empty.
	settleTime = 3 * time.Second
	// sessionTimeout is how long ZooKeeper keeps the presence of a killed broker.
	sessionTimeout = 6 * time.Second
	// firstGeneratedID is the id that Kafka gave to the first broker without broker.id.
	firstGeneratedID = 1001
	noID             = -1
)

// roster lists the brokers of a cluster. ZooKeeper has the one that counts, and each broker has a copy.
type roster struct {
	Cluster string           `json:"cluster"` // Empty if there is no roster.
	Brokers map[int32]member `json:"brokers"`
}

// member is a broker in the roster.
type member struct {
	Token string `json:"token"` // Random. It belongs to the data directory.
	// Name is the HOST:PORT under which the quorum knows the broker's controller listener. It never changes,
	// because a quorum whose voters have all moved cannot elect the leader that would record that.
	Name    string `json:"name"`
	Address string `json:"address"` // Where that listener is now.
}

func (r roster) equal(other roster) bool {
	return r.Cluster == other.Cluster && maps.Equal(r.Brokers, other.Brokers)
}

// presence describes a broker whose process runs.
type presence struct {
	Token   string `json:"token"`
	ID      int32  `json:"id"`      // noID until the broker has one.
	Cluster string `json:"cluster"` // Empty while the broker has no data and has chosen no cluster.
	Address string `json:"address"`
	// Endpoint lists PROTOCOL://HOST:PORT of each client listener, for FindBrokers. The inter-broker listener is the first.
	Endpoint string `json:"endpoint"`

	answers bool // Its controller listener accepts connections.
}

// situation is all that a broker knows when it decides.
type situation struct {
	self       presence
	name       string // See member.Name.
	others     []presence
	stored     roster // From ZooKeeper.
	remembered roster // From the data directory.
	waited     time.Duration
	running    bool   // The broker serves its cluster.
	newCluster string // The id that a new cluster would get.
}

// decision says what a broker does. Unless it waits, it first replaces the stored roster, on the condition
// that no other broker has changed it meanwhile.
type decision struct {
	wait   string // Why the broker waits. The other fields are then empty.
	roster roster
	id     int32
	found  bool // The broker founds the cluster, as its only voter.
}

// A refusal means that this broker must not start.
type refusal string

func (r refusal) Error() string { return string(r) }

// decide is a pure function. Its rules:
//
//   - A broker with data starts only in the cluster of that data.
//   - Anybody may write to ZooKeeper. So a running broker replaces the roster of a cluster of which no broker is present.
//   - A broker without data joins the cluster of the roster, as soon as a broker of that cluster answers.
//   - It founds a cluster only if none is known, or if all brokers of the known one are here and have no data.
func decide(s situation) (decision, error) {
	if s.running && s.stored.Cluster != s.self.Cluster && !s.isStoredClusterPresent() {
		s.stored = roster{}
	}
	r := s.knownRoster()
	if own := s.self.Cluster; own != "" && own != r.Cluster {
		return decision{}, refusal(fmt.Sprintf("there are two clusters: this broker has the data of cluster %s, but ZooKeeper names cluster %s "+
			"with the brokers %v. No data was changed. To keep this broker's data, stop all brokers, move away the data directories of those of %[2]s, "+
			"replace ZooKeeper by an empty one, and start this broker first. To keep the other cluster, move this broker's data directory away",
			own, r.Cluster, r.ids()))
	}
	id := s.self.ID
	for known, m := range r.Brokers {
		if id == noID && m.Token == s.self.Token { // The last start ended before it could store the id.
			id = known
		}
	}
	holder, listed := r.Brokers[id]
	if listed && slices.ContainsFunc(s.others, func(p presence) bool { return p.Token == holder.Token }) {
		if s.waited < 3*sessionTimeout { // The holder may have been killed just now.
			return decision{wait: fmt.Sprintf("another broker has broker.id %d", id)}, nil
		}
		return decision{}, refusal(fmt.Sprintf("the broker at %s has broker.id %d, too; give each broker its own id, or none", holder.Address, id))
	}
	d := decision{roster: r}
	switch {
	case s.self.Cluster != "":
	case r.Cluster != "" && slices.ContainsFunc(s.others, func(p presence) bool { return p.Cluster == r.Cluster && p.answers }):
	// Only a listed broker may start again from nothing. To any other, a founder that has not formatted yet looks the same.
	case r.Cluster != "" && !(listed && s.haveAllLostData(r, id)):
		return decision{wait: fmt.Sprintf("this broker has no data, and no broker of cluster %s responds: start one of "+
			"%v. If their data is gone, replace ZooKeeper by an empty one, and remove the file %s from the data directory", r.Cluster, r.ids(), stateFile)}, nil
	case s.waited < settleTime:
		return decision{wait: "other brokers may have data"}, nil
	default:
		d.found, d.roster = true, roster{s.newCluster, map[int32]member{}}
	}
	if d.id = id; id == noID {
		d.id = s.unusedID(r)
	}
	d.roster.Brokers[d.id] = member{s.self.Token, s.name, s.self.Address}
	return d, nil
}

// knownRoster returns a copy of the stored roster, with what ZooKeeper has forgotten.
func (s situation) knownRoster() roster {
	r := roster{cmp.Or(s.stored.Cluster, s.self.Cluster, s.remembered.Cluster), map[int32]member{}}
	if r.Cluster == s.remembered.Cluster {
		maps.Copy(r.Brokers, s.remembered.Brokers)
	}
	maps.Copy(r.Brokers, s.stored.Brokers)
	return r
}

func (s situation) isStoredClusterPresent() bool {
	return slices.ContainsFunc(s.others, func(p presence) bool {
		isFounding := p.Cluster == "" && slices.ContainsFunc(s.stored.ids(), func(id int32) bool { return s.stored.Brokers[id].Token == p.Token })
		return isFounding || p.Cluster != "" && p.Cluster == s.stored.Cluster
	})
}

func (s situation) haveAllLostData(r roster, self int32) bool {
	for id := range r.Brokers {
		if id != self && !slices.ContainsFunc(s.others, func(p presence) bool { return p.ID == id && p.Cluster == "" }) {
			return false
		}
	}
	return !slices.ContainsFunc(s.others, func(p presence) bool { return p.Cluster != "" })
}

// unusedID never returns the id of a stopped broker, because the cluster would give up that broker's records.
func (s situation) unusedID(r roster) int32 {
	id := slices.Max(append(r.ids(), firstGeneratedID-1))
	for _, p := range s.others {
		id = max(id, p.ID)
	}
	return id + 1
}

func (r roster) ids() []int32 { return slices.Sorted(maps.Keys(r.Brokers)) }
