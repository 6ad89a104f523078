package tablestest

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/harness/testcluster"
	"github.com/moldau-broker/moldau/internal/checkedread"
	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/retry"
	"github.com/moldau-broker/moldau/internal/rows/columns"
	"github.com/moldau-broker/moldau/internal/schema"
	"github.com/moldau-broker/moldau/internal/schemaid"
	"github.com/moldau-broker/moldau/internal/tagged/mirrorstate"
	"github.com/moldau-broker/moldau/internal/testkit/slow"
	"github.com/moldau-broker/moldau/plugin/tables/keeper"
	"github.com/moldau-broker/moldau/protocol/batch"
	"github.com/moldau-broker/moldau/protocol/config"
)

func (c *cluster) register(subject, avroType string) {
	c.t.Helper()
	c.await(func() error {
		code, body := c.call("", http.MethodPost, c.RegistryURLs()[0]+"/subjects/"+subject+"/versions", `{"schema":"\"`+avroType+`\""}`)
		return map[bool]error{true: errors.New(body)}[code != http.StatusOK]
	})
}

const fromOld = "source=old cluster=a topic=b since=1"

// silentSource returns the setting for a source of mirrors that does not answer.
func silentSource(t *testing.T) string {
	source := filepath.Join(t.TempDir(), "old")
	if err := os.WriteFile(source, []byte("bootstrap.servers=127.0.0.1:1\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	return "moldau.mirror.sources=old:" + source
}

// runWithMirrors has a silentSource. report is what the tables hear of the mirror of _schemas.
func runWithMirrors(t *testing.T, play func(c *cluster, report func(mirrorstate.Partition))) {
	run(t, 1, "moldau.registry.listener=127.0.0.1:8081 "+silentSource(t), func(c *cluster) {
		var reported atomic.Pointer[mirrorstate.Partition]
		c.intercept.Store(new(func(_ int32, _ kmsg.Request, send func() (kmsg.Response, error)) (kmsg.Response, error) {
			resp, err := send()
			if r, ok := resp.(*kmsg.DescribeClusterResponse); ok && reported.Load() != nil {
				mirrorstate.ReportField.Put(&r.UnknownTags, []mirrorstate.Partition{*reported.Load()})
			}
			return resp, err
		}))
		play(c, func(p mirrorstate.Partition) {
			p.Key = mirrorstate.Key{Topic: "_schemas", SinceMs: 1}
			reported.Store(&p)
		})
	})
}

// link changes the setting moldau.mirror of a topic. "" is none.
func (c *cluster) link(topic, before, after string) {
	c.t.Helper()
	r := kmsg.IncrementalAlterConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: topic}
	r.Configs = []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: config.Mirror, Value: &after}}
	if mirrorstate.IfLink.Put(&r.UnknownTags, before); after == "" {
		r.Configs[0].Op, r.Configs[0].Value = kmsg.IncrementalAlterConfigOpDelete, nil
	}
	resp, err := (&kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{r}}).RequestWith(c.ctx(), c.admin.Raw)
	c.must(err)
	c.must(client.ErrorFromCode(resp.Resources[0].ErrorCode, resp.Resources[0].ErrorMessage))
}

func TestTableWaitsForTheMirrorOfItsSchemas(t *testing.T) {
	slow.Test(t)
	runWithMirrors(t, func(c *cluster, report func(mirrorstate.Partition)) {
		c.register("first", "int")
		c.link("_schemas", "", fromOld)
		report(mirrorstate.Partition{SyncedAgo: time.Hour})
		c.createTopic("t", 1, "moldau.table=schema")
		c.produce("t", 0, framed(2, 2))
		c.awaitTrouble("t", "registry")
		pass(10 * time.Minute)
		c.wantRows("t", "")
		c.set("t", "moldau.table=off")
		c.link("_schemas", fromOld, "")
		c.register("second", "long") // As the mirror would.
		c.link("_schemas", "", fromOld)
		c.set("t", "moldau.table=schema")
		c.wantRows("t", "0:0")

		report(mirrorstate.Partition{SyncedAgo: 50 * time.Second})
		c.produce("t", 0, framed(7, 2), framed(8, 2), framed(9, 2), framed(2, 2)) // Garbage holds the table back only once.
		c.wantRows("t", "0:0 0:1! 0:2! 0:3! 0:4")
		c.produce("t", 0, framed(10, 2)) // That wait proves nothing for a later record.
		pass(30 * time.Second)
		c.wantRows("t", "0:0 0:1! 0:2! 0:3! 0:4")
	})
}

