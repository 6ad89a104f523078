package mirrortest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	gocmp "github.com/google/go-cmp/cmp"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/tagged/mirrorstate"
	"github.com/moldau-broker/moldau/protocol/batch"
	"github.com/moldau-broker/moldau/protocol/codec"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

func (w *world) ctx() context.Context { return w.t.Context() }

func (c *cluster) createTopic(name string, partitions int32, settings ...string) {
	c.t.Helper()
	configs := map[string]*string{}
	for name, value := range parse(settings...) {
		configs[name] = &value
	}
	c.await(func() error {
		if _, err := c.cl.CreateTopic(c.ctx(), partitions, -1, configs, name); !errors.Is(err, kerr.TopicAlreadyExists) {
			return err
		}
		return nil
	})
}

func (c *cluster) deleteTopic(name string) {
	c.t.Helper()
	_, err := c.cl.DeleteTopic(c.ctx(), name)
	c.must(err)
}

func (c *cluster) alter(topic, settings string) error {
	changes := client.SettingChanges{}
	for name, value := range parse(settings) {
		changes.Add(client.TopicResource(topic), name, &value)
	}
	return c.cl.ChangeSettings(c.ctx(), changes)
}

func (c *cluster) setting(topic, name string) string {
	c.t.Helper()
	found, err := c.cl.ReadSettings(c.ctx(), client.AnyBroker, []client.Resource{client.TopicResource(topic)}, name)
	c.must(err)
	return found[client.TopicResource(topic)][name].Value
}

// newRecord takes key=value, or a key alone for a tombstone.
func newRecord(topic string, partition int32, text string) *kgo.Record {
	key, value, ok := strings.Cut(text, "=")
	r := &kgo.Record{Topic: topic, Partition: partition, Key: []byte(key), Headers: []kgo.RecordHeader{{Key: "h", Value: []byte(key)}}}
	if ok {
		r.Value = []byte(value)
	}
	return r
}

// produceWith writes one batch for each of some blank-separated records to partition 0.
func (c *cluster) produceWith(cl *client.Client, topic, records string) {
	c.t.Helper()
	for text := range strings.FieldsSeq(records) {
		c.must(cl.Raw.ProduceSync(c.ctx(), newRecord(topic, 0, text)).FirstErr())
	}
}

// produce uses a new producer.
func (c *cluster) produce(topic, records string) {
	c.t.Helper()
	cl := c.client()
	defer cl.Close()
	c.produceWith(cl, topic, records)
}

// begin writes records in a transaction, which the result ends.
func (c *cluster) begin(id, topic, records string) (end func(commit bool)) {
	c.t.Helper()
	cl := c.client(kgo.TransactionalID(id), kgo.TransactionTimeout(10*time.Minute))
	c.must(cl.Raw.BeginTransaction())
	c.produceWith(cl, topic, records)
	return func(commit bool) {
		c.t.Helper()
		c.must(cl.Raw.EndTransaction(c.ctx(), kgo.TransactionEndTry(commit)))
		sleep(50 * time.Millisecond) // For the markers.
	}
}

// tryProduce sends one batch without a producer id, once.
func (c *cluster) tryProduce(topic string, partition int32, value string) error {
	leader, id, err := c.leaderOf(topic, partition)
	if err != nil {
		return err
	}
	b := batch.NewBuilder(batch.DefaultHeaderFields(0, -1))
	b.Append(time.Now().UnixMilli(), []byte(value), []byte(value))
	resp, err := client.SendToBroker[*kmsg.ProduceResponse](c.ctx(), c.cl, leader, &kmsg.ProduceRequest{Acks: -1, TimeoutMillis: 3000, Topics: []kmsg.ProduceRequestTopic{
		{Topic: topic, TopicID: id, Partitions: []kmsg.ProduceRequestTopicPartition{{Partition: partition, Records: b.Build()}}},
	}})
	if err != nil {
		return err
	}
	return client.ErrorFromCode(resp.Topics[0].Partitions[0].ErrorCode, resp.Topics[0].Partitions[0].ErrorMessage)
}

