package mirrorstate

import (
	"time"

	"github.com/moldau-broker/moldau/internal/tagged"
)

// The tagged fields of DescribeCluster that carry a command and its reply. Find and Status need the permission Describe on the
// cluster, and the other actions need Alter.
const (
	CommandField tagged.Field[Command] = tagged.MirrorCommand
	ReplyField   tagged.Field[Reply]   = tagged.MirrorCommand
)

// MaxCommandTime is the coordinator's time limit for most commands.
const MaxCommandTime = 2 * time.Minute

// MaxTime returns the coordinator's time limit for the command. A planned promotion and a recopy get longer, because they query the
// source for each partition.
func (c Command) MaxTime() time.Duration {
	if c.Action == Promote && !c.SourceIsLost || c.Action == Recopy {
		return 20 * time.Minute
	}
	return MaxCommandTime
}

// Action is what a Command does.
type Action string

// The actions. Repeating an interrupted action is safe, and finishes it.
const (
	// Find asks which broker is the coordinator; see Reply.AskBroker.
	Find    Action = "find"
	Status  Action = "status"
	Start   Action = "start"
	Pause   Action = "pause"
	Resume  Action = "resume"
	Recopy  Action = "recopy"
	Promote Action = "promote"
	Verify  Action = "verify"
	// During a failover with --reverse, the new primary sends HandOver and Follow to the old one. HandOver turns the topics into paused
	// mirrors, and returns their log end offsets. Follow resumes those mirrors.
	HandOver Action = "hand-over"
	Follow   Action = "follow"
)

// Command is a request to the coordinator of mirrors.
type Command struct {
	Action Action   `json:"action"`
	Source string   `json:"source,omitempty"` // Empty in a Status of all sources.
	Topics []string `json:"topics,omitempty"` // Empty for all topics of the mirror.
	Apply  bool     `json:"apply,omitempty"`  // If false, the command changes nothing and returns a preview.

	Choice Choice `json:"choice,omitzero"` // For Start and Follow.
	// Existing lets Start turn topics that this cluster already has into mirrors.
	Existing bool `json:"existing,omitempty"`
	// DeleteOlder lets Start delete the records of existing topics that lie below the source's log start. Otherwise Start refuses.
	DeleteOlder bool `json:"delete_older,omitempty"`

	// The flags of Promote: --source-is-lost, --allow-inconsistent (Loose), and --reverse, which is this cluster's name at the source.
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
	// Error is a message for the operator. Changes may list what the command did before it failed.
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
	Ended   bool   `json:"ended,omitempty"` // All topics were promoted, and new ones are not copied.
	// LastRound is the time at which the copied group offsets were read from the source, or zero if none were copied yet.
	LastRound time.Time `json:"last_round,omitzero"`
	// IsRoundOutdated is true if groups or topics were added or recopied after LastRound, so that LastRound does not cover them.
	IsRoundOutdated bool `json:"is_round_outdated,omitempty"`
	// HeldBy names the partition for which the copying of group offsets waits, if it has waited for several intervals.
	HeldBy string `json:"held_by,omitempty"`
	// HeldFor is how long the group offsets have waited, in nanoseconds. It is valid only if HeldBy is set.
	HeldFor time.Duration `json:"held_for,omitempty"`
	Groups  int           `json:"groups"`
	// MovedGroups have committed offsets of their own in this cluster.
	MovedGroups []string `json:"moved_groups,omitempty"`
	// The operator must act on Problems. Notes are for information.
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
