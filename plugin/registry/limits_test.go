package registry_test

import (
	"context"
	"fmt"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/brokertest"
	"github.com/moldau-broker/moldau/internal/testkit/slow"
)

var smallLimit = brokertest.Config("moldau.registry.user.bytes=100000")

func paddedSchema(bytes int) string {
	return bodyOf(fmt.Sprintf(`{"type":"int","x":"%s"}`, strings.Repeat("x", bytes)))
}

func TestUserStoresOnlyItsShare(t *testing.T) {
	slow.Test(t)
	properties := `"a":""`
	for i := range 400 {
		properties += fmt.Sprintf(`,"%d":""`, i)
	}
	for name, tc := range map[string]struct {
		request, body string // With the number of the request.
		fit           int
	}{
		"tiny requests repeat a large schema": {"POST /subjects/s/versions?%d", `{"metadata":{"properties":{"n":"%d"}}}`, 2},
		"one schema in many subjects":         {"POST /subjects/s%d/versions", `{"n":%d,` + paddedSchema(30_000)[1:], 2},
		"many tiny properties":                {"POST /subjects/s%d/versions", `{"n":%d,"schema":"\"int\"","metadata":{"properties":{` + properties + `}}}`, 2},
		"configs":                             {"PUT /config/s%d", `{"n":%d,"compatibilityGroup":"` + strings.Repeat("x", 30_000) + `"}`, 2},
		"modes":                               {"PUT /mode/" + strings.Repeat("s", 1000) + "%02d", `{"n":%d,"mode":"READONLY"}`, 18},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T, c *brokertest.Cluster) {
				nodes := []api{connect(t, c, 1).as("app", "pw"), connect(t, c, 2).as("app", "pw")}
				nodes[0].register("s", paddedSchema(30_000), 1)
				var accepted atomic.Int32
				var requests sync.WaitGroup
				for i := range 30 {
					requests.Go(func() {
						switch status, _, answer := nodes[i%2].do(fmt.Sprintf(tc.request, i), fmt.Sprintf(tc.body, i)); {
						case status == 200:
							accepted.Add(1)
						case !strings.Contains(answer, "moldau.registry.user.bytes"):
							t.Error(answer)
						}
					})
				}
				requests.Wait()
				if int(accepted.Load()) != tc.fit {
					t.Errorf("%d requests were accepted, want %d", accepted.Load(), tc.fit)
				}
				c.Stop()
				c.Restart()
				nodes[0].want(fmt.Sprintf(tc.request, 99), fmt.Sprintf(tc.body, 99), 42205)
				nodes[0].as("other", "pw").want(fmt.Sprintf(tc.request, 99), fmt.Sprintf(tc.body, 99), 200)
			}, brokertest.Nodes(2), threeUsers, smallLimit)
		})
	}
}

func TestUserAtItsLimit(t *testing.T) {
	inBubble(t, func(t *testing.T, c *brokertest.Cluster) {
		app, other := connect(t, c, 1).as("app", "pw"), connect(t, c, 1).as("other", "pw")
		app.register("s", paddedSchema(98_000), 1)
		app.register("s", paddedSchema(98_000), 1)
		other.want("DELETE /subjects/s/versions/1", "", 200)
		app.want("POST /subjects/t/versions", paddedSchema(2000), 42205)
		app.want("DELETE /subjects/s/versions/1?permanent=true", "", 200)
		app.register("t", paddedSchema(98_001), 2)
		app.want("PUT /mode/u", `{"mode":"IMPORT"}`, 200)
		app.register("u", `{"id":7,`+paddedSchema(98_002)[1:], 7)
	}, threeUsers, smallLimit)
	inBubble(t, func(t *testing.T, c *brokertest.Cluster) {
		connect(t, c, 1).as("admin", "pw").register("s", paddedSchema(200_000), 1)
	}, threeUsers, smallLimit, brokertest.ACLs("admin"))
}

