package telemetry

import (
	"bytes"
	"encoding/binary"
	"log/slog"
	"math"
	"net/http"
	"net/http/httptest"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/moldau-broker/moldau/broker/internal/observe/telemetry/clients"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/protocol/codec"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

const testMaxBytes = 100_000

func protoField(number protowire.Number, parts ...[]byte) []byte {
	return protowire.AppendBytes(protowire.AppendTag(nil, number, protowire.BytesType), slices.Concat(parts...))
}

// encodeSum returns an OTLP MetricsData message with one data point of a sum metric. Concatenating
// such messages gives a valid message.
func encodeSum(name string, temporality byte, value float64, keysAndValues ...string) []byte {
	p := protowire.AppendFixed64([]byte{4<<3 | 1}, math.Float64bits(value))
	for pair := range slices.Chunk(keysAndValues, 2) {
		p = append(p, protoField(7, protoField(1, []byte(pair[0])), protoField(2, protoField(1, []byte(pair[1]))))...)
	}
	return protoField(1, protoField(2, protoField(2, protoField(1, []byte(name)), protoField(7, protoField(1, p), []byte{2 << 3, temporality}))))
}

// newSubscribedReceiver returns a receiver with one subscription, which has the default interval.
func newSubscribedReceiver(t *testing.T, metrics string) *Receiver {
	s, err := clients.ParseSubscription(map[string]string{"metrics": metrics})
	if err != nil {
		t.Fatal(err)
	}
	r := NewReceiver(Config{MaxBytes: testMaxBytes, Image: func() *controller.Image { return nil }, Logger: slog.New(slog.DiscardHandler)})
	r.mu.registry.SetSubscriptions([]clients.Subscription{s})
	return r
}

func subscribeAndPush(r *Receiver, clientID string, c codec.Codec, data []byte) int16 {
	client := clients.ClientInfo{InstanceID: kafkaid.ID{4}, ID: clientID, Principal: "User:a"}
	return r.HandlePushTelemetry(client, &kmsg.PushTelemetryRequest{SubscriptionID: r.HandleGetSubscriptions(client).SubscriptionID, CompressionType: int8(c), Metrics: data}).ErrorCode
}

// scrape scrapes the receiver as Prometheus would, and returns the output lines without comments. It
// fails the test if prometheus.Gatherers finds the series inconsistent.
func scrape(t *testing.T, r *Receiver) []string {
	t.Helper()
	w := httptest.NewRecorder()
	handler := promhttp.HandlerFor(prometheus.Gatherers{r.NewCombinedGatherer(prometheus.NewRegistry())}, promhttp.HandlerOpts{})
	if handler.ServeHTTP(w, &http.Request{}); w.Code != http.StatusOK {
		t.Fatal(w.Body)
	}
	return slices.DeleteFunc(slices.Collect(strings.Lines(w.Body.String())), func(line string) bool { return line[0] == '#' })
}

func TestDeltasAddUpAndSeriesExpire(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newSubscribedReceiver(t, "org.")
		for range 2 {
			time.Sleep(5 * time.Minute)
			subscribeAndPush(r, "c", codec.None, slices.Concat(
				encodeSum("org.apache.kafka.a.delta", 1, 3, "principal", "forged"), encodeSum("org.total", 2, 3), encodeSum("unwanted", 2, 3)))
		}
		time.Sleep(15*time.Minute - 1)
		const labels = `{client_id="c",client_instance_id="BAAAAAAAAAAAAAAAAAAAAA",principal="User:a"}`
		if got, want := scrape(t, r), []string{"kafka_client_a_delta" + labels + " 6\n", "kafka_client_org_total" + labels + " 3\n"}; !slices.Equal(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
		time.Sleep(time.Nanosecond)
		if got := scrape(t, r); len(got) > 0 {
			t.Errorf("after three intervals: %q", got)
		}
	})
}

