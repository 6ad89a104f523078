package cli

import (
	"context"
	"errors"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/moldau-broker/moldau/broker/brokertest"
	"github.com/moldau-broker/moldau/broker/migration"
	"github.com/moldau-broker/moldau/cmd/moldau/internal/tieredimport"
	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/objectstore"
	"github.com/moldau-broker/moldau/internal/testkit/slow"
)

// TestRemoteImport takes Moldau's own tiered topic for one of Apache Kafka. The check "migration/import" plays the real thing.
func TestRemoteImport(t *testing.T) {
	slow.Test(t)
	inCluster(t, 2, []int32{1, 2}, func(c testCluster) {
		var changes []kadm.AlterConfig
		for name, value := range map[string]string{"remote.storage.enable": "true", "local.retention.ms": "1"} {
			changes = append(changes, kadm.AlterConfig{Name: name, Value: &value})
		}
		if altered, err := c.cl.AlterTopicConfigs(c.t.Context(), changes, "orders"); err != nil || altered[0].Err != nil {
			c.t.Fatal(altered, err)
		}
		c.awaitAllUploaded()
		store := objectstore.NewMem()
		run := func(r *tieredimport.Import, product string, wantErr error, want ...string) {
			c.t.Helper()
			var out strings.Builder
			r.Client, r.Log, r.Parallel = c.cl, &out, 2
			r.Identify = func(context.Context, int32, string) (string, error) { return product, nil }
			err := runImport(c.t.Context(), r, store, &out, true)
			for _, text := range append(want, "") {
				if !errors.Is(err, wantErr) || !strings.Contains(out.String(), text) {
					c.t.Fatalf("got %v, want %v and %q:\n%s", err, wantErr, text, &out)
				}
			}
		}
		const kafka = "Apache Kafka"
		run(&tieredimport.Import{Pause: true}, kafka, nil, `"imported": 0`, `"complete": false`, "Nothing was changed")
		run(&tieredimport.Import{Apply: true}, "Moldau", tieredimport.ErrLedByMoldau)
		run(&tieredimport.Import{Apply: true, Finish: true}, "Moldau", migration.ErrStopped)
		run(&tieredimport.Import{Apply: true, Cancel: true}, "Moldau", migration.ErrStopped)
		if keys := store.Keys(); len(keys) > 0 {
			c.t.Errorf("a preview or a refusal has stored %v", keys)
		}
		first, second := &tieredimport.Import{Apply: true}, &tieredimport.Import{Apply: true}
		run(first, kafka, nil, `"missing": 0`, `"complete": false`, "--apply --pause")
		run(second, kafka, nil, `"copied_bytes": 0`)
		if first.Progress.Offsets != orderCount {
			c.t.Errorf("%d of %d offsets were copied", first.Progress.Offsets, orderCount)
		}
		run(&tieredimport.Import{Apply: true, Pause: true}, "Moldau", migration.ErrStopped)
		paused := []kadm.AlterConfig{{Name: "remote.log.copy.disable", Value: new("true")}, {Name: "local.retention.ms", Value: new("-2")}}
		if altered, err := c.cl.AlterTopicConfigs(c.t.Context(), paused, "orders"); err != nil || altered[0].Err != nil {
			c.t.Fatal(altered, err)
		}
		<-time.After(5 * time.Second) // The brokers learn of the settings one by one.
		const lasting = "does not have their old settings: orders"
		run(&tieredimport.Import{Cancel: true}, kafka, nil, lasting)
		run(&tieredimport.Import{Apply: true, Cancel: true}, kafka, nil, "has not ended", lasting)
		run(&tieredimport.Import{Apply: true, Finish: true}, "Moldau", nil, lasting)
		if err := objectstore.PutBytes(c.t.Context(), store, objectstore.ClusterKey, []byte("moldau store 1\ncluster.id=other\n")); err != nil {
			c.t.Fatal(err)
		}
		run(&tieredimport.Import{Apply: true}, kafka, objectstore.ErrForeign)
	}, brokertest.Disk(), brokertest.Config("log.retention.check.interval.ms=1000", "log.initial.task.delay.ms=0", "moldau.remote.url=file://"+filepath.ToSlash(t.TempDir())))
}

func (c testCluster) awaitAllUploaded() {
	for range 100 {
		m, err := c.cl.ReadMetadata(c.t.Context(), client.AnyBroker, []string{"orders"})
		if err != nil {
			c.t.Fatal(err)
		}
		found, err := c.cl.ReadTieredOffsets(c.t.Context(), m, func(client.TopicPartition) bool { return true })
		if err == nil && !slices.ContainsFunc(found, func(o *client.TieredOffsets) bool { return o.RemoteEnd < o.HighWatermark }) {
			return
		}
		<-time.After(time.Second)
	}
	c.t.Fatal("the records were not uploaded")
}