// TestProduceParsesASchemaOnce measures the work by the bytes that it allocates, which do not depend on the load.
func TestProduceParsesASchemaOnce(t *testing.T) {
	var stored, records []brokertest.Record
	for id := 1; id <= 3; id++ { // The cache of parsed schemas has no room for them.
		stored = append(stored, storedSchema("t-R", id, id, fmt.Sprintf(`{"type":"record","name":"R","doc":"%s","fields":[]}`, strings.Repeat("x", 900_000+id))))
	}
	for i := range 60 {
		records = append(records, brokertest.Record{Value: withID(int32(1 + i%3))})
	}
	inBubble(t, func(t *testing.T, c *brokertest.Cluster) {
		for _, r := range stored {
			c.Produce("_schemas", r)
		}
		wantProduce(t, c, "t", nil, records...)
		if bytes := allocatedBy(func() { wantProduce(t, c, "t", nil, records...) }); bytes > 2<<20 {
			t.Errorf("a second batch has allocated %d bytes", bytes)
		}
	}, schemasTopic, brokertest.Topic("t", 1, "confluent.value.schema.validation=true", "confluent.value.subject.name.strategy=TopicRecordNameStrategy"))
}

func TestIDOfAnOldVersionIsAllowed(t *testing.T) {
	var stored []brokertest.Record
	for id := 1; id <= 40; id++ {
		stored = append(stored, storedSchema("t-value", id, id, fmt.Sprintf(`{"type":"int","n":%d}`, id)))
	}
	inBubble(t, func(t *testing.T, c *brokertest.Cluster) {
		connect(t, c, 1).register("other", bodyOf(`"long"`), 41)
		wantProduce(t, c, "t", nil, brokertest.Record{Value: withID(1)}, brokertest.Record{Value: withID(40)})
		wantProduce(t, c, "t", kerr.InvalidRecord, brokertest.Record{Value: withID(41)})
	}, schemasTopic, brokertest.Records("_schemas", stored...), brokertest.Topic("t", 1, "confluent.value.schema.validation=true"))
}

// allocatedBy returns the bytes that the process allocates during work.
func allocatedBy(work func()) uint64 {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	work()
	runtime.ReadMemStats(&after)
	return after.TotalAlloc - before.TotalAlloc
}

func TestBodyTakesLittleMemory(t *testing.T) {
	rules := func(n int) string { return `{"domainRules":[` + strings.Repeat("{},", n) + `{}]}` }
	inBubble(t, func(t *testing.T, c *brokertest.Cluster) {
		a, _ := startAlone(t, c, nil)
		a.register("s", bodyOf(`"int"`, `"ruleSet":`+rules(4000)), 1)
		for request, body := range map[string]string{
			"POST /subjects/s": `{"ruleSet":` + rules(300_000) + "}",
			"PUT /config/s":    `{"normalize":"true","x":[` + strings.Repeat(strings.Repeat(`{"":`, 100)+"1"+strings.Repeat("}", 100)+",", 2000) + "1]}",
		} {
			if bytes := allocatedBy(func() { a.want(request, body, 42209) }); bytes > 10<<20 {
				t.Errorf("%s has allocated %d bytes", request, bytes)
			}
		}
		a.want("POST /subjects/s", `{"schema":"`+"\xff"+`"}`, 400, "UTF-8") // Each such byte would become three.
	})
}

func TestErrorsAreShort(t *testing.T) {
	inBubble(t, func(t *testing.T, c *brokertest.Cluster) {
		body := bodyOf(`"int"`, references("r", strings.Repeat("x", 100_000), 1))
		if status, _, answer := connect(t, c, 1).do("POST /subjects/s/versions", body); status != 422 || len(answer) > 10_000 {
			t.Errorf("the answer has the status %d, and %d bytes", status, len(answer))
		}
	})
}

func TestLargeContractIsNotWrittenForEachVersion(t *testing.T) {
	var stored []brokertest.Record
	for id := 1; id <= 100; id++ {
		stored = append(stored, storedSchema("s", id, id, fmt.Sprintf(`{"type":"int","n":%d}`, id)))
	}
	inBubble(t, func(t *testing.T, c *brokertest.Cluster) {
		a, body := connect(t, c, 1), bodyOf(`"int"`, `"metadata":{"properties":{"a":"`+strings.Repeat("x", 500_000)+`"}}`)
		if bytes := allocatedBy(func() { a.want("POST /subjects/s", body, 40403) }); bytes > 20<<20 {
			t.Errorf("the look-up has allocated %d bytes", bytes)
		}
	}, schemasTopic, brokertest.Records("_schemas", stored...))
}

