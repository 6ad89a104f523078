package cli

import (
	"errors"
	"io"
	"maps"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/brokertest"
	"github.com/moldau-broker/moldau/broker/restore"
	"github.com/moldau-broker/moldau/cmd/moldau/internal/topicrestore"
	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/client/recordtext"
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
		c.Produce("orders", brokertest.Record{Partition: 2, Time: time.UnixMilli(recordtext.LastTimestampMs + 1)})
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

		c.On(kmsg.Produce).Times(1).Fail(kerr.InvalidRecord.Code) // As Apache Kafka answers a batch that skips offsets.
		refusal := c.On(kmsg.Produce).Fail(kerr.NotEnoughReplicas.Code)
		if err := run(false); !errors.Is(err, topicrestore.ErrStalled) || !strings.Contains(err.Error(), "--resume") || refusal.Count() == 0 {
			t.Errorf("after %d refused requests, the copy has returned %v", refusal.Count(), err)
		}
		refusal.Remove()
		c.On(kmsg.Produce).Times(1).Fail(kerr.InvalidRecord.Code)
		c.On(kmsg.Produce).Delay(3 * time.Second) // The whole copy takes longer than a stall may.
		if err := run(true); err != nil {
			t.Fatal(err)
		}
		if diff := cmp.Diff(c.Records("orders")[:3], c.Records("copy")[:3]); diff != "" {
			t.Errorf("the copy differs:\n%s", diff)
		}
		if !strings.Contains(out.String(), "partition 2 has timestamps after the year 2262, first at offset 1") || !strings.Contains(out.String(), "offsets begin at 0") {
			t.Errorf("the changed timestamp is not named:\n%s", &out)
		}
	})
}

func TestRestoreTopicWritesOnlyToItsOwnCopy(t *testing.T) {
	for way, keepsOffsets := range map[string]bool{"with the offsets": true, "without the offsets": false} {
		t.Run(way, func(t *testing.T) {
			url := "file://" + filepath.ToSlash(t.TempDir())
			synctest.Test(t, func(t *testing.T) {
				c := brokertest.Start(t, brokertest.Disk(), brokertest.Topic("orders", 2), brokertest.Topic("other", 2),
					brokertest.Topic("live", 2, "max.message.bytes=67108864"), brokertest.Config("moldau.remote.url="+url, "moldau.backup.enable=true"))
				open := func(name string) *restore.Topic {
					for partition := range int32(2) {
						c.Produce(name, brokertest.Record{Partition: partition, Value: []byte("a")}, brokertest.Record{Partition: partition, Value: []byte("b")})
					}
					<-time.After(30 * time.Second)
					store, err := OpenStore(url)
					if err != nil {
						t.Fatal(err)
					}
					topic, err := restore.OpenTopic(t.Context(), store, restore.Choice{}, name, io.Discard)
					if err != nil {
						t.Fatal(err)
					}
					return topic
				}
				expect := func(from *restore.Topic, to string, resume bool, want string) {
					t.Helper()
					r := &topicRestore{Topic: from, name: to, apply: true, resume: resume, out: io.Discard}
					if err := r.run(t.Context(), &app{bootstrap: c.Addr(), timeout: time.Second, dial: c.Dial}); err == nil || !strings.Contains(err.Error(), want) {
						t.Errorf("the copy to %s has returned %v, want %q", to, err, want)
					}
				}
				orders := open("orders")
				expect(orders, "live", true, "is not an unfinished")
				expect(orders, "__consumer_offsets", false, "is internal")
				expect(orders, "__moldau_tables", false, "is internal")

				requests := 3 // Each partition is asked whether it can keep the offsets, and then the first one is filled.
				if !keepsOffsets {
					c.On(kmsg.Produce).Times(1).Fail(kerr.InvalidRecord.Code)
					requests = 1
				}
				refusal := c.On(kmsg.Produce).Skip(requests).Fail(kerr.NotEnoughReplicas.Code)
				expect(orders, "copy", false, "--resume")
				if refusal.Remove(); len(c.Records("copy")) != 2 {
					t.Fatalf("the first run has copied %v", c.Records("copy"))
				}
				expect(open("other"), "copy", true, "is not an unfinished")
				expect(open("orders"), "copy", true, "is not an unfinished") // A later restore point.
				c.Produce("copy", brokertest.Record{Partition: 1, Value: []byte("foreign")})
				expect(orders, "copy", true, topicrestore.ErrOtherWriter.Error())
				if got := c.Records("copy"); len(got) != 3 || len(c.Records("live")) > 0 {
					t.Errorf("the copy has %v, and the other topic %v", got, c.Records("live"))
				}
			})
		})
	}
}