func TestOmittedDeltaKeepsItsSum(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newSubscribedReceiver(t, "org.")
		for _, name := range []string{"org.delta", "unwanted", "org.delta"} {
			time.Sleep(5 * time.Minute)
			subscribeAndPush(r, "c", codec.None, encodeSum(name, 1, 3))
		}
		if got := scrape(t, r); len(got) != 1 || !strings.HasSuffix(got[0], " 6\n") {
			t.Errorf("got %q, want a sum of 6", got)
		}
	})
}

// TestScrapeDoesNotWaitForRequests checks that a scrape succeeds while the registry is locked and all
// decoders are busy. Clients can cause this load, because a client that keeps inventing instance IDs
// is not throttled.
func TestScrapeDoesNotWaitForRequests(t *testing.T) {
	r := newSubscribedReceiver(t, "*")
	subscribeAndPush(r, "c", codec.None, encodeSum("n", 1, 1))
	r.mu.Lock()
	defer r.mu.Unlock()
	for range maxConcurrentDecodes {
		r.decodeSlots <- struct{}{}
	}
	if got := scrape(t, r); len(got) != 1 {
		t.Errorf("got %q, want one series", got)
	}
}

// encodeDistribution returns a MetricsData message with one delta point of the metric "h". The point
// has count 6, sum 2.5, the attribute k=v and the given extra fields. kind and attributes are the
// protobuf field numbers of the metric type and of its attributes.
func encodeDistribution(kind, attributes protowire.Number, fields ...[]byte) []byte {
	point := protoField(1, []byte{4<<3 | 1}, packFixed64(uint64(6)), []byte{5<<3 | 1}, packFixed64(2.5),
		protoField(attributes, protoField(1, []byte("k")), protoField(2, protoField(1, []byte("v")))), slices.Concat(fields...))
	return protoField(1, protoField(2, protoField(2, protoField(1, []byte("h")), protoField(kind, point, []byte{2 << 3, 1}))))
}

func packFixed64[V uint64 | float64](values ...V) []byte {
	encoded, _ := binary.Append(nil, binary.LittleEndian, values) // It cannot fail for these types.
	return encoded
}

func TestHistogramsAddUp(t *testing.T) {
	const totals = `count{k="v"} 12;sum{k="v"} 5;`
	const buckets = `bucket{k="v",le="+Inf"} 12;bucket{k="v",le="0.5"} 2;bucket{k="v",le="4"} 6;`
	counts, unpackedBound := protoField(6, packFixed64[uint64](1, 2, 3)), []byte{7<<3 | 1}
	shorten := strings.NewReplacer("kafka_client_h_", "", `client_id="c",client_instance_id="BAAAAAAAAAAAAAAAAAAAAA",`, "", `,principal="User:a"`, "", "\n", ";")
	for name, tc := range map[string]struct {
		data []byte
		want string
	}{
		"packed bounds":            {encodeDistribution(9, 9, counts, protoField(7, packFixed64(0.5, 4))), buckets + totals},
		"unpacked bounds":          {encodeDistribution(9, 9, counts, unpackedBound, packFixed64(0.5), unpackedBound, packFixed64(4.0)), buckets + totals},
		"too few bounds":           {encodeDistribution(9, 9, counts, protoField(7, packFixed64(0.5))), totals},
		"equal bounds":             {encodeDistribution(9, 9, counts, protoField(7, packFixed64(0.5, 0.5))), totals},
		"a truncated bound":        {encodeDistribution(9, 9, counts, protoField(7, []byte{1})), ""},
		"an exponential histogram": {encodeDistribution(10, 1), totals},
	} {
		synctest.Test(t, func(t *testing.T) {
			r := newSubscribedReceiver(t, "*")
			for range 2 {
				time.Sleep(5 * time.Minute)
				subscribeAndPush(r, "c", codec.None, tc.data)
			}
			if got := shorten.Replace(strings.Join(scrape(t, r), "")); got != tc.want {
				t.Errorf("%s: got %s, want %s", name, got, tc.want)
			}
		})
	}
}

