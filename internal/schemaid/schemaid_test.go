package schemaid

import (
	"errors"
	"slices"
	"strings"
	"testing"
)

func TestFind(t *testing.T) {
	guid := "\x01\xe4\xd9\x4c\x3f\xc3\x45\xba\xd6\xd7\x59\xac\x6f\x42\xea\x94\xf7"
	const guidText = "e4d94c3f-c345-bad6-d759-ac6f42ea94f7"
	for name, tc := range map[string]struct {
		value       string
		header      []byte
		id, payload string // No id means ErrNoID.
	}{
		"a number in front":         {"\x00\x00\x00\x01\x02abc", nil, "258", "abc"},
		"an empty payload":          {"\x00\x00\x00\x00\x07", nil, "7", ""},
		"a guid in front":           {guid + "abc", nil, guidText, "abc"},
		"a header wins":             {"\x00\x00\x00\x00\x07", []byte(guid), guidText, "\x00\x00\x00\x00\x07"},
		"a number that is cut":      {"\x00\x00\x00\x00", nil, "", ""},
		"a guid that is cut":        {guid[:16], nil, "", ""},
		"another first byte":        {"\x02\x00\x00\x00\x07", nil, "", ""},
		"an empty header is no nil": {"\x00\x00\x00\x00\x07", []byte{}, "", ""},
	} {
		t.Run(name, func(t *testing.T) {
			d, err := Find([]byte(tc.value), tc.header)
			if errors.Is(err, ErrNoID) != (tc.id == "") {
				t.Fatalf("error %v", err)
			}
			if err != nil {
				return
			}
			if d.ID.String() != tc.id || string(d.Payload()) != tc.payload {
				t.Errorf("id %s and payload %q", d.ID, d.Payload())
			}
			if !strings.HasPrefix(string(tc.header)+tc.value, string(d.ID.Append(nil))) {
				t.Errorf("the id is written as %q", d.ID.Append(nil))
			}
		})
	}
	if g, err := ParseGUID(strings.ToUpper(guidText)); err != nil || g.String() != guidText {
		t.Errorf("ParseGUID: %s, %v", g, err)
	}
	for _, text := range []string{"", guidText[1:], guidText + "00", strings.ReplaceAll(guidText, "-", "")} {
		if _, err := ParseGUID(text); err == nil {
			t.Errorf("ParseGUID accepts %q", text)
		}
	}
}

func TestProtobufPath(t *testing.T) {
	const id = "\x00\x00\x00\x00\x01"
	for encoded, want := range map[string][]int{
		"\x00": {0}, "\x02\x02": {1}, "\x06\x00\x80\x01\x04": {0, 64, 2},
		"\x01": nil, "\x02\x01": nil, "\xfe\xff\xff\xff\x0f": nil, "\x7e": nil, // Negative numbers, and lengths that lie.
	} {
		for _, parts := range [][2][]byte{{[]byte(id + encoded + "x"), nil}, {[]byte("x"), []byte(id + encoded)}} {
			d, _ := Find(parts[0], parts[1])
			path, payload, err := d.ProtobufPayload()
			if (err != nil) != (want == nil) || !slices.Equal(path, want) || err == nil && string(payload) != "x" {
				t.Errorf("%q: path %v, payload %q, error %v", parts, path, payload, err)
			}
		}
		if got := AppendPath(nil, want); want != nil && string(got) != encoded {
			t.Errorf("%v is written as %q", want, got)
		}
	}
}
