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
	"github.com/moldau-broker/moldau/internal/rows/scratch"
	"github.com/moldau-broker/moldau/internal/schema"
	"github.com/moldau-broker/moldau/internal/schemaid"
	"github.com/moldau-broker/moldau/plugin/tables/plan"
	"github.com/moldau-broker/moldau/protocol/config"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// Keeper runs one broker's jobs, such as appends and merges, for all tables. It is safe for concurrent use. Set its fields before the first call.
type Keeper struct {
	Store objectstore.Store
	// Place is the URL of Store, in the form of plan.Identity.Place.
	Place      string
	Generation int32
	// Backup is the id of this cluster's backup store, or "" if it has none.
	Backup  string
	Journal Journal
	Log     Log
	// FetchSchema gets a schema from the registry. Its error wraps serde.ErrNoSchema only if the schema certainly does not exist.
	FetchSchema func(ctx context.Context, id schemaid.ID, by Use) (*schema.Schema, error)
	// MayDelete returns nil only if it is certain that no restored or copied version of this cluster uses the tables' files.
	MayDelete func(context.Context) error
	// MayPublish returns an error if a cluster restored from this one may use the tables, because both would write version-hint.text.
	MayPublish func() error
	// Confirm returns a topic with the settings that the controller has now, or nil if its table is turned off. A broker that
	// is isolated from the controller has old settings, but can still commit to a table.
	Confirm func(ctx context.Context, topic string) (*Source, error)

	Rules plan.Rules
	// GroupBytes is how many bytes of rows a job collects in memory before it writes them as one Parquet row group.
	GroupBytes int
	// Work calls the function as soon as a slot is free. The slots limit the CPU and the memory that jobs use for rows.
	Work func(context.Context, func() error) error
	// Idle gives up the slot of Work while the function runs. It may be nil.
	Idle func(wait func())
	// AtOnce calls do for each key, concurrently if it can. If calls fail, it returns one of their errors.
	AtOnce func(keys []string, do func(key string) error) error
	// NewFile returns an empty temporary file, which is deleted when it is closed.
	NewFile func() (scratch.Disk, error)

	// ClockLeadMillis returns the value for plan.Moment.ClockLead. Nil means 0.
	ClockLeadMillis func() int64

	Now    func() time.Time
	Sleep  func(context.Context, time.Duration) error
	Random func() uint64

	// leftOut remembers the data files that merges skip, because an earlier merge could not read them. Its keys are the files' URLs,
	// and its values have the type leftOut.
	leftOut sync.Map
}

type leftOut struct {
	at        time.Time
	isCorrupt bool // If false, the file is intact, but its rows are too large for the current columns.
}

// A Use identifies the record that needs a schema.
type Use struct {
	Topic, Context string
	// TopicID, Partition, LeaderEpoch and Offset locate the record. Stable is the partition's last stable offset from before the
	// schema was requested. It is 0 in Preview and Verify.
	TopicID        kafkaid.ID
	Partition      int32
	LeaderEpoch    int32
	Offset, Stable int64
	// Idle, if not nil, must be called with each function that waits for the registry. It lets other tables use the CPU meanwhile.
	Idle func(wait func()) error
}

// Journal stores the current state (plan.Head) of each table. In a broker, it is the topic __moldau_tables.
type Journal interface {
	// Read returns the state of each table. The result is usually current, and callers must stay correct if it is not.
	Read(context.Context) (plan.Heads, error)
	// Write stores next as the state of the table with the given id, or removes the table if next is nil. It first calls check with
	// the states of all tables, and writes only if check returns nil and no other write comes in between.
	//
	// An error does not prove that nothing was stored, even if it comes from check. After a lost response, Write tries again, and
	// check then sees the result of the first try.
	Write(ctx context.Context, id string, next *plan.Head, check func(plan.Heads) error) error
}

// Source describes the topic from which a table gets its rows, according to one broker's cluster metadata.
type Source struct {
	Topic   string
	TopicID kafkaid.ID
	Mode    columns.Mode
	Context string // The value of moldau.table.schema.context.
	// Retention is moldau.table.retention.ms, or -1.
	Retention int64
	// IsMirror means that the topic is a mirror of another cluster's topic. If a mirror loses records, it copies them again.
	IsMirror bool
	// CompactingSource names the cluster that the topic is mirrored from, if the topic is both a mirror and compacted. Otherwise it is empty.
	CompactingSource string
	// IsCold means that the next records of some partitions may have to come from tiered storage.
	IsCold bool
	// Queue, if not nil, limits how many jobs of lagging tables wait for Keeper.Work at once. It calls the function when this job's turn has come.
	Queue func(context.Context, func() error) error
	// Newest, if not nil, returns the topic as this broker sees it now, or nil if its table is off. The settings may change while a job waits.
	Newest func() *Source
	// Leaders has the partitions to read, each with its leader. Others has the partitions that other brokers lead and read.
	Leaders, Others []checkedread.Leader
	// Starts says where a new table begins to read each partition. It is plan.Starts.Ends, and may be nil. An existing table ignores it.
	Starts map[int32]position.End
	// LacksStarts means that the caller has not found Starts, as when the table still seemed to exist. The table must then not be created.
	LacksStarts bool
	// MetadataOffset is the offset of the cluster metadata from which this Source was built.
	MetadataOffset int64
}

