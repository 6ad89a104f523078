package serde

import (
	"errors"
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/moldau-broker/moldau/internal/client/schemas"
	"github.com/moldau-broker/moldau/internal/schemaid"
)

// fakeRegistry knows the Avro schema "string" as the id 1, and as the subjects plain and encrypted.
type fakeRegistry struct {
	requests int
	isDown   bool
}

func (f *fakeRegistry) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	switch f.requests++; {
	case f.isDown:
		w.WriteHeader(http.StatusInternalServerError)
	case r.URL.Path == "/schemas/ids/1", strings.HasPrefix(r.URL.Path, "/subjects/plain/"):
		io.WriteString(w, `{"id":1,"schema":"\"string\""}`)
	case strings.HasPrefix(r.URL.Path, "/subjects/encrypted/"):
		io.WriteString(w, `{"id":1,"schema":"\"string\"","ruleSet":{"domainRules":[{"type":"ENCRYPT"}]}}`)
	default:
		w.WriteHeader(http.StatusNotFound)
	}
}

func newFakeRegistry() (*fakeRegistry, *schemas.Client) {
	f := &fakeRegistry{}
	cl, _ := schemas.New(schemas.Options{Handler: f})
	return f, cl
}

func withID(id int32, payload string) Input {
	return Input{Part: Value, Bytes: append(schemaid.ID{Number: id}.Append(nil), payload...)}
}

func TestDecode(t *testing.T) {
	_, registry := newFakeRegistry()
	for name, tc := range map[string]struct {
		in   Input
		want string
	}{
		"an id in front":                       {withID(1, "\x04hi"), `"hi"`},
		"an id in a header":                    {Input{Bytes: []byte("\x04hi"), IDHeader: withID(1, "").Bytes}, `"hi"`},
		"a record that lies about its length":  {withID(1, "\xfe\xff\xff\xff\x0fhi"), "does not fit the schema 1"},
		"an unknown id":                        {withID(2, "7"), "has no schema 2"},
		"JSON needs no schema":                 {withID(2, "{\n\"a\": 1}"), `{"a":1}`},
		"a small number of 8 bytes is no id":   {withID(0, "\x00\x00\x07"), "not applied"},
		"a tombstone with a header stays null": {Input{IDHeader: withID(1, "").Bytes}, "not applied"},
	} {
		d, got := NewDecoder("t", registry, time.Minute), "not applied"
		if d.Applies(tc.in) {
			out, err := d.Decode(t.Context(), nil, tc.in)
			if got = string(out.JSON); err != nil {
				got = err.Error()
			}
		}
		if !strings.Contains(got, tc.want) {
			t.Errorf("%s: got %s, want %s", name, got, tc.want)
		}
	}
}

func TestRequestsToTheRegistryAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fake, registry := newFakeRegistry()
		d := NewDecoder("t", registry, time.Minute)
		decodeMany := func(wantRequests int) (lastErr error) {
			t.Helper()
			fake.requests = 0
			for i := range int32(1000) {
				if _, err := d.Decode(t.Context(), nil, withID(1, "\x00")); err != nil {
					t.Fatal(err)
				}
				_, lastErr = d.Decode(t.Context(), nil, withID(2+i/2, "x"))
			}
			if fake.requests != wantRequests {
				t.Errorf("%d requests, want %d", fake.requests, wantRequests)
			}
			return lastErr
		}
		decodeMany(1 + maxMisses)
		time.Sleep(missLifetime + 1)
		if fake.isDown = true; !errors.Is(decodeMany(1), ErrRegistry) {
			t.Error("a registry that is down must not look like a bad record")
		}
	})
}

func TestEncoderRefusesSubjectsWithRules(t *testing.T) {
	_, registry := newFakeRegistry()
	for subject, wantErr := range map[string]bool{"plain": false, "encrypted": true} {
		if _, err := NewEncoder(t.Context(), registry, subject, schemas.Latest, ""); (err != nil) != wantErr {
			t.Errorf("%s: %v", subject, err)
		}
	}
}
