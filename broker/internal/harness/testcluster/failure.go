package testcluster

import (
	"reflect"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// buildErrorResponse builds a response that fails the whole request. The response lists each topic,
// partition or other item of the request with the error code. Some responses have no field for the
// code and so report no error, such as the response to a Metadata request for all topics.
//
// buildErrorResponse works for all APIs, because kmsg uses the same field names in requests and
// responses. requestFieldsByResponseField lists the exceptions.
func buildErrorResponse(req kmsg.Request, code int16) kmsg.Response {
	resp := req.ResponseKind()
	fillErrorResponseEntry(reflect.ValueOf(req).Elem(), reflect.ValueOf(resp).Elem(), code)
	return resp
}

// requestFieldsByResponseField maps the name of a list in a response to the possible names of the
// corresponding list in the request. A list that always has the same name in both needs no entry.
var requestFieldsByResponseField = map[string][]string{
	"Coordinators":      {"CoordinatorKeys"},
	"Topics":            {"Topics", "TopicNames"},
	"Groups":            {"Groups", "GroupIDs"},
	"TransactionStates": {"TransactionalIDs"},
	"Results":           {"Results", "Creations", "Filters", "Users", "Deletions", "Upsertions", "FeatureUpdates"},
}

// identities holds the names of fields that identify a topic, partition, group or similar item.
// These fields are copied from the request into the error response.
var identities = map[string]bool{
	"Topic": true, "TopicID": true, "Partition": true, "Group": true, "Key": true, "Entity": true,
	"MemberID": true, "InstanceID": true, "TransactionalID": true, "ProducerID": true,
	"ResourceType": true, "ResourceName": true, "User": true, "Feature": true, "Type": true, "Name": true,
}

// unknowns lists the numeric fields that an error response sets to -1, meaning "unknown".
var unknowns = map[string]bool{
	"BaseOffset": true, "LogAppendTime": true, "LogStartOffset": true, "Offset": true, "Timestamp": true,
	"HighWatermark": true, "LastStableOffset": true, "LowWatermark": true, "LeaderEpoch": true, "EndOffset": true,
}

// fillErrorResponseEntry fills the response struct dst with the error code, and with the names and
// ids from src. src is the corresponding part of the request: a struct, or a single name or number.
func fillErrorResponseEntry(src, dst reflect.Value, code int16) {
	if src.Kind() != reflect.Struct {
		copyToIdentifierField(src, dst)
	}
	for i := range dst.NumField() {
		name, field := dst.Type().Field(i).Name, dst.Field(i)
		switch {
		case name == "ErrorCode" && field.Kind() == reflect.Int16:
			field.SetInt(int64(code))
		case unknowns[name] && field.CanInt():
			field.SetInt(-1)
		case src.Kind() != reflect.Struct:
		case identities[name]:
			copyReflectValue(field, src.FieldByName(name))
		case field.Kind() == reflect.Slice && field.Type().Elem().Kind() == reflect.Struct:
			fillErrorResponseList(src, field, name, code)
		}
	}
}

// fillErrorResponseList fills dst, the response list with the given field name. It finds the
// matching list in the request struct src, and appends one entry with the error code for each
// requested item, such as a topic.
func fillErrorResponseList(src, dst reflect.Value, name string, code int16) {
	from := requestFieldsByResponseField[name]
	if from == nil {
		from = []string{name}
	}
	for _, name := range from {
		list := src.FieldByName(name)
		if !list.IsValid() || list.Kind() != reflect.Slice {
			continue
		}
		for i := range list.Len() {
			elem := reflect.New(dst.Type().Elem())
			if d, ok := elem.Interface().(interface{ Default() }); ok {
				d.Default()
			}
			fillErrorResponseEntry(list.Index(i), elem.Elem(), code)
			dst.Set(reflect.Append(dst, elem.Elem()))
		}
	}
}

// copyToIdentifierField copies the value src into the first name or id field of the struct dst that has
// a matching type.
func copyToIdentifierField(src, dst reflect.Value) {
	for i := range dst.NumField() {
		if identities[dst.Type().Field(i).Name] && copyReflectValue(dst.Field(i), src) {
			return
		}
	}
}

// copyReflectValue copies src to dst, converting between T and *T if needed. It reports whether it
// copied the value.
func copyReflectValue(dst, src reflect.Value) bool {
	switch {
	case !src.IsValid():
		return false
	case src.Type() == dst.Type():
		dst.Set(src)
	case dst.Kind() == reflect.Pointer && dst.Type().Elem() == src.Type():
		dst.Set(reflect.New(src.Type()))
		dst.Elem().Set(src)
	case src.Kind() == reflect.Pointer && src.Type().Elem() == dst.Type() && !src.IsNil():
		dst.Set(src.Elem())
	default:
		return false
	}
	return true
}

// firstErrorCode returns the first error code that a response has anywhere, or 0.
func firstErrorCode(resp kmsg.Response) (code int16) {
	hasPart(reflect.ValueOf(resp).Elem(), func(part reflect.Value) bool {
		if field := part.FieldByName("ErrorCode"); field.CanInt() {
			code = int16(field.Int())
		}
		return code != 0
	})
	return code
}
