package scenario

import (
	"cmp"
	"errors"
	"fmt"
	"hash/crc32"
	"iter"
	"maps"
	"net"
	"reflect"
	"regexp"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// Exchange is a request and its response as text.
type Exchange struct {
	Request  string `json:"request"`
	Response string `json:"response"`
	// KafkaResponse is what Apache Kafka responded to the same request of the same scenario, and KafkaRelease is
	// the release of that Kafka. Package compat fills in both from its recordings, if they have the request.
	KafkaResponse string `json:"kafka_response,omitempty"`
	KafkaRelease  string `json:"kafka_release,omitempty"`
	// Key identifies the request within its scenario. It is the same in every run and for every broker.
	Key string `json:"-"`

	fingerprint uint32
	decoded     kmsg.Response // The response as the scenario got it.
}

// noResponse is the response of an Exchange until the scenario reads one.
const noResponse = "(not read)"

// shownExchanges is how many exchanges a Difference has. A check does not always concern the last response.
const shownExchanges = 3

// transcript holds the requests and responses of one scenario.
type transcript struct {
	sent   []*Exchange // In the order of the requests.
	recent []*Exchange // The exchanges that were last sent or completed, the newest last.
}

func (tr *transcript) touch(e *Exchange) {
	tr.recent = append(slices.DeleteFunc(tr.recent, func(other *Exchange) bool { return other == e }), e)
	tr.recent = tr.recent[max(0, len(tr.recent)-shownExchanges):]
}

// focus makes the exchange with this response the newest, so that a failure shows it.
func (tr *transcript) focus(resp kmsg.Response) {
	if i := slices.IndexFunc(tr.sent, func(e *Exchange) bool { return e.decoded == resp }); i >= 0 {
		tr.touch(tr.sent[i])
	}
}

// copyWithKeys returns copies of those exchanges that are still in the transcript, with their keys.
func (tr *transcript) copyWithKeys(exchanges []*Exchange) (copies []Exchange) {
	seen, keys := map[uint32]int{}, map[*Exchange]string{}
	for _, e := range tr.sent {
		seen[e.fingerprint]++
		keys[e] = fmt.Sprintf("%08x.%d", e.fingerprint, seen[e.fingerprint])
	}
	for _, e := range exchanges {
		if key, ok := keys[e]; ok {
			copies = append(copies, Exchange{Request: e.Request, Response: e.Response, Key: key})
		}
	}
	return copies
}

// noteRequest adds a request to the transcript. The request is a kmsg.Request or raw bytes. It is formatted at
// once, because scenarios change and reuse their requests.
func (c *Conn) noteRequest(req any) *Exchange {
	if c.owner == nil {
		return nil
	}
	c.last = &Exchange{Request: FormatMessage(req), Response: noResponse, fingerprint: fingerprint(c.owner.part, req)}
	c.owner.transcript.sent = append(c.owner.transcript.sent, c.last)
	c.owner.transcript.touch(c.last)
	return c.last
}

// noteResponse adds the response, or the error that came instead, to the exchange e, which may be nil.
func (c *Conn) noteResponse(e *Exchange, resp any, err error) {
	if c.owner == nil {
		return
	}
	if e == nil || e.Response != noResponse {
		e = c.noteRequest(nil)
	}
	if err != nil {
		e.Response = "(" + describeError(err) + ")"
	} else {
		e.Response = FormatMessage(resp)
		e.decoded, _ = resp.(kmsg.Response)
	}
	c.owner.transcript.touch(e)
	c.owner.noteProgress()
}

func describeError(err error) string {
	if timeout, ok := errors.AsType[net.Error](err); ok && timeout.Timeout() {
		return "no response within the time limit"
	}
	return err.Error()
}

// chosenByBroker lists the request fields whose values differ between runs or brokers.
var chosenByBroker = []string{
	"ClientInstanceID", "ClusterID", "Dir", "Generation", "MemberEpoch", "MemberID", "NodeID", "ProducerID",
	"ProducerIDFilters", "Replicas", "SessionID", "SubscriptionID", "TopicID",
}

var (
	runPrefix  = regexp.MustCompile(`compat[-_][0-9a-z]{8}-[0-9]+`)
	nameSerial = regexp.MustCompile(`(compat\.[a-z.-]+)[0-9]+`)
	brokerName = regexp.MustCompile(`(ResourceName:")[0-9]+`)
)

// WithoutRunPrefix removes the id of the run from the names that T.UniqueName has generated.
func WithoutRunPrefix(text string) string { return runPrefix.ReplaceAllString(text, "compat") }

// fingerprint hashes the parts of a request that are the same in every run.
func fingerprint(part string, req any) uint32 {
	if _, ok := req.(kmsg.Request); !ok {
		return crc32.ChecksumIEEE([]byte(part))
	}
	f := formatter{omit: func(field reflect.StructField) bool {
		// Byte fields hold timestamps, checksums and member ids.
		return field.Type == reflect.TypeFor[[]byte]() || slices.Contains(chosenByBroker, field.Name)
	}}
	text := nameSerial.ReplaceAllString(WithoutRunPrefix(f.message(req)), "$1")
	return crc32.ChecksumIEEE([]byte(part + brokerName.ReplaceAllString(text, "$1")))
}

// SortBy sorts items by a key. Scenarios use it on the lists of a response whose order Kafka does not promise.
func SortBy[T any, K cmp.Ordered](items []T, key func(T) K) {
	slices.SortFunc(items, func(a, b T) int { return cmp.Compare(key(a), key(b)) })
}

// InOrder iterates over a map in the same order in every run. Scenarios use it so that their requests can be
// matched with the recorded ones, and so that a broker gets the same failure each time.
func InOrder[K comparable, V any](m map[K]V) iter.Seq2[K, V] {
	return func(yield func(K, V) bool) {
		for _, k := range slices.SortedFunc(maps.Keys(m), func(a, b K) int { return cmp.Compare(FormatValue(a), FormatValue(b)) }) {
			if !yield(k, m[k]) {
				return
			}
		}
	}
}