func TestMirroredRecordsNeedTheSchemasOfTheirSource(t *testing.T) {
	runWithMirrors(t, func(c *cluster, report func(mirrorstate.Partition)) {
		c.register("first", "int")
		c.createTopic("t", 1, "moldau.table=off")
		c.produce("t", 0, framed(1, 2))
		c.link("t", "", fromOld)
		c.set("t", "moldau.table=schema")
		wantWait := func(text string) {
			t.Helper()
			pass(time.Minute)
			if trouble := c.awaitTrouble("t", "registry"); !strings.Contains(trouble, text) {
				t.Errorf("the trouble is %q, want %q", trouble, text)
			}
			c.wantRows("t", "")
		}
		wantWait("_schemas is not")
		c.link("_schemas", "", fromOld)
		wantWait("is not known to agree")
		report(mirrorstate.Partition{Reason: mirrorstate.Diverged})
		wantWait("(diverged)")
		report(mirrorstate.Partition{Proven: true})
		c.wantRows("t", "0:0")
	})
}

// Each record is the int 1. As a string, it is a row with an error.
func TestAliasChangesNoRow(t *testing.T) {
	run(t, 1, "moldau.registry.listener=127.0.0.1:8081", func(c *cluster) {
		send := func(method, path, body string) {
			if code, answer := c.call("", method, c.RegistryURLs()[0]+path, body); code != http.StatusOK {
				t.Fatal(answer)
			}
		}
		registerRecord := func(subject, name, fieldType, more string) {
			text := `{"type":"record","name":"` + name + `","fields":[{"name":"f","type":"` + fieldType + `"}]}`
			send(http.MethodPost, "/subjects/"+subject+"/versions", fmt.Sprintf(`{"schema":%q%s}`, text, more))
		}
		c.register(":.prod:b-value", "int")
		c.register(":.test:x", "string")
		registerRecord("shared", "In", "int", "")
		registerRecord("a-value", "Out", "In", `,"references":[{"name":"In","subject":"shared","version":1}]`)
		registerRecord("other", "In", "string", "")
		c.createTopic("a", 1, "moldau.table=schema")
		c.createTopic("b", 1, "moldau.table=schema moldau.table.schema.context=.prod")
		for i, aliases := range [][2]string{{"other", ":.test:x"}, {"missing", ":.missing:x"}} {
			send(http.MethodPut, "/config/shared", `{"alias":"`+aliases[0]+`"}`)
			send(http.MethodPut, "/config/:.prod:b-value", `{"alias":"`+aliases[1]+`"}`)
			send(http.MethodPut, "/config/a-value", `{"alias":"`+aliases[1]+`"}`)
			c.produce("a", 0, framed(2, 2))
			c.produce("b", 0, framed(1, 2))
			c.wantRows("a", offsets(0, 0, i+1))
			c.wantRows("b", offsets(0, 0, i+1))
		}
		if set(c.ctx(), c.admin, "b", config.TableContext+"=:.prod:") == nil {
			t.Error("a context with colons is accepted, and means the default")
		}
	})
}

func TestRunningTableNoticesANewContext(t *testing.T) {
	run(t, 1, "moldau.registry.listener=127.0.0.1:8081", func(c *cluster) {
		c.register("t-value", "int")
		c.createTopic("t", 1, "moldau.table=schema")
		c.produce("t", 0, framed(1, 0))
		c.wantRows("t", "0:0")
		c.register(":.staging:t-value", "string")
		if code, answer := c.call("", http.MethodPut, c.RegistryURLs()[0]+"/config/:.staging:t-value", `{"alias":":.:t-value"}`); code != http.StatusOK {
			t.Fatal(answer)
		}
		c.produce("t", 0, framed(1, 0))
		c.awaitTrouble("t", "registry")
		c.wantRows("t", "0:0")
	})
}

