package mirrortest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/tagged/mirrorstate"
)

// This file has the clients of the simulation. They work on the source, one operation at a time.

const pipelineGroup, pipelineID = "pipeline", "pipeline"

// pipeline writes one record to a topic out* for each record of the topic in, with the same key.
type pipeline struct {
	hasTransactions bool
	cl              *client.Client // Nil after an error.
	read            kadm.Offsets   // Not nil between the writes and their commit.
}

func (s *sim) addTopic(name string, partitions int32, settings ...string) {
	s.source.createTopic(name, partitions, settings...)
	for i := range partitions {
		s.partitions = append(s.partitions, client.TopicPartition{Topic: name, Partition: i})
	}
}

func (s *sim) partitionsOf(prefix string) []client.TopicPartition {
	return slices.DeleteFunc(slices.Clone(s.partitions), func(p client.TopicPartition) bool { return !strings.HasPrefix(p.Topic, prefix) })
}

func (s *sim) newValue() string {
	s.values++
	return fmt.Sprint("v", s.values)
}

// grow gives the pipeline a partition that has no mirror yet.
func (s *sim) grow() {
	if len(s.partitions) > 6 {
		return
	}
	if s.oneIn(2) {
		s.note("a new topic")
		s.addTopic(fmt.Sprint("out", len(s.partitions)), 1)
		return
	}
	s.note("a new partition")
	n := len(slices.DeleteFunc(s.partitionsOf("out"), func(p client.TopicPartition) bool { return p.Topic != "out" }))
	s.await(func() error {
		results, err := s.source.cl.UpdatePartitions(s.ctx(), n+1, "out")
		if results["out"].Err == kerr.InvalidPartitions { //nolint:errorlint // An earlier try has succeeded. The error is not wrapped.
			return nil
		}
		return cmp.Or(err, results.Error())
	})
	s.partitions = append(s.partitions, client.TopicPartition{Topic: "out", Partition: int32(n)})
}

func (s *sim) send(cl *client.Client, records ...*kgo.Record) error {
	// After a loss of records, the client would wait for ever for a partition's next sequence number.
	defer time.AfterFunc(30*time.Second, cl.Close).Stop()
	// Otherwise one goroutine of franz-go may wait on a mutex for another that sleeps, and the bubble's time stands still.
	if _, _, err := cl.Raw.ProducerID(s.ctx()); err != nil {
		return err
	}
	return cl.Raw.ProduceSync(s.ctx(), records...).FirstErr()
}

// feed uses a new producer, so that the two clusters give out the same ids.
func (s *sim) feed() {
	cl := s.source.client(kgo.ProducerBatchCompression(oneOf(s, kgo.NoCompression(), kgo.SnappyCompression())))
	defer cl.Close()
	var records []*kgo.Record
	for range 1 + s.rng.IntN(4) {
		records = append(records, newRecord("in", s.rng.Int32N(2), s.newValue()+"="+strings.Repeat("x", 30)))
	}
	err := s.send(cl, records...)
	if s.note("input", s.values, err); err != nil {
		return
	}
	for _, r := range records {
		if l := s.source.readPartition("in", r.Partition, committed); !slices.ContainsFunc(l.records, func(got record) bool { return got.Offset == r.Offset && got.key() == string(r.Key) }) {
			s.violate("M4", "%s was acknowledged at offset %d of in-%d, which has %v", r.Key, r.Offset, r.Partition, l)
		}
	}
}

func (r record) key() string {
	key, _, _ := strings.Cut(r.Text, "=")
	return key
}

func (s *sim) newTableRecord() *kgo.Record {
	return newRecord("kv", 0, oneOf(s, "j", "k", "l")+oneOf(s, "", "="+s.newValue()))
}

func (s *sim) changeTable() {
	cl := s.source.client()
	defer cl.Close()
	s.note("the table changes", s.send(cl, s.newTableRecord(), s.newTableRecord()))
}

// offsetsIn returns the pipeline's offsets in the topic in, with 0 for none.
func (c *cluster) offsetsIn() (at [2]int64) {
	c.await(func() error {
		_, _, _ = c.leaderOf("in", 0) // Only new metadata makes franz-go give up a dead coordinator.
		offsets, err := c.cl.FetchOffsets(c.ctx(), pipelineGroup)
		for i := range at {
			o, _ := offsets.Lookup("in", int32(i))
			at[i] = max(o.At, 0)
		}
		return cmp.Or(err, offsets.Error())
	})
	return at
}

