package main

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/brokertest"
	"github.com/moldau-broker/moldau/cmd/moldau/internal/kafkatools"
	"github.com/moldau-broker/moldau/internal/client/recordtext"
	"github.com/moldau-broker/moldau/internal/host"
	"github.com/moldau-broker/moldau/internal/testkit/slow"
	"github.com/moldau-broker/moldau/plugin/console"
)

// toolbox runs moldau, Kafka's tools, rpk and the console against one broker.
type toolbox struct {
	*brokertest.Cluster

	t       *testing.T
	console http.Handler
}

func newToolbox(t *testing.T, opts ...brokertest.Option) *toolbox {
	b := &toolbox{t: t}
	capture := host.Plugin{Name: "console", NewService: func(node host.Node) (host.Service, error) {
		s, err := host.Unseal(console.Plugin("dev")).NewService(node)
		b.console = s.(host.WebPages).Pages()
		return s, err
	}}
	b.Cluster = brokertest.Start(t, append(opts, brokertest.With(capture), brokertest.Config("group.initial.rebalance.delay.ms=0", "moldau.console=read-write"))...)
	return b
}

// run runs a command line, and reports whether its exit code is 0.
func (b *toolbox) run(ctx context.Context, line string, in io.Reader, out io.Writer) (stderr string, ok bool) {
	var errs strings.Builder
	words := strings.Fields(line)
	if tool := kafkatools.ToolNameFromPath(words[0]); tool != "" {
		code := kafkatools.Run(ctx, &kafkatools.Env{In: in, Out: out, Err: &errs}, tool, append(words[1:], "--bootstrap-server", b.Addr()))
		return errs.String(), code == 0
	}
	cmd, args := commandForProgram(append(words, map[string]string{"rpk": "--brokers", "moldau": "-b"}[words[0]], b.Addr()))
	cmd.SetArgs(args)
	cmd.SetIn(in)
	cmd.SetOut(out)
	cmd.SetErr(&errs)
	err := cmd.ExecuteContext(ctx)
	return fmt.Sprint(errs.String(), err), err == nil
}

func (b *toolbox) request(method, path, form string) *httptest.ResponseRecorder {
	r, w := httptest.NewRequestWithContext(b.t.Context(), method, "http://localhost/console/"+path, strings.NewReader(form)), httptest.NewRecorder()
	r.RemoteAddr = "127.0.0.1:1234"
	r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	b.console.ServeHTTP(w, r)
	return w
}

// fullDisk takes a number of bytes, and fails after them.
type fullDisk struct {
	taken []byte
	free  int
}

func (d *fullDisk) Write(p []byte) (int, error) {
	n := min(len(p), d.free)
	if d.taken, d.free = append(d.taken, p[:n]...), d.free-n; n < len(p) {
		return n, errors.New("no space left on device")
	}
	return n, nil
}

// drawLines returns numbered values, and those of them that a batch of limit bytes can hold.
func drawLines(r *rand.Rand, limit int) (all, allowed []string) {
	mayExceed := r.IntN(2) == 0
	for i := range 100 + r.IntN(300) {
		size := r.IntN(100)
		switch n := r.IntN(100); {
		case n == 0 && mayExceed:
			size = limit + r.IntN(100)
		case n == 1:
			size = limit - 100
		}
		value := make([]byte, size)
		for j := range value {
			value[j] = byte('a' + r.IntN(26))
		}
		if all = append(all, strconv.Itoa(i)+string(value)); size < limit {
			allowed = append(allowed, all[i])
		}
	}
	return all, allowed
}

