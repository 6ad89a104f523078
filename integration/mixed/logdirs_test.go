//go:build mixed

package mixed

import (
	"fmt"
	"maps"
	"path/filepath"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

// askForDir moves partition 0 of a topic to a directory of a node. If the topic does not exist, it will be made there.
func (c *cluster) askForDir(n *node, topic, dir string) {
	c.Helper()
	_, err := c.admin.AlterBrokerReplicaLogDirs(c.timeoutContext(), n.id, kadm.AlterReplicaLogDirsReq{dir: {topic: {0: {}}}})
	must(c.T, err)
}

// awaitDirs waits until a node has partition 0 of the topics in these directories. A future one has the key "TOPIC next".
func (c *cluster) awaitDirs(n *node, want map[string]string) {
	c.Helper()
	eventually(c.T, func() error {
		dirs, err := c.admin.DescribeBrokerLogDirs(c.timeoutContext(), n.id, nil)
		got := map[string]string{}
		dirs.EachPartition(func(p kadm.DescribedLogDirPartition) {
			if !strings.HasPrefix(p.Topic, "__") {
				got[p.Topic+map[bool]string{true: " next"}[p.IsFuture]] = p.Dir
			}
		})
		if err != nil || !maps.Equal(got, want) {
			return fmt.Errorf("%v has %v, want %v: %w", n, got, want, err)
		}
		return nil
	})
}

// TestSeveralDirsChangeHands runs a node with two log.dirs and a metadata.log.dir as Apache Kafka, as Moldau, and
// as Apache Kafka again. Each finishes a move that the other has begun.
func TestSeveralDirsChangeHands(t *testing.T) {
	n := &node{product: apache, roles: combined}
	c := newCluster(t, staticVoters, "", n)
	one, two := filepath.Join(n.home, "one"), filepath.Join(n.home, "two")
	n.addSettings(t, "log.dirs="+one+","+two, "metadata.log.dir="+n.dataDir())
	c.formatAndStart()
	for topic, dir := range map[string]string{"stays": two, "moves": one} {
		c.askForDir(n, topic, dir)
		c.createTopic(topic, 1)
	}
	throttle := func(rate string) {
		resp, err := c.admin.AlterBrokerConfigs(c.timeoutContext(), []kadm.AlterConfig{{Name: "replica.alter.log.dirs.io.max.bytes.per.second", Value: &rate}}, 1)
		must(t, err)
		must(t, resp[0].Err)
	}
	written := map[string][]string{}
	write := func() {
		for _, topic := range []string{"stays", "moves"} {
			cl := c.newClient(kgo.DefaultProduceTopic(topic), kgo.ProducerBatchCompression(kgo.NoCompression()))
			for i := range 6 { // Apache Kafka copies a megabyte before it looks at the throttle.
				written[topic] = append(written[topic], fmt.Sprint(n.product, i, strings.Repeat(".", 500_000)))
				must(t, cl.ProduceSync(c.timeoutContext(), kgo.StringRecord(written[topic][len(written[topic])-1])).FirstErr())
			}
			cl.Close()
		}
	}
	from, to := one, two
	for _, next := range []product{moldau, apache} {
		write()
		throttle("1")
		c.askForDir(n, "moves", to)
		c.awaitDirs(n, map[string]string{"stays": two, "moves": from, "moves next": to})
		eventually(t, func() error {
			if found, _ := filepath.Glob(filepath.Join(to, "moves-0.*-future", "*.log")); len(found) == 0 {
				return fmt.Errorf("%s has no future directory", to)
			}
			return nil
		})
		n.stop(t)

		n.product = next
		c.start(n)
		throttle("100000000")
		c.awaitDirs(n, map[string]string{"stays": two, "moves": to})
		for topic, want := range written {
			c.expectRecords(c.newClient(kgo.ConsumeTopics(topic)), want)
		}
		if out := n.output.String(); next == moldau && strings.Contains(out, "ERROR") {
			t.Errorf("%v has logged an error:\n%s", n, out)
		}
		from, to = to, from
	}
}
