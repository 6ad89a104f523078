package schemas

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sr"
)

const idHeader = "__value_schema_id"

// orderJSON is the record that each client writes. Its id differs from topic to topic.
const orderJSON = `{"id":%d,"customer":{"name":"Žofie"},"items":["a","b"],"counts":{"x":-1},"state":"PAID","note":"n","placed":%q}`

// task asks a client to write Value, or to read Record. The drivers in python and node get it as a line of JSON.
type task struct {
	Registry, Topic, Format string
	// UseLatest asks the client to write by the newest version of the subject, with the guid in a header.
	// Otherwise it registers a schema in its own way, and puts the id in front.
	UseLatest bool
	// LookUp turns auto-registration off, so the client must find its schema. Normalize is its normalize.schemas.
	LookUp, Normalize bool
	Schema            sr.Schema // As in testdata, with its references, which are registered.
	Descriptors       []byte    // A FileDescriptorSet, which stands for generated code.
	Message           string    // The full name of the Protobuf message.
	Path              []int     // The path to it.
	Value             json.RawMessage
	Record            *record
}

type record struct{ Value, Header []byte }

type answer struct {
	Value  any
	Record record
	Error  string
}

type client func(context.Context, task) (answer, error)

// startDriver starts a program that answers each task with a line of JSON.
func startDriver(t *testing.T, command ...string) client {
	cmd := exec.CommandContext(t.Context(), command[0], command[1:]...)
	cmd.Stderr = os.Stderr
	in, inErr := cmd.StdinPipe()
	out, outErr := cmd.StdoutPipe()
	if err := errors.Join(inErr, outErr, cmd.Start()); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cmd.Wait() })
	answers := json.NewDecoder(out)
	return func(_ context.Context, work task) (a answer, err error) {
		if err = errors.Join(json.NewEncoder(in).Encode(work), answers.Decode(&a)); err == nil && a.Error != "" {
			err = errors.New(a.Error)
		}
		return a, err
	}
}

// registerCustomer registers the schema that an order refers to, and returns the schema of the order.
func registerCustomer(t *testing.T, registry *sr.Client, typ sr.SchemaType) sr.Schema {
	extension := map[sr.SchemaType]string{sr.TypeAvro: "avsc", sr.TypeProtobuf: "proto", sr.TypeJSON: "json"}[typ]
	name := map[sr.SchemaType]string{sr.TypeAvro: "shop.Customer", sr.TypeProtobuf: "shop/customer.proto", sr.TypeJSON: "customer.json"}[typ]
	customer, err := registry.CreateSchema(t.Context(), name, sr.Schema{Type: typ, Schema: readFile(t, "customer."+extension)})
	if err != nil {
		t.Fatal(err)
	}
	return sr.Schema{Type: typ, Schema: readFile(t, "order."+extension), References: []sr.SchemaReference{{Name: name, Subject: name, Version: customer.Version}}}
}

