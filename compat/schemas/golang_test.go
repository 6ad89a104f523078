package schemas

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/confluentinc/confluent-kafka-go/v2/kafka"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry/confluent"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry/serde"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry/serde/avrov2"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry/serde/jsonschema"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry/serde/protobuf"
	"github.com/hamba/avro/v2"
	"github.com/jhump/protoreflect/desc"
	"github.com/jhump/protoreflect/desc/protoparse"
	"github.com/twmb/franz-go/pkg/sr"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/types/descriptorpb"
	"google.golang.org/protobuf/types/dynamicpb"
)

// Order is the record for Avro and JSON. Confluent's serializers derive their own schemas from it.
type Order struct {
	ID       int32            `avro:"id" json:"id"`
	Customer Customer         `avro:"customer" json:"customer"`
	Items    []string         `avro:"items" json:"items"`
	Counts   map[string]int32 `avro:"counts" json:"counts"`
	State    string           `avro:"state" json:"state"`
	Note     *string          `avro:"note" json:"note"`
	Placed   string           `avro:"placed" json:"placed"`
}

type Customer struct {
	Name string `avro:"name" json:"name"`
}

// compile compiles shop/order.proto from the texts, which are by path.
func compile(texts map[string]string) (*desc.FileDescriptor, error) {
	parser := protoparse.Parser{
		Accessor: protoparse.FileContentsFromMap(texts),
		LookupImportProto: func(path string) (*descriptorpb.FileDescriptorProto, error) {
			if path != "confluent/meta.proto" {
				return nil, fmt.Errorf("no file %s", path)
			}
			return protodesc.ToFileDescriptorProto(confluent.File_confluent_meta_proto), nil
		},
	}
	files, err := parser.ParseFiles("shop/order.proto")
	if err != nil {
		return nil, err
	}
	return files[0], nil
}

