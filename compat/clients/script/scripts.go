package script

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"time"
)

// all lists the test scripts. The results table shows them in this order. README.md describes them.
var all = []testScript{
	{"codecs", testCompressionCodecs},
	{"headers", testRecordHeaders},
	{"order", testRecordOrder},
	{"large", testLargeRecord},
	{"group", testConsumerGroup},
	{"rebalance", func(c Client, r *TestRun) { testRebalance(c, r, "classic") }},
	{"resume", testResumeFromCommit},
	{"offsets", testOffsetLookup},
	{"idempotent", testIdempotentProducer},
	{"transactions", testTransactions},
	{"admin", testAdminOperations},
	{"kip848", func(c Client, r *TestRun) {
		r.RequireNoError(c.CheckFeatureSupport("kip848"))
		testRebalance(c, r, "consumer")
	}},
}

// sizes lists the record sizes to test, and how many records of each size to send.
var sizes = []struct{ bytes, records int }{{1, 20}, {100, 20}, {10_000, 6}, {300_000, 2}}

func makeNumberedRecords(n int, prefix string, partitions int) []Record {
	records := make([]Record, n)
	for i := range records {
		records[i] = Record{Value: fmt.Appendf(nil, "%s-%d", prefix, i), Partition: i % partitions}
	}
	return records
}

func recordValues(records []Record) []string {
	values := make([]string, len(records))
	for i, r := range records {
		values[i] = string(r.Value)
	}
	return values
}

func sortedCopy[T cmp.Ordered](list []T) []T { return slices.Sorted(slices.Values(list)) }

func recordOffsets(records []Record) []int64 {
	list := make([]int64, len(records))
	for i, r := range records {
		list[i] = r.Offset
	}
	return list
}

func consecutiveOffsets(from, end int64) []int64 {
	list := make([]int64, 0, end-from)
	for i := from; i < end; i++ {
		list = append(list, i)
	}
	return list
}

func recordsInPartition(partition int, records []Record) []Record {
	return slices.DeleteFunc(slices.Clone(records), func(r Record) bool { return r.Partition != partition })
}

func parseIntValues(r *TestRun, records []Record) []int64 {
	list := make([]int64, len(records))
	for i, record := range records {
		n, err := strconv.ParseInt(string(record.Value), 10, 64)
		r.RequireNoError(err)
		list[i] = n
	}
	return list
}

func produce(r *TestRun, c Client, topic string, records []Record, o ProducerOptions) []PartitionOffset {
	places, err := tryProduce(r, c, topic, records, o)
	r.RequireNoError(err)
	return places
}

func tryProduce(r *TestRun, c Client, topic string, records []Record, o ProducerOptions) ([]PartitionOffset, error) {
	p, err := c.NewProducer(o)
	r.RequireNoError(err)
	places, err := p.Send(topic, records)
	return places, cmp.Or(err, p.Close())
}

// pollRecords polls until it has received at least the wanted number of records.
func pollRecords(r *TestRun, c Consumer, want int, what string) []Record {
	var got []Record
	r.WaitUntil(fmt.Sprintf("%d records of %s", want, what), 40*time.Second, func() bool {
		more, err := c.Poll(200 * time.Millisecond)
		r.RequireNoError(err)
		got = append(got, more...)
		return len(got) >= want
	})
	return got
}

// readTopic reads a whole topic, waiting for at least the wanted number of records. Any additional
// records are returned too.
func readTopic(r *TestRun, c Client, topic string, want, partitions int, committed bool) []Record {
	reader, err := c.NewStandaloneConsumer(topic, partitions, committed, 0)
	r.RequireNoError(err)
	defer func() { _ = reader.Close() }()
	got := pollRecords(r, reader, want, topic)
	// One short poll is enough to detect unexpected extra records, because they were either
	// fetched already or will arrive immediately.
	more, err := reader.Poll(300 * time.Millisecond)
	r.RequireNoError(err)
	return append(got, more...)
}

