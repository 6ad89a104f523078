package procedures

import (
	"context"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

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
	ctx, cancel := context.WithTimeout(s.t.Context(), cluster.HealIn)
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
