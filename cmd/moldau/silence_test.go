package main

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/brokertest"
	"github.com/moldau-broker/moldau/cmd/moldau/internal/cli"
	"github.com/moldau-broker/moldau/internal/testkit/slow"
	"github.com/moldau-broker/moldau/plugin/registry"
)

func (b *toolbox) newAdmin() *kadm.Client {
	adm := kadm.NewClient(must(kgo.NewClient(kgo.SeedBrokers(b.Addr()))))
	b.t.Cleanup(adm.Close)
	return adm
}

func (b *toolbox) deleteRecordsBefore(topic string, offset int64) {
	var at kadm.Offsets
	at.AddOffset(topic, 0, offset, -1)
	if err := must(b.newAdmin().DeleteRecords(b.t.Context(), at)).Error(); err != nil {
		b.t.Error(err)
	}
}

// outputWithHook calls a function before its first write.
type outputWithHook struct{ hook func() }

func (o *outputWithHook) Write(p []byte) (int, error) {
	if o.hook != nil {
		o.hook()
		o.hook = nil
	}
	return len(p), nil
}

func TestConsumersNameTheRecordsThatWereDeletedBeforeThem(t *testing.T) {
	slow.Test(t)
	b := newToolbox(t)
	const seven = "up to 7 records in partition 0 of TOPIC, at offsets 2 to 8"
	for i, tc := range []struct {
		line     string
		logStart int64
		want     string
		ok       bool
	}{
		{"moldau consume TOPIC -g TOPIC", 9, seven, false},
		{"moldau consume TOPIC -g TOPIC --from end", 9, seven, false},
		{"moldau consume TOPIC -g TOPIC", 10, "up to 8 records", false},
		{"moldau consume TOPIC -g TOPIC", 2, "", true},
		{"moldau consume TOPIC -g new", 9, "", true},
		{"moldau consume TOPIC", 9, "", true},
		{"moldau consume TOPIC --from 2", 9, seven, true},
		{"moldau consume TOPIC -g TOPIC --follow -n 1", 9, seven, true},
		{"kafka-console-consumer --topic TOPIC --group TOPIC --from-beginning --max-messages 1", 9, seven, true},
		{"kafka-console-consumer --topic TOPIC --group TOPIC --timeout-ms 3000", 9, "up to 8 records", true},
		{"rpk topic consume TOPIC -o 2 -n 1", 9, seven, true},
	} {
		topic := fmt.Sprint("t", i)
		b.CreateTopic(topic, 1)
		b.Produce(topic, slices.Repeat([]brokertest.Record{{Value: []byte("tea")}}, 10)...)
		b.run(t.Context(), "moldau consume "+topic+" -n 2 -g "+topic, nil, io.Discard)
		b.deleteRecordsBefore(topic, tc.logStart)
		line, want := strings.ReplaceAll(tc.line, "TOPIC", topic), strings.ReplaceAll(tc.want, "TOPIC", topic)
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
		stderr, ok := b.run(ctx, line, nil, io.Discard)
		cancel()
		if ok != tc.ok || !strings.Contains(stderr, want) || strings.Count(stderr, "warning: skipped") != min(len(want), 1) {
			t.Errorf("%s, with the log start %d: %s", line, tc.logStart, stderr)
		}
		if at := b.Group(topic).Offset(topic, 0); !tc.ok && at != 10 {
			t.Errorf("%s has left its group at %d, so it would fail again", line, at)
		}
	}
}

func TestConsumeFailsIfRecordsAreDeletedWhileItReads(t *testing.T) {
	slow.Test(t)
	b := newToolbox(t)
	for _, logStart := range []int64{5, 6} {
		topic := fmt.Sprint("t", logStart)
		b.CreateTopic(topic, 1)
		for range 6 { // A fetch returns one of these batches.
			b.Produce(topic, brokertest.Record{Value: make([]byte, 900_000)})
		}
		stderr, ok := b.run(t.Context(), "moldau consume "+topic, nil, &outputWithHook{func() { b.deleteRecordsBefore(topic, logStart) }})
		if ok || strings.Count(stderr, fmt.Sprintf(" to %d,", logStart-1)) != 1 {
			t.Errorf("with the log start %d: %s", logStart, stderr)
		}
	}
}