func TestLimitsOfOnePush(t *testing.T) {
	var many []byte
	for i := range maxPointsPerPush + 1 {
		many = append(many, encodeSum(strconv.Itoa(i), 1, 1)...)
	}
	for name, tc := range map[string]struct {
		data   []byte
		code   int16
		series int
	}{
		"too many points":             {many, 0, maxPointsPerPush},
		"the longest name":            {encodeSum(strings.Repeat("n", maxPointBytes), 1, 1), 0, 1},
		"a name that is too long":     {encodeSum(strings.Repeat("n", maxPointBytes+1), 1, 1), 0, 0},
		"the most attributes":         {encodeSum("n", 1, 1, slices.Repeat([]string{"k", "v"}, maxAttributes)...), 0, 1},
		"too many attributes":         {encodeSum("n", 1, 1, slices.Repeat([]string{"k", "v"}, maxAttributes+1)...), 0, 0},
		"a truncated message":         {many[:len(many)-1], kerr.InvalidRecord.Code, 0},
		"the largest message":         {bytes.Repeat(protoField(1), testMaxBytes/2), 0, 0},
		"a message that is too large": {append(bytes.Repeat(protoField(1), testMaxBytes/2-1), protoField(9, []byte{0})...), kerr.InvalidRecord.Code, 0},
	} {
		compressed, err := codec.Compress(nil, codec.Gzip, 1, tc.data)
		if err != nil {
			t.Fatal(err)
		}
		r := newSubscribedReceiver(t, "*")
		if code, series := subscribeAndPush(r, "c", codec.Gzip, compressed), len(scrape(t, r)); code != tc.code || series != tc.series {
			t.Errorf("%s: error %d and %d series, want %d and %d", name, code, series, tc.code, tc.series)
		}
	}
}

func TestFullStoreKeepsExistingClients(t *testing.T) {
	s, samples := clientMetricsStore{pushes: map[clientLabels]storedClientMetrics{}}, make([]metricSample, maxSeries-1)
	for i := range samples {
		samples[i].key = seriesKey(strconv.Itoa(i))
	}
	push := func(second int64, client string, count int) int {
		return s.replaceClientSeries(time.Unix(second, 0), clientLabels{address: client}, samples[:count], time.Minute)
	}
	got := []int{push(0, "a", maxSeries-1), push(1, "d", 4999), push(1, "b", 3), push(2, "c", 3), push(59, "b", 1), push(60, "c", 3)}
	if want := []int{4999, 0, 2, 3, 0, 0}; !slices.Equal(got, want) {
		t.Errorf("dropped %v, want %v", got, want)
	}
}

// FuzzPush checks that no push causes a panic, a failed scrape or a line that Prometheus rejects.
func FuzzPush(f *testing.F) {
	validLine := regexp.MustCompile(`^kafka_client_\w*\{([a-zA-Z]\w*="([^"\\\n]|\\["\\n])*",?)+\} \S+\n$`)
	f.Add(encodeSum("a_b", 2, 1, "k_1", "?"), "a.b", "k.1", "\xff")
	f.Add(encodeSum("", 1, math.NaN(), "", "v", "1", "v", "a.b", "v", "a-b", "w"), "\n\xff", "__name__", "\"\\\n")
	f.Add(encodeDistribution(9, 9, protoField(6, packFixed64[uint64](1, 2)), protoField(7, packFixed64(0.5))), "h_count", "k", "v")
	f.Add(encodeDistribution(11, 7), "h", "k", "v")
	f.Add([]byte{0x0a, 0xff}, "n", "client_id", "")
	f.Fuzz(func(t *testing.T, data []byte, name, key, value string) {
		r := newSubscribedReceiver(t, "*")
		subscribeAndPush(r, value, codec.None, append(encodeSum(name, 1, 1, key, value), data...))
		for _, line := range scrape(t, r) {
			if !validLine.MatchString(line) {
				t.Errorf("invalid line %q", line)
			}
		}
	})
}
