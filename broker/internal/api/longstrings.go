package api

import (
	"math"
	"reflect"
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
