package settings

import (
	"strings"
	"testing"
)

func TestPlaceOfTables(t *testing.T) {
	for _, c := range []struct{ url, remote, want string }{
		{"s3://lake/kafka/?region=x", "", "s3://lake/kafka"},
		{"s3://lake", "s3://lake2", "s3://lake"},
		{"file:///srv//lake/", "file:///srv/lake-backup", "file:///srv/lake"},
		{"s3://lake/kafka", "s3://lake/kafka?endpoint=http://other:1", "overlaps"},
		{"s3://lake", "s3://lake/backup", "overlaps"},
		{"file:///srv/x/../backup/tables", "file:///srv/backup", "overlaps"},
		{"s3://lake?key-file=/key", "", "encrypted"},
		{"s3://user:secret@lake", "", "must not hold credentials"},
		{"", "", "a catalog needs tables"},
	} {
		s, err := Parse(map[string]string{"moldau.tables.url": c.url, "moldau.remote.url": c.remote, "moldau.tables.listener": ":8181"}, "/data", "")
		if err == nil && PlaceOf(s.Values("moldau.tables.url")) != c.want || err != nil && (!strings.Contains(err.Error(), c.want) || strings.Contains(err.Error(), "user:secret")) {
			t.Errorf("%+v: %v", c, err)
		}
	}
}
