package main

import (
	"bytes"
	"errors"
	"log/slog"
	"regexp"
	"testing"
	"time"
)

// TestKafkaLayout checks that log lines have exactly Kafka's layout. Test harnesses wait for Kafka's
// startup lines with regular expressions.
func TestKafkaLayout(t *testing.T) {
	var out bytes.Buffer
	log := slog.New(newKafkaLogHandler(&out, slog.LevelInfo))
	log.Debug("unseen")
	log.Info("[KafkaRaftServer nodeId=1] Kafka Server started", slog.String("logger", "kafka.server.KafkaRaftServer"))
	log.With(slog.String("dir", "/a b")).WithGroup("g").Warn("slow", slog.Int("took_us", 5), slog.Any("err", errors.New("")))
	want := regexp.MustCompile(`^\[\d{4}-\d\d-\d\d \d\d:\d\d:\d\d,\d{3}\] INFO \[KafkaRaftServer nodeId=1\] Kafka Server started \(kafka\.server\.KafkaRaftServer\)
\[\d{4}-\d\d-\d\d \d\d:\d\d:\d\d,\d{3}\] WARN slow dir="/a b" g\.took_us=5 g\.err=""
$`)
	if !want.Match(out.Bytes()) {
		t.Errorf("wrote\n%s", &out)
	}
}

// TestKafkaLayoutQuotesUnprintableValues checks that log values with control characters are quoted.
// Clients choose values such as group IDs, and must not be able to move a terminal's cursor or start
// a new line.
func TestKafkaLayoutQuotesUnprintableValues(t *testing.T) {
	for value, want := range map[string]string{
		"a\rb": `"a\rb"`, "a\tb": `"a\tb"`, "a\x1b[2K": `"a\x1b[2K"`, "a\u2028b": `"a\u2028b"`, "a\x9b": `"a\x9b"`, "účty": "účty",
	} {
		var out bytes.Buffer
		slog.New(newKafkaLogHandler(&out, slog.LevelInfo)).Info("joined", slog.String("group", value))
		if !bytes.HasSuffix(out.Bytes(), []byte(" joined group="+want+"\n")) {
			t.Errorf("wrote %q, want the value %s", &out, want)
		}
	}
}

// TestImageLevel checks that a root log level from a container's environment variable does not hide
// the INFO lines that imitate Kafka's. Test harnesses wait for those lines.
func TestImageLevel(t *testing.T) {
	var out bytes.Buffer
	log := slog.New(newContainerLogHandler(&out, slog.LevelError))
	log.Info("opened")
	log.Warn("slow")
	log.Error("broken")
	log.Debug("beat", slog.String("logger", "kafka.server.X"))
	log.Info("started", slog.String("logger", "kafka.server.X"))
	want := regexp.MustCompile(`^\[[^\]]*\] ERROR broken
\[[^\]]*\] INFO started \(kafka\.server\.X\)
$`)
	if !want.Match(out.Bytes()) {
		t.Errorf("wrote\n%s", &out)
	}
}

func TestLogFormats(t *testing.T) {
	for format, want := range map[string]string{
		"text":  `^time=\S+ level=WARN msg=slow err="a\\nb" limit=1s\n$`,
		"json":  `^\{"time":"[^" ]+","level":"WARN","msg":"slow","err":"a\\nb","limit":"1s"\}\n$`,
		"kafka": `^\[.+\] WARN slow err="a\\nb" limit=1s\n$`,
	} {
		var out bytes.Buffer
		log, err := (&serveFlags{logFormat: format, logLevel: "warn"}).newLogger(&out, new(slog.LevelVar))
		if err != nil {
			t.Fatal(err)
		}
		log.Info("hidden")
		log.Warn("slow", slog.Any("err", errors.New("a\nb")), slog.Duration("limit", time.Second))
		if !regexp.MustCompile(want).Match(out.Bytes()) {
			t.Errorf("%s wrote %s", format, &out)
		}
	}
	if _, message, code := executeCommand(t, "", "serve", "--log-format=xml"); code != 2 {
		t.Errorf("an unknown format gives exit code %d: %s", code, message)
	}
}
