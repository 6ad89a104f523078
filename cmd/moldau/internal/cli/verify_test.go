package cli

import (
	"archive/zip"
	"bytes"
	"encoding/json"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/spf13/cobra"

	"github.com/moldau-broker/moldau/broker/brokertest"
	"github.com/moldau-broker/moldau/internal/testkit/slow"
	"github.com/moldau-broker/moldau/protocol/batch"
)

func runForExitCode(t *testing.T, cmd *cobra.Command, args ...string) (stdout string, code int) {
	t.Helper()
	var out, progress strings.Builder
	cmd.SetArgs(args)
	cmd.SetOut(&out)
	cmd.SetErr(&progress)
	cmd.SilenceUsage = true
	code = ExitCode(cmd.ExecuteContext(t.Context()))
	if t.Log(&progress); code == 0 && !strings.Contains(progress.String(), "100%") {
		t.Error("the progress does not reach its end")
	}
	return out.String(), code
}

func mustNotFail(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// describeTree returns the mode, the time and the content of everything below dir.
func describeTree(t *testing.T, dir string) map[string]string {
	t.Helper()
	tree := map[string]string{}
	mustNotFail(t, filepath.Walk(dir, func(path string, info fs.FileInfo, err error) error {
		content, _ := os.ReadFile(path) // A directory has none.
		tree[path] = fmt.Sprint(info.Mode(), info.ModTime().UnixNano(), string(content))
		return err
	}))
	return tree
}

// verifyUnchanged runs moldau verify, and checks that it changes no byte and no time.
func verifyUnchanged(t *testing.T, dir string, flags ...string) (stdout string, code int) {
	t.Helper()
	before := describeTree(t, dir)
	stdout, code = runForExitCode(t, verifyCommand(), append(flags, dir)...)
	if diff := cmp.Diff(before, describeTree(t, dir)); diff != "" {
		t.Errorf("the files have changed:\n%s", diff)
	}
	return stdout, code
}

func copyOfDir(t *testing.T, from fs.FS, name string) string {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "data")
	sub, err := fs.Sub(from, name)
	mustNotFail(t, err)
	mustNotFail(t, os.CopyFS(dir, sub))
	return dir
}

func TestVerifyDirectoriesOfOtherPrograms(t *testing.T) {
	slow.Test(t)
	const root = "../../../../"
	sources := map[string]fs.FS{"Kafka 4.2": os.DirFS(root + "logstore/testdata/kafka-4.2")}
	for name, path := range map[string]string{
		"Kafka 4.4": "logstore/testdata/kafka-4.4.zip", "Moldau": "broker/internal/tests/releasetest/testdata/release-0.3.0.zip",
	} {
		archive, err := zip.OpenReader(root + path)
		mustNotFail(t, err)
		defer archive.Close()
		sources[name] = archive
	}
	for _, name := range []string{"Kafka 4.2/clean", "Kafka 4.2/killed", "Kafka 4.4/clean", "Kafka 4.4/killed", "Moldau/single", "Moldau/node-2"} {
		source, dir, _ := strings.Cut(name, "/")
		if out, code := verifyUnchanged(t, copyOfDir(t, sources[source], dir)); code != 0 || !regexp.MustCompile(`[1-9]\d* partitions .* and found no problems`).MatchString(out) {
			t.Errorf("%s: exit code %d\n%s", name, code, out)
		}
	}
}

// nthFile returns a file that matches a pattern; -1 is the last one.
func nthFile(t *testing.T, dir, pattern string, n int) string {
	t.Helper()
	files, _ := filepath.Glob(filepath.Join(dir, pattern))
	if len(files) <= max(n, 0) {
		t.Fatalf("too few files are named %s: %v", pattern, files)
	}
	return files[(n+len(files))%len(files)]
}

func editInPlace(t *testing.T, path string, edit func([]byte) []byte) {
	t.Helper()
	content, err := os.ReadFile(path)
	mustNotFail(t, err)
	mustNotFail(t, os.WriteFile(path, edit(content), 0o600))
}

// findDataDir returns the data directory of a node of a test cluster.
func findDataDir(t *testing.T, root string, node int) (dir string) {
	t.Helper()
	for path, content := range describeTree(t, root) {
		if filepath.Base(path) == "meta.properties" && strings.Contains(content, fmt.Sprintf("node.id=%d\n", node)) {
			dir = filepath.Dir(path)
		}
	}
	return dir
}