func (c *cluster) leaderOf(topic string, partition int32) (leader int32, topicID kafkaid.ID, _ error) {
	m, err := c.cl.ReadMetadata(c.ctx(), client.AnyBroker, []string{topic})
	if err != nil {
		return 0, topicID, err
	}
	for _, p := range m.Topics[0].Partitions {
		if p.Partition == partition && p.Leader >= 0 {
			return p.Leader, m.Topics[0].TopicID, nil
		}
	}
	return 0, topicID, fmt.Errorf("%s-%d has no leader in %s", topic, partition, c.name)
}

func (c *cluster) leader(topic string) (leader int) {
	c.t.Helper()
	c.await(func() error {
		id, _, err := c.leaderOf(topic, 0)
		leader = int(id)
		return err
	})
	return leader
}

// record is all that a consumer sees of a record.
type record struct {
	Offset, Timestamp int64
	Text              string // key=value, or a key alone.
	Headers           string
}

// partitionLog is what a consumer gets of a partition.
type partitionLog struct {
	start, stable, end int64
	records            []record
}

func (l partitionLog) String() string {
	var texts []string
	for _, r := range l.records {
		texts = append(texts, fmt.Sprintf("%d:%s", r.Offset, r.Text))
	}
	return strings.Join(texts, " ")
}

const uncommitted, committed = 0, 1

// decompressor replaces that of franz-go, whose finalizers would close channels from outside the bubble.
type decompressor struct{}

func (decompressor) Decompress(data []byte, kind kgo.CompressionCodecType) ([]byte, error) {
	r, err := codec.NewReader(codec.Codec(kind), data)
	if err != nil {
		return nil, err
	}
	defer r.Close()
	return io.ReadAll(r)
}

// tryRead lets franz-go decode the answers, and drop what was aborted.
func (c *cluster) tryRead(topic string, partition int32, isolation int8) (l partitionLog, _ error) {
	leader, id, err := c.leaderOf(topic, partition)
	if err != nil {
		return l, err
	}
	for _, bound := range []struct {
		which int64
		into  *int64
	}{{client.Earliest, &l.start}, {client.Latest, &l.end}} {
		resp, err := client.SendToBroker[*kmsg.ListOffsetsResponse](c.ctx(), c.cl, leader, &kmsg.ListOffsetsRequest{ReplicaID: -1, Topics: []kmsg.ListOffsetsRequestTopic{
			{Topic: topic, Partitions: []kmsg.ListOffsetsRequestTopicPartition{{Partition: partition, CurrentLeaderEpoch: -1, Timestamp: bound.which}}},
		}})
		if err != nil {
			return l, err
		}
		if *bound.into = resp.Topics[0].Partitions[0].Offset; resp.Topics[0].Partitions[0].ErrorCode != 0 {
			return l, kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode)
		}
	}
	l.stable = l.end
	for at, empty := l.start, 0; at < l.end && (isolation == uncommitted || at < l.stable); {
		req, asked := kmsg.NewPtrFetchRequest(), kmsg.NewFetchRequestTopicPartition()
		asked.Partition, asked.FetchOffset, asked.PartitionMaxBytes = partition, at, 1<<20
		req.IsolationLevel, req.MaxWaitMillis, req.MinBytes = isolation, int32(100*empty), 1
		req.Topics = []kmsg.FetchRequestTopic{{Topic: topic, TopicID: id, Partitions: []kmsg.FetchRequestTopicPartition{asked}}}
		resp, err := client.SendToBroker[*kmsg.FetchResponse](c.ctx(), c.cl, leader, req)
		if err != nil {
			return l, err
		}
		answer, level := &resp.Topics[0].Partitions[0], map[int8]kgo.IsolationLevel{uncommitted: kgo.ReadUncommitted(), committed: kgo.ReadCommitted()}[isolation]
		got, next := kgo.ProcessFetchPartition(kgo.ProcessFetchPartitionOpts{Offset: at, IsolationLevel: level, Topic: topic, Partition: partition}, answer, decompressor{}, nil)
		if got.Err != nil {
			return l, got.Err
		}
		for _, r := range got.Records {
			text := string(r.Key)
			if r.Value != nil {
				text += "=" + string(r.Value)
			}
			l.records = append(l.records, record{r.Offset, r.Timestamp.UnixMilli(), text, fmt.Sprint(r.Headers)})
		}
		if l.stable = min(l.stable, answer.LastStableOffset); next == at {
			if empty++; empty > 5 {
				return l, fmt.Errorf("%s-%d has no records at offset %d, before its end %d", topic, partition, at, l.end)
			}
		}
		at = next
	}
	return l, nil
}

