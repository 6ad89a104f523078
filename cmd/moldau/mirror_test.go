package main

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/moldau-broker/moldau/broker/brokertest"
	"github.com/moldau-broker/moldau/cmd/moldau/internal/cli"
	"github.com/moldau-broker/moldau/internal/testkit"
	"github.com/moldau-broker/moldau/internal/testkit/slow"
	"github.com/moldau-broker/moldau/plugin/mirror"
	"github.com/moldau-broker/moldau/plugin/registry"
)

// mirrorPair is a source with the topic orders, and a cluster that knows it as "old". Both have a schema registry.
type mirrorPair struct {
	t        *testing.T
	old, new *brokertest.Cluster
	dir      string
}

func startMirrorPair(t *testing.T) *mirrorPair {
	m := &mirrorPair{t: t, old: brokertest.Start(t, brokertest.With(registry.Plugin())), dir: t.TempDir()}
	m.new = brokertest.Start(t, brokertest.With(registry.Plugin(), mirror.Plugin()), brokertest.Config("internal.moldau.mirror.interval.ms=100"),
		brokertest.Config("moldau.mirror.sources=old:"+m.write("old.properties", "bootstrap.servers="+m.old.Addr())))
	wantCommand(t, "topics create orders -p 2 -c retention.ms=86400000 -b "+m.old.Addr(), 0)
	executeCommand(t, "a\nb\nc\n", "produce", "orders", "-b", m.old.Addr())
	return m
}

func (m *mirrorPair) write(name, text string) (path string) {
	path = filepath.Join(m.dir, name)
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		m.t.Fatal(err)
	}
	return path
}

// want runs a command against the cluster that has the copies.
func (m *mirrorPair) want(line string, code int, patterns ...string) string {
	m.t.Helper()
	return wantCommand(m.t, line+" -b "+m.new.Addr(), code, patterns...)
}

// await repeats a command line until it prints the pattern.
func (m *mirrorPair) await(line, pattern string) {
	m.t.Helper()
	err := testkit.Poll(time.Minute, 20*time.Millisecond, func() error {
		if out, errs, _ := executeCommand(m.t, "", strings.Fields(line)...); !regexp.MustCompile(pattern).MatchString(out) {
			return fmt.Errorf("%s: no %q in:\n%s%s", line, pattern, out, errs)
		}
		return nil
	})
	if err != nil {
		m.t.Fatal(err)
	}
}

func (m *mirrorPair) awaitStatus(pattern string) {
	m.t.Helper()
	m.await("mirror status -b "+m.new.Addr(), pattern)
}

func TestMirrorCommand(t *testing.T) {
	slow.Test(t)
	m := startMirrorPair(t)
	wantCommand(t, "mirror status -b "+m.old.Addr(), 0, "no mirror sources are configured")
	wantCommand(t, "mirror pause old -b "+m.old.Addr(), cli.ExitNotThere, "moldau.mirror.sources=NAME:FILE")
	m.want("mirror status", 0, "source old: not started")
	m.want("mirror start old", cli.ExitUsage, "specify the topics")
	m.want("mirror start old --topics *", cli.ExitUsage, "not a valid regular expression")
	m.want("mirror start old --topics a,b", cli.ExitUsage, `separate the names with \|`)
	m.want("mirror start old --topics .* --exclude *", cli.ExitUsage, "--exclude is not a valid regular expression")
	m.want("mirror start old --topics .* --exclude ord.*", cli.ExitUsage, `topics ".\*" except "ord.\*"`, "no topic to copy")
	m.want("mirror start other --topics .*", cli.ExitNotThere, `no source "other"`)
	m.want("mirror promote old --reverse new --source-is-lost", cli.ExitUsage)
	m.want("mirror start old --topics .*", cli.ExitUsage, "orders.*2 partitions, 3 offsets", "add --apply", "group offsets are not copied")
	m.want("topics describe orders", cli.ExitNotThere)

	m.want("mirror start old --topics .* --groups .* --apply", 0)
	m.awaitStatus(`orders +2 +0 +\d+ +copying`)
	m.want("mirror start old --topics .* --groups .*", 0, "nothing to change")
	m.want("mirror verify old", 0, "matches the source in 2 partitions")
	if _, errs, _ := executeCommand(t, "d\n", "produce", "orders", "-b", m.new.Addr()); !strings.Contains(errs, "read-only mirror of the source old") {
		t.Errorf("produce does not say why it has failed: %s", errs)
	}
	m.want("mirror status --by-partition", 0, `orders +1 +1 +0 `)
	var status []struct {
		Topics []struct{ Topic, State string }
	}
	if err := json.Unmarshal([]byte(m.want("mirror status --format json", 0)), &status); err != nil || len(status) != 1 || len(status[0].Topics) != 1 || status[0].Topics[0].State != "copying" {
		t.Errorf("the status is %+v, %v", status, err)
	}
	m.want("cluster", 0, `mirror of old: 1 read-only topic, \S+ behind`)
	m.want("doctor", 0, "mirror of old: 1 read-only topic")

	m.want("mirror pause old nothing --apply", cli.ExitNotThere)
	m.want("mirror pause old --apply", 0)
	m.awaitStatus("orders.*paused")
	m.want("mirror promote old --apply", cli.ExitFailed, "nothing was promoted")
	m.want("mirror resume old --apply", 0)
	m.awaitStatus(`orders +2 +0 +\d+ +copying`)

	m.old.Kill(1)
	m.awaitStatus("orders.*unreachable")
	m.want("mirror status", cli.ExitAtRisk, "runbook.md#a-mirror-has-stopped")
	m.want("cluster", 0, "warning: the mirror of old needs attention: the topic orders has the state unreachable", "runbook.md#a-mirror-has-stopped")
	m.want("doctor", 0, "the topic orders has the state unreachable")
	m.want("mirror promote old --source-is-lost", cli.ExitUsage, "The mirror ends at these offsets")
	m.want("mirror promote old --source-is-lost --apply --format json", 0, `"applied": true`, `"end": `)
	if _, errs, code := executeCommand(t, "d\n", "produce", "orders", "-b", m.new.Addr()); code != 0 {
		t.Errorf("the promoted topic takes no record: %s", errs)
	}
	if out := m.want("cluster", 0); strings.Contains(out, "mirror") {
		t.Errorf("the cluster still shows a mirror:\n%s", out)
	}
}

