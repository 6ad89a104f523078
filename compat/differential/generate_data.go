package differential

import (
	"fmt"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kmsg"
)

var dataActions = []weightedFuzzAction{
	{kmsg.Produce, 10, (*requestGenerator).generateNonIdempotentProduce},
	{kmsg.Produce, 8, (*requestGenerator).generateIdempotentProduce},
	{kmsg.Fetch, 8, (*requestGenerator).generateFetch},
	{kmsg.Fetch, 5, (*requestGenerator).generateFetchWithSession},
	{kmsg.Fetch, 1, (*requestGenerator).generateFetchesAcrossSegments},
	{kmsg.ListOffsets, 5, (*requestGenerator).generateListOffsets},
	{kmsg.OffsetForLeaderEpoch, 3, (*requestGenerator).generateOffsetForLeaderEpoch},
	{kmsg.DeleteRecords, 3, (*requestGenerator).generateDeleteRecords},
	{kmsg.DescribeProducers, 2, (*requestGenerator).generateDescribeProducers},
	{kmsg.DescribeLogDirs, 1, (*requestGenerator).generateDescribeLogDirs},
}

// topicPartition is a partition of a topic.
type topicPartition struct {
	topic     string
	partition int32
}

func (a topicPartition) String() string { return fmt.Sprintf("%s-%d", a.topic, a.partition) }

func (g *requestGenerator) randomTopicPartition() topicPartition {
	t := g.randomTopic()
	return topicPartition{t, g.randomPartition(t)}
}

// randomTopicPartitions picks up to n distinct random partitions.
func (g *requestGenerator) randomTopicPartitions(n int) []topicPartition {
	return removeDuplicates(randomList(g, n, g.randomTopicPartition))
}

// randomBatch generates a random record batch, which is usually valid.
func (g *requestGenerator) randomBatch() batchSpec {
	b := batchSpec{count: 1 + g.IntN(3), at: g.Int64N(1000), tag: len(g.steps) + 1}
	if g.oneInNChance(2) {
		b.codec = int16(g.IntN(5))
	}
	if g.oneInNChance(8) {
		b.size = 400
	}
	if g.oneInNChance(10) {
		b.fault = pickRandom(g, faultCRC, faultCount, faultDelta, faultMagic, faultEmpty, faultControl, faultTwice, faultCut, faultLogTime, faultSequence, faultKey)
	}
	return b
}

func (g *requestGenerator) generateNonIdempotentProduce() {
	places := g.randomTopicPartitions(3)
	batches := make([]batchSpec, len(places))
	for i := range batches {
		batches[i] = g.randomBatch()
	}
	acks := pickRandom(g, int16(-1), -1, -1, -1, 1)
	if g.oneInNChance(30) {
		acks = 2
	}
	g.generateProduce(acks, nil, places, batches, nil)
}

func (g *requestGenerator) generateIdempotentProduce() {
	name := pickRandom(g, idempotentNames...)
	if !g.began[name] {
		g.began[name] = true
		g.generateInitProducerID(name, "", 0)
	}
	b := g.randomBatch()
	if g.oneInNChance(3) {
		b.fault = faultNone
	}
	b.producer = name
	if g.oneInNChance(5) {
		b.sequence = pickRandom(g, int32(-1), 1, -2, -int32(b.count))
	}
	if g.oneInNChance(15) {
		b.epoch = pickRandom(g, int16(-1), 1)
	}
	place := g.randomTopicPartition()
	g.generateProduce(-1, nil, []topicPartition{place}, []batchSpec{b}, newProducerSequenceUpdater(b, place))
}

// newProducerSequenceUpdater returns a callback for a Produce response. If the broker appended the
// batch, the callback advances the producer's next sequence number. There is no callback (nil) if the
// batch has a deliberately wrong sequence number or epoch.
func newProducerSequenceUpdater(b batchSpec, place topicPartition) func(*brokerState, kmsg.Response) {
	if b.sequence != 0 || b.epoch != 0 {
		return nil
	}
	return func(v *brokerState, resp kmsg.Response) {
		for _, t := range resp.(*kmsg.ProduceResponse).Topics {
			for _, p := range t.Partitions {
				if next := v.producers[b.producer].next; p.ErrorCode == 0 && next != nil {
					next[place.String()] += int32(b.count)
				}
			}
		}
	}
}

