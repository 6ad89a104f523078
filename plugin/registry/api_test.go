package registry_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/moldau-broker/moldau/broker/brokertest"
	"github.com/moldau-broker/moldau/plugin/registry"
)

func references(name, subject string, version int) string {
	return fmt.Sprintf(`"references":[{"name":%q,"subject":%q,"version":%d}]`, name, subject, version)
}

const usesR = `{"type":"record","name":"O","fields":[{"name":"r","type":"R"}]}`

// removeFirstVersion writes a tombstone as another registry may, although a schema refers to the version.
func removeFirstVersion(a api, c *brokertest.Cluster, subject string) {
	c.Produce("_schemas", brokertest.Record{Key: storedSchema(subject, 1, 0, "").Key})
	a.want("GET /subjects/"+subject+"/versions?deleted=true", "", 40401)
}

func runCases(t *testing.T, cases map[string]func(api, *brokertest.Cluster)) {
	for name, test := range cases {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T, c *brokertest.Cluster) { test(connect(t, c, 1), c) }, schemasTopic)
		})
	}
}

// TestLessonsOfOtherRegistries has a case for each kind of fault that users of other registries have reported.
func TestLessonsOfOtherRegistries(t *testing.T) {
	runCases(t, map[string]func(api, *brokertest.Cluster){
		"unknown and null fields are ignored (redpanda#23038, karapace#916)": func(a api, _ *brokertest.Cluster) {
			a.register("s", bodyOf(`"int"`, `"schemaType":null,"references":null,"metadata":null,"ruleSet":null,"id":-1,"version":0,"new":{"x":[1]}`), 1)
			a.want("POST /subjects/s", bodyOf(`"int"`, `"metadata":{},"references":[],"guid":null`), 200, `"id":1`)
			a.want("PUT /config/s", `{"compatibility":"FULL","alias":null,"new":1}`, 200, `={"compatibility":"FULL"}`)
		},
		"answers have no fields of our own (karapace#435, apicurio-registry#1081)": func(a api, _ *brokertest.Cluster) {
			a.register("s", bodyOf(`"int"`), 1)
			a.want("PUT /config/s", `{"compatibility":"FULL"}`, 200)
			a.want("GET /subjects/s/versions/1", "", 200, "!compatibility")
			a.want("GET /schemas/ids/2", "", 40403, `={"error_code":40403,"message":"Schema 2 not found"}`)
		},
		"answers leave no field out (redpanda#5576, apicurio-registry#1660)": func(a api, _ *brokertest.Cluster) {
			a.register("m", bodyOf(`syntax="proto3"; message M{}`, isProtobuf), 1)
			body := bodyOf(`syntax="proto3"; import "m.proto"; message N{M m=1;}`, isProtobuf, references("m.proto", "m", 1))
			a.register("n", body, 2)
			for _, request := range []string{"GET /schemas/ids/2", "GET /subjects/n/versions/latest", "GET /schemas?subjectPrefix=n", "POST /subjects/n"} {
				a.want(request, body, 200, isProtobuf, references("m.proto", "m", 1))
			}
		},
		"clients branch on errors (apicurio-registry#2226, redpanda#12693, karapace#1273)": func(a api, _ *brokertest.Cluster) {
			a.register("s", bodyOf(`"int"`), 1)
			a.want("POST /subjects/s", bodyOf(`"long"`), 40403)
			a.want("POST /subjects/t", bodyOf(`"long"`), 40401)
			a.want("GET /subjects/t/versions/latest", "", 40401)
			a.want("GET /config/s", "", 40408)
			a.want("GET /no/such/path", "", 404)
			a.want("PATCH /subjects", "", 405)
			a.want("GET /associations/resources/-/orders?resourceType=topic", "", 200, "=[]")
		},
		"small corners are used (apicurio-registry#2851, karapace#985, kafka-ui#1702)": func(a api, _ *brokertest.Cluster) {
			a.register("s", bodyOf(`"int"`), 1)
			a.want("GET /subjects/s/versions/-1", "", 200, `"version":1`)
			a.want("POST /compatibility/subjects/t/versions/latest", bodyOf(`"int"`), 200, `={"is_compatible":true}`)
			a.want("GET /schemas/ids/1/subjects", "", 200, `=["s"]`)
			a.want("GET //subjects/", "", 200, `=["s"]`)
		},
		"schemas are printed as Confluent does (redpanda#4970, #12335, #26858, karapace#411)": func(a api, _ *brokertest.Cluster) {
			a.register("s", bodyOf(`{ "type": "string" }`), 1)
			a.want("GET /schemas/ids/1/schema", "", 200, `="string"`)
			a.register("p", bodyOf(`syntax="proto3"; import "google/protobuf/any.proto"; package p; message M{int32 b=2; int32 a=1;}`, isProtobuf), 2)
			a.want("GET /schemas/ids/2/schema", "", 200, "package p;\n\nimport", "b = 2;\n  int32 a = 1;")
		},
		"what was registered is found (redpanda#7609, #16213, karapace#442, #89, #422)": func(a api, c *brokertest.Cluster) {
			const asAnotherRegistryStoresIt = `{"fields": [], "name": "n.R", "type": "record"}`
			c.Produce("_schemas", storedSchema("copied", 1, 7, asAnotherRegistryStoresIt))
			for _, text := range []string{asAnotherRegistryStoresIt, `{"type":"record","namespace":"n","name":"R","fields":[]}`} {
				a.want("POST /subjects/copied", bodyOf(text), 200, `"id":7`)
				a.register("copied", bodyOf(text), 7)
			}
			a.want("GET /subjects/copied/versions", "", 200, "=[1]")
		},
		"Avro defaults (redpanda#4120, #16649)": func(a api, _ *brokertest.Cluster) {
			a.register("s", recordOf(fieldA), 1)
			a.want("POST /subjects/s/versions", recordOf(fieldA, `{"name":"b","type":["null","int"]}`), 409)
			a.register("s", recordOf(fieldA, `{"name":"b","type":["null","int"],"default":null}`), 2)
		},
		"descriptors and references (karapace#398, #742, #1263, apicurio-registry#1478, #2852)": func(a api, _ *brokertest.Cluster) {
			a.register("m", bodyOf(`syntax="proto3"; message M{}`, isProtobuf), 1)
			a.register("n", bodyOf(`syntax="proto3"; import "m.proto"; message N{M m=1;}`, isProtobuf, references("m.proto", "m", 1)), 2)
			_, _, descriptor := a.do("GET /schemas/ids/2/schema?format=serialized", "")
			a.want("POST /subjects/o/versions", bodyOf(descriptor, isProtobuf, references("m.proto", "m", 1)), 200, `message N {`)
			a.want("POST /subjects/r/versions", recordOf(fieldA), 200)
			a.want("POST /subjects/u/versions", bodyOf(usesR, references("R", "r", 1)), 200)
		},
		"delete, register again, compact, restart (redpanda#18561, #17091, schema-registry#4420)": func(a api, c *brokertest.Cluster) {
			c.Produce("_schemas", rawRecord(`{"subject":"old","version":1,"magic":0,"keytype":"SCHEMA"}`, `{"schema":"\"long\"","id":1,"version":1,"subject":"old"}`))
			a.register("s", bodyOf(`"int"`), 2)
			a.want("DELETE /subjects/s", "", 200, "=[1]")
			a.register("s", bodyOf(`"int"`), 2)
			a.register("gone", bodyOf(`"float"`), 3)
			for _, subject := range []string{"old", "gone"} {
				a.want("DELETE /subjects/"+subject, "", 200)
				a.want("DELETE /subjects/"+subject+"?permanent=true", "", 200)
			}
			compact(c)
			a.want("GET /subjects?deleted=true", "", 200, `=["s"]`)
			a.want("GET /subjects/s/versions", "", 200, "=[2]")
			a.register("gone", bodyOf(`"double"`), 4)
		},
		"no schema stops the replay (karapace#913)": func(a api, c *brokertest.Cluster) {
			c.Produce("_schemas", storedSchema("bad", 1, 1, "no schema at all"), storedSchema("good", 1, 2, `"int"`))
			a.want("GET /schemas/ids/1/schema", "", 200, "=no schema at all")
			a.want("GET /schemas/ids/2/schema", "", 200, `="int"`)
			a.want("POST /subjects/bad/versions", bodyOf(`"int"`), 409, "version 1 cannot be parsed")
			a.register("bad", bodyOf("no schema at all"), 1)
		},
	})
	t.Run("every node gives the same errors (karapace#1154)", func(t *testing.T) {
		inBubble(t, func(t *testing.T, c *brokertest.Cluster) {
			connect(t, c, 1).register("s", recordOf(fieldA), 1)
			for node := 1; node <= 3; node++ {
				connect(t, c, node).want("POST /subjects/s/versions", recordOf(fieldB), 409)
			}
		}, brokertest.Nodes(3))
	})
}

