//go:build mixed

package mixed

import (
	"bytes"
	"compress/gzip"
	"crypto/rand"
	"crypto/sha256"
	"fmt"
	"io"
	"net/http"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/integration"
)

const telemetryMaxBytes = 100_000

// TestTelemetryMatchesApache checks that Moldau and Apache Kafka give the same responses to every
// sequence of three telemetry requests. Each sequence uses a new client instance id. The push
// interval is so long that it never ends during a sequence.
func TestTelemetryMatchesApache(t *testing.T) {
	plugin := t.TempDir()
	if out, err := exec.Command("javac", "-proc:none", "-d", plugin, "-cp", filepath.Join(apache.installDir(), "libs", "*"), "../../compat/apache/TelemetryReceiver.java").CombinedOutput(); err != nil {
		t.Fatalf("javac: %v\n%s", err, out)
	}
	var conns [2]*rawConn
	for side, setting := range []string{"metric.reporters=TelemetryReceiver", "moldau.admin.listener=" + integration.FindFreeAddr(t)} {
		n := &node{product: pairProducts[side], roles: combined, plugins: []string{plugin}}
		newCluster(t, staticVoters, fmt.Sprintf("%s\ntelemetry.max.bytes=%d\n", setting, telemetryMaxBytes), n).formatAndStart()
		conns[side] = dial(t, n.addr, nil)
		addSubscription(t, conns[side], "partial.", "1000", "client_id=tes")
		addSubscription(t, conns[side], "half.", "1000", "client_id=test,client_source_port=1")
		addSubscription(t, conns[side], "a.", "200000", `client_id=t|test,client_software_name=unknown,client_source_address=127\..*`)
		awaitSubscription(t, conns[side], "a.")
	}
	steps, seen := telemetrySteps(t), map[string]int{}
	play := func(id [16]byte, names ...string) {
		var subscriptionID int32
		for i, name := range names {
			key := kmsg.PushTelemetry
			if name == "subscribe" {
				key = kmsg.GetTelemetrySubscriptions
			}
			req := newRequest(key, fields{"ClientInstanceID": id, "SubscriptionID": subscriptionID}.with(steps[name]))
			var answers [2]string
			for side, conn := range conns {
				resp, err := conn.roundTrip(req)
				must(t, err)
				answers[side] = fmt.Sprintf("%+v", resp)
				if r, ok := resp.(*kmsg.GetTelemetrySubscriptionsResponse); ok && r.ErrorCode == 0 {
					subscriptionID = r.SubscriptionID
				}
				seen[summarizeResponse(resp, nil)] += side
			}
			if answers[0] != answers[1] {
				t.Fatalf("%q\nApache: %s\nMoldau: %s", names[:i+1], answers[0], answers[1])
			}
		}
	}
	play([16]byte{}, "push")
	play([16]byte{15: 1}, "push")
	for a := range steps {
		for b := range steps {
			for c := range steps {
				ids := sha256.Sum256([]byte(a + b + c))
				play([16]byte(ids[:16]), a, b, c)
				play([16]byte(ids[16:]), "subscribe", a, b, c)
			}
		}
	}
	if t.Log(seen); len(seen) != 7 {
		t.Error("the responses must include success and all six errors")
	}
}

func telemetrySteps(t *testing.T) map[string]fields {
	var bomb bytes.Buffer
	w := gzip.NewWriter(&bomb)
	emptyResources := bytes.Repeat([]byte{0x0a, 0}, telemetryMaxBytes/2+1)
	_, err := w.Write(emptyResources)
	must(t, err)
	must(t, w.Close())
	return map[string]fields{
		"subscribe":          nil,
		"push":               {"Metrics": emptyResources[:telemetryMaxBytes]},
		"terminate":          {"Terminating": true},
		"wrong subscription": {"SubscriptionID": 1, "CompressionType": 5},
		"unknown codec":      {"CompressionType": 5, "Metrics": emptyResources},
		"too large":          {"Metrics": emptyResources},
		"expands too much":   {"CompressionType": 1, "Metrics": bomb.Bytes()},
		"corrupt":            {"CompressionType": 1, "Metrics": []byte("not gzip")},
	}
}

func addSubscription(t *testing.T, w *rawConn, metrics, interval, match string) {
	answer := summarizeResponse(w.roundTrip(newRequest(kmsg.IncrementalAlterConfigs, fields{
		"ResourceType": kmsg.ConfigResourceTypeClientMetrics, "ResourceName": rand.Text(),
		"Configs": []fields{{"Name": "metrics", "Value": metrics}, {"Name": "interval.ms", "Value": interval}, {"Name": "match", "Value": match}},
	})))
	if hasError(answer) {
		t.Fatal(answer)
	}
}

func awaitSubscription(t *testing.T, w *rawConn, prefix string) {
	eventually(t, func() error {
		resp, err := w.roundTrip(kmsg.NewPtrGetTelemetrySubscriptionsRequest())
		if err == nil && !slices.Contains(resp.(*kmsg.GetTelemetrySubscriptionsResponse).RequestedMetrics, prefix) {
			return fmt.Errorf("%s is not requested: %+v", prefix, resp)
		}
		return err
	})
}

// TestTelemetryOfJavaClient checks that Moldau adds up the delta metrics that a Java producer pushes.
// The total in /metrics must equal the number of records sent.
func TestTelemetryOfJavaClient(t *testing.T) {
	n, admin := &node{product: moldau, roles: combined}, integration.FindFreeAddr(t)
	c := newCluster(t, staticVoters, "moldau.admin.listener="+admin+"\n", n)
	c.formatAndStart()
	c.createTopic("orders", n.id) // A record that comes before the leader is sent again, and counts twice.
	w := dial(t, n.addr, nil)
	addSubscription(t, w, "*", "200", "")
	awaitSubscription(t, w, "*")

	// This tool gives a request only 1.5 s. After a timeout, the client sends no telemetry for five minutes.
	producer := exec.Command(filepath.Join(apache.installDir(), "bin", "kafka-console-producer.sh"), "--bootstrap-server", n.addr, "--topic", "orders",
		"--request-timeout-ms", "100000")
	input, err := producer.StdinPipe()
	must(t, err)
	process := integration.StartProcess(t, producer)
	defer func() {
		must(t, input.Close())
		must(t, process.AwaitExit(t, patience))
	}()
	var page []byte
	for sent := 1; sent <= 3; sent++ {
		_, err := io.WriteString(input, "record\n")
		must(t, err)
		want := regexp.MustCompile(fmt.Sprintf(`\nkafka_client_producer_topic_record_send_total\{client_id="console-producer",.*topic="orders"\} %d\n`, sent))
		eventually(t, func() error {
			resp, err := http.Get("http://" + admin + "/metrics")
			must(t, err)
			defer resp.Body.Close()
			if page, err = io.ReadAll(resp.Body); err == nil && !want.Match(page) {
				return fmt.Errorf("/metrics does not match %s; it has %q", want, regexp.MustCompile(`\w+_record_send_total\{.*`).FindAll(page, -1))
			}
			return err
		})
	}
	t.Logf("%d series", strings.Count(string(page), "\nkafka_client_"))
	if !bytes.Contains(page, []byte("\nmoldau_telemetry_dropped_points_total 0\n")) {
		t.Error("the broker dropped points of an ordinary client")
	}
}