// generateProduce adds a Produce request with one batch for each partition to the test case.
func (g *requestGenerator) generateProduce(acks int16, txn *string, places []topicPartition, batches []batchSpec, learn func(*brokerState, kmsg.Response)) {
	g.appendRequestStep(kmsg.Produce, func(v *brokerState, version int16) kmsg.Request {
		req := &kmsg.ProduceRequest{Acks: acks, TimeoutMillis: 10000}
		if txn != nil {
			req.TransactionID = new(v.addTestCasePrefix(*txn))
		}
		for _, topic := range v.dedupeUnknownTopics(distinctTopics(places), version >= 13) {
			t := kmsg.NewProduceRequestTopic()
			t.Topic, t.TopicID = v.topicNameOrID(topic, version >= 13)
			for i, place := range places {
				if place.topic == topic {
					p := kmsg.ProduceRequestTopicPartition{Partition: place.partition, Records: batches[i].encode(v, place.String())}
					t.Partitions = append(t.Partitions, p)
				}
			}
			req.Topics = append(req.Topics, t)
		}
		return req
	}, learn)
}

// dedupeUnknownTopics removes all unknown topics except the first, if the request identifies topics
// by ID (byID). All unknown topics share one placeholder ID, so the request would otherwise contain
// duplicates.
func (v *brokerState) dedupeUnknownTopics(topics []string, byID bool) []string {
	strange := false
	return slices.DeleteFunc(topics, func(name string) bool {
		if !byID || v.topicID(name) != strangerTopic {
			return false
		}
		again := strange
		strange = true
		return again
	})
}

// partOfTopic is a topicPartition, or a type that embeds one.
type partOfTopic interface{ topicName() string }

func (a topicPartition) topicName() string { return a.topic }

// distinctTopics returns the distinct topics of the given partitions, in order of first appearance.
func distinctTopics[P partOfTopic](places []P) []string {
	var names []string
	for _, p := range places {
		names = append(names, p.topicName())
	}
	return removeDuplicates(names)
}

func filterByTopic[P partOfTopic](places []P, topic string) []P {
	return slices.DeleteFunc(slices.Clone(places), func(p P) bool { return p.topicName() != topic })
}

// partitionsOfTopic returns the partitions of one topic.
func partitionsOfTopic(places []topicPartition, topic string) []int32 {
	var all []int32
	for _, p := range filterByTopic(places, topic) {
		all = append(all, p.partition)
	}
	return all
}

// fetchPartitionSpec is a partition in a Fetch request.
type fetchPartitionSpec struct {
	topicPartition
	offset         int64
	max            int32
	current, epoch int32
}

func (g *requestGenerator) randomFetchPartitions() []fetchPartitionSpec {
	var all []fetchPartitionSpec
	for _, p := range g.randomTopicPartitions(3) {
		f := fetchPartitionSpec{topicPartition: p, offset: g.randomOffset(), max: 1 << 20, current: -1, epoch: -1}
		if g.oneInNChance(2) {
			f.offset = 0
		}
		if g.oneInNChance(6) {
			f.max = pickRandom(g, int32(0), 1, 200)
		}
		if g.oneInNChance(6) {
			f.current = pickRandom(g, int32(0), 0, 1)
		}
		if g.oneInNChance(8) {
			f.epoch = pickRandom(g, int32(0), 0, 1)
		}
		all = append(all, f)
	}
	return all
}

func buildFetchTopics(v *brokerState, version int16, parts []fetchPartitionSpec) (topics []kmsg.FetchRequestTopic) {
	for _, topic := range v.dedupeUnknownTopics(distinctTopics(parts), version >= 13) {
		t := kmsg.FetchRequestTopic{Topic: v.addTestCasePrefix(topic)}
		if version >= 13 {
			t.TopicID = v.topicID(topic)
		}
		for _, f := range filterByTopic(parts, topic) {
			p := kmsg.NewFetchRequestTopicPartition()
			p.Partition, p.FetchOffset, p.PartitionMaxBytes = f.partition, f.offset, f.max
			p.CurrentLeaderEpoch, p.LastFetchedEpoch, p.LogStartOffset = f.current, f.epoch, -1
			t.Partitions = append(t.Partitions, p)
		}
		topics = append(topics, t)
	}
	return topics
}

// fetchWait says how long a Fetch request may wait, and for how many bytes. The zero value does not wait.
type fetchWait struct{ maxWaitMillis, minBytes int32 }

// randomFetchWait returns a wait that is long enough to tell it from a slow response on a busy machine.
func (g *requestGenerator) randomFetchWait() fetchWait {
	return fetchWait{1000, pickRandom(g, int32(0), 1, 1, 150, 300, 1<<20)}
}

// occasionalFetchWait usually returns no wait, because each wait slows the run down.
func (g *requestGenerator) occasionalFetchWait() fetchWait {
	if g.oneInNChance(3) {
		return g.randomFetchWait()
	}
	return fetchWait{}
}

func (g *requestGenerator) generateFetch() {
	g.generateSessionlessFetch(g.randomFetchPartitions(), g.occasionalFetchWait())
}