func TestLevels(t *testing.T) {
	// The versions 1 and 2 are {a} and {a, b with a default}. Each column is a third one.
	candidates := []string{
		recordOf(fieldA, fieldB), // It reads only version 2, and both read it.
		recordOf(optionalFieldB), // It reads both, and none reads it.
		recordOf(fieldA, optionalFieldB, `{"name":"c","type":"int"}`),
		recordOf(fieldA, `{"name":"c","type":"int","default":0}`),
	}
	inBubble(t, func(t *testing.T, c *brokertest.Cluster) {
		a := connect(t, c, 1)
		for level, accepts := range map[string]string{
			"NONE": "yyyy", "BACKWARD": "yyny", "BACKWARD_TRANSITIVE": "nyny", "FORWARD": "ynyy", "FORWARD_TRANSITIVE": "ynyy", "FULL": "ynny", "FULL_TRANSITIVE": "nnny",
		} {
			for i, candidate := range candidates {
				subject := fmt.Sprint(level, i)
				a.register(subject, recordOf(fieldA), 1)
				a.register(subject, recordOf(fieldA, optionalFieldB), 2)
				a.want("PUT /config/"+subject, `{"compatibility":"`+level+`"}`, 200)
				a.want("POST /compatibility/subjects/"+subject+"/versions", candidate, 200, fmt.Sprint(accepts[i] == 'y'))
				a.want("POST /subjects/"+subject+"/versions", candidate, map[byte]int{'y': 200, 'n': 409}[accepts[i]])
			}
		}
		// Only version 1 cannot read this one.
		a.want("POST /subjects/f/versions", recordOf(fieldB), 200)
		a.want("POST /subjects/f/versions", recordOf(optionalFieldB), 200)
		for level, compatible := range map[string]string{"FORWARD": "true", "FORWARD_TRANSITIVE": "false"} {
			a.want("PUT /config", `{"compatibility":"`+level+`"}`, 200)
			a.want("POST /compatibility/subjects/f/versions", recordOf(), 200, compatible)
		}
	})
}