// TestEveryAllowedRecordIsStored sends drawn records through each producer, to a topic with a drawn limit. The topic must
// then have the records that it allows, in their order, and the exit code must say whether these are all.
func TestEveryAllowedRecordIsStored(t *testing.T) {
	slow.Test(t)
	b := newToolbox(t)
	for seed := range uint64(4) {
		for i, p := range []struct{ line, header, row string }{
			{"moldau produce TOPIC", "", "%s"},
			{"moldau produce TOPIC --acks 1 -k :", "\n", "k:%s"},
			{"moldau produce TOPIC --format json", "\n", `{"value": %q}`},
			{"moldau produce TOPIC --format csv", "Key;Value\n", "k;%s"},
			{`moldau produce TOPIC --input %k\t%v\n`, "\n", "k\t%s"},
			{"kafka-console-producer --topic TOPIC", "", "%s"},
			{"kafka-console-producer --topic TOPIC --batch-size 65536 --reader-property parse.key=true", "\n", "k\t%s"},
			{"rpk topic produce TOPIC -k k", "", "%s"},
		} {
			r, topic := rand.New(rand.NewPCG(seed, uint64(i))), fmt.Sprint("t", seed, "-", i)
			limit := 500 << r.IntN(8)
			b.CreateTopic(topic, 1, fmt.Sprint([]string{"max.message.bytes=", "segment.bytes="}[r.IntN(2)], limit))
			all, allowed := drawLines(r, limit)
			input := []string{"", "\ufeff"}[r.IntN(2)] + p.header
			for _, value := range all {
				input += fmt.Sprintf(p.row, value) + []string{"\n", "\r\n"}[r.IntN(2)]
			}
			line := strings.Replace(p.line, "TOPIC", topic, 1)
			if strings.HasPrefix(line, "rpk") { // It compresses, and the limits count after that.
				allowed = nil
			}
			stderr, ok := b.run(t.Context(), line, strings.NewReader(input), io.Discard)
			stored := storedValues(b, topic)
			if allowed != nil && !slices.Equal(stored, allowed) || ok != slices.Equal(stored, all) || !ok && !strings.Contains(stderr, fmt.Sprint(".bytes=", limit)) {
				t.Errorf("seed %d: %s has stored %d of %d records, of which %d are allowed: %s", seed, line, len(stored), len(all), len(allowed), stderr)
			}
		}
	}
}

func storedValues(b *toolbox, topic string) (values []string) {
	for _, r := range b.Records(topic) {
		values = append(values, string(r.Value))
	}
	return values
}

func TestRecordAboveTheClientsDefaultIsStored(t *testing.T) {
	slow.Test(t)
	b, value := newToolbox(t, brokertest.Topic("t", 1, "max.message.bytes=2000000")), strings.Repeat("x", 1_500_000)
	for _, line := range []string{"moldau produce t", "kafka-console-producer --topic t --batch-size 65536", "rpk topic produce t"} {
		if stderr, ok := b.run(t.Context(), line, strings.NewReader(value), io.Discard); !ok {
			t.Errorf("%s: %s", line, stderr)
		}
	}
	b.request(http.MethodPost, "actions/produce", "topic=t&value="+value)
	b.Produce("t", brokertest.Record{Value: []byte(value)}, brokertest.Record{Value: []byte(value)}) // As the test API does.
	if got := storedValues(b, "t"); !slices.Equal(got, slices.Repeat([]string{value}, 6)) {
		t.Errorf("%d records are stored", len(got))
	}
}