func compileDescriptors(t *testing.T, order string) []byte {
	file, err := compile(map[string]string{"shop/order.proto": order, "shop/customer.proto": readFile(t, "customer.proto")})
	if err != nil {
		t.Fatal(err)
	}
	b, err := proto.Marshal(desc.ToFileDescriptorSet(file))
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// generatedOrder stands for the generated type of the Protobuf message.
type generatedOrder struct {
	*dynamicpb.Message
	descriptor *desc.MessageDescriptor
}

func (o generatedOrder) GetMessageDescriptor() *desc.MessageDescriptor { return o.descriptor }
func (o generatedOrder) MarshalJSON() ([]byte, error)                  { return protojson.Marshal(o) }
func (o generatedOrder) UnmarshalJSON(b []byte) error                  { return protojson.Unmarshal(b, o) }

// newOrder returns the order of a task that writes, or an empty one.
func newOrder(work task) (order any, err error) {
	order = &Order{}
	if work.Format == "PROTOBUF" {
		var set descriptorpb.FileDescriptorSet
		if err := proto.Unmarshal(work.Descriptors, &set); err != nil {
			return nil, err
		}
		file, err := desc.CreateFileDescriptorFromSet(&set)
		if err != nil {
			return nil, err
		}
		m := file.FindMessage(work.Message)
		order = &generatedOrder{dynamicpb.NewMessage(m.UnwrapMessage()), m}
	}
	if work.Value != nil {
		err = json.Unmarshal(work.Value, order)
	}
	return order, err
}

func confluentGo(_ context.Context, work task) (a answer, err error) {
	// A new client has no cache, so it must ask the registry.
	registry, err := schemaregistry.NewClient(schemaregistry.NewConfig(work.Registry))
	if err != nil {
		return a, err
	}
	defer registry.Close()
	order, err := newOrder(work)
	if err != nil {
		return a, err
	}
	if work.Record != nil {
		return confluentGoRead(registry, work, order)
	}

	conf := *serde.NewSerializerConfig()
	conf.AutoRegisterSchemas, conf.UseLatestVersion = !work.UseLatest && !work.LookUp, work.UseLatest
	conf.NormalizeSchemas = work.Normalize
	var base *serde.BaseSerializer
	var serialize func(string, any) ([]kafka.Header, []byte, error)
	switch work.Format {
	case "AVRO":
		s, err := avrov2.NewSerializer(registry, serde.ValueSerde, &avrov2.SerializerConfig{SerializerConfig: conf})
		if err != nil {
			return a, err
		}
		base, serialize = &s.BaseSerializer, s.SerializeWithHeaders
	case "PROTOBUF":
		s, err := protobuf.NewSerializer(registry, serde.ValueSerde, &protobuf.SerializerConfig{SerializerConfig: conf})
		if err != nil {
			return a, err
		}
		base, serialize = &s.BaseSerializer, s.SerializeWithHeaders
	default:
		s, err := jsonschema.NewSerializer(registry, serde.ValueSerde, &jsonschema.SerializerConfig{SerializerConfig: conf, EnableValidation: true})
		if err != nil {
			return a, err
		}
		base, serialize = &s.BaseSerializer, s.SerializeWithHeaders
	}
	if work.UseLatest {
		base.SchemaIDSerializer = serde.HeaderSchemaIDSerializer
	}
	headers, value, err := serialize(work.Topic, order)
	a.Record.Value = value
	for _, h := range headers {
		a.Record.Header = h.Value
	}
	return a, err
}

func confluentGoRead(registry schemaregistry.Client, work task, order any) (a answer, err error) {
	var d interface {
		DeserializeWithHeadersInto(string, []kafka.Header, []byte, any) error
	}
	switch work.Format {
	case "AVRO":
		// The schemas that other clients derive have other types than Order.
		order = &map[string]any{}
		d, err = avrov2.NewDeserializer(registry, serde.ValueSerde, avrov2.NewDeserializerConfig())
	case "PROTOBUF":
		d, err = protobuf.NewDeserializer(registry, serde.ValueSerde, protobuf.NewDeserializerConfig())
	default:
		conf := jsonschema.NewDeserializerConfig()
		conf.EnableValidation = true
		d, err = jsonschema.NewDeserializer(registry, serde.ValueSerde, conf)
	}
	if err != nil {
		return a, err
	}
	var headers []kafka.Header
	if work.Record.Header != nil {
		headers = []kafka.Header{{Key: idHeader, Value: work.Record.Header}}
	}
	err = d.DeserializeWithHeadersInto(work.Topic, headers, work.Record.Value, order)
	if fields, ok := order.(*map[string]any); ok {
		unwrapNote(*fields)
	}
	return answer{Value: order}, err
}

// unwrapNote takes the value out of the union, which package avro reads as a map from its branch.
func unwrapNote(order map[string]any) {
	if union, ok := order["note"].(map[string]any); ok {
		order["note"] = union["string"]
	}
}

// franzGo uses package sr, which talks to the registry and frames records. It leaves the payload to other
// libraries, which get the schemas from the registry.
func franzGo(ctx context.Context, work task) (a answer, err error) {
	registry, err := sr.NewClient(sr.URLs(work.Registry))
	if err != nil {
		return a, err
	}
	if work.Record != nil {
		return franzGoRead(ctx, registry, work)
	}
	registered, err := registry.CreateSchema(ctx, work.Topic+"-value", work.Schema)
	order, orderErr := newOrder(work)
	if err := errors.Join(err, orderErr); err != nil {
		return a, err
	}
	options := []sr.EncodingOpt{sr.EncodeFn(json.Marshal)}
	switch work.Format {
	case "AVRO":
		schema, err := parseAvro(ctx, registry, registered.Schema)
		if err != nil {
			return a, err
		}
		options[0] = sr.EncodeFn(func(v any) ([]byte, error) { return avro.Marshal(schema, v) })
	case "PROTOBUF":
		options = []sr.EncodingOpt{sr.Index(work.Path...), sr.EncodeFn(func(v any) ([]byte, error) { return proto.Marshal(v.(proto.Message)) })}
	}
	var framing sr.Serde
	framing.Register(registered.ID, order, options...)
	a.Record.Value, err = framing.Encode(order)
	return a, err
}

func referencedTexts(ctx context.Context, registry *sr.Client, schema sr.Schema) (map[string]string, error) {
	texts := map[string]string{}
	for _, ref := range schema.References {
		referenced, err := registry.SchemaByVersion(ctx, ref.Subject, ref.Version)
		if err != nil {
			return nil, err
		}
		texts[ref.Name] = referenced.Schema.Schema
	}
	return texts, nil
}

func parseAvro(ctx context.Context, registry *sr.Client, schema sr.Schema) (avro.Schema, error) {
	texts, err := referencedTexts(ctx, registry, schema)
	var known avro.SchemaCache
	for _, text := range texts {
		_, parseErr := avro.ParseWithCache(text, "", &known)
		err = errors.Join(err, parseErr)
	}
	if err != nil {
		return nil, err
	}
	return avro.ParseWithCache(schema.Schema, "", &known)
}

func franzGoRead(ctx context.Context, registry *sr.Client, work task) (a answer, err error) {
	var framing sr.ConfluentHeader
	id, guid, rest, err := framing.DecodeIDOrGUID(slices.Concat(work.Record.Header, work.Record.Value))
	if err != nil {
		return a, err
	}
	var found sr.SubjectSchema
	if guid != "" {
		found, err = registry.SchemaByGUID(ctx, guid)
	} else {
		found.Schema, err = registry.SchemaByID(ctx, id)
	}
	if err != nil {
		return a, err
	}
	schema := found.Schema
	switch schema.Type {
	case sr.TypeAvro:
		parsed, err := parseAvro(ctx, registry, schema)
		var order map[string]any
		if err == nil {
			err = avro.Unmarshal(parsed, rest, &order)
		}
		unwrapNote(order)
		return answer{Value: order}, err
	case sr.TypeJSON:
		err = json.Unmarshal(rest, &a.Value)
		return a, err
	}
	texts, err := referencedTexts(ctx, registry, schema)
	path, rest, pathErr := framing.DecodeIndex(rest, 10)
	if err := errors.Join(err, pathErr); err != nil {
		return a, err
	}
	texts["shop/order.proto"] = schema.Schema
	file, err := compile(texts)
	if err != nil {
		return a, err
	}
	m := file.GetMessageTypes()[path[0]]
	for _, i := range path[1:] {
		m = m.GetNestedMessageTypes()[i]
	}
	order := generatedOrder{dynamicpb.NewMessage(m.UnwrapMessage()), m}
	return answer{Value: order}, proto.Unmarshal(rest, order)
}
