package bench

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/retry"
)

// adminFeatures are about connections, groups and topics.
func adminFeatures() []feature {
	return []feature{
		{name: "TLS handshakes", peer: nameApache, count: 800, run: connecting(tlsListener)},
		{name: "SCRAM logins", peer: nameApache, count: 2000, run: connecting(saslListener)},
		{name: "offset commits", peer: nameApache, count: 30_000, run: runOffsetCommits},
		{name: "lag of groups", peer: nameApache, count: 2000, run: runGroupLag},
		{name: "members of a KIP-848 group", peer: nameApache, count: 200, run: runConsumerGroup},
		{name: "create and delete topics", peer: nameApache, count: 1000, run: runTopicLifecycle},
		{name: "metadata of topics", peer: nameApache, count: 2000, run: runMetadata},
	}
}

func connecting(l listenerKind) func(*featureTrial) error {
	return func(t *featureTrial) error {
		return t.measure(func() error {
			return t.inParallel(4, func(int, int) error {
				c, err := t.dial(l)
				if err != nil {
					return err
				}
				return c.Close()
			})
		})
	}
}

// groupTopic returns a fixture for which the groups can commit offsets at once, because their coordinator is ready.
func (t *featureTrial) groupTopic(partitions int) (string, error) {
	return t.fixture("groups", partitions, func(topic string) error {
		return t.await("the group coordinator", func() (bool, error) {
			described, err := t.node.admin.DescribeGroups(t.ctx, numberedNames(topic, 500)...)
			if err = errors.Join(err, described.Error()); errors.Is(err, kerr.GroupIDNotFound) {
				return true, nil
			}
			return err == nil, err
		})
	})
}

func runOffsetCommits(t *featureTrial) error {
	topic, err := t.groupTopic(busyPartitions)
	if err != nil {
		return err
	}
	groups := numberedNames(topic, 8)
	return t.measureCalls(plainListener, len(groups), func(c *rawConn, i int) error {
		return c.commitOffsets(groups[i%len(groups)], topic, busyPartitions, i)
	})
}

// runGroupLag does ten times what an exporter of lag does.
func runGroupLag(t *featureTrial) error {
	topic, err := t.groupTopic(busyPartitions)
	if err != nil {
		return err
	}
	groups := numberedNames(topic, t.count)
	if err := t.measureCalls(plainListener, 8, func(c *rawConn, i int) error { return c.commitOffsets(groups[i], topic, busyPartitions, 0) }); err != nil {
		return err
	}
	return t.measure(func() error {
		for range 10 {
			if lags, err := t.node.admin.Lag(t.ctx, groups...); err != nil || lags.Error() != nil {
				return errors.Join(err, lags.Error())
			}
		}
		return nil
	})
}

// runConsumerGroup lets members join and send heartbeats until each has its share of the partitions. Then they leave.
func runConsumerGroup(t *featureTrial) error {
	const share = 10
	topic, err := t.groupTopic(share * t.count)
	if err != nil {
		return err
	}
	c, err := t.dial(plainListener)
	if err != nil {
		return err
	}
	defer c.Close()
	var members []*kmsg.ConsumerGroupHeartbeatRequest
	group := newName()
	for _, id := range numberedNames("member", t.count) {
		members = append(members, &kmsg.ConsumerGroupHeartbeatRequest{
			Version: 1, Group: group, MemberID: id, RebalanceTimeoutMillis: 60_000,
			SubscribedTopicNames: []string{topic}, Topics: []kmsg.ConsumerGroupHeartbeatRequestTopic{},
		})
	}
	lacksShare := func(m *kmsg.ConsumerGroupHeartbeatRequest) bool {
		return len(m.Topics) == 0 || len(m.Topics[0].Partitions) != share
	}
	return t.measure(func() error {
		for slices.ContainsFunc(members, lacksShare) {
			if err := errors.Join(c.sendHeartbeats(members), retry.Sleep(t.ctx, 100*time.Millisecond)); err != nil {
				return err
			}
		}
		for _, m := range members {
			m.MemberEpoch = -1
		}
		return c.sendHeartbeats(members)
	})
}

// sendHeartbeats sends each request, and updates it so that the next one acknowledges the assignment.
func (c *rawConn) sendHeartbeats(members []*kmsg.ConsumerGroupHeartbeatRequest) error {
	for _, m := range members {
		resp, err := request[*kmsg.ConsumerGroupHeartbeatResponse](c, m)
		if err = errors.Join(err, kerr.ErrorForCode(resp.ErrorCode)); err != nil {
			return err
		}
		if m.MemberEpoch = resp.MemberEpoch; resp.Assignment != nil {
			m.Topics = m.Topics[:0]
			for _, assigned := range resp.Assignment.Topics {
				m.Topics = append(m.Topics, kmsg.ConsumerGroupHeartbeatRequestTopic{TopicID: assigned.TopicID, Partitions: assigned.Partitions})
			}
		}
	}
	return nil
}

func runTopicLifecycle(t *featureTrial) error {
	topics := numberedNames(newName(), t.count)
	return t.measure(func() error {
		if err := t.createTopics(topics, 1); err != nil {
			return err
		}
		deleted, err := t.node.admin.DeleteTopics(t.ctx, topics...)
		return errors.Join(err, deleted.Error())
	})
}

// runMetadata asks for all topics a hundred times.
func runMetadata(t *featureTrial) error {
	if err := t.createTopics(numberedNames(newName(), t.count), 2); err != nil {
		return err
	}
	c, err := t.dial(plainListener)
	if err != nil {
		return err
	}
	defer c.Close()
	return t.measure(func() error {
		for range 100 {
			if _, err := c.roundTrip(&kmsg.MetadataRequest{Version: 12}); err != nil {
				return fmt.Errorf("metadata: %w", err)
			}
		}
		return nil
	})
}
