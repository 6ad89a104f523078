package backup

import (
	"context"
	"encoding/json"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/coordinator/txn/marker"
	"github.com/moldau-broker/moldau/internal/objectstore"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

// The rules in this file matter only if several faults meet within the milliseconds of a round. Package sim has the others.

// fakeBroker is the only broker of a cluster without partitions.
type fakeBroker struct {
	Cluster
	Transactions

	images       *controller.ImageBuilder
	image        *controller.Image
	noController bool
	answer       reply
	onCall       func()
}

func newFakeBroker(t *testing.T) (*fakeBroker, Config) {
	b := &fakeBroker{images: controller.NewImageBuilder("cluster", nil), onCall: func() {}}
	b.apply(t, &metadata.RegisterBrokerRecord{BrokerID: 1})
	return b, Config{NodeID: 1, Cluster: b, Transactions: b, Random: func() uint64 { return 1 }, WallClock: time.Now}
}

func (b *fakeBroker) apply(t *testing.T, records ...metadata.Record) {
	for _, r := range records {
		if err := b.images.Replay(coordinator.RecordMetadata{}, coordinator.Record{Value: metadata.EncodeRecord(r, 0)}); err != nil {
			t.Error(err)
		}
	}
	b.image, _ = b.images.Image(10, -1, 0)
}

func (b *fakeBroker) Image() *controller.Image   { return b.image }
func (b *fakeBroker) HasController() bool        { return !b.noController }
func (*fakeBroker) Voters() []metadata.VoterNode { return nil }
func (*fakeBroker) HoldMarkers(time.Time)        {}
func (*fakeBroker) HoldState() marker.HoldState  { return marker.Quiet }

func (b *fakeBroker) Call(context.Context, int32, []byte) ([]byte, error) {
	b.onCall()
	return encode(b.answer), nil
}

func expectTrouble(t *testing.T, got, want string) {
	t.Helper()
	if !strings.Contains(got, want) || want == "" && got != "" {
		t.Errorf("the trouble is %q, want %q", got, want)
	}
}

func TestRoundNeedsMetadataAsNewAsThatOfEachBroker(t *testing.T) {
	for offset, want := range map[int64]string{10: "", 11: "lacks the newest metadata"} {
		synctest.Test(t, func(t *testing.T) {
			b, cfg := newFakeBroker(t)
			b.answer.MetadataOffset = offset
			expectTrouble(t, NewLeader(cfg).observe(t.Context(), "").trouble, want)
		})
	}
}

func TestFirstRestorePointOfARivalCostsNoInterval(t *testing.T) {
	_, cfg := newFakeBroker(t)
	cfg.Store, cfg.Interval, cfg.Retention, cfg.Day, cfg.Parallel = objectstore.NewMem(), time.Second, time.Hour, time.Hour, 1
	cfg.Logger, cfg.Metrics = slog.New(slog.DiscardHandler), NewMetrics(nil)
	l := NewLeader(cfg)
	if !l.Round(t.Context()) {
		t.Fatal(l.trouble)
	}
	for _, want := range []string{"", "has also stored a restore point"} {
		if rival := NewLeader(cfg); !rival.Round(t.Context()) {
			t.Fatal(rival.trouble)
		}
		l.Round(t.Context())
		expectTrouble(t, l.trouble, want)
	}
}

func TestLastStepOfARound(t *testing.T) {
	for name, c := range map[string]struct {
		round        uint64
		noController bool
		want         string
	}{
		"it succeeds":                           {1, false, ""},
		"it belongs to a rival's round":         {3, false, "another broker has started a backup cycle"},
		"the broker may have missed a failover": {1, true, "no active controller"},
	} {
		t.Run(name, func(t *testing.T) {
			b, cfg := newFakeBroker(t)
			a := NewAgent(cfg)
			b.noController, a.round.id, a.round.quiet = c.noController, 1, true
			var r reply
			if err := json.Unmarshal(a.ServeStep(t.Context(), encode(request{Step: stepFinish, Round: c.round})), &r); err != nil {
				t.Fatal(err)
			}
			expectTrouble(t, r.Trouble, c.want)
		})
	}
}

// A table whose head were noted after its topic could be ahead of it. That step also keeps moldau.backup.exclude from the journal.
func TestTablesAreNotedBeforeTheRecords(t *testing.T) {
	if got := stepOf("__moldau_tables"); got != stepGroups {
		t.Errorf("the journal of the tables is noted in the step %s", got)
	}
}

// The groups and the tables are noted before the metadata. So a restore point could have a deletion, but not the work that came before it.
func TestRoundDuringADeletionIsInconsistent(t *testing.T) {
	set := func(name, value string) metadata.Record {
		return &metadata.ConfigRecord{ResourceType: int8(controller.KindTopic), ResourceName: "t", Name: name, Value: &value}
	}
	remove := &metadata.RemoveTopicRecord{TopicID: kafkaid.ID{1}}
	for name, c := range map[string]struct {
		changes []metadata.Record
		want    string
	}{
		"deleted":         {[]metadata.Record{remove}, "t was deleted"},
		"made again":      {[]metadata.Record{remove, &metadata.TopicRecord{Name: "t", TopicID: kafkaid.ID{2}}}, "t was deleted"},
		"purged":          {[]metadata.Record{set("retention.ms", "1")}, "retention.ms of t"},
		"promoted":        {[]metadata.Record{set("moldau.mirror", "")}, "moldau.mirror of t"},
		"a new default":   {[]metadata.Record{&metadata.ConfigRecord{ResourceType: int8(controller.KindBroker), Name: "log.retention.ms", Value: new("1")}}, "log.retention.ms"},
		"another setting": {[]metadata.Record{set("flush.ms", "1")}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			b, cfg := newFakeBroker(t)
			b.apply(t, &metadata.TopicRecord{Name: "t", TopicID: remove.TopicID}, set("moldau.mirror", "source=east"))
			b.onCall = sync.OnceFunc(func() { b.apply(t, c.changes...) })
			l := NewLeader(cfg)
			expectTrouble(t, l.observe(t.Context(), "").trouble, c.want)
			expectTrouble(t, l.observe(t.Context(), "").trouble, "")
		})
	}
}
