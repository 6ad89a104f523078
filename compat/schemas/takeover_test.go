package schemas

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/jhump/protoreflect/desc"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sr"
	"google.golang.org/protobuf/proto"
)

// The stored texts are written by hand, by the rules in the source of Confluent's registry 8.3.1. From a descriptor,
// which Python and JavaScript send, it keeps no custom options, no edition and no syntax proto2.
const (
	rulesText = `syntax = "proto3"; package shop; import "google/protobuf/descriptor.proto";
		message Rule { int32 most = 1; string unit = 2; } extend google.protobuf.FieldOptions { Rule rule = 50001; }`
	storedRules = "syntax = \"proto3\";\npackage shop;\n\nimport \"google/protobuf/descriptor.proto\";\n\n" +
		"message Rule {\n  int32 most = 1;\n  string unit = 2;\n}\n\nextend .google.protobuf.FieldOptions {\n  .shop.Rule rule = 50001;\n}\n"

	// Both get the syntax and a label. The stored one also gets the options of id, the field counts and its entry.
	orderText = `%s package shop; import "shop/rules.proto";
		message Order { %sint32 id = 1 [(rule).most = 9, (rule).unit = "x"]; repeated int32 sizes = 2; map<string, int32> counts = 3; }`
	storedOrder  = "%spackage shop;\n\nimport \"shop/rules.proto\";\n\nmessage Order {\n  %sint32 id = 1%s;\n  repeated int32 sizes = 2;\n  %s counts = 3;\n%s}\n"
	storedOption = " [(shop.rule) = {\n    most: 9,\n    unit: \"x\"\n  }]"
	storedEntry  = "\n  message CountsEntry {\n    option map_entry = true;\n  \n    %[1]sstring key = 1;\n    %[1]sint32 value = 2;\n  }\n"
)

// takeOver writes a version into the topic, as Confluent's registry has left it.
func takeOver(t *testing.T, kafka *kgo.Client, subject string, version, id int, text string, references ...sr.SchemaReference) {
	value, _ := json.Marshal(map[string]any{"subject": subject, "version": version, "id": id, "schemaType": "PROTOBUF", "schema": text, "references": references})
	key := fmt.Appendf(nil, `{"keytype":"SCHEMA","subject":%q,"version":%d,"magic":1}`, subject, version)
	if err := kafka.ProduceSync(t.Context(), &kgo.Record{Topic: "_schemas", Key: key, Value: value}).FirstErr(); err != nil {
		t.Fatal(err)
	}
}

// TestSerializersGoOnAfterATakeover lets Confluent's serializers write with auto-registration off. Each must get the
// id of an older version that Confluent has stored, and moldau consume must read the record.
func TestSerializersGoOnAfterATakeover(t *testing.T) {
	url := os.Getenv("REGISTRY")
	if url == "" {
		t.Skip("the script run starts this test")
	}
	registry, err := sr.NewClient(sr.URLs(url))
	if err == nil {
		_, err = registry.CreateSchema(t.Context(), "creates-the-topic", sr.Schema{Schema: `"int"`})
	}
	kafka, kafkaErr := kgo.NewClient(kgo.SeedBrokers(os.Getenv("BOOTSTRAP")))
	if err != nil || kafkaErr != nil {
		t.Fatal(err, kafkaErr)
	}
	defer kafka.Close()
	id, rules := 10_000, sr.SchemaReference{Name: "shop/rules.proto", Subject: "shop/rules.proto", Version: 1}
	takeOver(t, kafka, rules.Subject, 1, id, storedRules)
	clients := map[string]client{"python": startDriver(t, "python3", "python/driver.py"), "javascript": startDriver(t, "node", "node/driver.js"), "go": confluentGo}
	for dialect, f := range map[string]struct{ syntax, label, storedSyntax, storedLabel string }{
		"proto3":  {`syntax = "proto3";`, "", "syntax = \"proto3\";\n", ""},
		"proto2":  {`syntax = "proto2";`, "optional ", "", "optional "},
		"edition": {`edition = "2023";`, "", "", "optional "},
	} {
		file, err := compile(map[string]string{"shop/order.proto": fmt.Sprintf(orderText, f.syntax, f.label), rules.Name: rulesText})
		if err != nil {
			t.Fatal(err)
		}
		descriptors, _ := proto.Marshal(desc.ToFileDescriptorSet(file))
		for name, write := range clients {
			for _, normalize := range []bool{false, true} {
				option, counts, entry := "", "map<string, int32>", ""
				if name == "go" { // It sends text.
					option = storedOption
				} else if !normalize {
					counts, entry = "repeated .shop.Order.CountsEntry", fmt.Sprintf(storedEntry, f.storedLabel)
				}
				work := task{
					Registry: url, Topic: fmt.Sprint("takeover-", dialect, "-", name, "-", normalize), Format: "PROTOBUF", LookUp: true, Normalize: normalize,
					Descriptors: descriptors, Message: "shop.Order", Value: []byte(`{"id":7,"sizes":[1,2],"counts":{"a":3}}`),
				}
				id += 2
				stored := fmt.Sprintf(storedOrder, f.storedSyntax, f.storedLabel, option, counts, entry)
				takeOver(t, kafka, work.Topic+"-value", 1, id-1, stored, rules)
				takeOver(t, kafka, work.Topic+"-value", 2, id, stored+"message Refund {}\n", rules)
				t.Run(strings.TrimPrefix(work.Topic, "takeover-"), func(t *testing.T) {
					written, err := write(t.Context(), work)
					if err != nil || int(binary.BigEndian.Uint32(written.Record.Value[1:])) != id-1 {
						t.Fatalf("the record is %x, want the id %d: %v", written.Record.Value, id-1, err)
					}
					if work.Record, err = throughTopic(t.Context(), work.Topic, &written.Record); err != nil {
						t.Fatal(err)
					}
					if got, err := moldau(t.Context(), work); err != nil || fmt.Sprint(got.Value) != fmt.Sprint(plain(t, work.Value)) {
						t.Errorf("moldau reads %v: %v", got.Value, err)
					}
				})
			}
		}
	}
}
