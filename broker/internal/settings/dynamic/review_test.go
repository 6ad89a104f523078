package dynamic

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"

	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/protocol/config"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

// foreignLog is a metadata log whose records no controller of ours has checked.
type foreignLog struct {
	t       *testing.T
	builder *controller.ImageBuilder
	end     int64
}

func newForeignLog(t *testing.T) *foreignLog {
	l := &foreignLog{t: t, builder: controller.NewImageBuilder("cluster", nil)}
	l.append(&metadata.FeatureLevelRecord{Name: metadata.FeatureMetadataVersion, FeatureLevel: int16(metadata.Level42IV1)})
	return l
}

func (l *foreignLog) append(r metadata.Record) {
	value := metadata.EncodeRecord(r, metadata.Level42IV1.RecordVersion(r))
	if err := l.builder.Replay(coordinator.RecordMetadata{Offset: l.end}, coordinator.Record{Value: value}); err != nil {
		l.t.Fatal(err)
	}
	l.end++
}

// set writes NAME=VALUE for the given resources, or deletes NAME. It returns the next image.
func (l *foreignLog) set(kind controller.ConfigResourceType, line string, resources ...string) *controller.Image {
	for _, resource := range resources {
		r := &metadata.ConfigRecord{ResourceType: int8(kind), ResourceName: resource, Name: line}
		if name, value, ok := strings.Cut(line, "="); ok {
			r.Name, r.Value = name, &value
		}
		l.append(r)
	}
	im, _ := l.builder.Image(l.end, 1, 1)
	return im
}

func newWatcher(static map[string]string) (*Watcher, *strings.Builder) {
	log := new(strings.Builder)
	return &Watcher{NodeID: 1, Static: static, NoTelemetry: true, Logger: slog.New(slog.NewTextHandler(log, nil))}, log
}

func TestStartOnStoredSettings(t *testing.T) {
	const auth = "listener.name.ssl.ssl.client.auth"
	for name, tc := range map[string]struct {
		kind            controller.ConfigResourceType
		resource, line  string
		static          [2]string
		wantErr, logged string
	}{
		"client certificates that we would not ask for": {kind: controller.KindBroker, resource: "1", line: auth + "=required", wantErr: auth},
		"the file has the same value":                   {kind: controller.KindBroker, resource: "1", line: auth + "=required", static: [2]string{auth, "required"}},
		"the user accepts it": {
			kind: controller.KindBroker, resource: "1", line: auth + "=required", static: [2]string{config.AcceptUnsupported, auth}, logged: "WARN",
		},
		"it is for another broker":       {kind: controller.KindBroker, resource: "2", line: auth + "=required"},
		"a password stays secret":        {kind: controller.KindBroker, resource: "1", line: "listener.name.ssl.plain.sasl.jaas.config=hunter2", wantErr: "broker 1"},
		"a reporter of all brokers":      {kind: controller.KindBroker, line: "metric.reporters=a.B", logged: `of="all brokers"`},
		"a topic setting of Kafka 3":     {kind: controller.KindTopic, resource: "t", line: "message.timestamp.difference.max.ms=5", logged: `of="topic t"`},
		"a topic setting that works":     {kind: controller.KindTopic, resource: "t", line: "retention.ms=5"},
		"an assignor of a group":         {kind: controller.KindGroup, resource: "g", line: "streams.assignor.name=mine", logged: "sticky"},
		"metrics that no one collects":   {kind: controller.KindClientMetrics, resource: "c", line: "metrics=*", logged: config.AdminListener},
		"a thread pool needs no warning": {kind: controller.KindBroker, line: "num.io.threads=3"},
	} {
		w, log := newWatcher(map[string]string{"listeners": "SSL://:1", tc.static[0]: tc.static[1]})
		err := w.CheckAtStart(newForeignLog(t).set(tc.kind, tc.line, tc.resource))
		if text := fmt.Sprint(err); (err == nil) != (tc.wantErr == "") || !strings.Contains(text, tc.wantErr) || strings.Contains(text, "hunter2") {
			t.Errorf("%s: error %v, want %q", name, err, tc.wantErr)
		}
		if got := log.String(); (got == "") != (tc.logged == "") || !strings.Contains(got, tc.logged) {
			t.Errorf("%s: log %q, want %q", name, got, tc.logged)
		}
	}
}

func TestEachFindingIsLoggedOnce(t *testing.T) {
	const tolerated = "confluent.tier.local.hotset.ms"
	l := newForeignLog(t)
	w, log := newWatcher(nil)
	expect := func(im *controller.Image, want string) {
		t.Helper()
		log.Reset()
		w.Observe(im)
		if got := log.String(); strings.Count(got, "\n") != min(len(want), 1) || !strings.Contains(got, want) {
			t.Errorf("log %q, want one line with %q", got, want)
		}
	}
	expect(l.set(controller.KindTopic, tolerated+"=5", "a", "b", "c"), "topic a and 2 more")
	expect(l.set(controller.KindTopic, "retention.ms=1", "a"), "")
	expect(l.set(controller.KindTopic, tolerated, "a"), "")
	expect(l.set(controller.KindTopic, tolerated+"=5", "a"), "the name is unknown")
	l.set(controller.KindBroker, "listeners=A://:1", "1") // The watcher misses this image.
	expect(l.set(controller.KindTopic, "retention.ms=2", "a"), "ERROR")
}

func TestChangeWithListenerPrefix(t *testing.T) {
	static := map[string]string{"listeners": "PLAINTEXT://:9092"}
	for name, refused := range map[string]bool{
		"listener.name.plaintext.max.connections":  false,
		"listener.name.external.max.connections":   false, // Another broker may have this listener.
		"listener.name.PLAINTEXT.max.connections":  true,
		"listener.name.plaintext.log.retention.ms": true,
	} {
		if err := CheckChange(static, nil, map[string]string{name: "100"}); (err != nil) != refused {
			t.Errorf("%s: got %v, want a refusal: %v", name, err, refused)
		}
	}
}
