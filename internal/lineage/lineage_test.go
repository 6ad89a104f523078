package lineage

import (
	"encoding/base64"
	"strings"
	"testing"
)

const first, stranger = "c2ltdWxhdGVkLWNsdXN0ZQ", "MkU3OEVBNTcwNTJENDM2Qg"

func TestIDIsOneOfKafka(t *testing.T) {
	id := NewID(first, MaxGeneration, true, "restore point")
	if raw, err := base64.RawURLEncoding.Strict().DecodeString(id); err != nil || len(raw) != 16 {
		t.Errorf("%s has %d bytes: %v", id, len(raw), err)
	}
	if o := Of(id); o.Generation != MaxGeneration || !o.Drill {
		t.Errorf("%s has the origin %+v", id, o)
	}
}

func TestRelations(t *testing.T) {
	one := NewID(first, 1, false, "restore point")
	for name, tc := range map[string]struct {
		id, other string
		succeeds  bool
		advice    string
	}{
		"the same cluster":                   {one, one, false, ""},
		"a restore":                          {one, first, true, "restore undo 1"},
		"the other way round":                {first, one, false, "restore undo 1"},
		"a restore of a restore":             {NewID(one, 2, false, "restore point"), first, true, "restore undo 2"},
		"a drill":                            {NewID(first, 1, true, "restore point"), first, true, "Give the test restore"},
		"a drill of the same restore point":  {NewID(first, 1, true, "restore point"), one, false, "Give the test restore"},
		"a restore of another restore point": {NewID(first, 1, false, "other"), one, false, "--start-over"},
		"a stranger":                         {one, stranger, false, ""},
	} {
		err := CheckNoMix(Member{"a", tc.id}, Member{"b", tc.other})
		if Succeeds(tc.id, tc.other) != tc.succeeds || (err == nil) != (tc.advice == "") || err != nil && !strings.Contains(err.Error(), tc.advice) {
			t.Errorf("%s: succeeds is %v, and the error is %v", name, Succeeds(tc.id, tc.other), err)
		}
	}
}