// generateFetchesAcrossSegments adds fetches of a topic whose log has several segments. No other request uses that topic,
// because the cleaner would work on the old segments at a different moment on each broker.
func (g *requestGenerator) generateFetchesAcrossSegments() {
	const topic, segmentMillis = "segments", 60_000
	if g.made[topic] == 0 {
		g.made[topic] = 2
		g.generateCreateTopics(&kmsg.CreateTopicsRequest{TimeoutMillis: 10000, Topics: []kmsg.CreateTopicsRequestTopic{{
			Topic: topic, NumPartitions: 2, ReplicationFactor: 1,
			Configs: []kmsg.CreateTopicsRequestTopicConfig{{Name: "segment.ms", Value: new(strconv.Itoa(segmentMillis))}},
		}}})
	}
	places := []topicPartition{{topic, 0}, {topic, 1}}
	for range 3 { // The timestamps decide where a log rolls.
		b := batchSpec{count: 1, at: int64(len(g.steps)) * segmentMillis * 2 / 3, tag: len(g.steps) + 1}
		g.generateProduce(-1, nil, places, []batchSpec{b, b}, nil)
	}
	for range 2 {
		var parts []fetchPartitionSpec
		for _, place := range places[:1+g.IntN(2)] {
			limit := pickRandom(g, int32(1<<20), 1<<20, 100)
			parts = append(parts, fetchPartitionSpec{topicPartition: place, offset: g.Int64N(4), max: limit, current: -1, epoch: -1})
		}
		g.generateSessionlessFetch(parts, g.randomFetchWait())
	}
}

func (g *requestGenerator) generateSessionlessFetch(parts []fetchPartitionSpec, wait fetchWait) {
	isolation, bytes := int8(g.IntN(2)), pickRandom(g, int32(50<<20), 50<<20, 50<<20, 1, 0)
	g.appendRequestStep(kmsg.Fetch, func(v *brokerState, version int16) kmsg.Request {
		req := kmsg.NewPtrFetchRequest()
		req.ReplicaID, req.MaxBytes, req.IsolationLevel, req.SessionEpoch = -1, bytes, isolation, -1
		req.MaxWaitMillis, req.MinBytes = wait.maxWaitMillis, wait.minBytes
		req.Topics = buildFetchTopics(v, version, parts)
		return req
	}, nil)
	g.steps[len(g.steps)-1].Reads = true
}

// generateFetchWithSession adds a Fetch request to the test case. The request starts or continues a
// fetch session.
func (g *requestGenerator) generateFetchWithSession() {
	name := pickRandom(g, "s0", "s1")
	parts := g.randomFetchPartitions()
	begin, none, strange, off := !g.began[name] || g.oneInNChance(6), g.oneInNChance(2), g.oneInNChance(20), g.randomOffByOneError()
	g.began[name] = true
	var forget []fetchPartitionSpec
	if g.oneInNChance(4) {
		forget = g.randomFetchPartitions()
	}
	isolation, last, wait := int8(g.IntN(2)), g.oneInNChance(12), g.occasionalFetchWait()
	if isolation == 1 && !begin { // fetchesAboveLastStable could not see the offsets that only the session has.
		wait = fetchWait{}
	}
	version := max(7, g.randomAPIVersion(kmsg.Fetch))
	g.appendRequestStepAtVersion(kmsg.Fetch, version, func(v *brokerState, version int16) kmsg.Request {
		req := kmsg.NewPtrFetchRequest()
		req.ReplicaID, req.MaxBytes, req.IsolationLevel = -1, 50<<20, isolation
		req.MaxWaitMillis, req.MinBytes = wait.maxWaitMillis, wait.minBytes
		s := v.sessions[name]
		req.SessionID, req.SessionEpoch = s.id, s.epoch
		switch {
		case begin:
			req.SessionID, req.SessionEpoch = 0, 0
		case last:
			req.SessionEpoch = -1
		case strange:
			req.SessionID = strangerSession
		default:
			req.SessionEpoch += off
		}
		if begin || !none {
			req.Topics = buildFetchTopics(v, version, parts)
		}
		if !begin {
			for _, t := range buildFetchTopics(v, version, forget) {
				f := kmsg.FetchRequestForgottenTopic{Topic: t.Topic, TopicID: t.TopicID}
				for _, p := range t.Partitions {
					f.Partitions = append(f.Partitions, p.Partition)
				}
				req.ForgottenTopics = append(req.ForgottenTopics, f)
			}
		}
		return req
	}, func(v *brokerState, resp kmsg.Response) {
		r := resp.(*kmsg.FetchResponse)
		if r.ErrorCode != 0 {
			return
		}
		switch s := v.sessions[name]; {
		case r.SessionID != 0 && r.SessionID != s.id:
			v.sessions[name] = fetchSessionState{r.SessionID, 1}
		case r.SessionID != 0 && off == 0:
			v.sessions[name] = fetchSessionState{s.id, s.epoch + 1}
		}
	})
}

