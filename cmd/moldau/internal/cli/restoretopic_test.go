package cli

import (
	"errors"
	"io"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/brokertest"
	"github.com/moldau-broker/moldau/broker/restore"
)

// TestRestoreTopicCopiesOldRecords also checks that only a cluster that takes no records makes the copy give up.
func TestRestoreTopicCopiesOldRecords(t *testing.T) {
	url := "file://" + filepath.ToSlash(t.TempDir())
	synctest.Test(t, func(t *testing.T) {
		c := brokertest.Start(t, brokertest.Disk(), brokertest.Topic("orders", 3, "retention.ms=-1", "message.timestamp.after.max.ms=9000000000000000"),
			brokertest.Config("moldau.remote.url="+url, "moldau.backup.enable=true"))
		for partition := range int32(3) {
			c.Produce("orders", brokertest.Record{Partition: partition, Time: time.Now().AddDate(-1, 0, 0), Value: []byte("old")})
		}
		c.Produce("orders", brokertest.Record{Partition: 2, Time: time.UnixMilli(lastTimestampMs + 1)})
		<-time.After(30 * time.Second)
		store, err := OpenStore(url)
		if err != nil {
			t.Fatal(err)
		}
		topic, err := restore.OpenTopic(t.Context(), store, restore.Choice{}, "orders", io.Discard)
		if err != nil {
			t.Fatal(err)
		}
		var out strings.Builder
		run := func(resume bool) error {
			r := &topicRestore{Topic: topic, name: "copy", apply: true, resume: resume, out: &out}
			return r.run(t.Context(), &app{bootstrap: c.Addr(), timeout: time.Second, dial: c.Dial})
		}

		refusal := c.On(kmsg.Produce).Fail(kerr.NotEnoughReplicas.Code)
		if err := run(false); !errors.Is(err, errCopyStalled) || !strings.Contains(err.Error(), "--resume") || refusal.Count() == 0 {
			t.Errorf("after %d refused requests, the copy has returned %v", refusal.Count(), err)
		}
		refusal.Remove()
		c.On(kmsg.Produce).Delay(3 * time.Second) // The whole copy takes longer than a stall may.
		if err := run(true); err != nil {
			t.Fatal(err)
		}
		if diff := cmp.Diff(c.Records("orders")[:3], c.Records("copy")[:3]); diff != "" {
			t.Errorf("the copy differs:\n%s", diff)
		}
		if !strings.Contains(out.String(), "partition 2 has timestamps after the year 2262, first at offset 1") {
			t.Errorf("the changed timestamp is not named:\n%s", &out)
		}
	})
}
