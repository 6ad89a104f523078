package api

import (
	"math"
	"reflect"
)

// maxStringBytes is Kafka's limit for each string in a request. The compact encoding could carry longer
// strings, but the keys of coordinator records store the length in 16 bits. A coordinator that wrote
// a longer id could never read its log again.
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
