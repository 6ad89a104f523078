package kafkatools

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/testkit/saved"
)

func savePlan(t *testing.T, content string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "plan")
	if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestOffsetsPlanInEveryForm(t *testing.T) {
	files := saved.Forms("\"é,;\",t,0,5\nt,1,7\n")
	files["semicolons"] = "sep=;\r\nGroup;Topic;Partition;Offset;\r\n\"é,;\";t;0;5;\r\n;;;;\r\nt;1;7;;\r\n"
	files["tabs"] = "é,;\tt\t0\t5\nt\t1\t7"
	files["a space after each comma"] = "\"é,;\", \"t\", 0, 5\r  \rt, 1, 7\r"
	want := offsetsByGroup{
		"é,;": {{Topic: "t", Partition: 0}: {Kind: client.ToOffset, Value: 5}},
		"":    {{Topic: "t", Partition: 1}: {Kind: client.ToOffset, Value: 7}},
	}
	for form, content := range files {
		got, err := readOffsetsPlan(savePlan(t, content))
		if diff := cmp.Diff(want, got); err != nil || diff != "" {
			t.Errorf("%s: %v\n%s", form, err, diff)
		}
	}
	files = saved.Refused("t,0,5\n")
	files[`line 2: "t;1;1,2E+11" is not TOPIC`] = "t;0;5\nt;1;1,2E+11\n"
	for want, content := range files {
		if _, err := readOffsetsPlan(savePlan(t, content)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

func TestJSONPlansInEveryForm(t *testing.T) {
	const text = "{\"partitions\":\n[{\"topic\": \"t\", \"partition\": 0, \"offset\": 5, \"replicas\": [1]}]}\n"
	readAll := func(content string) []error {
		path := savePlan(t, content)
		_, deleteErr := readOffsetJSONFile(path)
		_, reassignErr := readReassignPlan(path)
		return []error{deleteErr, reassignErr}
	}
	for form, content := range saved.Forms(text) {
		for _, err := range readAll(content) {
			if err != nil {
				t.Errorf("%s: %v", form, err)
			}
		}
	}
	files := saved.Refused(text)
	files["more than 2000000 JSON values"] = "[" + strings.Repeat("1,", maxPlanValues)
	for want, content := range files {
		for _, err := range readAll(content) {
			if err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("got %v, want %q", err, want)
			}
		}
	}
}