// purge deletes what the pipeline has processed, as Kafka Streams does.
func (s *sim) purge() {
	if s.hasLost {
		return // The source must keep the mirror's last batch, or no difference shows.
	}
	index := s.rng.Int32N(2)
	offset := s.source.offsetsIn()[index]
	s.rememberSource()
	if s.target.readPartition("in", index, uncommitted).end < offset {
		s.mayHaveMissed = true
	}
	s.note("a purge", index, offset, s.source.tryDeleteRecords("in", index, offset))
	s.purged[index] = max(s.purged[index], offset)
}

// purgeBeforeTheOutput lets the source delete records whose results the mirror has not copied.
func (s *sim) purgeBeforeTheOutput() {
	s.note("a purge before the output", s.command(mirrorstate.Pause, "out"))
	s.feed()
	s.stepPipeline()
	s.stepPipeline()
	sleep(time.Second)
	s.purge()
	sleep(3 * time.Second)
	s.audit()
}

// isPurgeUndone reports whether the source has records again that it had deleted. As in Kafka, a kill is enough for that.
func (s *sim) isPurgeUndone() bool {
	for index, offset := range s.purged {
		if l, err := s.source.tryRead("in", int32(index), uncommitted); err == nil && l.start < offset {
			return true
		}
	}
	return false
}

// stepPipeline either reads and writes, or commits. So faults come between the two.
func (s *sim) stepPipeline() {
	p := &s.pipeline
	var err error
	if p.read == nil {
		err = s.beginWork()
		s.note("the pipeline writes", p.read.KOffsets(), err)
	} else {
		commit := !p.hasTransactions || !s.oneIn(4)
		err = s.endWork(commit)
		s.note("the pipeline ends a step", commit, err)
	}
	if err != nil {
		s.dropPipeline()
	}
}

func (s *sim) dropPipeline() {
	if p := &s.pipeline; p.cl != nil {
		p.cl.Close()
		p.cl, p.read = nil, nil
	}
}

// stableOffsets names the partitions. A request for all of them leaves out a first offset whose transaction has not ended.
func (c *cluster) stableOffsets(ctx context.Context) (at [2]int64, _ error) {
	_, id, err := c.leaderOf("in", 0)
	if err != nil {
		return at, err
	}
	req, group := kmsg.NewPtrOffsetFetchRequest(), kmsg.NewOffsetFetchRequestGroup()
	group.Group, group.Topics = pipelineGroup, []kmsg.OffsetFetchRequestGroupTopic{{Topic: "in", TopicID: id, Partitions: []int32{0, 1}}}
	req.Groups, req.RequireStable = []kmsg.OffsetFetchRequestGroup{group}, true
	resp, err := req.RequestWith(ctx, c.cl.Raw)
	if err != nil {
		return at, err
	}
	err = kerr.ErrorForCode(resp.Groups[0].ErrorCode)
	for _, t := range resp.Groups[0].Topics {
		for _, p := range t.Partitions {
			at[p.Partition], err = p.Offset, cmp.Or(err, kerr.ErrorForCode(p.ErrorCode))
		}
	}
	return at, err
}

func (s *sim) beginWork() error {
	p := &s.pipeline
	ctx, cancel := context.WithTimeout(s.ctx(), 30*time.Second)
	defer cancel()
	if p.cl == nil && p.hasTransactions {
		p.cl = s.source.client(kgo.TransactionalID(pipelineID), kgo.TransactionTimeout(20*time.Second))
	} else if p.cl == nil {
		p.cl = s.source.client()
	}
	if _, _, err := p.cl.Raw.ProducerID(ctx); err != nil { // It ends the transaction of an earlier client.
		return err
	}
	offsets, err := s.source.stableOffsets(ctx)
	if err != nil {
		return err
	}
	read, results := kadm.Offsets{}, []*kgo.Record{s.newTableRecord()}
	for index := range int32(2) {
		l := s.source.readPartition("in", index, committed)
		for _, r := range l.records {
			if to := oneOf(s, s.partitionsOf("out")...); r.Offset >= offsets[index] {
				results = append(results, newRecord(to.Topic, to.Partition, r.key()+"="+s.newValue()))
			}
		}
		read.AddOffset("in", index, l.end, -1)
	}
	if p.read = read; p.hasTransactions {
		err = p.cl.Raw.BeginTransaction()
	}
	if err == nil {
		p.cl.Raw.ForceMetadataRefresh()
		sleep(200 * time.Millisecond) // For a new partition.
		err = s.send(p.cl, results...)
	}
	return err
}