func testCompressionCodecs(c Client, r *TestRun) {
	topic := r.UniqueName("codecs")
	r.RequireNoError(c.CreateTopic(topic, 1, nil))
	var sent []Record
	for n, codec := range []string{"none", "gzip", "snappy", "lz4", "zstd"} {
		if !r.CheckOptionalStep(codec, c.CheckFeatureSupport(codec)) {
			continue
		}
		var records []Record
		for _, size := range sizes {
			for i := range size.records {
				records = append(records, Record{Value: generatePayload(n*1000+i, size.bytes)})
			}
		}
		r.SetWaitReason(fmt.Sprintf("the acknowledgement of %d records in %s", len(records), codec))
		places := produce(r, c, topic, records, ProducerOptions{Codec: codec})
		if c.CheckFeatureSupport("places") == nil {
			for i, p := range places {
				r.RequireEqual("offset of a record in "+codec, p.Offset, int64(len(sent)+i))
			}
		}
		sent = append(sent, records...)
	}
	got := readTopic(r, c, topic, len(sent), 1, false)
	r.RequireEqual("offsets", recordOffsets(got), consecutiveOffsets(0, int64(len(sent))))
	for i, record := range got {
		r.RequireEqual(fmt.Sprintf("value at offset %d", i), record.Value, sent[i].Value)
	}
}

func testRecordHeaders(c Client, r *TestRun) {
	topic := r.UniqueName("headers")
	r.RequireNoError(c.CreateTopic(topic, 1, nil))
	every := []byte(nil)
	for b := range 256 {
		every = append(every, byte(b))
	}
	b := func(s string) []byte { return []byte(s) }
	records := []Record{
		{Value: b("v"), Key: b("k"), Headers: []Header{{"a", b("1")}, {"b", b("2")}, {"a", b("3")}}},
		{Key: b("tombstone")},
		{Value: b("no key")},
		{Value: b(""), Key: b("")},
		{Value: every, Key: every, Headers: []Header{{"ключ", b("utf-8")}}},
		{Value: b("v"), Key: b("k"), Headers: []Header{{"empty", b("")}}},
	}
	if r.CheckOptionalStep("headers of any byte", c.CheckFeatureSupport("binary headers")) {
		records = append(records, Record{Value: b("v"), Headers: []Header{{"bytes", every}}})
	}
	if r.CheckOptionalStep("headers whose value is null", c.CheckFeatureSupport("null headers")) {
		records = append(records, Record{Value: b("v"), Key: b("k"), Headers: []Header{{"null", nil}}})
	}
	stamps := r.CheckOptionalStep("timestamps", c.CheckFeatureSupport("timestamps"))
	for i := range records {
		if stamps {
			records[i].Timestamp = 1_700_000_000_000 + int64(i)
		}
	}
	nulls := r.CheckOptionalStep("null apart from empty", c.CheckFeatureSupport("nulls"))
	r.SetWaitReason("the acknowledgements")
	produce(r, c, topic, records, ProducerOptions{})
	got := readTopic(r, c, topic, len(records), 1, false)
	r.RequireEqual("records", len(got), len(records))
	for i, want := range records {
		at := fmt.Sprintf(" at offset %d", i)
		r.RequireEqual("value"+at, string(got[i].Value), string(want.Value))
		r.RequireEqual("key"+at, string(got[i].Key), string(want.Key))
		if nulls {
			r.RequireEqual("value is null"+at, got[i].Value == nil, want.Value == nil)
			r.RequireEqual("key is null"+at, got[i].Key == nil, want.Key == nil)
		}
		r.RequireEqual("number of headers"+at, len(got[i].Headers), len(want.Headers))
		for j, h := range want.Headers {
			r.RequireEqual("header"+at, got[i].Headers[j].Key+"="+string(got[i].Headers[j].Value), h.Key+"="+string(h.Value))
			if nulls {
				r.RequireEqual("null header"+at, got[i].Headers[j].Value == nil, h.Value == nil)
			}
		}
		if stamps {
			r.RequireEqual("timestamp"+at, got[i].Timestamp, want.Timestamp)
		}
	}
}