func (c *cluster) readPartition(topic string, partition int32, isolation int8) (l partitionLog) {
	c.t.Helper()
	c.await(func() (err error) {
		l, err = c.tryRead(topic, partition, isolation)
		return err
	})
	return l
}

// awaitRecords waits until partition 0 has these records, each as offset:key=value.
func (c *cluster) awaitRecords(topic string, isolation int8, want string) {
	c.t.Helper()
	c.await(func() error {
		l, err := c.tryRead(topic, 0, isolation)
		if err == nil && l.String() != want {
			err = fmt.Errorf("%s has in %s, at isolation %d: %.400s\nwant: %s", c.name, topic, isolation, l, want)
		}
		return err
	})
}

// compareWith returns an error unless a consumer gets the same in both clusters, at both isolation levels.
func (c *cluster) compareWith(other *cluster, topic string, partition int32) error {
	for _, isolation := range []int8{uncommitted, committed} {
		here, err := c.tryRead(topic, partition, isolation)
		there, otherErr := other.tryRead(topic, partition, isolation)
		if err = cmp.Or(err, otherErr); err != nil {
			return err
		}
		if here.start != there.start || here.end != there.end || !slices.Equal(here.records, there.records) {
			return fmt.Errorf("%s-%d at isolation %d has [%d, %d) in %s and [%d, %d) in %s: %.1500s", topic, partition, isolation,
				here.start, here.end, c.name, there.start, there.end, other.name, gocmp.Diff(there.records, here.records))
		}
	}
	return nil
}

func (c *cluster) awaitSame(other *cluster, topics ...string) {
	c.t.Helper()
	for _, topic := range topics {
		c.await(func() error { return c.compareWith(other, topic, 0) })
	}
}

func (c *cluster) tryDeleteRecords(topic string, partition int32, offset int64) error {
	var before kadm.Offsets
	before.AddOffset(topic, partition, offset, -1)
	results, err := c.cl.DeleteRecords(c.ctx(), before)
	return cmp.Or(err, results.Error())
}

func (c *cluster) tryCommit(group, topic string, partition int32, o kadm.Offset) error {
	var offsets kadm.Offsets
	o.Topic, o.Partition = topic, partition
	offsets.Add(o)
	return c.cl.CommitAllOffsets(c.ctx(), group, offsets)
}

func (c *cluster) commit(group, topic string, offset int64) {
	c.t.Helper()
	c.await(func() error { return c.tryCommit(group, topic, 0, kadm.Offset{At: offset, LeaderEpoch: -1}) })
}

// offset has At -1 if the group has no offset in partition 0.
func (c *cluster) offset(group, topic string) (o kadm.Offset) {
	c.t.Helper()
	c.await(func() error {
		offsets, err := c.cl.FetchOffsets(c.ctx(), group)
		found, ok := offsets.Lookup(topic, 0)
		if o = found.Offset; !ok {
			o.At = -1
		}
		return err
	})
	return o
}