func TestPreviewOfRetentionBytesIsAnUpperBound(t *testing.T) {
	b := newToolbox(t, brokertest.Topic("t", 2))
	b.Produce("t", make([]brokertest.Record, 100)...)
	b.Produce("t", brokertest.Record{Value: make([]byte, 100_000)}, brokertest.Record{Partition: 1})
	shell{t, "-b " + b.Addr()}.expect("", "topics alter t -c retention.bytes=90000 --dry-run", 0, "up to 101 records")
}

func TestRpkKeepsTombstonesAndNamesWhatItsJSONChanges(t *testing.T) {
	b := newToolbox(t, brokertest.Topic("t", 1), brokertest.Topic("copy", 1))
	b.Produce("t", brokertest.Record{Key: []byte("a")}, brokertest.Record{Key: []byte("b"), Value: []byte{}}, brokertest.Record{Value: []byte("\xff")})
	var printed strings.Builder
	if stderr, _ := b.run(t.Context(), "rpk topic consume t -n 2", nil, &printed); strings.Contains(stderr, "warning") {
		t.Error(stderr)
	}
	stderr, _ := b.run(t.Context(), "moldau produce copy --format json", strings.NewReader(printed.String()), io.Discard)
	if got := b.Records("copy"); len(got) != 2 || got[0].Value != nil || got[1].Value == nil {
		t.Errorf("the copy has %#v: %s", got, stderr)
	}
	if stderr, ok := b.run(t.Context(), "rpk topic consume t -n 3", nil, io.Discard); !ok || !strings.Contains(stderr, "offset 2") {
		t.Errorf("rpk has not named the binary value: %s", stderr)
	}
}

func TestDecodedCopyKeepsTheProtobufMessage(t *testing.T) {
	slow.Test(t)
	b := newToolbox(t, brokertest.With(registry.Plugin()), brokertest.Topic("t", 1), brokertest.Topic("copy", 1))
	schema := `syntax = "proto3"; package shop; message Created { string id = 1; } message Cancelled { string id = 1; }`
	shell{t, "--registry " + b.RegistryURL()}.expect(schema, "schemas register t-value - --type protobuf", 0)
	sh := shell{t, "-b " + b.Addr() + " --registry " + b.RegistryURL()}
	sh.expect(`{"id":"a"}`, "produce t --value-subject t-value --value-message Cancelled", 0, "!warning")
	sh.expect(`{"id":"b"}`, "produce t --value-subject t-value", 0, "shop.Created", "--value-message")
	export := func(format string) string {
		return b.request(http.MethodGet, "topics/t/export?from=beginning&format="+format, "").Body.String()
	}
	sh.expect(sh.expect("", "consume t --format json", 0), "produce copy --format json --value-subject t-value", 0, "!warning")
	sh.expect(export("json"), "produce copy --format json --value-subject t-value", 0)
	sh.expect(export("csv"), "produce copy --format csv --value-subject t-value", cli.ExitFailed, "--value-message")
	if diff := cmp.Diff(slices.Repeat(storedValues(b, "t"), 2), storedValues(b, "copy")); diff != "" {
		t.Error(diff)
	}
}

func TestRefusedJSONFilePointsToTheTypeFlag(t *testing.T) {
	sh := shell{t, "--registry " + brokertest.Start(t, brokertest.With(registry.Plugin())).RegistryURL()}
	t.Chdir(t.TempDir())
	if err := os.WriteFile("order.json", []byte(`{"type":"record","name":"O","fields":[]}`), 0o600); err != nil {
		t.Fatal(err)
	}
	sh.expect("", "schemas register s order.json", cli.ExitFailed, "--type avro")
	sh.expect("", "schemas register s order.json --type json", cli.ExitFailed, "!--type avro")
	sh.expect("", "schemas register s order.json --type avro", 0)
	sh.expect("", "schemas compare s order.json", cli.ExitFailed, "--type avro")
}