func (g *requestGenerator) generateListOffsets() {
	type asked struct {
		topicPartition
		when    int64
		literal bool
		epoch   int32
	}
	var parts []asked
	for _, p := range g.randomTopicPartitions(3) {
		a := asked{topicPartition: p, when: g.Int64N(1100), epoch: -1}
		if !g.oneInNChance(3) {
			a.when, a.literal = pickRandom(g, int64(-1), -2, -3, -1, -2, -4, -5), true
		}
		if g.oneInNChance(20) {
			a.when, a.literal = pickRandom(g, int64(-6), -7, -100, 0), true
		}
		if g.oneInNChance(6) {
			a.epoch = pickRandom(g, int32(0), 1)
		}
		parts = append(parts, a)
	}
	isolation := int8(g.IntN(2))
	g.appendRequestStep(kmsg.ListOffsets, func(v *brokerState, _ int16) kmsg.Request {
		req := &kmsg.ListOffsetsRequest{ReplicaID: -1, IsolationLevel: isolation, TimeoutMillis: 5000}
		for _, topic := range distinctTopics(parts) {
			t := kmsg.ListOffsetsRequestTopic{Topic: v.addTestCasePrefix(topic)}
			for _, a := range filterByTopic(parts, topic) {
				p := kmsg.NewListOffsetsRequestTopicPartition()
				p.Partition, p.Timestamp, p.CurrentLeaderEpoch = a.partition, a.when, a.epoch
				if !a.literal {
					p.Timestamp += v.base
				}
				t.Partitions = append(t.Partitions, p)
			}
			req.Topics = append(req.Topics, t)
		}
		return req
	}, nil)
}

func (g *requestGenerator) generateOffsetForLeaderEpoch() {
	places := g.randomTopicPartitions(3)
	epoch, current := pickRandom(g, int32(0), 0, 0, 1, -1), pickRandom(g, int32(-1), -1, 0, 1)
	g.appendRequestStep(kmsg.OffsetForLeaderEpoch, func(v *brokerState, _ int16) kmsg.Request {
		req := &kmsg.OffsetForLeaderEpochRequest{ReplicaID: -1}
		for _, topic := range distinctTopics(places) {
			t := kmsg.OffsetForLeaderEpochRequestTopic{Topic: v.addTestCasePrefix(topic)}
			for _, n := range partitionsOfTopic(places, topic) {
				p := kmsg.OffsetForLeaderEpochRequestTopicPartition{Partition: n, LeaderEpoch: epoch, CurrentLeaderEpoch: current}
				t.Partitions = append(t.Partitions, p)
			}
			req.Topics = append(req.Topics, t)
		}
		return req
	}, nil)
}

func (g *requestGenerator) generateDeleteRecords() {
	places := g.randomTopicPartitions(2)
	offset := pickRandom(g, int64(-1), 0, 1, 2, 3, 1000, -2)
	g.appendRequestStep(kmsg.DeleteRecords, func(v *brokerState, _ int16) kmsg.Request {
		req := &kmsg.DeleteRecordsRequest{TimeoutMillis: 10000}
		for _, topic := range distinctTopics(places) {
			t := kmsg.DeleteRecordsRequestTopic{Topic: v.addTestCasePrefix(topic)}
			for _, n := range partitionsOfTopic(places, topic) {
				t.Partitions = append(t.Partitions, kmsg.DeleteRecordsRequestTopicPartition{Partition: n, Offset: offset})
			}
			req.Topics = append(req.Topics, t)
		}
		return req
	}, nil)
}

func (g *requestGenerator) generateDescribeProducers() {
	names := g.randomTopics(2)
	partitions := g.randomPartitions(names[0])
	g.appendRequestStep(kmsg.DescribeProducers, func(v *brokerState, _ int16) kmsg.Request {
		req := kmsg.NewPtrDescribeProducersRequest()
		for _, n := range names {
			t := kmsg.DescribeProducersRequestTopic{Topic: v.addTestCasePrefix(n), Partitions: partitions}
			req.Topics = append(req.Topics, t)
		}
		return req
	}, nil)
}

func (g *requestGenerator) generateDescribeLogDirs() {
	names := g.randomTopics(2)
	partitions := g.randomPartitions(names[0])
	g.appendRequestStep(kmsg.DescribeLogDirs, func(v *brokerState, _ int16) kmsg.Request {
		req := kmsg.NewPtrDescribeLogDirsRequest()
		for _, n := range names {
			req.Topics = append(req.Topics, kmsg.DescribeLogDirsRequestTopic{Topic: v.addTestCasePrefix(n), Partitions: partitions})
		}
		return req
	}, nil)
}