func TestRestoreTopicGivesGroupsTheirOffsets(t *testing.T) {
	url := "file://" + filepath.ToSlash(t.TempDir())
	synctest.Test(t, func(t *testing.T) {
		check := func(err error) {
			if t.Helper(); err != nil {
				t.Fatal(err)
			}
		}
		c := brokertest.Start(t, brokertest.Disk(), brokertest.Topic("orders", 2, "retention.ms=3600000"), brokertest.Topic("other", 2),
			brokertest.Config("moldau.remote.url="+url, "moldau.backup.enable=true"))
		for i := range int32(10) {
			c.Produce("orders", brokertest.Record{Partition: i % 2, Value: []byte("order")})
			c.Produce("other", brokertest.Record{Partition: i % 2, Value: []byte("other")})
		}
		cl, err := client.NewClient(30*time.Second, kgo.SeedBrokers(c.Addr()), kgo.Dialer(c.Dial))
		check(err)
		defer cl.Close()
		type offsets = map[client.TopicPartition]int64
		at := func(topic string, first, second int64) offsets {
			return offsets{{Topic: topic}: first, {Topic: topic, Partition: 1}: second}
		}
		for group, commits := range map[string][]offsets{
			"busy": {at("orders", 1, 1)}, "shop": {at("orders", 1, 1), at("orders", 2, 99)}, "deleted": {at("orders", 3, 3)}, "stranger": {at("other", 4, 4)},
		} {
			for _, commit := range commits {
				check(cl.AlterCommittedOffsets(t.Context(), group, commit))
			}
		}
		_, err = cl.DeleteGroup(t.Context(), "deleted")
		check(err)
		<-time.After(30 * time.Second)
		_, err = cl.DeleteTopic(t.Context(), "orders")
		check(err)
		<-time.After(30 * time.Second)
		store, err := OpenStore(url)
		check(err)
		var out strings.Builder
		var choice restore.Choice
		run := func(name string, onlyGroups bool) error {
			topic, err := restore.OpenTopic(t.Context(), store, choice, "orders", io.Discard)
			check(err)
			choice.RestorePoint = topic.RestorePoint
			r := &topicRestore{Topic: topic, name: name, isRenamed: name != "orders", apply: true, onlyGroups: onlyGroups, out: &out}
			return r.run(t.Context(), &app{bootstrap: c.Addr(), timeout: time.Second, dial: c.Dial})
		}
		expect := func(group string, want offsets) {
			t.Helper()
			if got, _ := cl.CommittedOffsets(t.Context(), group); !maps.Equal(got, want) {
				t.Errorf("group %s has %v, want %v:\n%s", group, got, want, &out)
			}
		}

		check(run("copy", false))
		if err := run("other", true); err == nil || !strings.Contains(err.Error(), "has another record") {
			t.Errorf("the offsets of a topic that is no copy: %v", err)
		}
		expect("shop", nil)

		c.On(kmsg.OffsetCommit).Times(1).Fail(kerr.UnknownMemberID.Code) // As for a group with members.
		if err := run("orders", false); err == nil || !strings.Contains(err.Error(), "group busy") || !strings.Contains(err.Error(), "--only-groups") {
			t.Errorf("with a group that refuses: %v", err)
		}
		expect("busy", nil)
		expect("shop", at("orders", 2, 5))
		check(run("orders", true))
		expect("busy", at("orders", 1, 1))
		expect("deleted", nil)
		expect("stranger", at("other", 4, 4))
		if want := "moldau topics alter orders --set retention.ms=3600000 --unset retention.bytes"; !strings.Contains(out.String(), want) {
			t.Errorf("no %q in:\n%s", want, &out)
		}
	})
}