func (s *sim) endWork(commit bool) error {
	p := &s.pipeline
	ctx, cancel := context.WithTimeout(s.ctx(), 30*time.Second)
	defer cancel()
	read := p.read
	if p.read = nil; !p.hasTransactions {
		return p.cl.CommitAllOffsets(ctx, pipelineGroup, read)
	}
	_, topicID, err := s.source.leaderOf("in", 0)
	id, epoch, idErr := p.cl.Raw.ProducerID(ctx)
	if err = cmp.Or(err, idErr); err != nil {
		return err
	}
	req := kmsg.NewPtrTxnOffsetCommitRequest()
	req.TransactionalID, req.Group, req.ProducerID, req.ProducerEpoch = pipelineID, pipelineGroup, id, epoch
	req.Topics = []kmsg.TxnOffsetCommitRequestTopic{{Topic: "in", TopicID: topicID}}
	read.Each(func(o kadm.Offset) {
		req.Topics[0].Partitions = append(req.Topics[0].Partitions, kmsg.TxnOffsetCommitRequestTopicPartition{Partition: o.Partition, Offset: o.At, LeaderEpoch: -1})
	})
	resp, err := req.RequestWith(ctx, p.cl.Raw)
	if err != nil {
		return err
	}
	for _, answer := range resp.Topics[0].Partitions {
		if answer.ErrorCode != 0 {
			return kerr.ErrorForCode(answer.ErrorCode)
		}
	}
	return p.cl.Raw.EndTransaction(ctx, kgo.TransactionEndTry(commit))
}

// drain lets the pipeline process all input, and ends it.
func (s *sim) drain() {
	s.dropPipeline()
	s.expectSoon("liveness", func() error {
		defer s.dropPipeline()
		if err := s.beginWork(); err != nil {
			return err
		}
		return s.endWork(true)
	})
	sleep(time.Second) // For the markers.
}

// tryPipelineHere lets the group read at the mirror without any results, and then deletes it there, as the guide says.
// It must then get the source's offsets again. TestDrawnGroups of package plan has the other orders.
func (s *sim) tryPipelineHere() {
	s.settle()
	s.note("a trial")
	s.mayHaveOldTrial = false
	for index, offset := range s.source.offsetsIn() {
		s.await(func() error {
			return s.target.tryCommit(pipelineGroup, "in", int32(index), kadm.Offset{At: offset + 1 + s.rng.Int64N(3), LeaderEpoch: -1})
		})
	}
	s.expectSoon("liveness", func() error {
		if moved := s.target.status(s.source.name).MovedGroups; !slices.Contains(moved, pipelineGroup) {
			return fmt.Errorf("the groups %v have moved", moved)
		}
		return nil
	})
	crash := func() { oneOf(s, func() {}, func() { s.crashOne(s.target) }, s.crashTarget)() }
	if crash(); s.oneIn(2) {
		s.note("a trial overlaps with the source")
		s.await(func() error { return s.source.tryProduce("in", 0, s.newValue()) })
		s.drain()
		crash()
	}
	s.note("a trial is deleted")
	s.await(func() error {
		_, _, _ = s.target.leaderOf("in", 0) // As in offsetsIn.
		if _, err := s.target.cl.DeleteGroup(s.ctx(), pipelineGroup); !errors.Is(err, kerr.GroupIDNotFound) {
			return err
		}
		return nil
	})
	sleep(s.upTo(3 * time.Second))
	s.crashOne(s.target)
	s.settle()
	s.trialEndedAt = time.Now()
}

// deleteRestoredTrial deletes the group again if a restore or a power cut has brought its trial back.
func (s *sim) deleteRestoredTrial() {
	if s.mayHaveOldTrial && slices.Contains(s.target.status(s.source.name).MovedGroups, pipelineGroup) {
		_, err := s.target.cl.DeleteGroup(s.ctx(), pipelineGroup)
		s.note("a restored trial is deleted", err)
	}
}
