package bench

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
)

// eventSchema is the Avro schema of the events.
const eventSchema = `{"type": "record", "name": "Event", "fields": [
	{"name": "id", "type": "long"}, {"name": "session", "type": "string"}, {"name": "state", "type": "string"},
	{"name": "tags", "type": {"type": "array", "items": "string"}},
	{"name": "device", "type": {"type": "record", "name": "Device", "fields": [{"name": "kind", "type": "string"}, {"name": "load", "type": "double"}]}},
	{"name": "comment", "type": "string"}]}`

// commentWords has some text that JSON and CSV must escape, and some that is not ASCII.
var commentWords = []string{"the", "parcel", "was", "left", "at", "reception,", "please", "call", "before", "noon", "Ústí", "für", `\"urgent\"`, "invoice", "again"}

// writeEvents writes lines of JSON. The seed also draws their shape, so they have 170 to 400 bytes on average.
func writeEvents(w io.Writer, count int, seed uint64) error {
	rng, out := rand.New(rand.NewPCG(seed, 0)), bufio.NewWriter(w)
	pick := func(words []string) string { return words[rng.IntN(len(words))] }
	maxTags, maxWords := 1+rng.IntN(8), 8+rng.IntN(60)
	for id := range count {
		fmt.Fprintf(out, `{"id":%d,"session":"%016x","state":"%s","tags":["%s"`, id, rng.Uint64(), pick(fieldWords), pick(fieldNames))
		for range rng.IntN(maxTags) {
			fmt.Fprintf(out, `,"%s-%d"`, pick(fieldNames), rng.IntN(10_000))
		}
		fmt.Fprintf(out, `],"device":{"kind":"%s","load":%.3f},"comment":"`, pick(fieldWords), rng.Float64())
		for range rng.IntN(maxWords) {
			fmt.Fprint(out, pick(commentWords), " ")
		}
		fmt.Fprintln(out, `"}`)
	}
	return out.Flush()
}

// eventFile returns the path of a file with that many events. It keeps only the newest such file.
func (b *featureBench) eventFile(count int) (string, error) {
	dir := filepath.Join(b.dir, "events")
	path := filepath.Join(dir, strconv.Itoa(count))
	if _, err := os.Stat(path); err == nil {
		return path, nil
	}
	if err := errors.Join(os.RemoveAll(dir), os.Mkdir(dir, 0o700)); err != nil {
		return "", err
	}
	f, err := os.Create(path)
	if err != nil {
		return "", err
	}
	return path, errors.Join(writeEvents(f, count, b.seed), f.Close())
}

// produceEvents sends events with kcat, so that librdkafka builds the batches.
func (t *featureTrial) produceEvents(topic string, count int, kcatFlags string) error {
	path, err := t.bench.eventFile(count)
	if err == nil {
		_, err = t.shell(`kcat -P -b $BROKER -t "$1" -l "$2" `+kcatFlags, topic, path)
	}
	return err
}
