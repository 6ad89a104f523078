package keeper

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/moldau-broker/moldau/internal/checkedread"
	"github.com/moldau-broker/moldau/internal/checkedread/position"
	"github.com/moldau-broker/moldau/internal/objectstore"
	"github.com/moldau-broker/moldau/internal/rows/columns"
	"github.com/moldau-broker/moldau/internal/schema"
	"github.com/moldau-broker/moldau/internal/schemaid"
	"github.com/moldau-broker/moldau/plugin/tables/plan"
	"github.com/moldau-broker/moldau/protocol/config"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// Keeper runs one broker's jobs for all tables. Any goroutine may call it. No field changes after the first call.
type Keeper struct {
	Store objectstore.Store
	// Place is the URL of the store; see plan.Identity.
	Place      string
	Generation int32
	Backup     string // See plan.Head.Backup.
	Journal    Journal
	Log        Log
	// FetchSchema returns a schema, or an error that wraps serde.ErrNoSchema if there is none for certain.
	FetchSchema func(ctx context.Context, id schemaid.ID, by Use) (*schema.Schema, error)
	// MayDelete returns an error unless it is certain that no later generation and no copy of the cluster uses the tables.
	MayDelete func(context.Context) error
	// MayPublish returns an error if a later generation may use the tables. All generations share version-hint.text.
	MayPublish func() error
	// Confirm returns a topic with the settings that the controller has now, or nil if its table is off. Jobs need it
	// because a broker that is isolated from the controller can still write to the journal.
	Confirm func(ctx context.Context, topic string) (*Source, error)

	Rules plan.Rules
	// GroupBytes is the memory for the rows of one row group.
	GroupBytes int
	// Work waits until the caller may use a processor and the memory for rows, and calls the function then.
	Work func(context.Context, func() error) error
	// AtOnce calls do for 0 to n-1, at the same time if it can, and returns one of the errors.
	AtOnce func(n int, do func(i int) error) error
	// NewFile returns an empty temporary file, which is deleted when it is closed.
	NewFile func() (File, error)

	Now    func() time.Time
	Sleep  func(context.Context, time.Duration) error
	Random func() uint64

	// leftOut has the URLs of data files that a merge could not read. The values have the type leftOut.
	leftOut sync.Map
}

type leftOut struct {
	at        time.Time
	isCorrupt bool // If false, the file is intact, but its rows are too large for the current columns.
}

// A Use identifies the record that needs a schema.
type Use struct {
	Topic, Context string
	// Stable is the partition's last stable offset before the call. It is 0 unless the row will be committed to a table.
	TopicID        kafkaid.ID
	Partition      int32
	LeaderEpoch    int32
	Offset, Stable int64
}

// Journal has the heads of all tables.
type Journal interface {
	// Read returns the heads. They are usually the newest, but correctness does not depend on that.
	Read(context.Context) (plan.Heads, error)
	// Write stores a head, or removes it if next is nil. The write succeeds only if check accepts the heads immediately
	// before it. After any error, even one from check, an earlier attempt may have stored the head.
	Write(ctx context.Context, id string, next *plan.Head, check func(plan.Heads) error) error
}

// Source is a topic that has a table, as a broker sees it.
type Source struct {
	Topic   string
	TopicID kafkaid.ID
	Mode    columns.Mode
	Context string // The value of moldau.table.schema.context.
	// Retention is moldau.table.retention.ms, or -1.
	Retention int64
	// IsMirror means that the log copies lost records again from its source.
	IsMirror bool
	// CompactingSource is the name of the mirror's source if the topic is a compacted mirror, and otherwise empty.
	CompactingSource string
	// IsCold means that the next records of some partitions may have to come from tiered storage.
	IsCold bool
	// Queue, if not nil, is a second limit that the job passes before Keeper.Work.
	Queue func(context.Context, func() error) error
	// Newest, if not nil, returns the topic as this broker sees it now, or nil if its table is off. The settings may
	// change while a job waits.
	Newest func() *Source
	// Leaders has the partitions to read, and Others those that other brokers lead.
	Leaders, Others []checkedread.Leader
	// IsUnclean means that unclean elections are on, so a replica with an older history may lead again.
	IsUnclean bool
	// Starts is the result of FindStarts when the table was turned on, or nil. Only a new table needs it.
	Starts map[int32]position.End
	// MetadataOffset is the offset of the cluster metadata from which this Source was built.
	MetadataOffset int64
}

