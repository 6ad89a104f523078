package main

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"strconv"
	"strings"
	"sync"
	"time"
	"unicode/utf8"

	"github.com/moldau-broker/moldau/cmd/moldau/internal/cli"
)

// newLogger returns the logger that --log-format and --log-level ask for. It stores the level in the
// given variable, through which the broker can change it.
func (f *serveFlags) newLogger(out io.Writer, level *slog.LevelVar) (*slog.Logger, error) {
	if err := level.UnmarshalText([]byte(f.logLevel)); err != nil {
		return nil, &cli.UsageError{Err: fmt.Errorf("--log-level %s: use debug, info, warn or error", f.logLevel)}
	}
	switch strings.ToLower(f.logFormat) {
	case "text":
		return slog.New(slog.NewTextHandler(out, &slog.HandlerOptions{Level: level})), nil
	case "json":
		return slog.New(slog.NewJSONHandler(out, &slog.HandlerOptions{Level: level, ReplaceAttr: stringifyAttr})), nil
	case "kafka", "":
		if f.rootLevel {
			return slog.New(newContainerLogHandler(out, level)), nil
		}
		return slog.New(newKafkaLogHandler(out, level)), nil
	}
	return nil, &cli.UsageError{Err: fmt.Errorf("--log-format %q: use text, json or kafka", f.logFormat)}
}

// stringifyAttr replaces a log value that implements fmt.Stringer with its string, so that JSON
// logs show the same values as the other formats. Otherwise an enum would appear as a number, and a
// struct would show all its fields.
func stringifyAttr(_ []string, a slog.Attr) slog.Attr {
	if s, ok := a.Value.Any().(fmt.Stringer); ok && a.Value.Kind() != slog.KindTime {
		return slog.String(a.Key, s.String())
	}
	return a
}

// kafkaLogHandler writes log lines in the default layout of Kafka's log, because test tools
// search the log for such lines:
//
//	[2026-11-30 12:04:20,977] INFO message key=value (logger)
//
// The attribute "logger" sets the name in parentheses.
type kafkaLogHandler struct {
	out   io.Writer
	mu    *sync.Mutex // Held for one Write. Handlers derived from this one share it.
	level slog.Leveler
	kafka slog.Leveler // For loggers whose name begins with "kafka.".
	attrs string       // Preformatted attributes, each preceded by a space.
	name  string
	group string
}

func newKafkaLogHandler(out io.Writer, level slog.Leveler) *kafkaLogHandler {
	return &kafkaLogHandler{out: out, mu: &sync.Mutex{}, level: level, kafka: level}
}

// newContainerLogHandler returns the log handler for the container image. root is the root logger's
// level from the environment variables. As in Kafka's images, the kafka.* loggers write INFO
// lines even if the root level is higher, because test tools wait for those lines.
func newContainerLogHandler(out io.Writer, root slog.Leveler) *kafkaLogHandler {
	h := newKafkaLogHandler(out, root)
	h.kafka = slog.LevelInfo
	return h
}

func (h *kafkaLogHandler) Enabled(_ context.Context, l slog.Level) bool {
	return l >= min(h.level.Level(), h.kafka.Level())
}

func (h *kafkaLogHandler) Handle(_ context.Context, r slog.Record) error {
	var b strings.Builder
	fmt.Fprintf(&b, "[%s] %s %s", r.Time.Format("2006-01-02 15:04:05,000"), levelName(r.Level), r.Message)
	b.WriteString(h.attrs)
	name := h.name
	r.Attrs(func(a slog.Attr) bool {
		if a.Key == "logger" {
			name = a.Value.String()
		} else {
			writeAttr(&b, h.group, a)
		}
		return true
	})
	if r.Level < h.levelForLogger(name) {
		return nil
	}
	if name != "" {
		b.WriteString(" (" + name + ")")
	}
	b.WriteByte('\n')
	h.mu.Lock()
	defer h.mu.Unlock()
	_, err := io.WriteString(h.out, b.String())
	return err
}

func (h *kafkaLogHandler) levelForLogger(logger string) slog.Level {
	if strings.HasPrefix(logger, "kafka.") {
		return min(h.kafka.Level(), h.level.Level())
	}
	return h.level.Level()
}

func (h *kafkaLogHandler) WithAttrs(attrs []slog.Attr) slog.Handler {
	next := *h
	var b strings.Builder
	for _, a := range attrs {
		if a.Key == "logger" {
			next.name = a.Value.String()
		} else {
			writeAttr(&b, h.group, a)
		}
	}
	next.attrs += b.String()
	return &next
}

func (h *kafkaLogHandler) WithGroup(name string) slog.Handler {
	next := *h
	next.group += name + "."
	return &next
}

// levelName returns the name of a level in Kafka's log.
func levelName(l slog.Level) string {
	switch {
	case l >= slog.LevelError:
		return "ERROR"
	case l >= slog.LevelWarn:
		return "WARN"
	case l >= slog.LevelInfo:
		return "INFO"
	}
	return "DEBUG"
}

func writeAttr(b *strings.Builder, group string, a slog.Attr) {
	v := a.Value.Resolve()
	if v.Kind() == slog.KindGroup {
		for _, member := range v.Group() {
			writeAttr(b, group+a.Key+".", member)
		}
		return
	}
	var text string
	if v.Kind() == slog.KindTime {
		text = v.Time().Format(time.RFC3339Nano)
	} else {
		text = v.String()
	}
	if text == "" || strings.ContainsFunc(text, needsQuotes) {
		text = strconv.Quote(text)
	}
	b.WriteString(" " + group + a.Key + "=" + text)
}

// needsQuotes reports whether a log value that contains r must be quoted. Control characters and
// invalid UTF-8 need quotes, because clients choose values such as group ids. A client could
// otherwise forge a log line or send commands to the operator's terminal.
func needsQuotes(r rune) bool {
	return r == ' ' || r == '"' || r == utf8.RuneError || !strconv.IsPrint(r)
}