func TestAPI(t *testing.T) {
	runCases(t, map[string]func(api, *brokertest.Cluster){
		"a context has its own ids, references, config and mode": func(a api, _ *brokertest.Cluster) {
			a.register("r", bodyOf(`"int"`), 1)
			a.want("POST /contexts/c/subjects/r/versions", recordOf(fieldA), 200, `"id":1`)
			a.register(":.c:o", bodyOf(usesR, references("R", "r", 1)), 2)
			a.want("DELETE /subjects/:.c:r", "", 42206)
			a.want("GET /schemas/ids/2", "", 40403)
			a.want("GET /schemas/ids/2?subject=o", "", 200, `"subject":":.c:o"`)
			a.want("GET /subjects?subjectPrefix=", "", 200, `=["r"]`)
			a.want("GET /subjects?subjectPrefix=:*:r", "", 200, `=[":.c:r","r"]`)
			a.want("PUT /contexts/.c/config", `{"compatibility":"NONE"}`, 200)
			a.want("GET /config/:.c:r?defaultToGlobal=true", "", 200, "NONE")
			a.want("GET /config/r?defaultToGlobal=true", "", 200, "BACKWARD")
			a.want("PUT /mode/:.c:", `{"mode":"readonly"}`, 200)
			a.want("DELETE /subjects/:.c:o", "", 42205)
			a.want("DELETE /subjects/:.:r", "", 200)
			a.want("DELETE /contexts/.c", "", 42211)
		},
		"a context that is deleted keeps its ids": func(a api, c *brokertest.Cluster) {
			a.register(":.c:s", bodyOf(`"int"`), 1)
			a.want("DELETE /subjects/:.c:s", "", 200)
			a.want("DELETE /subjects/:.c:s?permanent=true", "", 200)
			a.want("DELETE /contexts/.c", "", 204)
			compact(c)
			a.want("GET /contexts", "", 200, `=["."]`)
			a.register(":.c:s", bodyOf(`"long"`), 2)
		},
		"a read-only registry answers for the schemas that it has": func(a api, _ *brokertest.Cluster) {
			a.register("s", bodyOf(`"int"`), 1)
			a.want("PUT /mode/s", `{"mode":"READWRITE"}`, 200)
			a.want("PUT /mode", `{"mode":"READONLY_OVERRIDE"}`, 200)
			a.register("s", bodyOf(`"int"`), 1)
			a.want("POST /subjects/s/versions", bodyOf(`"long"`), 42205)
			a.want("PUT /config/s", `{"compatibility":"NONE"}`, 42205)
			a.want("PUT /mode", `{"mode":"FORWARD"}`, 42204)
			a.want("PUT /mode", `{"mode":"READONLY"}`, 200)
			a.register("s", bodyOf(`"long"`), 2)
		},
		"an import overwrites nothing, and is not compared": func(a api, _ *brokertest.Cluster) {
			a.register("s", bodyOf(`"int"`), 1)
			a.want("PUT /mode/s", `{"mode":"IMPORT"}`, 42205)
			a.want("PUT /mode/s?force=true", `{"mode":"IMPORT"}`, 200)
			a.want("POST /subjects/s/versions", bodyOf(`"string"`, `"id":9,"version":1`), 42205)
			a.register("s", bodyOf(`"string"`, `"id":2147483647`), 2147483647)
			a.want("POST /subjects/t/versions", bodyOf(`"long"`), 42205, "highest id")
		},
		"lists are paged and filtered": func(a api, _ *brokertest.Cluster) {
			for _, subject := range []string{"a", "b", "c", "d"} {
				a.register(subject, bodyOf(`"int"`), 1)
			}
			a.register("a", bodyOf(`"long"`), 2)
			a.want("DELETE /subjects/a/versions/latest", "", 200, "=2")
			a.want("DELETE /subjects/d", "", 200)
			a.want("GET /subjects?offset=1&limit=1", "", 200, `=["b"]`)
			a.want("GET /subjects?offset=1&limit=-1&deleted=true", "", 200, `=["b","c","d"]`)
			a.want("GET /subjects?deletedOnly=true", "", 200, `=["d"]`)
			a.want("GET /subjects/a/versions?deletedOnly=true", "", 200, "=[2]")
			a.want("GET /schemas/ids/1/subjects", "", 200, `=["a","b","c"]`)
		},
		"a config keeps the fields that a request lacks": func(a api, _ *brokertest.Cluster) {
			a.register("s", bodyOf(`"int"`), 1)
			a.want("PUT /config/t", `{"alias":"s","normalize":true}`, 200)
			a.want("PUT /config/t", `{"compatibility":"FULL"}`, 200)
			a.want("GET /config/t", "", 200, `={"alias":"s","normalize":true,"compatibilityLevel":"FULL"}`)
			a.want("PUT /config/t", `{"alias":""}`, 200)
			a.want("GET /subjects/t/versions", "", 40401)
			a.want("POST /subjects/t/versions", bodyOf(`{"type":"int","y":1,"x":2}`), 200, `\"x\":2,\"y\":1`)
			a.want("DELETE /config/t", "", 200, "FULL")
			a.want("DELETE /config/t", "", 40401)
		},
		"a reference that gets another meaning is parsed again": func(a api, c *brokertest.Cluster) {
			for i, field := range []string{fieldA, fieldB} {
				a.want("POST /subjects/r/versions", recordOf(field), 200)
				if i == 0 {
					a.register("o", bodyOf(usesR, references("R", "r", 1)), 2)
					a.want("DELETE /subjects/o", "", 200)
				}
				quoted, _ := json.Marshal(field)
				a.want("GET /schemas/ids/2?format=resolved", "", 200, strings.Trim(string(quoted), `"`))
				removeFirstVersion(a, c, "r")
			}
		},
		"a soft-deleted schema keeps what it refers to, because its id is still served": func(a api, _ *brokertest.Cluster) {
			a.want("POST /subjects/r/versions", recordOf(fieldA), 200)
			a.register("o", bodyOf(usesR, references("R", "r", 1)), 2)
			a.want("DELETE /subjects/o", "", 200)
			a.want("DELETE /subjects/r", "", 200)
			a.want("DELETE /subjects/r?permanent=true", "", 42206, "id 2", "permanent=true")
			a.want("DELETE /subjects/r/versions/1?permanent=true", "", 42206)
			a.want("PUT /mode/r", `{"mode":"IMPORT"}`, 42206)
			a.want("GET /schemas/ids/2?format=resolved", "", 200)
			a.want("PUT /mode", `{"mode":"IMPORT"}`, 200) // It removes both.
			a.want("GET /subjects?deleted=true", "", 200, "=[]")
		},
		"an import keeps its text, and so its guid, in spite of the config": func(a api, _ *brokertest.Cluster) {
			a.want("PUT /config", `{"normalize":true}`, 200)
			a.want("PUT /mode", `{"mode":"IMPORT"}`, 200)
			a.want("POST /subjects/s/versions", bodyOf(`{"type":"int","y":1,"x":2}`, `"id":7`), 200, `\"y\":1,\"x\":2`)
		},
	})
}