// SourceSettings returns the keys that Source.Configure reads.
func SourceSettings() []string {
	return []string{config.TableContext, config.UncleanLeaderElection, config.Mirror, config.CleanupPolicy}
}

// Configure reads the settings that affect how the log is checked. Append and Verify must both use it, or they could
// disagree about a fork.
func (s *Source) Configure(settings config.SettingValueGetter) {
	s.Context, s.IsUnclean = settings(config.TableContext), settings.Bool(config.UncleanLeaderElection)
	link := config.ParseMirrorLink(settings(config.Mirror))
	s.IsMirror, s.CompactingSource = link.IsSet(), ""
	if strings.Contains(settings(config.CleanupPolicy), "compact") {
		s.CompactingSource = link.Source
	}
}

// RetentionOf returns the retention of a table. It returns -1 if s is nil or another topic, so a table that is off keeps its rows.
func (s *Source) RetentionOf(h *plan.Head) int64 {
	if s == nil || CheckOwner(h, s) != nil {
		return -1
	}
	return s.Retention
}

// settings returns plan.Head.Settings.
func (s *Source) settings() string { return fmt.Sprint(s.Mode, " ", s.Context) }

// makesSameRows reports whether a newer view, which may be nil, is of the same topic with the same settings.
func (s *Source) makesSameRows(now *Source) bool {
	return now != nil && now.TopicID == s.TopicID && now.settings() == s.settings() && now.IsMirror == s.IsMirror && now.IsUnclean == s.IsUnclean
}

// LastMode returns the mode of a table's last append, or "" if h is nil or has had no append.
func LastMode(h *plan.Head) (mode string) {
	if h != nil {
		mode, _, _ = strings.Cut(h.Settings, " ")
	}
	return mode
}

// Log reads the partitions of topics.
type Log interface {
	checkedread.Log
	// Baseline describes the partition as it is now.
	Baseline(ctx context.Context, s *Source, l checkedread.Leader) (position.Baseline, error)
}

func (s *Source) partition(l checkedread.Leader) checkedread.Partition {
	return checkedread.Partition{Topic: s.Topic, TopicID: s.TopicID, Leader: l}
}

func (k *Keeper) reader(s *Source, l checkedread.Leader) checkedread.Reader {
	return checkedread.Reader{Log: k.Log, Partition: s.partition(l), IsMirror: s.IsMirror, IsUnclean: s.IsUnclean}
}

// A Cause is what keeps a table from going on.
type Cause string

// The causes are names in the status and in metrics.
const (
	CauseStore    Cause = "store"
	CauseRegistry Cause = "registry"
	CauseLog      Cause = "log"     // The topic cannot be read.
	CauseJournal  Cause = "journal" // The topic of the heads cannot be read or written.
	CauseDisk     Cause = "disk"    // A temporary file cannot be written.
	CauseDiverged Cause = "diverged"
	CauseName     Cause = "name"    // Another table has the name.
	CauseRestore  Cause = "restore" // The cluster is a drill, or was replaced by a restored one.
	// Another cluster may use the table: this one was restored with another backup store, or its disks were copied.
	CauseCopy Cause = "copy"
	CauseSlow Cause = "slow" // Nothing has failed, but a job takes very long.
)

// Trouble is an error with its cause.
type Trouble struct {
	Cause Cause
	Err   error
}

func (t *Trouble) Error() string { return t.Err.Error() }
func (t *Trouble) Unwrap() error { return t.Err }

// Blame gives an error a cause, unless it is nil or has one.
func Blame(c Cause, err error) error {
	if _, has := errors.AsType[*Trouble](err); err == nil || has {
		return err
	}
	return &Trouble{c, err}
}

// CauseOf returns the cause of an error, or "".
func CauseOf(err error) Cause {
	if t, ok := errors.AsType[*Trouble](err); ok {
		return t.Cause
	}
	return ""
}

func blamef(c Cause, format string, args ...any) error {
	return &Trouble{c, fmt.Errorf(format, args...)}
}

// isRefusal reports whether an error only means that another job has come first.
func isRefusal(err error) bool {
	return errors.Is(err, plan.ErrTaken) || errors.Is(err, plan.ErrTooLate) || errors.Is(err, plan.ErrDropped)
}
