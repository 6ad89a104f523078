package api

import (
	"reflect"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// newErrorResponse returns a response that fails a whole request of any API, as getErrorResponse does in Kafka. The
// response repeats the request's topics, partitions or groups, and has the code in each of its fields for one.
func newErrorResponse(req kmsg.Request, code int16) kmsg.Response {
	resp := req.ResponseKind()
	fillErrorEntry(reflect.ValueOf(resp).Elem(), reflect.ValueOf(req).Elem(), code)
	return resp
}

// fillErrorEntry makes entry the failed result for the part of a request in asked. It relies on kmsg, which gives a
// field of a response the name of the request's field that it answers.
func fillErrorEntry(entry, asked reflect.Value, code int16) {
	if defaults, ok := entry.Addr().Interface().(interface{ Default() }); ok {
		defaults.Default()
	}
	if field := entry.FieldByName("ErrorCode"); field.IsValid() {
		field.SetInt(int64(code))
	}
	for i := range entry.NumField() {
		to := entry.Field(i)
		if asked.Kind() != reflect.Struct { // The request lists plain names or numbers.
			if to.Type() == asked.Type() {
				to.Set(asked)
				return
			}
			continue
		}
		switch from := asked.FieldByName(entry.Type().Field(i).Name); {
		case !from.IsValid(), to.Kind() == reflect.Struct:
		case to.Kind() == reflect.Slice && from.Kind() == reflect.Slice && to.Type().Elem().Kind() == reflect.Struct:
			to.Set(reflect.MakeSlice(to.Type(), from.Len(), from.Len()))
			for j := range from.Len() {
				fillErrorEntry(to.Index(j), from.Index(j), code)
			}
		case to.Type() == from.Type():
			to.Set(from)
		}
	}
}