// TestNoRecordIsLostToAFailingOutput reads drawn records with each consumer, onto a disk with a drawn size. The exit code
// must say whether all were written. A group must have been left, and must not have passed a record that was not written.
func TestNoRecordIsLostToAFailingOutput(t *testing.T) {
	slow.Test(t)
	b := newToolbox(t)
	for seed := range uint64(4) {
		r, topic := rand.New(rand.NewPCG(seed, 0)), fmt.Sprint("t", seed)
		_, values := drawLines(r, 40_000)
		b.CreateTopic(topic, 1, "max.message.bytes=40000")
		var records []brokertest.Record
		for _, v := range values {
			records = append(records, brokertest.Record{Value: []byte(v)})
		}
		b.Produce(topic, records...)
		want := strings.Join(values, "\n") + "\n"
		for i, line := range []string{
			"moldau consume TOPIC", "moldau consume TOPIC -g GROUP", `rpk topic consume TOPIC -f %v\n -n COUNT`,
			"kafka-console-consumer --topic TOPIC --group GROUP --from-beginning --max-messages COUNT",
		} {
			group := fmt.Sprint("g", seed, "-", i)
			line = strings.NewReplacer("TOPIC", topic, "GROUP", group, "COUNT", strconv.Itoa(len(values))).Replace(line)
			disk := &fullDisk{free: []int{0, len(want) - 1, r.IntN(len(want)), len(want)}[seed]}
			stderr, ok := b.run(t.Context(), line, nil, disk)
			if ok != (string(disk.taken) == want) || !ok && disk.free > 0 {
				t.Errorf("%s has written %d of %d bytes: %s", line, len(disk.taken), len(want), stderr)
			}
			if !strings.Contains(line, group) {
				continue
			}
			state, written := b.Group(group), int64(bytes.Count(disk.taken, []byte("\n")))
			if at := state.Offset(topic, 0); at > written || ok && at != written || state.Members > 0 {
				t.Errorf("%s has written %d records, and its group is %+v", line, written, state)
			}
		}
	}
}

type blockedOutput struct {
	interrupt func()
	release   <-chan struct{}
}

func (o blockedOutput) Write([]byte) (int, error) {
	o.interrupt()
	<-o.release
	return 0, io.ErrClosedPipe
}

func TestInterruptedConsumerLeavesItsGroupDespiteABlockedOutput(t *testing.T) {
	slow.Test(t)
	b := newToolbox(t, brokertest.Topic("t", 1), brokertest.Records("t", brokertest.Record{Value: []byte("tea")}))
	for _, line := range []string{"moldau consume t -g g --follow", "kafka-console-consumer --topic t --group g --from-beginning"} {
		ctx, interrupt := context.WithCancel(t.Context())
		stderr, ok := b.run(ctx, line, nil, blockedOutput{interrupt, t.Context().Done()})
		if state := b.Group("g"); ok || state.Offset("t", 0) > 0 || state.Members > 0 {
			t.Errorf("%s has left the group %+v: %s", line, state, stderr)
		}
	}
}

// drawField returns null, or bytes that some format could change.
func drawField(r *rand.Rand) []byte {
	pieces := []string{
		"'", "=1+1", "+420", "-", "007", "café", "null", "empty", "TRUE", "May 5", ",", ";", `"`, "\n", "\r\n", "\r", "\t", " ", "\x00", "\xff",
		"\ufeff", "{", "}", "\u2028", "\x7f\xc0\x00\x01", "\x80\x00\x00\x00\x00\x00\x00\x00",
	}
	if r.IntN(6) == 0 {
		return nil
	}
	field := []byte{}
	for range r.IntN(4) {
		field = append(field, pieces[r.IntN(len(pieces))]...)
	}
	return field
}

// TestEveryFormatIsReadBackExactly copies drawn records through each format that keeps all fields.
func TestEveryFormatIsReadBackExactly(t *testing.T) {
	slow.Test(t)
	b, r := newToolbox(t, brokertest.Topic("t", 2)), rand.New(rand.NewPCG(1, 0))
	records := make([]brokertest.Record, 600)
	for i := range records {
		records[i] = brokertest.Record{Partition: r.Int32N(2), Time: time.UnixMilli(r.Int64N(time.Now().UnixMilli())), Key: drawField(r), Value: drawField(r)}
		for range r.IntN(3) {
			records[i].Headers = append(records[i].Headers, brokertest.Header{Key: strings.ToValidUTF8(string(drawField(r)), ""), Value: drawField(r)})
		}
	}
	b.Produce("t", records...)
	describe := func(topic string) (lines []string) {
		for _, r := range b.Records(topic) {
			lines = append(lines, fmt.Sprintf("%d %d %#v %#v %#v", r.Partition, r.Time.UnixMilli(), r.Key, r.Value, r.Headers))
		}
		return lines
	}
	var consumed strings.Builder
	b.run(t.Context(), "moldau consume t --format json", nil, &consumed)
	files := [][3]string{{"consume", "json", consumed.String()}}
	for _, as := range []string{"auto", "integer", "float", "hex"} {
		for _, format := range []string{"json", "csv"} {
			export := b.request(http.MethodGet, "topics/t/export?from=beginning&format="+format+"&key-as="+as+"&value-as="+as, "")
			files = append(files, [3]string{as + "-" + format, format, export.Body.String()})
		}
	}
	for _, f := range files {
		b.CreateTopic(f[0], 2)
		stderr, ok := b.run(t.Context(), "moldau produce "+f[0]+" --format "+f[1], strings.NewReader(f[2]), io.Discard)
		want, got := describe("t"), describe(f[0])
		if !ok || len(got) != len(want) {
			t.Fatalf("%s: %d of %d records: %s", f[0], len(got), len(want), stderr)
		}
		for i := range want {
			if got[i] != want[i] {
				t.Fatalf("%s: %s has become %s", f[0], want[i], got[i])
			}
		}
	}
}

