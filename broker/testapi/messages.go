package testapi

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"reflect"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/apischema"
)

// kafkaAPIName is the name of an API of Kafka's protocol, such as Produce.
type kafkaAPIName string

// EnumValues implements apischema.Enum.
func (kafkaAPIName) EnumValues() (names []string) {
	for key := range int16(kmsg.MaxKey + 1) {
		if kmsg.RequestForKey(key) != nil {
			names = append(names, kmsg.NameForKey(key))
		}
	}
	return names
}

// key returns the API key, or -1 if the name is unknown.
func (name kafkaAPIName) key() kmsg.Key {
	for key := range kmsg.Key(kmsg.MaxKey + 1) {
		if key.Name() == string(name) {
			return key
		}
	}
	return -1
}

// kafkaErrorName is the name of one of Kafka's error codes, such as NOT_LEADER_OR_FOLLOWER.
type kafkaErrorName string

// EnumValues implements apischema.Enum.
func (kafkaErrorName) EnumValues() []string { return slices.Sorted(maps.Keys(errorCodesByName())) }

func errorCodesByName() map[string]int16 {
	// Add NOT_LEADER_OR_FOLLOWER by hand, because package kerr knows this error only by its older
	// name.
	codes := map[string]int16{"NOT_LEADER_OR_FOLLOWER": kerr.NotLeaderForPartition.Code}
	for code := int16(1); code <= math.MaxUint8; code++ {
		e := kerr.TypedErrorForCode(code) // It returns UNKNOWN_SERVER_ERROR for unused codes.
		codes[e.Message] = e.Code
	}
	return codes
}

// kafkaMessage is a request or response of Kafka's protocol, with the field names of franz-go's package kmsg.
type kafkaMessage map[string]any

// UnmarshalJSON implements json.Unmarshaler. It keeps the precision of 64-bit numbers.
func (m *kafkaMessage) UnmarshalJSON(text []byte) error {
	value, err := apischema.ParseJSON(text)
	*m, _ = value.(map[string]any) // The schema allows only objects.
	return err
}

// copyIntoStruct copies the fields of m into a kmsg struct. Unlike json.Unmarshal, it initializes list
// elements with Kafka's defaults, such as -1 for an epoch.
func (m kafkaMessage) copyIntoStruct(message any) error {
	target := reflect.ValueOf(message).Elem()
	for name, value := range m {
		field := target.FieldByNameFunc(func(candidate string) bool { return strings.EqualFold(candidate, name) })
		if !field.CanSet() {
			return fmt.Errorf("%s has no field %q", target.Type().Name(), name)
		}
		if err := setMessageField(field, value); err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
	}
	return nil
}

func setMessageField(field reflect.Value, value any) error {
	list, isList := value.([]any)
	if !isList || field.Kind() != reflect.Slice || field.Type().Elem().Kind() != reflect.Struct {
		return decodeJSONValueInto(value, field.Addr().Interface())
	}
	field.Set(reflect.MakeSlice(field.Type(), len(list), len(list)))
	for i, item := range list {
		fields, ok := item.(map[string]any)
		if !ok {
			return errors.New("the elements must be objects")
		}
		element := field.Index(i).Addr().Interface()
		if withDefaults, ok := element.(interface{ Default() }); ok {
			withDefaults.Default()
		}
		if err := kafkaMessage(fields).copyIntoStruct(element); err != nil {
			return err
		}
	}
	return nil
}

type kafkaRequestInput struct {
	API  kafkaAPIName `json:"api"`
	Body kafkaMessage `json:"body,omitzero" doc:"The fields of the request, named as in franz-go's package kmsg. Bytes are base64."`
	Node int          `json:"node,omitzero" min:"1" doc:"The node that gets the request. Default: any."`
}

type kafkaResponse struct {
	Body any `json:"body" doc:"The broker's response, or null if there is none."`
}

func (c operationContext) sendKafkaRequest(in kafkaRequestInput) (out kafkaResponse, err error) {
	req := in.API.key().Request()
	if err := in.Body.copyIntoStruct(req); err != nil {
		return out, err
	}
	if in.Node == 0 {
		out.Body, err = c.cluster.SendToAnyNode(c.ctx, req)
	} else {
		out.Body, err = c.cluster.SendToNode(c.ctx, in.Node, req)
	}
	return out, err
}