func TestCommandsFailIfTheirOutputCannotBeWritten(t *testing.T) {
	b := newToolbox(t, brokertest.Topic("t", 1))
	readOnly, stdout := must(os.Open(writeTempFile(t, ""))), os.Stdout
	defer readOnly.Close()
	for _, line := range []string{"moldau --help", "kafka-topics --list --bootstrap-server " + b.Addr(), "rpk topic --help"} {
		os.Stdout = readOnly
		code := run(strings.Fields(line))
		if os.Stdout = stdout; code != cli.ExitFailed {
			t.Errorf("%s: exit code %d", line, code)
		}
	}
}

func TestResetFailsWithABadFile(t *testing.T) {
	b := newToolbox(t, brokertest.Topic("t", 1))
	line := "kafka-consumer-groups --group g --reset-offsets --execute --from-file " + writeTempFile(t, "t,0,0\nt,0,soon\n")
	if stderr, ok := b.run(t.Context(), line, nil, io.Discard); ok || !strings.Contains(stderr, "line 2") {
		t.Error(stderr)
	}
}

func TestProduceWarnsOfRecordsThatExpireAtOnce(t *testing.T) {
	b := newToolbox(t, brokertest.Topic("day", 1, "retention.ms=86400000"), brokertest.Topic("plain", 1),
		brokertest.Topic("table", 1, "retention.ms=86400000", "cleanup.policy=compact"))
	sh := shell{t, "--format json -b " + b.Addr()}
	row := func(timestamp int64) string {
		return fmt.Sprintf(`{"key":"k","value":"v","timestamp":%d}`+"\n", timestamp)
	}
	recent, old := row(time.Now().Add(-time.Hour).UnixMilli()), row(time.Now().AddDate(0, 0, -30).UnixMilli())
	sh.expect(recent+old+old, "produce day", 0, "line 2", "retention.ms (1d)", "!line 3", "!seconds")
	sh.expect(row(time.Now().Unix()), "produce day", 0, "retention.ms (1d)", "seconds")
	sh.expect(row(time.Now().Unix()), "produce plain", 0, "!retention.ms", "seconds")
	sh.expect(old, "produce plain", 0, "!warning")
	sh.expect(old, "produce table", 0, "!warning")
}

func TestProducersNameTheErrorThatTheyRetried(t *testing.T) {
	slow.Test(t)
	b := newToolbox(t, brokertest.Topic("t", 1))
	b.On(kmsg.Produce).Fail(kerr.KafkaStorageError.Code)
	for _, line := range []string{"moldau produce t --timeout 2s", "kafka-console-producer --topic t --max-block-ms 2000"} {
		if stderr, ok := b.run(t.Context(), line, strings.NewReader("a\n"), io.Discard); ok || !strings.Contains(stderr, "disk") {
			t.Errorf("%s: %s", line, stderr)
		}
	}
}

func TestOversizedRecordIsNotSentWithoutAcknowledgements(t *testing.T) {
	slow.Test(t)
	b := newToolbox(t, brokertest.Topic("small", 1, "max.message.bytes=1000"))
	fits := strings.Repeat("x", 1000-70) // A batch adds 70 bytes to this value.
	for line, input := range map[string]string{
		"moldau produce small --acks 0":                                "a\n" + fits + "x\n" + fits,
		"kafka-console-producer --topic new --request-required-acks 0": "a\n" + strings.Repeat("x", 2<<20) + "\nb",
	} {
		if stderr, ok := b.run(t.Context(), line, strings.NewReader(input), io.Discard); ok || !strings.Contains(stderr, "line 2") || strings.Contains(stderr, "line 3") {
			t.Fatalf("%s: %s", line, stderr)
		}
	}
	b.WaitForRecords("small", 2)
	b.WaitForRecords("new", 2)
}
