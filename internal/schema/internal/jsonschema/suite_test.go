package jsonschema

import (
	"compress/gzip"
	"encoding/json"
	"os"
	"strings"
	"testing"

	"github.com/moldau-broker/moldau/internal/schema/internal/jsontree"
)

type suite struct {
	Remotes map[string]json.RawMessage
	Tests   map[string][]struct {
		Description string
		Schema      json.RawMessage
		Tests       []struct {
			Data  json.RawMessage
			Valid bool
		}
	}
}

func readSuite(t *testing.T) (s suite) {
	f, err := os.Open("testdata/suite.json.gz")
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	r, err := gzip.NewReader(f)
	if err == nil {
		err = json.NewDecoder(r).Decode(&s)
	}
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// TestOfficialSuite registers each schema of the suite, with the remote schemas as its references, and checks its values.
func TestOfficialSuite(t *testing.T) {
	official, count := readSuite(t), 0
	for draft, groups := range official.Tests {
		for _, group := range groups {
			text, p := string(group.Schema), NewParser()
			if number := strings.TrimPrefix(draft, "draft"); len(number) == 1 && len(text) > 2 && text[0] == '{' { // The folder names their draft.
				text = `{"$schema":"http://json-schema.org/draft-0` + number + `/schema#",` + text[1:]
			}
			for url, remote := range official.Remotes {
				if strings.Contains(text, "localhost:1234") && (!strings.Contains(url, "/draft") || strings.Contains(url, draft)) {
					p.AddReference(string(remote), []string{url})
				}
			}
			s, err := p.Parse(text, true)
			if err != nil {
				t.Errorf("%s, %s: %v", draft, group.Description, err)
				continue
			}
			for _, tc := range group.Tests {
				count++
				v, _ := jsontree.Parse(string(tc.Data))
				if err := s.Validate(v, len(tc.Data)); (err == nil) != tc.Valid {
					t.Errorf("%s, %s: %s: error %v", draft, group.Description, tc.Data, err)
				}
			}
		}
	}
	if count != 4942 {
		t.Errorf("checked %d values, want 4942", count)
	}
}
