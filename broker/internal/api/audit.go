package api

import (
	"fmt"
	"reflect"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// FindUnknownServerErrors lists the response fields that contain UNKNOWN_SERVER_ERROR. Tests use
// it to find internal errors that are not mapped to a Kafka error code. It ignores APIs for which
// Kafka itself can return that error.
func FindUnknownServerErrors(resp kmsg.Response) []string {
	if _, ok := mayBeUnknown[kmsg.Key(resp.Key())]; ok {
		return nil
	}
	return findErrorCodeFields(kerr.UnknownServerError.Code, kmsg.NameForKey(resp.Key()), reflect.ValueOf(resp).Elem())
}

// findErrorCodeFields returns the paths of the fields in v that hold the given error code.
func findErrorCodeFields(code int16, path string, v reflect.Value) (found []string) {
	switch v.Kind() {
	case reflect.Int16:
		if strings.HasSuffix(path, "ErrorCode") && v.Int() == int64(code) {
			return []string{path}
		}
	case reflect.Pointer:
		if !v.IsNil() {
			return findErrorCodeFields(code, path, v.Elem())
		}
	case reflect.Slice:
		if hasNoPointers(v.Type().Elem()) {
			return nil
		}
		for i := range v.Len() {
			found = append(found, findErrorCodeFields(code, fmt.Sprintf("%s[%d]", path, i), v.Index(i))...)
		}
	case reflect.Struct:
		for i := range v.NumField() {
			found = append(found, findErrorCodeFields(code, path+"."+v.Type().Field(i).Name, v.Field(i))...)
		}
	}
	return found
}