func TestOnlyCommittedRecordsAreCopied(t *testing.T) {
	slow.Test(t)
	b := newToolbox(t, brokertest.Topic("t", 1), brokertest.Topic("copy", 1))
	cl := must(kgo.NewClient(kgo.SeedBrokers(b.Addr()), kgo.TransactionalID("tx")))
	defer cl.Close()
	for _, outcome := range []string{"aborted", "committed", "open"} {
		err := cmp.Or(cl.BeginTransaction(), cl.ProduceSync(t.Context(), &kgo.Record{Topic: "t", Value: []byte(outcome)}).FirstErr())
		if outcome != "open" {
			err = cmp.Or(err, cl.EndTransaction(t.Context(), outcome == "committed"))
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	sh := shell{t, "-b " + b.Addr()}
	sh.expect("", "consume t", 0, "committed\n", "!aborted", "!open\n", "holds back up to 1 record, in partition 0 from offset 4")
	sh.expect("", "consume t --from end", 0, "holds back")
	sh.expect("", "consume t --read-uncommitted", 0, "aborted\ncommitted\nopen\n", "!holds back")
	for _, format := range []string{"json", "csv"} {
		sh.expect(b.request(http.MethodGet, "topics/t/export?format="+format, "").Body.String(), "produce copy --format "+format, 0, "skipped 2 records")
	}
	if got := storedValues(b, "copy"); !slices.Equal(got, []string{"committed", "committed"}) {
		t.Errorf("the copy has %q", got)
	}
	var out strings.Builder
	if b.run(t.Context(), "kafka-console-consumer --topic t --from-beginning --max-messages 3", nil, &out); out.String() != "aborted\ncommitted\nopen\n" {
		t.Errorf("Kafka's tool has printed %q", &out)
	}
}

func TestProducersFailWithoutAnAcknowledgement(t *testing.T) {
	b := newToolbox(t, brokertest.Topic("t", 1))
	b.On(kmsg.Produce).Fail(29) // TOPIC_AUTHORIZATION_FAILED
	for _, line := range []string{"moldau produce t", "kafka-console-producer --topic t", "rpk topic produce t"} {
		if stderr, ok := b.run(t.Context(), line, strings.NewReader("a\nb\n"), io.Discard); ok || !strings.Contains(strings.ToLower(stderr), "authoriz") {
			t.Errorf("%s: %s", line, stderr)
		}
	}
}

func TestCSVExportKeepsTextForSpreadsheets(t *testing.T) {
	const row = "0,0,2026-01-31T14:00:00.000Z,'007,,café,,[],,\n"
	b := newToolbox(t, brokertest.Topic("t", 1), brokertest.Records("t", brokertest.Record{Time: time.UnixMilli(1769868000000), Key: []byte("007"), Value: []byte("café")}))
	if got := b.request(http.MethodGet, "topics/t/export?format=csv", "").Body.String(); got != recordtext.CSVHeader+row {
		t.Errorf("the export is %q", got)
	}
}
