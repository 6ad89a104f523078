package nodetest

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/moldau-broker/moldau/broker/migration"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/internal/objectstore"
	"github.com/moldau-broker/moldau/logstore"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/batch"
	"github.com/moldau-broker/moldau/protocol/config"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

// tieredByKafka is a stopped node as Apache Kafka leaves it. The topic "old" has the offsets from 1 to 6, and the disk
// those from 4 on.
type tieredByKafka struct {
	t         *testing.T
	disk      *vfs.MemFS
	clusterID string
	partition migration.TieredPartition
	batches   []batch.Batch
}

var withBucket = map[string]string{config.RemoteURL: "file:///bucket"}

func newTieredByKafka(t *testing.T, paused bool) *tieredByKafka {
	k := &tieredByKafka{t: t, disk: vfs.NewMemFS()}
	w := startBroker(t, k.disk, nil)
	cl := w.client()
	created, err := kadm.NewClient(cl).CreateTopics(t.Context(), 1, 1, nil, "old", config.ApacheTieringTopic)
	mustSucceed(t, err, created.Error())
	cl.Close()
	w.shutdown()
	k.partition.TopicID = kafkaid.ID(created["old"].ID)
	meta, err := logstore.NewUnlockedDirReader(k.disk, "/data").MetaProperties()
	k.clusterID = meta.ClusterID

	var local []byte
	for offset := range int64(6) {
		b := batch.NewBuilder(batch.DefaultHeaderFields(offset, 0))
		b.Append(time.Now().UnixMilli(), nil, fmt.Append(nil, offset))
		if k.batches = append(k.batches, b.Build()); offset >= 4 {
			local = append(local, k.batches[offset]...)
		}
	}
	mustSucceed(t, err, k.disk.Remove(syncedEndPath), k.disk.Remove("/data/moldau-journal"), k.disk.MkdirAll("/data/old-0", 0o755), k.disk.MkdirAll("/bucket", 0o755))
	for path, content := range map[string]string{
		"old-0/00000000000000000004.log": string(local), "old-0/leader-epoch-checkpoint": "0\n1\n0 1\n", "log-start-offset-checkpoint": "0\n1\nold 0 1\n",
	} {
		mustSucceed(t, vfs.WriteFileAtomic(k.disk, "/data/"+path, []byte(content)))
	}
	appendMetadata(t, k.disk, tieringRecord("old", "true"),
		encodeNewest(&metadata.ConfigRecord{ResourceType: int8(controller.KindTopic), ResourceName: "old", Name: config.RemoteCopyDisable, Value: new(fmt.Sprint(paused))}))
	return k
}

// importUpTo copies the records from offset 0 on, as if the first was deleted only afterwards.
func (k *tieredByKafka) importUpTo(end int64, clusterID string) {
	store, err := objectstore.Open("file:///bucket", k.disk)
	mustSucceed(k.t, err)
	bucket, err := migration.OpenBucket(k.t.Context(), store, clusterID)
	mustSucceed(k.t, err)
	mustSucceed(k.t, bucket.Import(k.t.Context(), &k.partition, migration.Import{
		Fetch: func(_ context.Context, offset int64) ([]byte, error) { return k.batches[offset], nil },
		End:   end, HighWatermark: 6, SegmentBytes: 200, SegmentAge: time.Hour, OnConfirmed: func(migration.ImportedSegment, int64) {},
	}))
}

func TestStartRefusesAnImportThatIsNotWhole(t *testing.T) {
	for name, c := range map[string]struct {
		running  bool
		imported int64
		owner    string
		settings map[string]string
		want     string
	}{
		"no import":                {settings: withBucket, want: "neither on the disk nor"},
		"one offset is missing":    {imported: 3, settings: withBucket, want: "neither on the disk nor"},
		"the uploads go on":        {running: true, imported: 4, settings: withBucket, want: "moldau remote import --pause"},
		"no store":                 {imported: 4, want: config.RemoteURL},
		"a store that is down":     {imported: 4, settings: map[string]string{config.RemoteURL: "file:///gone"}, want: "/gone does not exist"},
		"another cluster's bucket": {imported: 4, owner: "other", settings: withBucket, want: "belongs to another cluster"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				k := newTieredByKafka(t, !c.running)
				if c.imported > 0 {
					k.importUpTo(c.imported, c.owner+k.clusterID)
				}
				before := readTree(t, k.disk, "/")
				var r migration.Report
				r.CheckNode(t.Context(), migration.Node{Settings: memConfig(k.disk, c.settings).Settings, Dir: "/data", FS: k.disk})
				if found := describeFindings(&r); !strings.Contains(found, "stops tiered") || !strings.Contains(found, c.want) {
					t.Errorf("no %q in:\n%s", c.want, found)
				}
				if _, err := tryStartBroker(t, k.disk, c.settings); !strings.Contains(fmt.Sprint(err), c.want) {
					t.Errorf("the start has returned %v, want %q", err, c.want)
				}
				if diff := cmp.Diff(before, readTree(t, k.disk, "/")); diff != "" {
					t.Errorf("files have changed:\n%s", diff)
				}
			})
		})
	}
}

func TestStartAfterAnImport(t *testing.T) {
	for name, losesBucket := range map[string]bool{"the bucket stays": false, "the ledger and the log start are lost": true} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				k := newTieredByKafka(t, true)
				k.importUpTo(4, k.clusterID)
				startBroker(t, k.disk, withBucket).shutdown()
				if losesBucket {
					mustSucceed(t, k.disk.RemoveAll("/bucket/topics"), k.disk.Remove("/data/moldau-journal"))
				}
				w := startBroker(t, k.disk, withBucket)
				cl := w.client()
				defer cl.Close()
				time.Sleep(time.Minute)
				admin := kadm.NewClient(cl)
				if starts, err := admin.ListStartOffsets(t.Context(), "old"); err != nil || starts["old"][0].Offset > 1 || starts["old"][0].Offset < 1 && !losesBucket {
					t.Errorf("the log starts at %+v, want 1: %v", starts, err)
				}
				if strings.Contains(w.log.String(), "this bucket lacks them") != losesBucket {
					t.Errorf("the log is:\n%s", w.log)
				}
				if losesBucket {
					return
				}
				if found, err := admin.ListOffsetsAfterMilli(t.Context(), 1, "old"); err != nil || found["old"][0].Offset != 1 {
					t.Errorf("a search by time has found %+v, want offset 1: %v", found, err)
				}
				altered, err := admin.AlterTopicConfigs(t.Context(), []kadm.AlterConfig{{Op: kadm.DeleteConfig, Name: config.RemoteCopyDisable}}, "old")
				if err != nil || !strings.Contains(altered[0].ErrMessage, "--finish") {
					t.Errorf("the end of the pause has returned %+v, %v", altered, err)
				}
			})
		})
	}
}
