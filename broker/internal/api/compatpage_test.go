package api

import (
	"bytes"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

var writePage = flag.Bool("write-page", false, "write docs/reference/compat.md")

// advertisedAPI is an API with the range of versions that a broker advertises for it.
type advertisedAPI struct {
	key      int16
	name     string
	min, max int16
}

// readKafkaAPIs returns the APIs that Apache Kafka 4.4.0 advertises. The list in testdata was recorded
// from a real broker.
func readKafkaAPIs(t *testing.T) []advertisedAPI {
	t.Helper()
	text, err := os.ReadFile(filepath.Join("testdata", "kafka-4.4-apis.txt"))
	if err != nil {
		t.Fatal(err)
	}
	var all []advertisedAPI
	for line := range strings.Lines(string(text)) {
		if strings.HasPrefix(line, "#") {
			continue
		}
		var a advertisedAPI
		if _, err := fmt.Sscan(line, &a.key, &a.name, &a.min, &a.max); err != nil {
			t.Fatalf("%q: %v", line, err)
		}
		all = append(all, a)
	}
	if len(all) < 60 {
		t.Fatalf("Kafka 4.4 advertises only %d APIs?", len(all))
	}
	return all
}

// compatPage returns the text of docs/reference/compat.md: the route table beside the versions that
// Kafka advertises.
func compatPage(kafka []advertisedAPI) []byte {
	var served bytes.Buffer
	serves := 0
	for _, k := range kafka {
		r, ok := routes[k.key]
		if !ok {
			continue
		}
		serves++
		fmt.Fprintf(&served, "| %d | %s | %d to %d | %d to %d | %s |\n",
			k.key, k.name, k.min, k.max, r.advertisedMin, r.max, compatRemark(k, r))
	}
	var page bytes.Buffer
	fmt.Fprintf(&page, `# The APIs that are served

This page compares the route table (`+"`broker/internal/api/table.go`"+`) with the APIs that
Apache Kafka 4.4.0 advertises on a client listener. How like Kafka they behave is in the
[report of the compatibility suite](../evidence/suite.md). A test fails if this page is
out of date; this command writes it:

    go test ./broker/internal/api -run TestCompatPage -write-page

## Served: %d of Kafka's %d APIs

| key | API | Kafka 4.4 | Moldau | remark |
|--:|---|---|---|---|
%s`, serves, len(kafka), served.Bytes())
	return page.Bytes()
}

func compatRemark(k advertisedAPI, r route) string {
	var all []string
	if r.advertisedMin < r.min {
		all = append(all, fmt.Sprintf("below %d closes the connection, as in Kafka", r.min))
	}
	if r.advertisedMin < k.min {
		all = append(all, "older clients than Kafka's")
	}
	if _, ok := routesWithoutTelemetry[k.key]; !ok {
		all = append(all, "only with an admin listener, see [telemetry.md](../guide/telemetry.md)")
	}
	if k.key == kmsg.InitProducerID.Int16() {
		all = append(all, "two-phase commit (KIP-939) needs version 6, which is not stable in Kafka 4.4")
	}
	if r.max < k.max {
		all = append(all, "newest versions are missing")
	}
	return strings.Join(all, "; ")
}

// TestCompatPage fails if docs/reference/compat.md does not show the route table.
func TestCompatPage(t *testing.T) {
	kafka := readKafkaAPIs(t)
	name := filepath.Join("..", "..", "..", "docs", "reference", "compat.md")
	want := compatPage(kafka)
	if *writePage {
		if err := os.WriteFile(name, want, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	got, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	if !bytes.Equal(got, want) {
		t.Errorf("docs/reference/compat.md is out of date; write it with: go test ./broker/internal/api -run TestCompatPage -write-page")
	}
	for _, k := range kafka {
		if _, ok := routes[k.key]; !ok {
			t.Errorf("%s is not served", k.name)
		}
		if kmsg.NameForKey(k.key) != k.name {
			t.Errorf("key %d is %s here, %s in kmsg", k.key, k.name, kmsg.NameForKey(k.key))
		}
	}
}

// TestMaximaAreKafkas checks that each API has the same highest version as in Kafka 4.4.0, and that
// its lowest advertised version is not above Kafka's.
func TestMaximaAreKafkas(t *testing.T) {
	for _, k := range readKafkaAPIs(t) {
		if r, ok := routes[k.key]; ok && (r.max != k.max || r.advertisedMin > k.min) {
			t.Errorf("%s advertises %d to %d, Kafka 4.4.0 %d to %d", k.name, r.advertisedMin, r.max, k.min, k.max)
		}
	}
}