func testRecordOrder(c Client, r *TestRun) {
	topic := r.UniqueName("order")
	r.RequireNoError(c.CreateTopic(topic, 3, nil))
	records := make([]Record, 3000)
	for i := range records {
		records[i] = Record{Value: fmt.Append(nil, i), Key: fmt.Appendf(nil, "key-%d", i%60), Partition: Any}
	}
	r.SetWaitReason("3000 acknowledgements")
	places := produce(r, c, topic, records, ProducerOptions{})
	got := readTopic(r, c, topic, 3000, 3, false)
	r.RequireEqual("records", len(got), 3000)
	if c.CheckFeatureSupport("places") == nil {
		at := map[PartitionOffset]string{}
		for _, record := range got {
			at[PartitionOffset{record.Partition, record.Offset}] = string(record.Value)
		}
		for i, p := range places {
			r.RequireEqual(fmt.Sprintf("the record at %v", p), at[p], string(records[i].Value))
		}
	}
	home := map[string]int{}
	for _, record := range got {
		if _, ok := home[string(record.Key)]; !ok {
			home[string(record.Key)] = record.Partition
		}
		r.RequireEqual(fmt.Sprintf("the partition of %s", record.Key), record.Partition, home[string(record.Key)])
	}
	r.RequireEqual("keys", len(home), 60)
	for p := range 3 {
		mine := recordsInPartition(p, got)
		r.RequireEqual("a partition without a record", len(mine) == 0, false)
		r.RequireEqual(fmt.Sprintf("offsets in partition %d", p), recordOffsets(mine), consecutiveOffsets(0, int64(len(mine))))
		r.RequireEqual(fmt.Sprintf("order in partition %d", p), parseIntValues(r, mine), sortedCopy(parseIntValues(r, mine)))
	}
}

func testLargeRecord(c Client, r *TestRun) {
	topic := r.UniqueName("large")
	r.RequireNoError(c.CreateTopic(topic, 1, map[string]string{"max.message.bytes": strconv.Itoa(4 << 20)}))
	big := Record{Value: generatePayload(7, 3<<20)}
	r.SetWaitReason("the acknowledgement of 3 MiB")
	produce(r, c, topic, []Record{big}, ProducerOptions{MaxBytes: 10 << 20})
	r.SetWaitReason("the refusal of 5 MiB")
	_, err := tryProduce(r, c, topic, []Record{{Value: generatePayload(9, 5<<20)}}, ProducerOptions{MaxBytes: 10 << 20})
	refused := "accepted"
	if err != nil {
		refused = c.ErrorName(err)
	}
	r.RequireEqual("what became of 5 MiB", refused, "MESSAGE_TOO_LARGE")
	produce(r, c, topic, []Record{{Value: []byte("after")}}, ProducerOptions{})
	got := readTopic(r, c, topic, 2, 1, false)
	r.RequireEqual("records", len(got), 2)
	r.RequireEqual("3 MiB", got[0].Value, big.Value)
	r.RequireEqual("the record after", string(got[1].Value), "after")
}

func collectRecordsFromMembers(r *TestRun, members []*groupMember) (records []Record) {
	for _, m := range members {
		records = append(records, m.consumedRecords(r)...)
	}
	return records
}

// awaitBalancedAssignment waits until every partition is assigned to exactly one member and every member
// has at least one partition.
func awaitBalancedAssignment(r *TestRun, members []*groupMember, partitions []string) {
	r.WaitUntil(fmt.Sprintf("%d members that share %d partitions", len(members), len(partitions)), 40*time.Second, func() bool {
		_ = collectRecordsFromMembers(r, members)
		var held []string
		for _, m := range members {
			if len(m.ownedPartitions()) == 0 {
				return false
			}
			held = append(held, m.ownedPartitions()...)
		}
		return slices.Equal(sortedCopy(held), sortedCopy(partitions))
	})
}

func awaitRecords(r *TestRun, members []*groupMember, want int) {
	r.WaitUntil(fmt.Sprintf("%d records in %d members", want, len(members)), 20*time.Second, func() bool {
		return len(collectRecordsFromMembers(r, members)) >= want
	})
}

func testConsumerGroup(c Client, r *TestRun) {
	topics := []string{r.UniqueName("group-a"), r.UniqueName("group-b")}
	var every, want []string
	for _, t := range topics {
		r.RequireNoError(c.CreateTopic(t, 2, nil))
		every = append(every, t+"/0", t+"/1")
		want = append(want, recordValues(makeNumberedRecords(1000, t, 2))...)
	}
	pair := []*groupMember{joinGroup(r, c, r.UniqueName("pair"), topics, "classic"), joinGroup(r, c, r.UniqueName("pair"), topics, "classic")}
	alone := []*groupMember{joinGroup(r, c, r.UniqueName("alone"), topics, "classic")}
	awaitBalancedAssignment(r, pair, every)
	awaitBalancedAssignment(r, alone, every)
	for _, t := range topics {
		produce(r, c, t, makeNumberedRecords(1000, t, 2), ProducerOptions{})
	}
	awaitRecords(r, pair, 2000)
	awaitRecords(r, alone, 2000)
	for _, m := range append(pair, alone...) {
		m.leave(r)
	}
	r.RequireEqual("what the pair read", sortedCopy(recordValues(collectRecordsFromMembers(r, pair))), sortedCopy(want))
	r.RequireEqual("what the other read", sortedCopy(recordValues(collectRecordsFromMembers(r, alone))), sortedCopy(want))
	for _, g := range []string{"pair", "alone"} {
		for _, t := range topics {
			for p := range 2 {
				at, err := c.CommittedOffset(r.UniqueName(g), t, p)
				r.RequireNoError(err)
				r.RequireEqual("committed by "+g, at, int64(500))
			}
		}
	}
}