func TestWarningAboutATopicThatCanLoseSchemas(t *testing.T) {
	const command = "moldau configs alter --topic _schemas --set flush.messages=1 --set min.insync.replicas=2 --set unclean.leader.election.enable=false"
	for warnings, settings := range [][]string{nil, {"cleanup.policy=compact", "min.insync.replicas=1", "unclean.leader.election.enable=true"}} {
		var log bytes.Buffer
		synctest.Test(t, func(t *testing.T) {
			c := brokertest.Start(t, brokertest.With(registry.Plugin()), brokertest.Nodes(3), brokertest.Logger(slog.New(slog.NewTextHandler(&log, nil))))
			if settings != nil {
				c.CreateTopic("_schemas", 1, settings...)
			}
			a := connect(t, c, 1)
			a.register("s", bodyOf(`"int"`), 1)
			time.Sleep(time.Minute) // The settings are read again.
			a.register("s", bodyOf(`"long"`), 2)
		})
		if text := log.String(); strings.Count(text, "configs alter") != warnings || strings.Count(text, command) != warnings {
			t.Errorf("with %q, want %d warnings that name the command:\n%s", settings, warnings, text)
		}
	}
}

func TestDataContracts(t *testing.T) {
	inBubble(t, func(t *testing.T, c *brokertest.Cluster) {
		const rules = `"ruleSet":{"domainRules":[{"name":"r","kind":"CONDITION","mode":"WRITE","type":"CEL","expr":"a < 5","disabled":false}]}`
		a := connect(t, c, 1)
		a.want("PUT /config/s", `{"compatibilityGroup":"major","defaultMetadata":{"properties":{"team":"x"}}}`, 200)
		a.want("POST /subjects/s/versions", bodyOf(`"int"`, rules, `"metadata":{"properties":{"major":1}}`), 200, rules, `{"major":"1","team":"x"}`)
		a.register("s", bodyOf(`"int"`), 1)
		a.want("POST /subjects/s/versions", bodyOf(`"string"`), 409)
		a.register("s", bodyOf(`"string"`, `"metadata":{"properties":{"major":"2"}}`), 2)
		a.want("POST /subjects/s/versions", `{"ruleSet":{}}`, 200, `"id":3`, "!ruleSet", `"major":"2"`)
		c.Kill()
		c.Restart()
		a.want("GET /schemas/ids/2", "", 200, rules)
		a.want("GET /subjects/s/metadata?key=major&value=1", "", 200, `"id":1`)
	})
}

