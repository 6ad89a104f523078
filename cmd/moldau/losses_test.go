package main

import (
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/moldau-broker/moldau/broker/brokertest"
	"github.com/moldau-broker/moldau/cmd/moldau/internal/cli"
	"github.com/moldau-broker/moldau/internal/testkit/slow"
)

// startWithAgedRecords returns a broker whose topics each have records of the ages 10 days, 2 days and now. Its own
// retention is 5 days.
func startWithAgedRecords(t *testing.T) *toolbox {
	b := newToolbox(t, brokertest.Config("log.retention.hours=120", "log.retention.check.interval.ms=3600000"),
		brokertest.Topic("kept", 1, "retention.ms=-1"), brokertest.Topic("plain", 1), brokertest.Topic("table", 1, "cleanup.policy=compact"), brokertest.Topic("empty", 1))
	for _, topic := range []string{"kept", "plain", "table"} {
		for _, days := range []int{10, 2, 0} {
			b.Produce(topic, brokertest.Record{Time: time.Now().AddDate(0, 0, -days), Key: []byte("k"), Value: make([]byte, 1000)})
		}
	}
	return b
}

func TestSettingsThatDeleteRecordsArePreviewed(t *testing.T) {
	slow.Test(t)
	sh := shell{t, "-b " + startWithAgedRecords(t).Addr()}
	for line, want := range map[string]string{
		"topics alter kept --set retention.ms=7":                   "records of kept: up to 3 records",
		"topics alter kept --set retention.ms=60000":               "records of kept: up to 3 records",
		"topics alter kept -p 2 --set retention.ms=1d":             "records of kept: up to 2 records",
		"topics alter kept --unset retention.ms":                   "up to 1 record, because they are beyond retention.ms (5d)",
		"topics alter kept --set retention.bytes=1500":             "records of kept: up to 3 records",
		"topics alter kept --set cleanup.policy=compact":           "up to 3 records, because compaction",
		"configs alter --topic table --unset cleanup.policy":       "records of table: up to 1 record",
		"configs alter --broker all --set log.retention.ms=1d":     "records of plain: up to 2 records",
		"configs alter --broker 1 --set log.retention.bytes=0":     "records of kept: up to 3 records",
		"configs alter --broker all -c log.cleanup.policy=compact": "records of plain: up to 3 records",
	} {
		sh.expect("", line, cli.ExitUsage, want, "add --apply", "!records of empty")
		sh.expect("", line+" --dry-run --format json", 0, `"kind": "records"`, `"applied": false`)
	}
	sh.expect("", "configs alter --broker all --set log.retention.ms=1d --dry-run", 0, "!kept", "!table")
	sh.expect("", "configs describe --topic kept", 0, "retention.ms -1", "!compact", "!retention.bytes")
	sh.expect("", "topics describe kept", 0, "!kept 1")
	for _, line := range []string{
		"topics alter empty --set retention.ms=7", "topics alter table --set retention.ms=7", "topics alter kept --set retention.ms=30d",
		"topics alter kept --set retention.bytes=1GiB", "configs alter --broker all --set log.retention.ms=6d", "topics alter kept --set retention.ms=7 --apply",
	} {
		sh.expect("", line, 0, "changed")
	}
}

func TestApplyPreviewsTheRecordsThatItDeletes(t *testing.T) {
	slow.Test(t)
	sh := shell{t, "-b " + startWithAgedRecords(t).Addr()}
	const file = "topics: [{name: kept}, {name: table, config: {cleanup.policy: compact}}, {name: empty}, {name: new}]"
	sh.expect(file, "apply -f - --delete topics", cli.ExitUsage, "delete records plain up to 3 records", "add --apply")
	sh.expect(file, "apply -f - --delete settings --format json", cli.ExitUsage, `"records": 1`, `"applied": false`)
	sh.expect("topics: [{name: kept, config: {retention.ms: 7}}]", "apply -f -", cli.ExitUsage, "delete records kept up to 3 records")
	sh.expect("", "topics list", 0, "plain", "!new")
	sh.expect(file, "apply -f - --delete topics --apply", 0, "up to 3 records", "done")
	sh.expect("", "topics list", 0, "!plain", "new")
}

func TestConsolePreviewsTheRecordsThatItDeletes(t *testing.T) {
	slow.Test(t)
	b := startWithAgedRecords(t)
	for _, step := range []struct {
		action, form, want string
		status             int
	}{
		{"set-config", "topic=kept&setting=retention.ms&value=7", "up to 3 records", http.StatusConflict},
		{"set-config", "topic=kept&setting=retention.ms&value=7&confirmation=kept&previewed=%221d%22", "up to 3 records", http.StatusConflict},
		{"set-config", "topic=table&setting=cleanup.policy&value=", "up to 1 record", http.StatusConflict},
		{"produce", "topic=table&key=k", "tombstone", http.StatusConflict},
		{"clear-topic", "topic=kept", "up to 3 records", http.StatusBadRequest},
		{"delete-topic", "topic=kept", "up to 3 records", http.StatusBadRequest},
		{"set-config", "topic=kept&setting=retention.ms&value=30d", "", http.StatusSeeOther},
		{"set-config", "topic=kept&setting=retention.ms&value=7&confirmation=kept&previewed=%227%22", "", http.StatusSeeOther},
	} {
		if got := b.request(http.MethodPost, "actions/"+step.action, step.form); got.Code != step.status || !strings.Contains(got.Body.String(), step.want) {
			t.Errorf("%s %s: status %d: %s", step.action, step.form, got.Code, got.Body)
		}
	}
	if page := b.request(http.MethodGet, "topics/plain/configuration", "").Body.String(); strings.Count(page, "(up to 3 records)") != 2 {
		t.Errorf("the dialogs have no count: %s", page)
	}
}

func TestScriptedToolsAnnounceTheRecordsThatTheyDelete(t *testing.T) {
	slow.Test(t)
	b := startWithAgedRecords(t)
	for _, step := range [][2]string{
		{"kafka-configs --alter --topic kept --add-config retention.ms=86400000", "kept up to 2 records"},
		{"kafka-delete-records --offset-json-file " + writeTempFile(t, `{"partitions": [{"topic": "plain", "partition": 0, "offset": 1}]}`), "plain up to 1 record"},
		{"kafka-topics --delete --topic plain", "plain up to 2 records"},
		{"rpk topic delete table", "table up to 3 records"},
	} {
		if stderr, ok := b.run(t.Context(), step[0], nil, io.Discard); !ok || !strings.Contains(stderr, step[1]) {
			t.Errorf("%s: %s", step[0], stderr)
		}
	}
}