func TestAnotherContextDoesNotTakeTheIDsOver(t *testing.T) {
	run(t, 1, "moldau.registry.listener=127.0.0.1:8081", func(c *cluster) {
		c.register("by-record-name", "int")
		for topic, tc := range map[string]struct{ context, want string }{"a": {".", "int"}, "b": {".staging", "string"}, "both": {".staging", "string"}} {
			c.register(map[bool]string{true: "both-value", false: "by-record-name"}[topic == "both"], "int")
			c.register(":.staging:"+topic+"-value", "string")
			c.createTopic(topic, 1, "moldau.table=schema")
			c.produce(topic, 0, "\x00\x00\x00\x00\x01\x00") // 0, or an empty string.
			if trouble := c.awaitTrouble(topic, "registry"); !strings.Contains(trouble, config.TableContext) {
				t.Errorf("the trouble is %q", trouble)
			}
			c.set(topic, config.TableContext+"="+tc.context)
			c.wantRows(topic, "0:0")
			m, err := c.metadata(c.head(topic).Metadata.Key)
			c.must(err)
			s, err := schemaOf(m)
			c.must(err)
			if !slices.ContainsFunc(s.Fields, func(f *columns.Field) bool { return f.Name == "value" && f.TypeName() == tc.want }) {
				t.Errorf("in the context %s the table has %s", tc.context, m.Schema().JSON)
			}
		}
	})
}

func TestVerifyFindsAnErrorRowWhoseSchemaHasCome(t *testing.T) {
	run(t, 1, "moldau.registry.listener=127.0.0.1:8081", func(c *cluster) {
		c.register("first", "int")
		c.createTopic("t", 1, "moldau.table=schema")
		c.produce("t", 0, framed(2, 0xff, 1, 2), framed(9, 2))
		c.wantRows("t", "0:0! 0:1!")
		c.set("t", "moldau.table=text") // The first record is no text, which must not excuse its row.
		pass(time.Minute)
		c.produce("t", 0, "text")
		c.wantRows("t", "0:0! 0:1! 0:2")
		if r := c.verifyT(); r.ProblemCount != 1 || !strings.Contains(r.Problems[0], "offset 0: the record can be decoded now") {
			t.Errorf("the report is %+v", r)
		}
	})
}

func TestVerifyOfALogThatStartsWithinABatch(t *testing.T) {
	run(t, 1, "", func(c *cluster) {
		c.createTopic("t", 1, "moldau.table=off")
		c.produce("t", 0, "a", "b", "c")
		c.deleteRecords("t", 0, 2)
		c.set("t", "moldau.table=raw")
		c.wantRows("t", "0:2")
		if r := c.verifyT(); r.ProblemCount != 0 {
			t.Errorf("the report is %+v", r)
		}
	})
}

// The replicas of a partition are compacted at different times.
func TestVerifyOfALogThatIsCompactedLess(t *testing.T) {
	run(t, 1, "log.cleaner.backoff.ms=1000 log.initial.task.delay.ms=0", func(c *cluster) {
		const settings = "cleanup.policy=compact min.cleanable.dirty.ratio=0 segment.ms=1000 moldau.table=off"
		c.createTopic("t", 1, settings)
		c.createTopic("full", 1, settings+" min.compaction.lag.ms=3600000")
		c.createTopic("other", 1, "moldau.table=off")
		for i, key := range []string{"k", "k", "l"} {
			c.must(c.Produce(c.ctx(), "other", []testcluster.Record{{Key: []byte{byte(i)}, Value: []byte("v")}}))
			for _, topic := range []string{"t", "full"} {
				c.must(c.Produce(c.ctx(), topic, []testcluster.Record{{Key: []byte(key), Value: []byte{'a' + byte(i)}}}))
			}
			pass(20 * time.Second)
		}
		c.set("t", "moldau.table=raw")
		c.wantRows("t", "0:1 0:2")
		if r := c.verifyAgainst("full", true); r.ProblemCount != 0 {
			t.Errorf("the report is %+v", r)
		}
		if r := c.verifyAgainst("full", false); r.ProblemCount != 0 {
			t.Errorf("after a change of cleanup.policy the report is %+v", r)
		}
		if r := c.verifyAgainst("other", false); !slices.Contains(r.Problems, "partition 0, offset 0: the record has no row") {
			t.Errorf("for a record that nothing has replaced, the report is %+v", r)
		}
	})
}