func TestBadInput(t *testing.T) {
	runCases(t, map[string]func(api, *brokertest.Cluster){
		"requests": func(a api, _ *brokertest.Cluster) {
			a.want("POST /subjects/s/versions", bodyOf(strings.Repeat("[", 500_000)), 42201)
			a.want("POST /subjects/s/versions", strings.Repeat("[", 500_000), 42209)
			a.want("POST /subjects/s/versions", strings.Repeat("[", 9000), 400)
			a.want("POST /subjects/s/versions", `{"schema":{"type":"int"}}`, 400, `\"schema\"`)
			a.want("POST /subjects/s/versions", bodyOf(`{"$ref":"file:///etc/passwd"}`, `"schemaType":"JSON"`), 42201)
			a.want("POST /subjects/a%00b/versions", bodyOf(`"int"`), 42208)
			a.want("POST /subjects/a%FFb/versions", bodyOf(`"int"`), 42208)
			a.want("POST /subjects/:.c:/versions", bodyOf(`"int"`), 42208)
			a.want("POST /contexts/.:a/subjects/s/versions", bodyOf(`"int"`), 42208)
			a.with("Sec-Fetch-Site", "cross-site").want("POST /subjects/s/versions", bodyOf(`"int"`), 40301)
			a.want("GET /subjects", "", 200, "=[]")
		},
		"a body that is too large": func(a api, c *brokertest.Cluster) {
			alone, _ := startAlone(a.t, c, nil) // Over a connection, the client may fail while it still sends.
			alone.want("POST /subjects/s/versions", bodyOf(strings.Repeat(" ", 1<<20)), 42209)
		},
		"references in a cycle": func(a api, c *brokertest.Cluster) {
			a.want("POST /subjects/r/versions", recordOf(fieldA), 200)
			a.want("PUT /mode?force=true", `{"mode":"IMPORT"}`, 200)
			a.register("o", bodyOf(usesR, references("R", "r", 1), `"id":2`), 2)
			a.want("DELETE /subjects/o", "", 200)
			removeFirstVersion(a, c, "r")
			a.want("POST /subjects/r/versions", bodyOf(`{"type":"record","name":"R","fields":[]}`, references("O", "o", 1), `"id":3`), 42201)
		},
		"foreign and damaged records": func(a api, c *brokertest.Cluster) {
			cut := storedSchema("cut", 1, 9, `"long"`)
			cut.Value = cut.Value[:len(cut.Value)-20]
			c.Produce("_schemas", storedSchema("s", 1, 1, `"int"`), rawRecord("hello", "world"), rawRecord(`{"keytype":"EXPORTER","magic":0}`, "{}"),
				rawRecord(`{"keytype":"CONFIG","magic":0}`, "[]"), cut, storedSchema("twice", 1, 1, `"string"`))
			alone, metrics := startAlone(a.t, c, nil)
			alone.want("GET /subjects", "", 200, `=["s","twice"]`)
			alone.want("GET /schemas/ids/1/schema", "", 200, `="int"`)
			alone.register("other", bodyOf(`"string"`), 10) // Neither the id with two texts, nor that of the corrupt record.
			families, _ := metrics.Gather()
			if got := fmt.Sprint(families); !strings.Contains(strings.Join(strings.Fields(got), ""), `value:"corrupt"}counter:{value:3`) {
				a.t.Errorf("the metrics do not count three damaged records: %s", got)
			}
		},
		"a topic that cannot keep schemas": func(a api, c *brokertest.Cluster) {
			deleteSchemasTopic(c)
			c.CreateTopic("_schemas", 2, "cleanup.policy=compact")
			a.want("GET /subjects", "", 50001, "2 partitions")
			deleteSchemasTopic(c)
			c.CreateTopic("_schemas", 1)
			a.want("POST /subjects/s/versions", bodyOf(`"int"`), 50001, "cleanup.policy=compact")
		},
	})
}
