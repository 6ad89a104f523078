package bench

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/moldau-broker/moldau/internal/retry"
)

// TargetBroker is the broker to measure, and the topic to use.
type TargetBroker struct {
	// Bootstrap is one or more addresses, host:port.
	Bootstrap []string
	// PID is the broker's process id, or 0 if the broker does not run on this machine.
	PID int
	// Topic is the name of an existing topic. If it is "", each benchmark run creates a topic and
	// deletes it afterwards.
	Topic string
	// Partitions is the number of partitions of a created topic.
	Partitions int
	// Replicas is the replication factor of a created topic; 0 means 1.
	Replicas int16
	// TopicConfigs are the settings of a created topic.
	TopicConfigs map[string]string
}

// newClient returns a client of the target.
func (t TargetBroker) newClient(opts ...kgo.Opt) (*kgo.Client, error) {
	if t.Replicas > 1 {
		// A node may not know a new topic yet, so refresh metadata sooner than the client's
		// default of 5 s.
		opts = append([]kgo.Opt{kgo.MetadataMinAge(100 * time.Millisecond), kgo.UnknownTopicRetries(-1)}, opts...)
	}
	return kgo.NewClient(append([]kgo.Opt{kgo.SeedBrokers(t.Bootstrap...), kgo.ClientID("moldau-bench")}, opts...)...)
}

// maxPartitionsPerRequest is below the 10,000 metadata records that Apache Kafka allows for one request.
const maxPartitionsPerRequest = 5000

// ensureTopic returns the topic to use, and creates one if t.Topic is empty. The returned function
// deletes the topic only if ensureTopic created it.
func (t TargetBroker) ensureTopic(ctx context.Context) (name string, remove func(), err error) {
	if t.Topic != "" {
		return t.Topic, func() {}, nil
	}
	cl, err := t.newClient()
	if err != nil {
		return "", nil, err
	}
	adm := kadm.NewClient(cl)
	name = fmt.Sprintf("moldau-bench-%d", time.Now().UnixNano())
	configs := map[string]*string{}
	for key, value := range t.TopicConfigs {
		configs[key] = &value
	}
	partitions := min(max(t.Partitions, 1), maxPartitionsPerRequest)
	_, err = adm.CreateTopic(ctx, int32(partitions), max(t.Replicas, 1), configs, name)
	for err == nil && partitions < t.Partitions {
		var responses kadm.CreatePartitionsResponses
		partitions = min(partitions+maxPartitionsPerRequest, t.Partitions)
		responses, err = adm.UpdatePartitions(ctx, partitions, name)
		err = cmp.Or(err, responses.Error())
	}
	if err == nil {
		err = awaitLeaders(ctx, adm, name, partitions)
	}
	if err != nil {
		adm.Close()
		return "", nil, fmt.Errorf("the topic %s could not be created on %v: %w", name, t.Bootstrap, err)
	}
	return name, func() {
		defer adm.Close()
		// Ignore the cancellation of ctx, so that the topic is deleted even if the benchmark was
		// interrupted.
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 30*time.Second)
		defer cancel()
		_, _ = adm.DeleteTopics(ctx, name)
	}, nil
}

// awaitLeaders waits until every partition of a new topic has a leader, because Kafka
// answers CreateTopics before its brokers know the topic.
func awaitLeaders(ctx context.Context, adm *kadm.Client, name string, partitions int) error {
	for {
		topics, err := adm.ListTopics(ctx, name)
		if err != nil {
			return err
		}
		detail := topics[name]
		err = detail.Err
		for _, p := range detail.Partitions {
			err = cmp.Or(err, p.Err)
		}
		if err == nil && len(detail.Partitions) >= partitions {
			return nil
		}
		if err != nil && !kerr.IsRetriable(err) {
			return err
		}
		if retry.Sleep(ctx, 20*time.Millisecond) != nil {
			return errors.Join(ctx.Err(), err)
		}
	}
}