// SourceSettings returns the names of the topic settings that Source.Configure reads.
func SourceSettings() []string {
	return []string{config.TableContext, config.Mirror, config.CleanupPolicy}
}

// Configure copies the topic settings that affect how records are read and checked. The callers of Append and Verify must
// both use it, or the two could disagree on whether the log has diverged from the table.
func (s *Source) Configure(settings config.SettingValueGetter) {
	s.Context = settings(config.TableContext)
	link := config.ParseMirrorLink(settings(config.Mirror))
	s.IsMirror, s.CompactingSource = link.IsSet(), ""
	if strings.Contains(settings(config.CleanupPolicy), "compact") {
		s.CompactingSource = link.Source
	}
}

// RetentionOf returns the retention of the table h. It returns -1 (forever) if s is nil because the table is turned off, or if s is another topic.
func (s *Source) RetentionOf(h *plan.Head) int64 {
	if s == nil || CheckOwner(h, s) != nil {
		return -1
	}
	return s.Retention
}

// settings returns the topic settings that decide how records become rows, in the form of plan.Head.Settings.
func (s *Source) settings() string { return fmt.Sprint(s.Mode, " ", s.Context) }

// makesSameRows reports whether its argument is the same topic as s, with the same settings for reading and converting records. nil gives false.
func (s *Source) makesSameRows(now *Source) bool {
	return now != nil && now.TopicID == s.TopicID && now.settings() == s.settings() && now.IsMirror == s.IsMirror
}

// LastMode returns the value that moldau.table had at the table's last append, or "" if h is nil or has had no append.
func LastMode(h *plan.Head) (mode string) {
	if h != nil {
		mode, _, _ = strings.Cut(h.Settings, " ")
	}
	return mode
}

// Log reads the partitions of topics.
type Log interface {
	checkedread.Log
	// Baseline returns the partition's current high watermark, and how far its log is compacted.
	Baseline(ctx context.Context, s *Source, l checkedread.Leader) (position.Baseline, error)
}

func (s *Source) partition(l checkedread.Leader) checkedread.Partition {
	return checkedread.Partition{Topic: s.Topic, TopicID: s.TopicID, Leader: l}
}

func (k *Keeper) reader(s *Source, l checkedread.Leader) checkedread.Reader {
	return checkedread.Reader{Log: k.Log, Partition: s.partition(l), IsMirror: s.IsMirror}
}

// A Cause is the kind of problem that keeps a table from getting new rows or maintenance.
type Cause string

// These values appear in `moldau tables status` and as labels of metrics.
const (
	CauseStore    Cause = "store"
	CauseRegistry Cause = "registry"
	// CauseLog means that the table's topic cannot be read.
	CauseLog Cause = "log"
	// CauseJournal means that __moldau_tables, the topic with the tables' states, cannot be read or written.
	CauseJournal Cause = "journal"
	// CauseDisk means that the broker cannot write a temporary file.
	CauseDisk     Cause = "disk"
	CauseDiverged Cause = "diverged"
	// CauseName means that the table of another topic has the name that this table needs.
	CauseName Cause = "name"
	// CauseRestore means that this cluster is a read-only test restore, or that a restored cluster has replaced it.
	CauseRestore Cause = "restore"
	// CauseCopy means that another cluster may use the table, after a restore with another backup store or a copy of the disks.
	CauseCopy Cause = "copy"
	// CauseSlow means that nothing has failed, but a job takes very long.
	CauseSlow Cause = "slow"
)

// Trouble is an error with its cause.
type Trouble struct {
	Cause Cause
	Err   error
}

func (t *Trouble) Error() string { return t.Err.Error() }
func (t *Trouble) Unwrap() error { return t.Err }

// Blame wraps err in a Trouble with the cause c. It returns err unchanged if err is nil or already has a cause.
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

// isRefusal reports whether an error only means that another change of the table, such as a commit or a drop, has come first.
func isRefusal(err error) bool {
	return errors.Is(err, plan.ErrTaken) || errors.Is(err, plan.ErrTooLate) || errors.Is(err, plan.ErrDropped)
}

// ignoreRefusal returns nil if isRefusal(err), and otherwise err.
func ignoreRefusal(err error) error {
	if isRefusal(err) {
		return nil
	}
	return err
}
