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

// fields describes a request of any API. Each value goes into all fields with its name, at any depth.
// A nil value keeps the default of the field. A list of structs has one element unless its value is
// nil or a []fields.
type fields map[string]any

// with returns a copy in which more replaces values.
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
		return // v holds the unknown tags.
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

// setField converts value to the type of field, which may be a pointer or a list of one element.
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
	// comparedFields must have equal values in the responses of both products.
	comparedFields = strings.Fields(`Topic Group TransactionalID SubscribedTopics Key Name Type Value Host User
		AuthorizedOperations ClusterAuthorizedOperations ResourceType ResourceName ResourcePatternType Principal
		Operation PermissionType Mechanism Iterations PrincipalType PrincipalName TokenRequesterPrincipalName`)
	// presentFields differ between any two brokers. It only matters whether a client gets them.
	presentFields = strings.Fields("TopicID Configs RecordBatches TokenID HMAC")
)

// summarize returns the error codes of a response and what it reveals, without empty fields.
func summarize(resp kmsg.Response, err error) string {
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
			// Only the results of CreateAcls and DeleteAcls are identified by their position.
			if !strings.HasSuffix(field.Type().Elem().Name(), "ACLsResponseResult") {
				slices.Sort(elements)
			}
			parts = append(parts, name+strings.Join(elements, ""))
		}
	}
	return "{" + strings.Join(parts, " ") + "}"
}

// hasError reports whether a summary stands for a missing response or has an error code.
func hasError(summary string) bool {
	return !strings.HasPrefix(summary, "{") || strings.Contains(summary, "ErrorCode=")
}
