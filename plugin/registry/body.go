package registry

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"math"
	"net/http"
	"reflect"
	"strconv"
	"strings"

	"github.com/moldau-broker/moldau/internal/textfile"
	"github.com/moldau-broker/moldau/plugin/registry/internal/record"
	"github.com/moldau-broker/moldau/plugin/registry/internal/state"
)

// decode reads the body into a value.
func (q *request) decode(into any) error {
	body, err := io.ReadAll(q.http.Body)
	if _, ok := errors.AsType[*http.MaxBytesError](err); ok {
		return state.Errorf(state.TooLarge, "A request has at most %d bytes. Split the schema by references.", maxBodyBytes)
	}
	if err != nil {
		return state.Errorf(http.StatusBadRequest, "The body is not complete: %v.", err)
	}
	if !q.parsers.Run(q.ctx, q.client(), func() { err = decodeJSON(body, into) }) {
		return errBusy
	}
	return err
}

// decodeJSON tolerates what Confluent's parser Jackson does: unknown fields, null, text after the value, and a
// number, a boolean or a string in the place of one of the other two.
func decodeJSON(body []byte, into any) error {
	body, err := textfile.Decode(body, "The body")
	if err != nil {
		return state.Errorf(http.StatusBadRequest, "%v.", err)
	}
	if textfile.CountJSONSigns(body, ",[{") > maxBodyEntries {
		return state.Errorf(state.TooLarge, "A body has at most %d JSON values. Send fewer rules, tags, properties or references.", maxBodyEntries)
	}
	err = json.NewDecoder(bytes.NewReader(body)).Decode(into)
	if _, ok := errors.AsType[*json.UnmarshalTypeError](err); ok {
		var value any
		d := json.NewDecoder(bytes.NewReader(body))
		if d.UseNumber(); d.Decode(&value) == nil {
			reflect.ValueOf(into).Elem().SetZero()
			err = json.Unmarshal(record.Marshal(coerce(value, reflect.TypeOf(into))), into)
		}
	}
	if wrong, ok := errors.AsType[*json.UnmarshalTypeError](err); ok {
		return state.Errorf(http.StatusBadRequest, "The field %q of the body cannot be a JSON %s.", wrong.Field[strings.LastIndex(wrong.Field, ".")+1:], wrong.Value)
	}
	if err != nil {
		return state.Errorf(http.StatusBadRequest, "The body is not valid JSON: %v.", err)
	}
	return nil
}

// coerce changes the scalars in a JSON value to the kinds that the type has at their places, if Jackson does that.
func coerce(value any, to reflect.Type) any {
	for to.Kind() == reflect.Pointer {
		to = to.Elem()
	}
	switch v := value.(type) {
	case []any:
		for i := 0; i < len(v) && to.Kind() == reflect.Slice; i++ {
			v[i] = coerce(v[i], to.Elem())
		}
	case map[string]any:
		coerceMembers(v, to)
	case string:
		return coerceScalar(v, strings.TrimSpace(v), to.Kind())
	case json.Number:
		return coerceScalar(v, v.String(), to.Kind())
	case bool:
		return coerceScalar(v, strconv.FormatBool(v), to.Kind())
	}
	return value
}

func coerceMembers(object map[string]any, to reflect.Type) {
	switch to.Kind() {
	case reflect.Map:
		for key, member := range object {
			object[key] = coerce(member, to.Elem())
		}
	case reflect.Struct:
		for f := range to.Fields() {
			name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
			if member, ok := object[name]; f.Anonymous {
				coerceMembers(object, f.Type)
			} else if ok {
				object[name] = coerce(member, f.Type)
			}
		}
	}
}

func coerceScalar(value any, text string, to reflect.Kind) any {
	_, isString := value.(string)
	number, err := strconv.ParseFloat(text, 64)
	isNumber, wantsNumber := err == nil && math.Abs(number) < 1<<53, to == reflect.Int || to == reflect.Int32
	switch {
	case to == reflect.String && !isString:
		return text
	case (wantsNumber || to == reflect.Bool) && (text == "" || text == "null"):
		return nil
	case wantsNumber && isNumber && (!isString || number == math.Trunc(number)):
		return int64(number)
	case to == reflect.Bool && isNumber && !isString:
		return number != 0
	case to == reflect.Bool && (strings.EqualFold(text, "true") || strings.EqualFold(text, "false")):
		return strings.EqualFold(text, "true")
	}
	return value
}