func TestVerifyFindsHarm(t *testing.T) {
	slow.Test(t)
	root := t.TempDir()
	c := brokertest.Start(t, brokertest.Dir(root), brokertest.Topic("orders", 1, "segment.bytes=1048576"))
	for range 12 { // Four segments.
		c.Produce("orders", brokertest.Record{Value: bytes.Repeat([]byte("x"), 300_000)})
	}
	whole := findDataDir(t, root, 1)
	if _, code := runForExitCode(t, verifyCommand(), whole); code != ExitFailed {
		t.Errorf("exit code %d on a running node", code)
	}
	if _, code := runForExitCode(t, verifyCommand(), t.TempDir()); code != ExitNotThere {
		t.Errorf("exit code %d on an empty directory", code)
	}
	c.Stop(1)
	flip := func(at int) func([]byte) []byte {
		return func(b []byte) []byte { b[(at+len(b))%len(b)] ^= 4; return b }
	}
	cutBatch := func(b []byte) []byte { return b[:batch.Batch(b).Size()] }
	for name, tc := range map[string]struct {
		pattern string
		n       int
		edit    func([]byte) []byte // Nil deletes the file.
		code    int
		want    string // Severity, first offset and last offset.
	}{
		"nothing":               {"meta.properties", 0, bytes.Clone, 0, ""},
		"a bit of a record":     {"orders-0/*.log", 1, flip(400_000), ExitCorrupt, "damaged 4 4"},
		"a bit of an offset":    {"orders-0/*.log", 1, flip(5), ExitCorrupt, "damaged 3 3"},
		"a bit at the end":      {"orders-0/*.log", -1, flip(-9), ExitCorrupt, "damaged 11 11"},
		"a segment is gone":     {"orders-0/*.log", 1, nil, ExitCorrupt, "damaged 3 5"},
		"the first one is gone": {"orders-0/*.log", 0, nil, ExitCorrupt, "damaged 0 2"},
		"the end is cut off":    {"orders-0/*.log", -1, cutBatch, ExitCorrupt, "damaged 10 11"},
		"the partition is gone": {"orders-0", 0, nil, ExitCorrupt, "damaged 0 11"},
		"bytes after the end":   {"orders-0/*.log", -1, func(b []byte) []byte { return append(b, "junk"...) }, ExitAtRisk, "faulty <nil> <nil>"},
		"an index":              {"orders-0/*.index", 0, flip(-1), ExitAtRisk, "faulty <nil> <nil>"},
		"a producer snapshot":   {"orders-0/*.snapshot", -1, flip(3), ExitAtRisk, "faulty <nil> <nil>"},
		"a checkpoint":          {"replication-offset-checkpoint", 0, flip(-1), ExitAtRisk, "faulty <nil> <nil>"},
		"the metadata log":      {"__cluster_metadata-0/*.log", 0, flip(-9), ExitCorrupt, "damaged <nil> <nil>"},
		"all metadata is gone":  {"__cluster_metadata-0", 0, nil, ExitCorrupt, "damaged <nil> <nil>"},
		"a metadata snapshot":   {"__cluster_metadata-0/*.checkpoint", 0, flip(-9), ExitAtRisk, "faulty <nil> <nil>"},
	} {
		t.Run(name, func(t *testing.T) {
			dir := copyOfDir(t, os.DirFS(whole), ".")
			if path := nthFile(t, dir, tc.pattern, tc.n); tc.edit == nil {
				mustNotFail(t, os.RemoveAll(path))
			} else {
				editInPlace(t, path, tc.edit)
			}
			out, code := verifyUnchanged(t, dir, "--format", "json")
			var findings []map[string]any
			mustNotFail(t, json.Unmarshal([]byte(out), &findings))
			got := ""
			for _, f := range findings {
				if !strings.HasPrefix(got, "damaged") {
					got = fmt.Sprint(f["severity"], " ", f["first-offset"], " ", f["last-offset"])
				}
			}
			if code != tc.code || got != tc.want {
				t.Errorf("exit code %d and %q, want %d and %q:\n%s", code, got, tc.code, tc.want, out)
			}
		})
	}
}

// TestClusterVerify changes a record on one replica, with a right checksum, so that only a comparison can find it.
func TestClusterVerify(t *testing.T) {
	slow.Test(t)
	root := t.TempDir()
	c := brokertest.Start(t, brokertest.Nodes(3), brokertest.Dir(root), brokertest.Topic("orders", 1), brokertest.Topic("state", 2, "cleanup.policy=compact"))
	for i := range 3 {
		for _, topic := range []string{"orders", "state"} {
			c.Produce(topic, brokertest.Record{Key: []byte("key"), Value: fmt.Append(nil, "value-", i)})
		}
	}
	expect := func(code int, pattern string, args ...string) {
		t.Helper()
		cmd := clusterCommand(&app{bootstrap: c.Addrs()[0], timeout: 30 * time.Second, dial: c.Dial})
		if out, got := runForExitCode(t, cmd, append([]string{"verify"}, args...)...); got != code || !regexp.MustCompile(pattern).MatchString(out) {
			t.Errorf("exit code %d, want %d and %q:\n%s", got, code, pattern, out)
		}
	}
	expect(0, "the replicas of 3 partitions are consistent")
	expect(ExitNotThere, "^$", "unknown")

	f, err := os.OpenFile(nthFile(t, findDataDir(t, root, 2), "orders-0/*.log", 0), os.O_RDWR, 0)
	mustNotFail(t, err)
	defer f.Close()
	content, err := os.ReadFile(f.Name())
	mustNotFail(t, err)
	at := batch.Batch(content).Size()
	second := batch.Batch(bytes.Replace(content[at:at+batch.Batch(content[at:]).Size()], []byte("value-1"), []byte("other-1"), 1))
	second.UpdateCRC()
	_, err = f.WriteAt(second, int64(at))
	mustNotFail(t, err)
	expect(ExitCorrupt, `damaged +orders +0 +\[2\] +1 +1 +the records differ`)
	expect(0, "2 partitions are consistent", "state")

	c.Stop(3)
	expect(ExitFailed, `unchecked +state +\d +\[3\] +0 +2 +the broker does not respond`, "state")
}

func TestClusterVerifyOfNothingIsNoSuccess(t *testing.T) {
	c := brokertest.Start(t, brokertest.Topic("orders", 1))
	if out, code := runForExitCode(t, clusterCommand(&app{bootstrap: c.Addrs()[0], timeout: 30 * time.Second, dial: c.Dial}), "verify"); code != ExitFailed {
		t.Errorf("exit code %d:\n%s", code, out)
	}
}
