package procedures

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/moldau-broker/moldau/integration"
	"github.com/moldau-broker/moldau/integration/cluster"
)

// servingBrokers is a hook of a consumer that notes which brokers have sent it records.
type servingBrokers struct{ sync.Map }

func (s *servingBrokers) OnFetchBatchRead(broker kgo.BrokerMetadata, _ string, _ int32, _ kgo.FetchBatchMetrics) {
	s.Store(broker.NodeID, true)
}

func playThreeZones(p *player) {
	f := p.pageFile().withBlock(p.step("broker.rack"))
	p.configure(f, f.with("broker.rack=zone-2"), f.with("broker.rack=zone-3"))
	p.wantOutput(p.text, `RecheckPreferredReplicaInterval\(10\*time.Second\)`)
	// The clients of the load get these options, too.
	p.Login = []kgo.Opt{kgo.Rack(settingsFile(p.step("client.rack")).value("client.rack")), kgo.RecheckPreferredReplicaInterval(10 * time.Second)}
	p.Start(p.t)
	p.underLoad(func() {
		p.createTopic("orders", 3, -1)
		p.writeNumbers(0, 30)
		var served servingBrokers
		consumer := p.newClient(kgo.ConsumeTopics("orders"), kgo.WithHooks(&served))
		p.readNumbers(consumer, 0, 30)
		for id := range served.Range {
			if id != int32(2) {
				p.t.Errorf("the consumer in zone 2 got records from node %d", id)
			}
		}
		p.Nodes[1].Kill(p.t)
		p.writeNumbers(30, 60)
		p.readNumbers(consumer, 30, 60)
		p.StartNode(p.t, 1)
	})
}

func playTwoSites(p *player) {
	integration.ApacheToolPath(p.t, "kafka-topics")
	p.run(integration.RepoPath("compat/apache/control")+" mirror", "APACHE_HOME="+integration.ApacheHome())
	backup := newPlayer(p.t, p.all, "cluster.md: Set it up")
	file := p.step("clusters=")
	for name, site := range map[string]*player{"primary": p, "backup": backup} {
		site.startThree(site.pageFile())
		site.AwaitFullISR(p.t)
		for i, addr := range site.Addrs() {
			file = strings.Replace(file, fmt.Sprintf("%s-%d:9092", name, i+1), addr, 1)
		}
	}
	p.must(os.WriteFile(filepath.Join(p.dir, "mm2.properties"), []byte(file), 0o600))
	p.createTopic("orders", 1, -1)
	p.writeNumbers(0, 50)
	aborter := p.newClient(kgo.TransactionalID("aborter"))
	p.must(aborter.BeginTransaction())
	p.must(aborter.ProduceSync(p.t.Context(), kgo.StringRecord("aborted")).FirstErr())
	p.must(aborter.EndTransaction(p.t.Context(), kgo.TryAbort))

	pid := strings.TrimSpace(p.run(strings.TrimSpace(p.step("connect-mirror-maker")) + " >>log 2>&1 & echo $!"))
	p.t.Cleanup(func() {
		if p.t.Failed() {
			p.t.Log(p.run("tail -n 50 log"))
		}
	})
	copies := backup.newClient(kgo.ConsumeTopics("orders"))
	backup.readNumbers(copies, 0, 50)
	backup.Nodes[0].Kill(p.t) // MirrorMaker must go on without it.
	p.writeNumbers(50, 100)
	backup.readNumbers(copies, 50, 100)
	backup.StartNode(p.t, 0)

	// The aborted record and its marker make the offsets of the sites differ by two.
	var position kadm.Offsets
	position.AddOffset("orders", 0, 72, -1)
	cluster.Retry(p.t, "the commit", func(ctx context.Context) error { return p.Admin.CommitAllOffsets(ctx, "billing", position) })
	cluster.Retry(p.t, "the offset of the group in the backup", func(ctx context.Context) error {
		offsets, err := backup.Admin.FetchOffsets(ctx, "billing")
		if o, _ := offsets.Lookup("orders", 0); err != nil || o.At <= 0 {
			return errors.Join(err, fmt.Errorf("it has %+v", offsets))
		}
		return nil
	})
	for _, n := range p.Nodes {
		n.Kill(p.t)
	}
	p.run("kill -9 " + pid)
	backup.writeNumbers(100, 110)
	backup.readNumbers(backup.newClient(kgo.ConsumerGroup("billing"), kgo.ConsumeTopics("orders"), kgo.ConsumeStartOffset(kgo.NewOffset().AtEnd())), 70, 110)
}

func (s *shell) newClient(opts ...kgo.Opt) *kgo.Client {
	cl, err := kgo.NewClient(slices.Concat(s.Login, opts, []kgo.Opt{
		kgo.SeedBrokers(s.Addrs()...), kgo.DefaultProduceTopic("orders"), kgo.RecordPartitioner(kgo.RoundRobinPartitioner()),
		kgo.MetadataMinAge(time.Second), kgo.UnknownTopicRetries(-1),
	})...)
	s.must(err)
	s.t.Cleanup(cl.Close)
	return cl
}

// writeNumbers writes the numbers in [from, to) to the topic orders.
func (s *shell) writeNumbers(from, to int) {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.t.Context(), cluster.HealIn)
	defer cancel()
	cl := s.newClient(kgo.ProducerLinger(0))
	for n := from; n < to; n++ {
		s.must(cl.ProduceSync(ctx, kgo.StringRecord(strconv.Itoa(n))).FirstErr())
	}
}

// readNumbers waits until the consumer has got each number in [from, to). It must get nothing but numbers.
func (s *shell) readNumbers(consumer *kgo.Client, from, to int) {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.t.Context(), 4*cluster.HealIn) // MirrorMaker needs long to start.
	defer cancel()
	for seen := map[int]bool{}; len(seen) < to-from; {
		for _, r := range consumer.PollFetches(ctx).Records() {
			n, err := strconv.Atoi(string(r.Value))
			if s.must(err); n >= from && n < to {
				seen[n] = true
			}
		}
		if ctx.Err() != nil {
			s.t.Fatalf("the consumer got only %d of the numbers from %d to %d", len(seen), from, to)
		}
	}
}