func TestApplyLeavesMirrorsAlone(t *testing.T) {
	m := startMirrorPair(t)
	m.want("mirror start old --topics .* --apply", 0)
	const all = " --delete topics,settings"
	m.want("apply -f "+m.write("none.yaml", "topics: []")+all, 0)
	file := m.write("orders.yaml", "topics: [{name: orders, partitions: 3, config: {retention.ms: 5000, flush.messages: 1}}]")
	m.want("apply -f "+file+all, 0, "flush.messages", "orders is a mirror.*partitions, retention.ms")
	m.want("configs describe --topic orders", 0, "moldau.mirror +source=old", "retention.ms +(86400000|1d)", "flush.messages +1")
	m.want("apply -f "+m.write("link.yaml", "topics: [{name: other, config: {moldau.mirror: 'source=old cluster=a topic= since=1'}}]")+all, cli.ExitFailed, "only `moldau mirror`")

	m.want("mirror promote old --source-is-lost --apply", 0)
	m.want("apply --apply -f "+file+all, 0, "partitions", "retention.ms")
	m.want("configs describe --topic orders", 0, "retention.ms +(5000|5s)")
}

func TestRegistryIsReadOnlyWhileItsTopicIsAMirror(t *testing.T) {
	slow.Test(t)
	m := startMirrorPair(t)
	first, second := " "+m.write("first.avsc", `"string"`), " "+m.write("second.avsc", `"int"`)
	old, here := " --registry "+m.old.RegistryURL(), " --registry "+m.new.RegistryURL()
	wantCommand(t, "schemas register first"+first+old, 0)
	m.want("mirror start old --topics _schemas --apply", 0)
	m.await("schemas show --id 1"+here, "string")
	wantCommand(t, "schemas register first"+first+here, 0) // Serializers do that at each start.
	wantCommand(t, "schemas register second"+second+here, cli.ExitFailed, "read-only, because the topic _schemas is a mirror")
	m.want("mirror promote old --apply", 0)
	wantCommand(t, "schemas register second"+second+here, 0, `\b2\b`)
}

func TestPromotionCountsWhatRetentionDeletes(t *testing.T) {
	for setting, deletes := range map[string]bool{"log.retention.hours=168": true, "num.partitions=1": false} {
		t.Run(setting, func(t *testing.T) {
			m := &mirrorPair{t: t, old: brokertest.Start(t, brokertest.Topic("orders", 1)), dir: t.TempDir()}
			m.new = brokertest.Start(t, brokertest.With(mirror.Plugin()), brokertest.Config("internal.moldau.mirror.interval.ms=100", setting,
				"moldau.mirror.sources=old:"+m.write("old.properties", "bootstrap.servers="+m.old.Addr())))
			m.old.Produce("orders", brokertest.Record{Time: time.Now().AddDate(0, -1, 0)}, brokertest.Record{Time: time.Now()})
			m.want("mirror start old --topics orders --apply", 0)
			m.awaitStatus(`orders +1 +0 +\d+ +copying`)
			for _, line := range []string{"mirror promote old", "mirror promote old --source-is-lost"} {
				if out := m.want(line, cli.ExitUsage); strings.Contains(out, "deletes from orders up to 1 record") != deletes {
					t.Errorf("%s prints:\n%s", line, out)
				}
			}
		})
	}
}
