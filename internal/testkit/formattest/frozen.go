package formattest

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"testing"
	"time"
)

// FrozenDir has one sample for each version of each format that Moldau defines, relative to the root of the module. A sample
// never changes after its first commit; a test in internal/conventions checks that against the history.
const FrozenDir = "internal/testkit/formattest/testdata/frozen"

// CheckFrozen compares the bytes that the tree writes with the sample of their version, and creates the sample of a new
// version. If read is not nil, it must accept the samples of all versions.
func CheckFrozen(t testing.TB, name string, version int, written []byte, read func(sample []byte) error) {
	t.Helper()
	checkFrozen(t, filepath.Join(moduleRoot(t), FrozenDir, name), version, hex.EncodeToString(written), func(text string) error {
		if read == nil {
			return nil
		}
		return read(Unhex(t, text))
	})
}

// CheckFrozenJSON is CheckFrozen for the JSON of a type with all its fields set. The type must also give back the sample of each
// earlier version unchanged. So a format without a version field can only gain fields that it leaves out if they are zero.
// retired names the number and boolean fields that earlier versions had, and that readers now ignore.
func CheckFrozenJSON[T any](t testing.TB, name string, version int, retired ...string) {
	t.Helper()
	written, err := json.Marshal(Filled[T]())
	if err != nil {
		t.Fatal(err)
	}
	checkFrozen(t, filepath.Join(moduleRoot(t), FrozenDir, name), version, string(written), func(text string) error {
		var value T
		if err := json.Unmarshal([]byte(text), &value); err != nil {
			return err
		}
		for _, field := range retired {
			text = regexp.MustCompile(`,"`+field+`":\w+`).ReplaceAllString(text, "")
		}
		if again, err := json.Marshal(value); err != nil || string(again) != text {
			return errors.Join(fmt.Errorf("it becomes %s", again), err)
		}
		return nil
	})
}

func checkFrozen(t testing.TB, stem string, version int, written string, read func(text string) error) {
	t.Helper()
	for v := 1; v <= version; v++ {
		path := fmt.Sprintf("%s.v%d", stem, v)
		content, err := os.ReadFile(path)
		if errors.Is(err, fs.ErrNotExist) && v == version {
			t.Errorf("%s is new; commit it", path)
			content, err = []byte(written), os.WriteFile(path, []byte(written+"\n"), 0o600)
		}
		if err != nil {
			t.Fatal(err)
		}
		sample := string(bytes.TrimSpace(content))
		if v == version && sample != written {
			t.Errorf("the format has changed, so it needs a new version and a reader for the old one\n%s has\n%s\nthe tree writes\n%s", path, sample, written)
		} else if err := read(sample); err != nil {
			t.Errorf("%s is not read whole: %v", path, err)
		}
	}
	if _, err := os.Stat(fmt.Sprintf("%s.v%d", stem, version+1)); err == nil {
		t.Errorf("%s has had a later version than %d, and a version number must not return", stem, version)
	}
}

// Filled returns a value whose exported fields are all set, each to another number or text. Lists and maps get one element.
func Filled[T any]() (value T) {
	(&filler{open: map[reflect.Type]bool{}}).fill(reflect.ValueOf(&value).Elem())
	return value
}

type filler struct {
	count int
	open  map[reflect.Type]bool // The structs that are being filled. A field that contains its own type stays zero.
}

func (f *filler) next() int {
	f.count++
	return 1 + f.count%100
}

func (f *filler) fill(v reflect.Value) {
	switch kind := v.Kind(); {
	case !v.CanSet():
	case v.Type() == reflect.TypeFor[time.Time]():
		v.Set(reflect.ValueOf(time.Unix(int64(f.next()), 0).UTC()))
	case kind == reflect.Bool:
		v.SetBool(true)
	case kind == reflect.String:
		v.SetString(fmt.Sprint("s", f.next()))
	case v.CanInt():
		v.SetInt(int64(f.next()))
	case v.CanUint():
		v.SetUint(uint64(f.next()))
	case v.CanFloat():
		v.SetFloat(float64(f.next()))
	case kind == reflect.Struct:
		f.open[v.Type()] = true
		for _, field := range v.Fields() {
			f.fill(field)
		}
		delete(f.open, v.Type())
	case kind == reflect.Array:
		for i := range v.Len() {
			f.fill(v.Index(i))
		}
	case kind != reflect.Pointer && kind != reflect.Slice && kind != reflect.Map, f.open[v.Type().Elem()]:
	case kind == reflect.Pointer && v.Type().Implements(reflect.TypeFor[json.Marshaler]()): // Not each value of it is valid.
	case kind == reflect.Pointer:
		v.Set(f.new(v.Type().Elem()).Addr())
	case kind == reflect.Slice:
		v.Set(reflect.Append(v, f.new(v.Type().Elem())))
	default:
		v.Set(reflect.MakeMap(v.Type()))
		v.SetMapIndex(f.new(v.Type().Key()), f.new(v.Type().Elem()))
	}
}

func (f *filler) new(t reflect.Type) reflect.Value {
	v := reflect.New(t).Elem()
	f.fill(v)
	return v
}
