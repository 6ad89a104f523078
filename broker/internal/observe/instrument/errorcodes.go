package instrument

import (
	"iter"
	"reflect"
	"strings"
	"sync"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// ErrorCodes returns the values of all error code fields of a response, including those in nested
// entries such as topics and partitions.
func ErrorCodes(resp kmsg.Response) iter.Seq[int16] {
	return func(yield func(int16) bool) { visitErrorCodes(resp, yield) }
}

// visitErrorCodes passes the codes of ErrorCodes to yield. Unlike a loop over ErrorCodes, a call of it allocates nothing.
func visitErrorCodes(resp kmsg.Response, yield func(int16) bool) {
	v := reflect.ValueOf(resp).Elem()
	fields, ok := errorFieldsByType.Load(v.Type())
	if !ok {
		fields = findErrorCodeFields(v.Type())
		errorFieldsByType.Store(v.Type(), fields)
	}
	yieldErrorCodes(v, fields.([]errorCodeField), yield)
}

// errorCodeField describes where a response struct holds error codes. The field at index is either an
// error code, or a slice of structs whose error codes are listed in inElements.
type errorCodeField struct {
	index      int
	inElements []errorCodeField
}

// errorFieldsByType caches which fields of each response type contain error codes, so that ErrorCodes
// can skip all other fields.
var errorFieldsByType sync.Map

func findErrorCodeFields(t reflect.Type) (found []errorCodeField) {
	for i := range t.NumField() {
		switch f := t.Field(i); {
		case f.Type.Kind() == reflect.Int16 && strings.HasSuffix(f.Name, "ErrorCode"):
			found = append(found, errorCodeField{index: i})
		case f.Type.Kind() == reflect.Slice && f.Type.Elem().Kind() == reflect.Struct:
			if inner := findErrorCodeFields(f.Type.Elem()); inner != nil {
				found = append(found, errorCodeField{i, inner})
			}
		}
	}
	return found
}

func yieldErrorCodes(v reflect.Value, fields []errorCodeField, yield func(int16) bool) bool {
	for _, f := range fields {
		field := v.Field(f.index)
		if f.inElements == nil {
			if !yield(int16(field.Int())) {
				return false
			}
			continue
		}
		for i := range field.Len() {
			if !yieldErrorCodes(field.Index(i), f.inElements, yield) {
				return false
			}
		}
	}
	return true
}