func testRebalance(c Client, r *TestRun, protocol string) {
	topic, name := r.UniqueName("moving"), r.UniqueName(protocol)
	r.RequireNoError(c.CreateTopic(topic, 4, nil))
	every := []string{topic + "/0", topic + "/1", topic + "/2", topic + "/3"}

	first := joinGroup(r, c, name, []string{topic}, protocol)
	awaitBalancedAssignment(r, []*groupMember{first}, every)
	produce(r, c, topic, makeNumberedRecords(200, "one", 4), ProducerOptions{})
	awaitRecords(r, []*groupMember{first}, 200)

	second := joinGroup(r, c, name, []string{topic}, protocol)
	both := []*groupMember{first, second}
	awaitBalancedAssignment(r, both, every)
	r.RequireEqual("partitions of the first", len(first.ownedPartitions()), 2)
	produce(r, c, topic, makeNumberedRecords(200, "two", 4), ProducerOptions{})
	awaitRecords(r, both, 400)
	r.RequireEqual("records of the second", len(second.consumedRecords(r)), 100)

	first.leave(r)
	awaitBalancedAssignment(r, []*groupMember{second}, every)
	produce(r, c, topic, makeNumberedRecords(200, "three", 4), ProducerOptions{})
	awaitRecords(r, both, 600)
	second.leave(r)

	var want []string
	for _, w := range []string{"one", "two", "three"} {
		want = append(want, recordValues(makeNumberedRecords(200, w, 4))...)
	}
	r.RequireEqual("what was read", sortedCopy(recordValues(collectRecordsFromMembers(r, both))), sortedCopy(want))
	for p := range 4 {
		for _, m := range both {
			mine := recordOffsets(recordsInPartition(p, m.consumedRecords(r)))
			r.RequireEqual(fmt.Sprintf("order in partition %d", p), mine, sortedCopy(mine))
		}
		at, err := c.CommittedOffset(name, topic, p)
		r.RequireNoError(err)
		r.RequireEqual(fmt.Sprintf("committed in partition %d", p), at, int64(150))
	}
}

func testResumeFromCommit(c Client, r *TestRun) {
	topic, name := r.UniqueName("resume"), r.UniqueName("resume")
	r.RequireNoError(c.CreateTopic(topic, 1, nil))
	produce(r, c, topic, makeNumberedRecords(100, "r", 1), ProducerOptions{})
	part := func(want int, commit int64) []Record {
		m, err := c.NewGroupConsumer(name, []string{topic}, "classic")
		r.RequireNoError(err)
		got := pollRecords(r, m, want, topic)
		r.RequireNoError(m.CommitOffset(topic, 0, commit))
		r.RequireNoError(m.Close())
		at, err := c.CommittedOffset(name, topic, 0)
		r.RequireNoError(err)
		r.RequireEqual("committed", at, commit)
		return got
	}
	r.RequireEqual("first offset", part(37, 37)[0].Offset, int64(0))
	r.RequireEqual("what came after", recordValues(part(63, 100)), recordValues(makeNumberedRecords(100, "r", 1)[37:]))
}

func testOffsetLookup(c Client, r *TestRun) {
	topic := r.UniqueName("offsets")
	r.RequireNoError(c.CreateTopic(topic, 1, nil))
	const start = 1_700_000_000_000
	records := makeNumberedRecords(20, "o", 1)
	times := r.CheckOptionalStep("timestamps", c.CheckFeatureSupport("timestamps"))
	for i := range records {
		if times {
			records[i].Timestamp = start + int64(i)*1000
		}
	}
	produce(r, c, topic, records, ProducerOptions{})
	begin, end, err := c.StartAndEndOffsets(topic, 0)
	r.RequireNoError(err)
	r.RequireEqual("beginning and end", []int64{begin, end}, []int64{0, 20})
	if times {
		for _, ask := range []struct {
			what     string
			ms, want int64
		}{{"between", start + 5500, 6}, {"exactly", start + 5000, 5}, {"after all", start + 50_000, -1}} {
			at, err := c.OffsetForTime(topic, 0, ask.ms)
			r.RequireNoError(err)
			r.RequireEqual("offset for a time "+ask.what, at, ask.want)
		}
	}
	reader, err := c.NewStandaloneConsumer(topic, 1, false, 12)
	r.RequireNoError(err)
	got := pollRecords(r, reader, 8, topic+" from offset 12")
	r.RequireNoError(reader.Close())
	r.RequireEqual("records from offset 12", recordValues(got), recordValues(records[12:]))
}

