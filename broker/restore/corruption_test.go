package restore_test

import (
	"bytes"
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/moldau-broker/moldau/broker"
	"github.com/moldau-broker/moldau/broker/internal/backup/catalog"
	"github.com/moldau-broker/moldau/broker/restore"
	"github.com/moldau-broker/moldau/internal/objectstore"
	"github.com/moldau-broker/moldau/internal/testkit/slow"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// harmPacks flips a bit of each text in each pack that has it, or deletes the pack.
func harmPacks(t *testing.T, store *objectstore.Mem, remove bool, texts ...string) {
	harmed := map[string]bool{}
	for _, key := range keysBelow(store, catalog.PacksFolder) {
		data, err := objectstore.GetAll(t.Context(), store, key)
		must(t, err)
		for _, text := range texts {
			if at := bytes.Index(data, []byte(text)); at >= 0 {
				data[at], harmed[text] = data[at]^1, true
				if must(t, objectstore.PutBytes(t.Context(), store, key, data)); remove {
					deleteKeys(t, store, key)
				}
			}
		}
	}
	if len(harmed) != len(texts) {
		t.Fatalf("of %q, the packs have only %v", texts, harmed)
	}
}

func TestRestoreGoesOnWithoutCorruptRecords(t *testing.T) {
	slow.Test(t)
	for _, remove := range []bool{false, true} {
		for _, drill := range []bool{false, true} {
			t.Run(fmt.Sprint("missing ", remove, ", drill ", drill), func(t *testing.T) {
				inBubble(t, func(t *testing.T, store *objectstore.Mem) {
					old := newCluster(t, store, 3, shortRetention[:2]...).start()
					old.createTopic("t", 1, "remote.storage.enable=true", "local.retention.ms=1000")
					tier(old, "k=tiered")
					old.alter("t", "local.retention.ms", "3600000")
					old.createTopic("logs", 1)
					old.createTopic("orders", 1)
					for _, value := range []string{"before", "harmed", "after"} {
						old.produce(old.kafka, "logs", "k="+value)
						tier(old, "k="+value+"-t")
					}
					old.produce(old.kafka, "orders", "k=1")
					waitForRestorePoint()
					old.stop(broker.ErrAbort)
					harmPacks(t, store, remove, "harmed-t", "harmed\x00") // A record without headers ends with a zero.
					expectText(t, restore.Verify(t.Context(), store, restore.Choice{}, io.Discard), "--skip-corrupt")

					c := newCluster(t, store, 3, shortRetention[:2]...)
					o := restore.Options{RestorePoint: c.preview(restore.Options{SkipCorrupt: true}), ReadOnly: drill, Apply: true}
					_, err := c.restoreNode(t.Context(), 1, o)
					expectText(t, err, "--skip-corrupt")
					o.SkipCorrupt = true
					for id := 1; id <= 3; id++ {
						report, err := c.restoreNode(t.Context(), id, o)
						must(t, err)
						expectText(t, report, "LOST: the offsets 0 to 1 of logs-0")
						expectText(t, report, "LOST: the offsets 0 to 2 of t-0")
					}
					tier(c.start(), "k=new")
					c.expect("orders", "0:k=1")
					c.expect("logs", "2:k=after")
					c.expect("t", "3:k=after-t 4:k=new")
					if _, text, found := strings.Cut(c.log.String(), "level=ERROR"); found {
						t.Errorf("the log has an error:%.300s", text)
					}
				})
			})
		}
	}
}

func TestVerifyNoticesBatchesThatDoNotFollowEachOther(t *testing.T) {
	inBubble(t, func(t *testing.T, store *objectstore.Mem) {
		f := soundForgery()
		second := batch.NewEmptyBatch(batch.DefaultHeaderFields(5, 0), 1, 1) // It has the offset 5, too.
		f.log = fmt.Sprintf(`{"start":5,"log_start":5,"high_watermark":7,"extents":[{"base":5,"end":6,"pack":"p","size":SIZE,"crc":CRC},`+
			`{"base":6,"end":7,"pack":"q","size":%d,"crc":%d}]}`, len(second), catalog.Checksum(second))
		f.put(t, store)
		must(t, objectstore.PutBytes(t.Context(), store, catalog.PacksFolder+"q", second))
		var out strings.Builder
		expectText(t, restore.Verify(t.Context(), store, restore.Choice{}, &out), "cannot be restored")
		expectText(t, &out, "q is corrupt: offsets 6 to 6")
	})
}
