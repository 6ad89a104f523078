package api

import (
	"fmt"
	"reflect"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// UnknownServerErrorFields lists the fields of a response that contain UNKNOWN_SERVER_ERROR where Kafka never
// sends that error. Such a field means that an internal error has no mapping to a Kafka error
// code. Tests call UnknownServerErrorFields from Env.Audit.
func UnknownServerErrorFields(resp kmsg.Response) []string {
	if _, ok := mayBeUnknown[kmsg.Key(resp.Key())]; ok {
		return nil
	}
	return findUnknownServerErrors(kmsg.NameForKey(resp.Key()), reflect.ValueOf(resp).Elem())
}

func findUnknownServerErrors(path string, v reflect.Value) (found []string) {
	switch v.Kind() {
	case reflect.Int16:
		if strings.HasSuffix(path, "ErrorCode") && v.Int() == int64(kerr.UnknownServerError.Code) {
			return []string{path}
		}
	case reflect.Pointer:
		if !v.IsNil() {
			return findUnknownServerErrors(path, v.Elem())
		}
	case reflect.Slice:
		if hasNoPointers(v.Type().Elem()) {
			return nil
		}
		for i := range v.Len() {
			found = append(found, findUnknownServerErrors(fmt.Sprintf("%s[%d]", path, i), v.Index(i))...)
		}
	case reflect.Struct:
		for i := range v.NumField() {
			found = append(found, findUnknownServerErrors(path+"."+v.Type().Field(i).Name, v.Field(i))...)
		}
	}
	return found
}
