package tablestest

import (
	"context"
	"errors"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/retry"
	"github.com/moldau-broker/moldau/internal/schema"
	"github.com/moldau-broker/moldau/internal/service/tables/keeper"
	"github.com/moldau-broker/moldau/protocol/config"
	"github.com/moldau-broker/moldau/protocol/schemaid"
	"github.com/moldau-broker/moldau/protocol/tagged/mirrorstate"
)

func (c *cluster) register(subject, avroType string) {
	c.t.Helper()
	c.await(func() error {
		code, body := c.call("", http.MethodPost, c.RegistryURLs()[0]+"/subjects/"+subject+"/versions", `{"schema":"\"`+avroType+`\""}`)
		return map[bool]error{true: errors.New(body)}[code != http.StatusOK]
	})
}

func TestTableWaitsForTheMirrorOfItsSchemas(t *testing.T) {
	source := filepath.Join(t.TempDir(), "old")
	if err := os.WriteFile(source, []byte("bootstrap.servers=127.0.0.1:1\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	run(t, 1, "moldau.registry.listener=127.0.0.1:8081 moldau.mirror.sources=old:"+source, func(c *cluster) {
		var before string
		link := func(value *string) {
			r := kmsg.IncrementalAlterConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: "_schemas"}
			r.Configs = []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: config.Mirror, Value: value}}
			mirrorstate.IfLink.Put(&r.UnknownTags, before)
			if before = ""; value != nil {
				before = *value
			} else {
				r.Configs[0].Op = kmsg.IncrementalAlterConfigOpDelete
			}
			resp, err := (&kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{r}}).RequestWith(c.ctx(), c.admin.Raw)
			c.must(err)
			c.must(client.ErrorFromCode(resp.Resources[0].ErrorCode, resp.Resources[0].ErrorMessage))
		}
		const running = "source=old cluster=a topic=b since=1"
		c.register("first", "int")
		link(new(running + " paused"))
		c.createTopic("t", 1, "moldau.table=schema")
		c.produce("t", 0, framed(2, 2))
		c.awaitTrouble("t", "registry")
		pass(time.Hour)
		link(new(running))
		pass(4 * time.Minute)
		c.wantRows("t", "")
		link(new(running + " paused"))
		c.set("t", "moldau.table=off")
		link(nil)
		c.register("second", "long") // As the mirror would.
		link(new(running))
		c.set("t", "moldau.table=schema")
		c.wantRows("t", "0:0")

		c.produce("t", 0, framed(7, 2), framed(8, 2), framed(2, 2)) // Garbage holds the table back only once.
		pass(5 * time.Minute)
		c.wantRows("t", "0:0 0:1! 0:2! 0:3")
	})
}

func TestVerifyFindsAnErrorRowWhoseSchemaHasCome(t *testing.T) {
	run(t, 1, "moldau.registry.listener=127.0.0.1:8081", func(c *cluster) {
		c.register("first", "int")
		c.createTopic("t", 1, "moldau.table=schema")
		c.produce("t", 0, framed(2, 2, 2), framed(9, 2))
		c.wantRows("t", "0:0! 0:1!")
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

// verifyT compares the table t with its topic, on a cluster of one node.
func (c *cluster) verifyT() keeper.Report {
	m, err := c.admin.ReadMetadata(c.ctx(), client.AnyBroker, []string{"t"})
	c.must(err)
	k := &keeper.Keeper{
		Store: c.store, Sleep: retry.Sleep,
		Log: keeper.KafkaLog(func(ctx context.Context, broker int32, req kmsg.Request) (kmsg.Response, error) {
			return c.admin.Raw.Broker(int(broker)).Request(ctx, req)
		}),
		FetchSchema: func(_ context.Context, id schemaid.ID, _ string) (*schema.Schema, error) { return findSchema(id) },
	}
	source := &keeper.Source{Topic: "t", TopicID: m.Topics[0].TopicID, Leaders: []keeper.Leader{{Broker: 1, Epoch: -1}}}
	settings, err := c.admin.ReadSettings(c.ctx(), client.AnyBroker, []client.Resource{client.TopicResource("t")}, config.CleanupPolicy)
	c.must(err)
	isCompacted := settings[client.TopicResource("t")][config.CleanupPolicy].Value == "compact"
	r, err := k.Verify(c.ctx(), keeper.Verification{Head: c.head("t"), Source: source, IsCompacted: isCompacted})
	c.must(err)
	return r
}
