package api

import (
	"math"
	"reflect"
	"strings"
)

// maxStringBytes is Kafka's limit for each string in a request. The compact encoding allows longer
// strings, but the broker must reject them, because coordinator records store string lengths in 16
// bits. If a coordinator wrote a record with a longer id, it could never load its log again.
const maxStringBytes = math.MaxInt16

// containsOverlongString reports whether any string in v is longer than maxStringBytes.
func containsOverlongString(v reflect.Value) bool {
	switch v.Kind() {
	case reflect.String:
		return v.Len() > maxStringBytes
	case reflect.Pointer:
		return containsOverlongString(v.Elem())
	case reflect.Slice:
		if hasNoPointers(v.Type().Elem()) {
			return false
		}
		for i := range v.Len() {
			if containsOverlongString(v.Index(i)) {
				return true
			}
		}
	case reflect.Struct:
		for i := range v.NumField() {
			if containsOverlongString(v.Field(i)) {
				return true
			}
		}
	}
	return false
}

// shortenErrorMessages cuts the error messages in the response v to maxStringBytes. A message can be longer
// because it quotes a string of the request.
func shortenErrorMessages(v reflect.Value) {
	switch v.Kind() {
	case reflect.Pointer:
		shortenErrorMessages(v.Elem())
	case reflect.Slice:
		if hasNoPointers(v.Type().Elem()) {
			return
		}
		for i := range v.Len() {
			shortenErrorMessages(v.Index(i))
		}
	case reflect.Struct:
		for field, value := range v.Fields() {
			if !strings.HasSuffix(field.Name, "Message") {
				shortenErrorMessages(value)
			} else if message, ok := reflect.TypeAssert[*string](value); ok && message != nil && len(*message) > maxStringBytes {
				value.Set(reflect.ValueOf(new(strings.ToValidUTF8((*message)[:maxStringBytes], ""))))
			}
		}
	}
}
