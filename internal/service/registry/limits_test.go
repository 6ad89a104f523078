package registry_test

import (
	"fmt"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/moldau-broker/moldau/broker/brokertest"
)

var smallLimit = brokertest.Config("moldau.registry.user.bytes=100000")

func paddedSchema(bytes int) string {
	return bodyOf(fmt.Sprintf(`{"type":"int","x":"%s"}`, strings.Repeat("x", bytes)))
}

func TestUserStoresOnlyItsShare(t *testing.T) {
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
	for id := 1; id <= 3; id++ { // The cache of parsed schemas has room for two of them.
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
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		wantProduce(t, c, "t", nil, records...)
		if runtime.ReadMemStats(&after); after.TotalAlloc-before.TotalAlloc > 2<<20 {
			t.Errorf("a second batch has allocated %d bytes", after.TotalAlloc-before.TotalAlloc)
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
