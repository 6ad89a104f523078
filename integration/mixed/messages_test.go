//go:build mixed

package mixed

import (
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// fields holds the values for a request of any API, by field name. A value is assigned to every field
// of that name, at any depth. A nil value keeps the default of the field. A list of structs gets one
// element, unless its value is nil or a slice of such maps with one map for each element.
type fields map[string]any

// with returns a copy of f that also has the entries of more. If both have a key, more wins.
func (f fields) with(more fields) fields {
	all := fields{}
	maps.Copy(all, f)
	maps.Copy(all, more)
	return all
}

func newRequest(key kmsg.Key, values fields) kmsg.Request {
	req := key.Request()
	fillStruct(reflect.ValueOf(req).Elem(), values)
	return req
}

func fillStruct(v reflect.Value, values fields) {
	message, ok := v.Addr().Interface().(interface{ Default() })
	if !ok {
		return // v is the struct of unknown tagged fields, which stays empty.
	}
	message.Default()
	for i := range v.NumField() {
		value, given := values[v.Type().Field(i).Name]
		switch field := v.Field(i); {
		case given && value == nil:
		case field.Kind() == reflect.Struct:
			fillStruct(field, values)
		case isStructList(field):
			elements, ok := value.([]fields)
			if !ok {
				elements = []fields{nil}
			}
			field.Set(reflect.MakeSlice(field.Type(), len(elements), len(elements)))
			for j, element := range elements {
				fillStruct(field.Index(j), values.with(element))
			}
		case given:
			setField(field, reflect.ValueOf(value))
		}
	}
}

// setField converts value and assigns it to field. If field is a pointer, it allocates the target. If
// field is a slice and value is a single element, it appends the element.
func setField(field, value reflect.Value) {
	switch {
	case field.Kind() == reflect.Pointer:
		field.Set(reflect.New(field.Type().Elem()))
		setField(field.Elem(), value)
	case field.Kind() == reflect.Slice && !value.CanConvert(field.Type()):
		field.Set(reflect.Append(field, value.Convert(field.Type().Elem())))
	default:
		field.Set(value.Convert(field.Type()))
	}
}

func isStructList(v reflect.Value) bool {
	return v.Kind() == reflect.Slice && v.Type().Elem().Kind() == reflect.Struct
}

var (
	// comparedFields lists the response fields that must be equal in Moldau and Apache Kafka.
	comparedFields = strings.Fields(`Topic Group TransactionalID SubscribedTopics Key Name Type Value Host User
		AuthorizedOperations ClusterAuthorizedOperations ResourceType ResourceName ResourcePatternType Principal
		Operation PermissionType Mechanism Iterations PrincipalType PrincipalName TokenRequesterPrincipalName`)
	// presentFields lists the response fields whose values differ between any two brokers. The tests
	// only compare whether these fields are set.
	presentFields = strings.Fields("TopicID Configs RecordBatches TokenID HMAC")
)

// summarizeResponse returns a response as text that can be compared between brokers. The text has the error
// codes and selected data fields, and omits empty fields. If err is not nil, the text is the error
// message.
func summarizeResponse(resp kmsg.Response, err error) string {
	if err != nil {
		return err.Error()
	}
	return summarizeStruct(reflect.ValueOf(resp).Elem())
}

func summarizeStruct(v reflect.Value) string {
	var parts []string
	for i := range v.NumField() {
		name, field := v.Type().Field(i).Name, reflect.Indirect(v.Field(i))
		switch {
		case !field.IsValid() || field.IsZero() || field.Kind() == reflect.Slice && field.Len() == 0:
		case strings.HasSuffix(name, "ErrorCode"):
			parts = append(parts, name+"="+kerr.TypedErrorForCode(int16(field.Int())).Message)
		case slices.Contains(comparedFields, name):
			parts = append(parts, fmt.Sprintf("%s=%v", name, field.Interface()))
		case slices.Contains(presentFields, name):
			parts = append(parts, name)
		case (name == "ExpiryTimestamp" || name == "MaxTimestamp") && field.Int() > 0:
			parts = append(parts, fmt.Sprintf("%s=now+%v", name, time.Until(time.UnixMilli(field.Int())).Round(time.Hour)))
		case isStructList(field):
			var elements []string
			for j := range field.Len() {
				elements = append(elements, summarizeStruct(field.Index(j)))
			}
			// Sort each list, except the results of CreateAcls and DeleteAcls. Their order matters,
			// because a client matches them to its request by position.
			if !strings.HasSuffix(field.Type().Elem().Name(), "ACLsResponseResult") {
				slices.Sort(elements)
			}
			parts = append(parts, name+strings.Join(elements, ""))
		}
	}
	return "{" + strings.Join(parts, " ") + "}"
}

// hasError reports whether the summary of a response has an error code, or says that the request got
// no response.
func hasError(summary string) bool {
	return !strings.HasPrefix(summary, "{") || strings.Contains(summary, "ErrorCode=")
}