func readFile(t *testing.T, name string) string {
	b, err := os.ReadFile("testdata/shop/" + name)
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

// throughTopic produces r, unless it is nil, and returns the first record of the topic.
func throughTopic(ctx context.Context, topic string, r *record) (*record, error) {
	kafka, err := kgo.NewClient(kgo.SeedBrokers(os.Getenv("BOOTSTRAP")), kgo.AllowAutoTopicCreation(), kgo.ConsumeTopics(topic), kgo.MetadataMinAge(50*time.Millisecond))
	if err != nil {
		return nil, err
	}
	defer kafka.Close()
	if r != nil {
		sent := &kgo.Record{Topic: topic, Value: r.Value}
		if r.Header != nil {
			sent.Headers = []kgo.RecordHeader{{Key: idHeader, Value: r.Header}}
		}
		if err := kafka.ProduceSync(ctx, sent).FirstErr(); err != nil {
			return nil, err
		}
	}
	for ctx.Err() == nil {
		for _, got := range kafka.PollFetches(ctx).Records() {
			r = &record{Value: got.Value}
			for _, h := range got.Headers {
				r.Header = h.Value
			}
			return r, nil
		}
	}
	return nil, ctx.Err()
}

// moldau writes and reads with the commands produce and consume, which move the bytes themselves.
func moldau(ctx context.Context, work task) (a answer, err error) {
	args := []string{"consume", "--from-beginning", "--max-messages", "1"}
	if work.Record == nil {
		args = []string{"produce", "--value-subject", work.Topic + "-value"}
		if work.Format == "PROTOBUF" {
			args = append(args, "--value-message", work.Message)
		}
	}
	cmd := exec.CommandContext(ctx, os.Getenv("MOLDAU"), append(args, work.Topic, "--bootstrap-server", os.Getenv("BOOTSTRAP"), "--registry", work.Registry)...)
	cmd.Stdin, cmd.Stderr = strings.NewReader(string(work.Value)+"\n"), os.Stderr
	out, err := cmd.Output()
	if err == nil && work.Record != nil {
		err = json.Unmarshal(out, &a.Value)
	}
	return a, err
}

// TestEachReadsTheOthers lets each client write a record in each format and in both ways, and all clients read it.
func TestEachReadsTheOthers(t *testing.T) {
	url := os.Getenv("REGISTRY")
	if url == "" {
		t.Skip("the script run starts this test")
	}
	registry, err := sr.NewClient(sr.URLs(url))
	if err != nil {
		t.Fatal(err)
	}
	clients := []struct {
		name string
		do   client
		// The client registers nothing by itself, or has no serializer that asks for the newest version.
		onlyLatest, onlyOwn bool
	}{
		{name: "python", do: startDriver(t, "python3", "python/driver.py")},
		{name: "javascript", do: startDriver(t, "node", "node/driver.js")},
		{name: "confluent-go", do: confluentGo},
		{name: "franz-go", do: franzGo, onlyOwn: true},
		{name: "moldau", do: moldau, onlyLatest: true},
	}
	flat := registerCustomer(t, registry, sr.TypeProtobuf)
	nested := flat
	nested.Schema = strings.NewReplacer("message Order", "message Events { message Order", "Counts counts", "map<string, int32> counts").Replace(flat.Schema) + "}"
	const placed = "2023-11-14T22:13:20Z"
	id := 0
	for _, format := range []struct {
		name, placed string
		work         task
	}{
		{"avro", "today", task{Schema: registerCustomer(t, registry, sr.TypeAvro)}},
		{"json", "today", task{Schema: registerCustomer(t, registry, sr.TypeJSON)}},
		{"protobuf", placed, task{Schema: flat, Descriptors: compileDescriptors(t, flat.Schema), Message: "shop.Order", Path: []int{1}}},
		{"nested-with-map", placed, task{Schema: nested, Descriptors: compileDescriptors(t, nested.Schema), Message: "shop.Events.Order", Path: []int{1, 0}}},
	} {
		for _, writer := range clients {
			for _, way := range []string{"own", "latest"} {
				if way == "own" && writer.onlyLatest || way == "latest" && writer.onlyOwn {
					continue
				}
				id++
				work := format.work
				work.Registry, work.Topic, work.Format = url, format.name+"-"+writer.name+"-"+way, work.Schema.Type.String()
				work.UseLatest, work.Value = way == "latest", fmt.Appendf(nil, orderJSON, id, format.placed)
				t.Run(work.Topic, func(t *testing.T) {
					ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
					defer cancel()
					if work.UseLatest {
						if _, err := registry.CreateSchema(ctx, work.Topic+"-value", work.Schema); err != nil {
							t.Fatal(err)
						}
					}
					written, err := writer.do(ctx, work)
					if isClientFault(t, work.Topic, err) {
						return
					}
					if err != nil {
						t.Fatalf("writing: %v", err)
					}
					if written.Record.Value != nil {
						if work.Record = &written.Record; (work.Record.Header != nil) != work.UseLatest {
							t.Fatalf("the header is %x", work.Record.Header)
						}
					}
					if work.Record, err = throughTopic(ctx, work.Topic, work.Record); err != nil {
						t.Fatal(err)
					}
					want := plain(t, work.Value)
					work.Value = nil // A reader must not know it.
					for _, reader := range clients {
						got, err := reader.do(ctx, work)
						if !isClientFault(t, work.Topic+" "+reader.name, err) && (err != nil || !reflect.DeepEqual(plain(t, got.Value), want)) {
							t.Errorf("%s reads %v, error %v", reader.name, plain(t, got.Value), err)
						}
					}
				})
			}
		}
	}
}

// clientFaults has the errors that lie in a client, by topic for a writer, and by topic and client for a reader.
var clientFaults = map[string]string{
	// The client looks for its message only at the top of the file.
	"nested-with-map-python-latest": "KeyError('Order')",
	// Go's Protobuf compiler refuses the text that Confluent stores for a map that came in a descriptor.
	"nested-with-map-python-own confluent-go":     "map_entry option should not be set explicitly",
	"nested-with-map-python-own franz-go":         "map_entry option should not be set explicitly",
	"nested-with-map-javascript-own confluent-go": "map_entry option should not be set explicitly",
	"nested-with-map-javascript-own franz-go":     "map_entry option should not be set explicitly",
}

// isClientFault reports whether the step is listed. It fails the test if the step has another outcome.
func isClientFault(t *testing.T, step string, err error) bool {
	want, listed := clientFaults[step]
	if listed && !strings.Contains(fmt.Sprint(err), want) {
		t.Errorf("%s: error %v, but clientFaults lists %q", step, err, want)
	}
	return listed
}

// plain returns a value as encoding/json would read it.
func plain(t *testing.T, v any) (result any) {
	b, err := json.Marshal(v)
	if err := errors.Join(err, json.Unmarshal(b, &result)); err != nil {
		t.Fatal(err)
	}
	return result
}
