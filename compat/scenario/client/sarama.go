package client

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/IBM/sarama"

	"github.com/moldau-broker/moldau/compat/scenario"
)

// SaramaFixture creates sarama clients that use the protocol versions of one Kafka release.
type SaramaFixture struct {
	T       *scenario.T
	Release sarama.KafkaVersion
}

// SaramaReleases lists the Kafka releases that sarama is configured for in scenarios: an old,
// an intermediate and a recent one.
var SaramaReleases = []sarama.KafkaVersion{sarama.V1_0_0_0, sarama.V2_8_0_0, sarama.V4_0_0_0}

// NewConfig returns a sarama configuration with short retry backoffs, a short fetch wait and
// frequent heartbeats.
func (s *SaramaFixture) NewConfig() *sarama.Config {
	c := sarama.NewConfig()
	c.Version, c.ClientID = s.Release, "moldau-compat"
	c.Net.Proxy.Enable, c.Net.Proxy.Dialer = true, NewDisconnectingDialer(s.T)
	c.Net.MaxOpenRequests = 1
	c.Metadata.Retry.Backoff = 50 * time.Millisecond
	c.Metadata.AllowAutoTopicCreation = false
	c.Producer.RequiredAcks = sarama.WaitForAll
	c.Producer.Return.Successes = true
	c.Producer.Partitioner = sarama.NewManualPartitioner
	c.Producer.Retry.Backoff, c.Producer.Retry.Max = 20*time.Millisecond, 20
	c.Consumer.Return.Errors = true
	c.Consumer.MaxWaitTime = 100 * time.Millisecond
	c.Consumer.Offsets.Initial = sarama.OffsetOldest
	c.Consumer.Offsets.AutoCommit.Enable = false
	c.Consumer.Group.Heartbeat.Interval = 200 * time.Millisecond
	return c
}

// CloseOnCleanup calls the given function at the end of the scenario and ignores its error.
// A producer closes only after its last retry, so the wait ends at the time limit.
func (s *SaramaFixture) CloseOnCleanup(closing func() error) {
	s.T.Cleanup(func() {
		closed := make(chan struct{})
		go func() {
			defer close(closed)
			_ = closing() // The scenario has its result already.
		}()
		select {
		case <-closed:
		case <-s.T.Context().Done():
		}
	})
}

// BootstrapAddrs returns the bootstrap address.
func (s *SaramaFixture) BootstrapAddrs() []string { return []string{s.T.CurrentBrokerAddr()} }

// NewProducer returns a producer that is closed at the end of the scenario.
func (s *SaramaFixture) NewProducer(c *sarama.Config) sarama.SyncProducer {
	p, err := sarama.NewSyncProducer(s.BootstrapAddrs(), c)
	s.T.RequireNoError("a producer", err)
	s.CloseOnCleanup(p.Close)
	return p
}

// ProduceNumberedRecords produces records with consecutive numbers as values. It distributes them
// round-robin over the partitions.
func (s *SaramaFixture) ProduceNumberedRecords(p sarama.SyncProducer, topic string, partitions, from, n int) {
	var all []*sarama.ProducerMessage
	for i := range n {
		all = append(all, &sarama.ProducerMessage{Topic: topic, Partition: int32(i % partitions), Value: sarama.StringEncoder(strconv.Itoa(from + i))})
	}
	s.T.RequireNoError("produce", p.SendMessages(all))
}

// ReadRecords reads n records from partition 0, starting at the given offset.
func (s *SaramaFixture) ReadRecords(c *sarama.Config, topic string, at int64, n int) (got []*sarama.ConsumerMessage) {
	consumer, err := sarama.NewConsumer(s.BootstrapAddrs(), c)
	s.T.RequireNoError("a consumer", err)
	s.CloseOnCleanup(consumer.Close)
	partition, err := consumer.ConsumePartition(topic, 0, at)
	s.T.RequireNoError("consume", err)
	for len(got) < n {
		select {
		case m := <-partition.Messages():
			got = append(got, m)
		case err := <-partition.Errors():
			s.T.Fatalf("consume after %d records: %v", len(got), err)
		case <-s.T.Context().Done():
			s.T.Fatalf("%d of %d records came", len(got), n)
		}
	}
	s.T.RequireNoError("end of consuming", partition.Close())
	return got
}