// verifyT compares the table t with its topic, on a cluster of one node.
func (c *cluster) verifyT() keeper.Report {
	settings, err := c.admin.ReadSettings(c.ctx(), client.AnyBroker, []client.Resource{client.TopicResource("t")}, config.CleanupPolicy)
	c.must(err)
	return c.verifyAgainst("t", settings[client.TopicResource("t")][config.CleanupPolicy].Value == "compact")
}

func (c *cluster) verifyAgainst(topic string, isCompacted bool) keeper.Report {
	m, err := c.admin.ReadMetadata(c.ctx(), client.AnyBroker, []string{topic})
	c.must(err)
	k := &keeper.Keeper{
		Store: c.store, Sleep: retry.Sleep,
		Log: keeper.KafkaLog{Kafka: func(ctx context.Context, broker int32, req kmsg.Request) (kmsg.Response, error) {
			return c.admin.Raw.Broker(int(broker)).Request(ctx, req)
		}},
		FetchSchema: func(_ context.Context, id schemaid.ID, _ keeper.Use) (*schema.Schema, error) { return findSchema(id) },
	}
	source := &keeper.Source{Topic: topic, TopicID: m.Topics[0].TopicID, Leaders: []checkedread.Leader{{Broker: 1, Epoch: -1}}}
	r, err := k.Verify(c.ctx(), keeper.Verification{Head: c.head("t"), Source: source, IsCompacted: isCompacted})
	c.must(err)
	return r
}

// Compaction can change the offsets that the rows of such a batch get, so a table that ended within it could lose rows.
func TestTableNeverEndsWithinABatchWithWrongOffsets(t *testing.T) {
	run(t, 1, "moldau.produce.validation=header moldau.registry.listener=127.0.0.1:8081", func(c *cluster) {
		c.createTopic("t", 2, "moldau.table=schema")
		b := batch.NewBuilder(batch.DefaultHeaderFields(0, 0))
		for _, value := range []string{"garbage", framed(1, 2), framed(1, 4)} {
			b.Append(time.Now().UnixMilli(), nil, []byte(value))
			b.Skip(-1)
		}
		b.Skip(3)
		c.produceBatch("t", b.Build())
		c.produce("t", 1, "garbage")
		c.awaitTrouble("t", "registry")
		c.wantRows("t", "1:0!")
		c.register("t-value", "int")
		c.wantRows("t", "0:0! 0:1 0:2 1:0!")
	})
}

func (c *cluster) produceBatch(topic string, b batch.Batch) {
	topics, err := c.admin.ListTopics(c.ctx(), topic)
	c.must(err)
	req := &kmsg.ProduceRequest{Acks: -1, TimeoutMillis: 5000, Topics: []kmsg.ProduceRequestTopic{
		{Topic: topic, TopicID: topics[topic].ID, Partitions: []kmsg.ProduceRequestTopicPartition{{Records: b}}},
	}}
	_, err = c.admin.Raw.Broker(1).Request(c.ctx(), req)
	c.must(err)
}

func TestSlowRegistryDelaysNoOtherTable(t *testing.T) {
	run(t, 1, "moldau.registry.listener=127.0.0.1:8081 moldau.tables.memory.bytes=16777216", func(c *cluster) { // That is enough for one job at a time.
		c.register("slow-value", "int")
		c.createTopic("slow", 1, "moldau.table=schema")
		c.createTopic("t", 1)
		c.wantRows("t", "")
		c.registryDelay.Store(int64(4 * time.Second))
		c.produce("slow", 0, "\x00\x00\x00\x00\x01\x02")
		pass(1100 * time.Millisecond)
		began := time.Now()
		c.produce("t", 0, "a")
		if c.awaitRowCount(1); time.Since(began) > 2*time.Second {
			t.Errorf("the record has waited for %v", time.Since(began))
		}
		c.wantRows("slow", "0:0")
	})
}
