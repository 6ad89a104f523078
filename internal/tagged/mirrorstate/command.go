package mirrorstate

import (
	"time"

	"github.com/moldau-broker/moldau/internal/tagged"
)

// The fields of DescribeCluster with which a client and the coordinator talk. Find and Status need Describe on the
// cluster, and all others need Alter.
const (
	CommandField tagged.Field[Command] = tagged.MirrorCommand
	ReplyField   tagged.Field[Reply]   = tagged.MirrorCommand
)

// MaxCommandTime is how long the coordinator works on most commands at most.
const MaxCommandTime = 2 * time.Minute

// MaxTime is how long the coordinator works on the command at most. A planned promotion asks the source about each pair of a group
// and a partition, and a recopy reads from each partition.
func (c Command) MaxTime() time.Duration {
	if c.Action == Promote && !c.SourceIsLost || c.Action == Recopy {
		return 20 * time.Minute
	}
	return MaxCommandTime
}

// Action is what a Command does.
type Action string

// The actions. Each can be repeated, and then finishes what an earlier try has left.
const (
	// Find only asks for Reply.AskBroker.
	Find    Action = "find"
	Status  Action = "status"
	Start   Action = "start"
	Pause   Action = "pause"
	Resume  Action = "resume"
	Recopy  Action = "recopy"
	Promote Action = "promote"
	Verify  Action = "verify"
	// HandOver and Follow are sent by the other cluster when the sides change. HandOver makes topics paused mirrors of
	// that cluster, and returns their ends. Follow lets them copy.
	HandOver Action = "hand-over"
	Follow   Action = "follow"
)

// Command is a request to the coordinator of mirrors.
type Command struct {
	Action Action   `json:"action"`
	Source string   `json:"source,omitempty"` // Status may leave it out.
	Topics []string `json:"topics,omitempty"` // Empty for all topics of the mirror.
	Apply  bool     `json:"apply,omitempty"`  // Otherwise the reply is a preview.

	Choice Choice `json:"choice,omitzero"` // For Start and Follow.
	// Existing lets Start turn topics that this cluster already has into mirrors.
	Existing bool `json:"existing,omitempty"`
	// DeleteOlder lets those topics lose their records below the source's log start. Otherwise Start refuses.
	DeleteOlder bool `json:"delete_older,omitempty"`

	// These three are for Promote. Reverse is the name that this cluster has among the sources of the other one.
	SourceIsLost bool   `json:"source_is_lost,omitempty"`
	Loose        bool   `json:"loose,omitempty"`
	Reverse      string `json:"reverse,omitempty"`

	// Cluster is the id of the cluster that sends HandOver or Follow.
	Cluster string `json:"cluster,omitempty"`
	// Job is a random name for one run of Verify. The client repeats the command until Progress.Done is true.
	Job string `json:"job,omitempty"`
}

// Choice says what a mirror copies. The patterns are regular expressions for whole names. An empty one matches nothing.
type Choice struct {
	Topics string `json:"topics,omitempty"`
	// Exclude matches the topics that are not copied although Topics matches them.
	Exclude string `json:"exclude,omitempty"`
	Groups  string `json:"groups,omitempty"`
	ACLs    bool   `json:"acls,omitempty"`
}

// Reply answers a Command.
type Reply struct {
	// AskBroker is not nil if the client must send the command to that broker. -1 means any broker, a little later.
	AskBroker *int32 `json:"ask_broker,omitempty"`
	// Error is for a person. Changes may list what was done before it.
	Error    string `json:"error,omitempty"`
	NotFound bool   `json:"not_found,omitempty"` // The command names a source or a topic that does not exist.

	Changes []Change `json:"changes,omitempty"`
	Notes   []string `json:"notes,omitempty"`

	Sources  []Source           `json:"sources,omitempty"`  // For Status, and for Promote with SourceIsLost.
	Progress *Progress          `json:"progress,omitempty"` // For Verify.
	Ends     map[string][]int64 `json:"ends,omitempty"`     // For HandOver, by topic and partition.
}

// Change is one thing that a command has done, or would do.
type Change struct {
	Action string `json:"action"` // A verb, such as create.
	Kind   string `json:"kind"`
	Name   string `json:"name"`
	What   string `json:"what,omitempty"`
}

// Source is the state of the mirror of one source.
type Source struct {
	Name    string `json:"name"`
	Cluster string `json:"cluster,omitempty"` // Empty if the mirror was never started.
	Choice  Choice `json:"choice"`
	Paused  bool   `json:"paused,omitempty"`
	Ended   bool   `json:"ended,omitempty"` // It makes no new topics, because all were promoted.
	// LastRound is the time at which the source had the offsets that the groups have here. It is zero before the first round.
	LastRound time.Time `json:"last_round,omitzero"`
	// IsRoundOutdated is true if groups or topics were added or copied again since LastRound. No group may move by that time then.
	IsRoundOutdated bool `json:"is_round_outdated,omitempty"`
	// HeldBy says which partition keeps the next round from its end, if that has lasted for some rounds.
	HeldBy string `json:"held_by,omitempty"`
	// HeldFor is how long that has lasted, in nanoseconds. It has no meaning without HeldBy.
	HeldFor time.Duration `json:"held_for,omitempty"`
	Groups  int           `json:"groups"`
	// MovedGroups have committed offsets of their own in this cluster.
	MovedGroups []string `json:"moved_groups,omitempty"`
	// Problems need a person, and Notes are good to know.
	Problems   []string    `json:"problems,omitempty"`
	Notes      []string    `json:"notes,omitempty"`
	Promoted   []string    `json:"promoted,omitempty"`
	Partitions []Partition `json:"partitions"`
}

// Progress describes a run of Verify.
type Progress struct {
	Partitions     int       `json:"partitions"`
	DonePartitions int       `json:"done_partitions"`
	Bytes          int64     `json:"bytes"` // Read from both clusters.
	Done           bool      `json:"done"`
	Findings       []Finding `json:"findings,omitempty"` // Only when Done is true.
}

// Finding is a difference between a mirror and its source in the offsets [From, To), or a part that was not compared.
type Finding struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	From      int64  `json:"from"`
	To        int64  `json:"to"`
	Text      string `json:"text"`
	Unchecked bool   `json:"unchecked,omitempty"`
}