func testIdempotentProducer(c Client, r *TestRun) {
	r.RequireNoError(c.CheckFeatureSupport("idempotent"))
	topic := r.UniqueName("idempotent")
	r.RequireNoError(c.CreateTopic(topic, 2, nil))
	p, err := c.NewProducer(ProducerOptions{Idempotent: true})
	r.RequireNoError(err)
	r.SetWaitReason("5000 acknowledgements")
	for n := range 10 {
		records := make([]Record, 500)
		for i := range records {
			records[i] = Record{Value: fmt.Append(nil, n*500+i), Partition: i % 2}
		}
		_, err := p.Send(topic, records)
		r.RequireNoError(err)
	}
	r.RequireNoError(p.Close())
	got := readTopic(r, c, topic, 5000, 2, false)
	r.RequireEqual("records", len(got), 5000)
	for partition := range 2 {
		want := make([]int64, 2500)
		for i := range want {
			want[i] = int64(2*i + partition)
		}
		r.RequireEqual(fmt.Sprintf("partition %d", partition), parseIntValues(r, recordsInPartition(partition, got)), want)
	}
}

func testAdminOperations(c Client, r *TestRun) {
	r.RequireNoError(c.CheckFeatureSupport("admin"))
	topic, name := r.UniqueName("admin"), r.UniqueName("admin")
	r.RequireNoError(c.CreateTopic(topic, 2, map[string]string{"retention.ms": "86400001"}))
	partitions := func(want int) func() bool {
		return func() bool { n, err := c.PartitionCount(topic); return err == nil && n == want }
	}
	r.WaitUntil("two partitions", 10*time.Second, partitions(2))
	exists := func() bool { list, err := c.Topics(); r.RequireNoError(err); return slices.Contains(list, topic) }
	r.RequireEqual("a topic of that name", exists(), true)
	again := "created"
	if err := c.CreateTopic(topic, 2, nil); err != nil {
		again = c.ErrorName(err)
	}
	r.RequireEqual("a second topic of that name", again, "TOPIC_ALREADY_EXISTS")
	retention := func() string { v, err := c.TopicConfig(topic, "retention.ms"); r.RequireNoError(err); return v }
	r.RequireEqual("retention.ms", retention(), "86400001")
	r.RequireNoError(c.AlterConfig(topic, "retention.ms", "86400002"))
	r.WaitUntil("the new retention.ms", 10*time.Second, func() bool { return retention() == "86400002" })
	r.RequireNoError(c.AddPartitions(topic, 4))
	r.WaitUntil("four partitions", 10*time.Second, partitions(4))

	produce(r, c, topic, makeNumberedRecords(10, "a", 1), ProducerOptions{})
	left := consecutiveOffsets(0, 10)
	if r.CheckOptionalStep("delete records", c.DeleteRecords(topic, 0, 4)) {
		left = left[4:]
		begin, end, err := c.StartAndEndOffsets(topic, 0)
		r.RequireNoError(err)
		r.RequireEqual("beginning and end after the deletion", []int64{begin, end}, []int64{4, 10})
	}
	m := joinGroup(r, c, name, []string{topic}, "classic")
	awaitRecords(r, []*groupMember{m}, len(left))
	m.leave(r)
	r.RequireEqual("records that are left", recordOffsets(m.consumedRecords(r)), left)
	listed := func() bool { list, err := c.Groups(); r.RequireNoError(err); return slices.Contains(list, name) }
	r.RequireEqual("the group in the list", listed(), true)
	if r.CheckOptionalStep("delete groups", c.CheckFeatureSupport("delete groups")) {
		r.RequireNoError(c.DeleteGroup(name))
		r.RequireEqual("the group in the list after its deletion", listed(), false)
	}
	r.RequireNoError(c.DeleteTopic(topic))
	r.WaitUntil("the topic to be gone", 10*time.Second, func() bool { return !exists() })
}
