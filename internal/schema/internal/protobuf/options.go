package protobuf

import (
	"cmp"
	"encoding/base64"
	"slices"
	"strings"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/moldau-broker/moldau/internal/schema/internal/jsontree"
	"github.com/moldau-broker/moldau/internal/schema/internal/walk"
)

// In a descriptor the options are a message such as FieldOptions, and custom options are its extensions. Clients
// read them, for example to find the fields that they must encrypt.

// rawOptions are options of a descriptor, and the list to which they belong.
type rawOptions struct {
	into    *[]option
	options proto.Message
}

func optionsMessage(options proto.Message) *message {
	return builtins().messages[string(options.ProtoReflect().Descriptor().FullName())]
}

// decodeOptions leaves out an option that no imported file defines, because it has no name.
func (y *symbols) decodeOptions(list []rawOptions) error {
	d := decoder{symbols: y, withExtensions: true, budget: walk.ForSchema()}
	for _, raw := range list {
		b, err := proto.MarshalOptions{AllowPartial: true, Deterministic: true}.Marshal(raw.options)
		if err != nil {
			return err
		}
		object, err := d.optionMessage(optionsMessage(raw.options), b, 0)
		if err != nil {
			return err
		}
		for i, key := range object.Keys {
			for _, v := range elements(object.Items[i]) {
				*raw.into = append(*raw.into, option{optionName(key), v})
			}
		}
		slices.SortStableFunc(*raw.into, func(a, b option) int {
			first, _ := confluentRank(a)
			second, _ := confluentRank(b)
			return first - second
		})
	}
	return nil
}

// optionName returns the name of the option for a key of an object.
func optionName(key string) string {
	if strings.HasPrefix(key, "[") {
		return "(" + strings.Trim(key, "[]") + ")"
	}
	return key
}

// asObject writes (a.b).c = 1 as {[a.b]: {c: 1}}.
func (o option) asObject() *jsontree.Value {
	var keys []string
	for rest := o.name; rest != ""; rest = strings.TrimPrefix(rest, ".") {
		var key string
		if extension, ok := strings.CutPrefix(rest, "("); ok {
			key, rest, _ = strings.Cut(extension, ")")
			key = "[" + key + "]"
		} else {
			key, rest, _ = strings.Cut(rest, ".")
		}
		keys = append(keys, key)
	}
	v := o.value
	for _, key := range slices.Backward(keys) {
		object := jsontree.New(jsontree.Object, "")
		object.Set(key, v)
		v = object
	}
	return v
}

// joinParts makes one item of the parts of each message that is not repeated. protoc writes a part for each of
// (rule).least = 1 and (rule).most = 3.
func (d *decoder) joinParts(items []item) (joined []item) {
	at := map[*field]int{}
	for _, it := range items {
		if i, seen := at[it.field]; seen && it.field.message != nil && !it.field.isRepeated() && d.budget.Spend(len(it.bytes)) {
			joined[i].bytes = append(joined[i].bytes, it.bytes...)
		} else {
			it.bytes = slices.Clip(it.bytes)
			at[it.field], joined = len(joined), append(joined, it)
		}
	}
	return joined
}

func (d *decoder) optionMessage(m *message, b []byte, depth int) (*jsontree.Value, error) {
	items, _, err := d.scan(m, b)
	if err != nil {
		return nil, err
	}
	defer d.release(items)
	object := jsontree.New(jsontree.Object, "")
	for _, it := range d.joinParts(items) {
		key := it.field.name
		if it.field.fullName != "" {
			key = "[" + it.field.fullName + "]"
		}
		if it.field.isRepeated() && object.Get(key) == nil {
			object.Set(key, jsontree.New(jsontree.Array, ""))
		}
		err := it.each(func(it item) (err error) {
			var v *jsontree.Value
			switch f := it.field; {
			case depth == maxDepth || !d.budget.Spend(10+len(key)):
				return walk.ErrBudget
			case f.message != nil:
				if v, err = d.optionMessage(f.message, it.bytes, depth+1); err != nil {
					return err
				}
			case f.kind == protoreflect.StringKind || f.kind == protoreflect.BytesKind:
				v = jsontree.New(jsontree.String, string(it.bytes))
			default:
				text := strings.Trim(string(appendScalar(nil, it)), `"`)
				d.budget.Spend(len(text))
				v = jsontree.New(jsontree.Number, cmp.Or(map[string]string{"NaN": "nan", "Infinity": "inf", "-Infinity": "-inf"}[text], text))
			}
			if it.field.isRepeated() {
				addMember(object, key, v)
			} else {
				object.Set(key, v)
			}
			return nil
		})
		if err != nil {
			return nil, err
		}
	}
	return object, nil
}

// encodeOptions returns the options as a message such as FieldOptions, or nil if there are none. It leaves out
// an option that is unknown or has a wrong value, because Confluent stores schemas with such options.
func encodeOptions[T any, P interface {
	*T
	proto.Message
}](w *descriptorWriter, options []option, in *scope) P {
	if len(options) == 0 {
		return nil
	}
	result := P(new(T))
	e := encoder{symbols: w.symbols, budget: &w.budget}
	for _, o := range options {
		if e.out = e.out[:0]; e.optionMessage(optionsMessage(result), o.asObject(), in) == nil {
			// The bytes are well formed. An option that the library still refuses is left out like the others.
			_ = proto.UnmarshalOptions{Merge: true, AllowPartial: true}.Unmarshal(e.out, result)
		}
	}
	return result
}

func (e *encoder) optionMessage(m *message, object *jsontree.Value, in *scope) error {
	if !object.Is(jsontree.Object) {
		return walk.Errorf("want a message")
	}
	for i, key := range object.Keys {
		f := m.byName[key]
		if strings.HasPrefix(key, "[") {
			f = e.find(in, strings.Trim(key, "[]"), (*scope).isExtension, e.budget).extension
			if f != nil && e.extensions[extensionKey{m.fullName, f.number}] != f {
				f = nil
			}
		}
		if f == nil {
			return walk.Errorf("unknown option %s", key)
		}
		for _, v := range elements(object.Items[i]) {
			var err error
			if f.message != nil {
				err = e.nested(f, func() error { return e.optionMessage(f.message, v, in) })
			} else {
				e.out = protowire.AppendTag(e.out, protowire.Number(f.number), wireType(f.kind))
				err = e.scalar(f, optionToJSON(f, v))
			}
			if err != nil {
				return err
			}
		}
	}
	return nil
}

// optionToJSON translates a scalar from the text format.
func optionToJSON(f *field, v *jsontree.Value) *jsontree.Value {
	switch {
	case f.kind == protoreflect.BytesKind:
		return jsontree.New(v.Kind(), base64.StdEncoding.EncodeToString([]byte(v.Text)))
	case f.kind == protoreflect.BoolKind:
		return plainBool(v)
	case !isNumeric(f.kind):
		return v
	case f.enum != nil && v.Is(jsontree.Bool):
		return jsontree.New(jsontree.String, v.Text)
	}
	if special := map[string]string{"nan": "NaN", "inf": "Infinity", "-inf": "-Infinity"}[v.Text]; special != "" {
		return jsontree.New(jsontree.String, special)
	}
	return jsontree.New(jsontree.Number, defaultText(f.kind, v.Text))
}