func (c *cluster) awaitOffset(group, topic string, want int64) {
	c.t.Helper()
	c.await(func() error {
		if got := c.offset(group, topic).At; got != want {
			return fmt.Errorf("the group %s has the offset %d in %s, want %d", group, got, c.name, want)
		}
		return nil
	})
}

// expectOffsetStays lets ten rounds pass.
func (c *cluster) expectOffsetStays(group, topic string, want int64) {
	c.t.Helper()
	sleep(10 * time.Second)
	if got := c.offset(group, topic).At; got != want {
		c.t.Fatalf("the group %s has the offset %d in %s, want %d", group, got, c.name, want)
	}
}

func (c *cluster) try(command mirrorstate.Command) (mirrorstate.Reply, error) {
	command.Apply = true
	return c.cl.Mirror(c.ctx(), command)
}

func (c *cluster) do(action mirrorstate.Action, source string, topics ...string) mirrorstate.Reply {
	c.t.Helper()
	reply, err := c.try(mirrorstate.Command{Action: action, Source: source, Topics: topics})
	c.must(err)
	return reply
}

func (c *cluster) expectRefusal(command mirrorstate.Command, want string) {
	c.t.Helper()
	if _, err := c.try(command); err == nil || !strings.Contains(err.Error(), want) {
		c.t.Fatalf("%s gives %v, want a refusal with %q", command.Action, err, want)
	}
}

var everything = mirrorstate.Choice{Topics: ".*", Groups: ".*"}

// mirror starts to copy all topics and groups.
func (c *cluster) mirror(source string) *cluster {
	c.t.Helper()
	_, err := c.try(mirrorstate.Command{Action: mirrorstate.Start, Source: source, Choice: everything})
	c.must(err)
	return c
}

func (c *cluster) promoteAfterLoss(source string) (reply mirrorstate.Reply) {
	c.t.Helper()
	c.await(func() (err error) {
		reply, err = c.try(mirrorstate.Command{Action: mirrorstate.Promote, Source: source, SourceIsLost: true})
		return err
	})
	return reply
}

func (c *cluster) status(source string) (s mirrorstate.Source) {
	c.t.Helper()
	c.await(func() error {
		reply, err := c.try(mirrorstate.Command{Action: mirrorstate.Status, Source: source})
		if err == nil {
			s = reply.Sources[0]
		}
		return err
	})
	return s
}

// awaitReason waits until partition 0 of a topic has a reason, with a text in its detail.
func (c *cluster) awaitReason(source, topic string, want mirrorstate.Reason, detail string) (p mirrorstate.Partition) {
	c.t.Helper()
	c.await(func() error {
		for _, p = range c.status(source).Partitions {
			if p.Topic == topic && p.Index == 0 && p.Reason == want && strings.Contains(p.Describe(), detail) {
				return nil
			} else if p.Topic == topic && p.Index == 0 {
				return fmt.Errorf("want the reason %q with %q, got %+v", want, detail, p)
			}
		}
		return errors.New("no status of " + topic)
	})
	return p
}

func (c *cluster) awaitNoLag(source string) {
	c.t.Helper()
	c.await(func() error {
		partitions := c.status(source).Partitions
		if i := slices.IndexFunc(partitions, func(p mirrorstate.Partition) bool { return p.Reason != "" || p.Lag() != 0 }); i >= 0 {
			return fmt.Errorf("not copied: %+v", partitions[i])
		}
		return nil
	})
}

func (c *cluster) verify(source string, topics ...string) []mirrorstate.Finding {
	c.t.Helper()
	for job := time.Now().String(); ; {
		reply, err := c.try(mirrorstate.Command{Action: mirrorstate.Verify, Source: source, Topics: topics, Job: job})
		if c.must(err); reply.Progress.Done {
			return reply.Progress.Findings
		}
	}
}

func (c *cluster) expectVerified(source string) {
	c.t.Helper()
	if findings := c.verify(source); len(findings) > 0 {
		c.t.Fatalf("verify finds %+v", findings)
	}
}
