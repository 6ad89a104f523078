// Package nodestate lets a client ask a node which of its work fails: syncs, appends, fetches, the metadata, uploads.
// It uses a tagged field (KIP-482) of DescribeCluster, which Apache Kafka ignores. The client needs the permission
// Describe on the cluster.
package nodestate

import (
	"maps"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/tagged"
)

const (
	requestField  tagged.Field[Request]          = tagged.NodeState
	reportsField  tagged.Field[Reports]          = tagged.NodeState
	versionsField tagged.Field[map[int32]string] = tagged.NodeVersions
)

// Kind says which work of a node fails.
type Kind string

// The kinds of trouble.
const (
	Disk     Kind = "disk"     // A directory hangs or refuses writes.
	Full     Kind = "full"     // A directory refuses records.
	Fetch    Kind = "fetch"    // The node cannot copy partitions from their leader.
	Metadata Kind = "metadata" // The node does not get the newest metadata, or does not apply it.
	Fenced   Kind = "fenced"   // Another cluster has taken the bucket over, so tiering or the backup has ended.
	Uploads  Kind = "uploads"  // Tiering stands still for another reason.
	Clock    Kind = "clock"    // The clock differs from those of all other nodes, so retention may come late.
	// DeadLetters means that a share group waits for a dead-letter topic that is missing or misconfigured.
	DeadLetters Kind = "dead-letters"
)

// Kinds lists all kinds.
var Kinds = []Kind{Disk, Full, Fetch, Metadata, Fenced, Uploads, Clock, DeadLetters}

// Trouble is work that has failed for longer than an election takes.
type Trouble struct {
	Kind Kind `json:"kind"`
	// What and Advice are clauses for a person. What continues "node 1 ...".
	What   string `json:"what"`
	Advice string `json:"advice"`
}

// Reports has the troubles of nodes by their ids. A node that is well has an entry without troubles.
type Reports map[int32][]Trouble

// Request asks a node for its report.
type Request struct {
	// Voters makes a broker also ask these voters, because most clients cannot reach a controller listener.
	Voters []int32 `json:"voters,omitempty"`
}

// NewRequest returns a DescribeCluster request that carries r.
func NewRequest(r Request) *kmsg.DescribeClusterRequest {
	req := kmsg.NewPtrDescribeClusterRequest()
	requestField.Put(&req.UnknownTags, r)
	return req
}

// Asked returns what NewRequest has added.
func Asked(req *kmsg.DescribeClusterRequest) (Request, bool) {
	return requestField.Get(&req.UnknownTags)
}

// Answer is what some nodes say about themselves.
type Answer struct {
	Reports Reports
	// Versions has the release of each node by its id. Nodes up to 0.3.0 do not tell it.
	Versions map[int32]string
}

// NewAnswer returns an answer without nodes.
func NewAnswer() Answer { return Answer{Reports{}, map[int32]string{}} }

// Add adds the nodes of another answer.
func (a Answer) Add(other Answer) {
	maps.Copy(a.Reports, other.Reports)
	maps.Copy(a.Versions, other.Versions)
}

// Put adds an answer to a response.
func Put(resp *kmsg.DescribeClusterResponse, a Answer) {
	reportsField.Put(&resp.UnknownTags, a.Reports)
	versionsField.Put(&resp.UnknownTags, a.Versions)
}

// GetAnswer returns what Put has added.
func GetAnswer(resp *kmsg.DescribeClusterResponse) Answer {
	versions, _ := versionsField.Get(&resp.UnknownTags)
	return Answer{Get(resp), versions}
}

// Get returns the reports of a response. Apache Kafka sends none.
func Get(resp *kmsg.DescribeClusterResponse) Reports {
	r, _ := reportsField.Get(&resp.UnknownTags)
	return r
}