// SaramaRecordValues returns the values of records as strings.
func SaramaRecordValues(records []*sarama.ConsumerMessage) (all []string) {
	for _, r := range records {
		all = append(all, string(r.Value))
	}
	return all
}

// SaramaGroupMember is a consumer group member that uses the sarama client.
type SaramaGroupMember struct {
	got   chan *sarama.ConsumerMessage
	fail  chan error
	Leave func()

	mu      sync.Mutex
	session sarama.ConsumerGroupSession
	held    int
}

// NewGroupMember returns a member that joins the group and reads records in the background.
func (s *SaramaFixture) NewGroupMember(group, topic string) *SaramaGroupMember {
	g, err := sarama.NewConsumerGroup(s.BootstrapAddrs(), group, s.NewConfig())
	s.T.RequireNoError("a member", err)
	m := &SaramaGroupMember{got: make(chan *sarama.ConsumerMessage, 1000), fail: make(chan error, 1)}
	ctx, cancel := context.WithCancel(s.T.Context())
	var running sync.WaitGroup
	running.Go(func() {
		for ctx.Err() == nil {
			if err := g.Consume(ctx, []string{topic}, m); err != nil && ctx.Err() == nil {
				m.fail <- err
				return
			}
		}
	})
	running.Go(func() {
		for err := range g.Errors() {
			if ctx.Err() == nil {
				select {
				case m.fail <- err:
				default:
				}
			}
		}
	})
	m.Leave = sync.OnceFunc(func() {
		cancel()
		_ = g.Close()
		running.Wait()
	})
	s.T.Cleanup(m.Leave)
	return m
}

// Setup implements sarama.ConsumerGroupHandler. It records the assigned partitions.
func (m *SaramaGroupMember) Setup(session sarama.ConsumerGroupSession) error {
	return m.setSession(session)
}

// Cleanup implements sarama.ConsumerGroupHandler.
func (m *SaramaGroupMember) Cleanup(sarama.ConsumerGroupSession) error { return m.setSession(nil) }

func (m *SaramaGroupMember) setSession(session sarama.ConsumerGroupSession) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.session, m.held = session, 0
	if session != nil {
		for _, ps := range session.Claims() {
			m.held += len(ps)
		}
	}
	return nil
}

// ConsumeClaim implements sarama.ConsumerGroupHandler. It passes the records to ReadRecordsFromGroupMember.
func (m *SaramaGroupMember) ConsumeClaim(session sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	for record := range claim.Messages() {
		select {
		case m.got <- record:
		case <-session.Context().Done():
			return nil
		}
	}
	return nil
}

// ownedPartitionCount returns how many partitions the member owns.
func (m *SaramaGroupMember) ownedPartitionCount() int {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.held
}

// Commit marks the records as consumed and commits the resulting offsets.
func (m *SaramaGroupMember) Commit(records []*sarama.ConsumerMessage) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, r := range records {
		m.session.MarkMessage(r, "")
	}
	m.session.Commit()
}

// WaitForAssignments waits until each member owns the wanted number of partitions.
func (s *SaramaFixture) WaitForAssignments(members []*SaramaGroupMember, want ...int) {
	s.T.WaitUntil(fmt.Sprint("members to own ", want, " partitions"), func() bool {
		var have []int
		for _, m := range members {
			have = append(have, m.ownedPartitionCount())
			s.failOnMemberError(m)
		}
		slices.Sort(have)
		return slices.Equal(have, want)
	})
}

// failOnMemberError fails the scenario if the member has failed.
func (s *SaramaFixture) failOnMemberError(m *SaramaGroupMember) {
	select {
	case err := <-m.fail:
		s.T.Fatalf("a member: %v", err)
	default:
	}
}

// ReadRecordsFromGroupMember returns the next n records that the group member consumes.
func (s *SaramaFixture) ReadRecordsFromGroupMember(m *SaramaGroupMember, n int) (got []*sarama.ConsumerMessage) {
	for len(got) < n {
		select {
		case r := <-m.got:
			got = append(got, r)
		case err := <-m.fail:
			s.T.Fatalf("a member: %v", err)
		case <-s.T.Context().Done():
			s.T.Fatalf("%d of %d records came", len(got), n)
		}
	}
	return got
}