// TestWriterDoesNotParse measures the work between two requests that the writer sends during its turn.
func TestWriterDoesNotParse(t *testing.T) {
	var stored []brokertest.Record
	for id := 1; id <= 3; id++ { // The cache of parsed schemas has no room for them.
		stored = append(stored, storedSchema("s", id, id, fmt.Sprintf(`{"type":"record","name":"R","doc":"%s","fields":[]}`, strings.Repeat("x", 900_000+id))))
	}
	inBubble(t, func(t *testing.T, c *brokertest.Cluster) {
		for _, r := range stored {
			c.Produce("_schemas", r)
		}
		var checked, appending runtime.MemStats
		a, _ := startAlone(t, c, func(send requestFunc) requestFunc {
			return func(ctx context.Context, to int32, req kmsg.Request) (kmsg.Response, error) {
				switch req.(type) {
				case *kmsg.DescribeConfigsRequest:
					runtime.ReadMemStats(&checked)
				case *kmsg.ProduceRequest:
					runtime.ReadMemStats(&appending)
				}
				return send(ctx, to, req)
			}
		})
		c.Produce("_schemas", rawRecord(`{"keytype":"CONFIG","magic":0}`, `{"compatibilityLevel":"FULL_TRANSITIVE"}`))
		a.register("s", recordOf(), 4)
		if bytes := appending.TotalAlloc - checked.TotalAlloc; bytes > 1<<20 {
			t.Errorf("the turn has allocated %d bytes", bytes)
		}
	}, schemasTopic)
}

func TestDeletedSubjectLeavesNothing(t *testing.T) {
	inBubble(t, func(t *testing.T, c *brokertest.Cluster) {
		a := connect(t, c, 1)
		for _, subject := range []string{"gone1", "gone2", "kept"} {
			a.register(subject, documented(1), 1)
			a.register(subject, documented(2), 2)
			a.want("DELETE /subjects/"+subject, "", 200)
		}
		for _, path := range []string{"gone1", "gone2/versions/1", "gone2/versions/2", "kept/versions/2"} {
			a.want("DELETE /subjects/"+path+"?permanent=true", "", 200)
		}
		compact(c)
		for _, r := range c.Records("_schemas") {
			if strings.Contains(string(r.Key), "gone") {
				t.Errorf("the topic keeps %s", r.Key)
			}
		}
		a.want("GET /subjects?deletedOnly=true", "", 200, `=["kept"]`)
	})
}

func liveHeap() int64 {
	var stats runtime.MemStats
	runtime.GC()
	runtime.GC() // The first one leaves what is in a sync.Pool.
	runtime.ReadMemStats(&stats)
	return int64(stats.HeapAlloc)
}

// TestParsedSchemaIsNotKept has a schema that takes more than 30 MiB when it is parsed.
func TestParsedSchemaIsNotKept(t *testing.T) {
	large := storedSchema("f", 1, 1, `{"type":"fixed","name":"F","size":1,"x":[`+strings.Repeat("0,", 400_000)+`0]}`)
	inBubble(t, func(t *testing.T, c *brokertest.Cluster) {
		var appending atomic.Int64
		a, _ := startAlone(t, c, func(send requestFunc) requestFunc {
			return func(ctx context.Context, to int32, req kmsg.Request) (kmsg.Response, error) {
				if _, ok := req.(*kmsg.ProduceRequest); ok {
					appending.Store(liveHeap())
				}
				return send(ctx, to, req)
			}
		})
		a.want("GET /schemas/ids/1", "", 200)
		before := liveHeap()
		a.register("s", bodyOf(`["null","F"]`, references("F", "f", 1)), 2)
		if more := appending.Load() - before; more > 16<<20 {
			t.Errorf("a request that waits for the leader holds %d bytes", more)
		}
		a.want("GET /schemas/ids/2?format=resolved", "", 200)
		if more := liveHeap() - before; more > 16<<20 {
			t.Errorf("the cache holds %d bytes", more)
		}
	}, schemasTopic, brokertest.Records("_schemas", large))
}
