package testapi

import (
	"log/slog"
	"strings"
	"testing"
)

func TestLogHasTheLastLinesOfOneCluster(t *testing.T) {
	s := startServer(t, Config{})
	s.runScript(`POST clusters {"name":"other"}`)
	log := s.main.log.tee(slog.New(slog.DiscardHandler))
	log.Info("the oldest line")
	for range maxLogLines {
		log.Info("a newer line")
	}
	if got := s.send("GET log"); !strings.Contains(got, "a newer line") || strings.Contains(got, "the oldest line") {
		t.Errorf("the log of the main cluster is %s", got)
	}
	if got := s.send("GET log?cluster=other"); !strings.Contains(got, "level=INFO") || strings.Contains(got, "a newer line") {
		t.Errorf("the log of the other cluster is %s", got)
	}
}
