// Package compare compares the replicas of partitions with each other. It sends only the requests of a consumer,
// which may read from followers (KIP-392), so it works on any Kafka cluster.
//
// read.go reads the replicas of a partition side by side. compare.go decides which differences count. mirror.go compares a
// mirror with its source in the same way. deletions.go has the rules for tombstones and markers.
package compare

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"maps"
	"math"
	"slices"

	"github.com/moldau-broker/moldau/protocol/batch"
)

// Finding is a difference between the replicas of a partition, or a part of one that was not compared.
type Finding struct {
	Topic     string
	Partition int32
	Brokers   []int32 // The replicas that Text is about.
	From, To  int64   // The offsets [From, To).
	Text      string
	Unchecked bool // The records could not be read. They may be the same.
}

const (
	maxFindings    = 100 // For each partition.
	maxRecordBytes = 128 << 20

	textChecksum  = "the checksum is wrong"
	textDiffers   = "the records differ from those of the other replicas"
	textLacks     = "the records are missing, but other replicas have them"
	textLacksKey  = "the newest value of a key is missing, but most replicas have it"
	textKeepsKey  = "a deleted key or an aborted record is still there, but most replicas have removed it"
	textTombstone = "a tombstone is missing, and an earlier value of its key is still there"
	textMarker    = "a marker is missing, and records of its transaction are still there"
	textSplitKey  = "half of the replicas have a record: either they keep a deleted key or an aborted record, or the others have lost it"
)

// version is one replica's batch at an offset. The batch is nil if none begins there.
type version struct {
	broker int32
	batch  batch.Batch
}

// comparison compares the replicas of one partition, batch by batch. It does no I/O.
//
// Compaction runs on each replica at its own time. So a compacted replica may lack a record if a later committed one has the same
// key, if its transaction was aborted, or if it is a tombstone or a marker with nothing left before it. Only the end of the log shows that.
type comparison struct {
	compacted bool
	findings  []Finding
	// lacking has, by the hash of the key, the records that some replicas lack and that no later record has replaced yet.
	lacking map[keyHash][]Finding
	keys    keyRange // The keys that this pass checks.
	// oldEnd is the offset after the last message in format v0 or v1. Compaction can change the first and last offset of such a message.
	oldEnd int64
	// undecided has, by producer id, the records of open transactions whose key is in lacking.
	undecided map[int64][]keyAt
	// open has each replica's producers with an open transaction.
	open       map[writer]bool
	mirrorTxns openTxns
}

type keyHash [16]byte

type keyAt struct {
	key    keyHash
	offset int64
}

func newComparison(compacted bool) *comparison {
	return &comparison{
		compacted: compacted, lacking: map[keyHash][]Finding{}, undecided: map[int64][]keyAt{}, open: map[writer]bool{},
		keys: allKeys(math.MaxInt), mirrorTxns: openTxns{first: map[int64]int64{}},
	}
}

// report adds a finding, or extends an earlier one that ends where it begins.
func (c *comparison) report(f Finding) {
	for i, old := range c.findings {
		if old.Text == f.Text && slices.Equal(old.Brokers, f.Brokers) && (old.To == f.From || len(c.findings) >= maxFindings) {
			c.findings[i].To = max(old.To, f.To)
			return
		}
	}
	c.findings = append(c.findings, f)
}

// compare compares the batches that the replicas have at one offset. At least one batch must not be nil.
func (c *comparison) compare(versions []version) {
	var intact []version
	var without []int32
	for _, v := range versions {
		switch {
		case v.batch == nil:
			without = append(without, v.broker)
		case v.batch.CheckCRC() != nil:
			c.report(Finding{Brokers: []int32{v.broker}, From: v.batch.BaseOffset(), To: v.batch.BaseOffset() + 1, Text: textChecksum})
		default:
			intact = append(intact, v)
		}
	}
	if len(intact) == 0 {
		return
	}
	first := intact[0].batch
	odd := minority(intact, func(a, b version) bool { return bytes.Equal(a.batch, b.batch) })
	if c.compacted {
		if c.checkMarkers(intact, without); len(odd) > 0 {
			odd = minority(intact, func(a, b version) bool { return c.haveSameOrigin(a.batch, b.batch) })
		}
		if len(odd) == 0 {
			c.compareRecords(intact, without)
		}
	} else if len(without) > 0 {
		c.report(Finding{Brokers: without, From: first.BaseOffset(), To: first.NextOffset(), Text: textLacks})
	}
	if len(odd) > 0 {
		c.report(Finding{Brokers: odd, From: first.BaseOffset(), To: first.NextOffset(), Text: textDiffers})
	}
}

// minority returns the brokers whose version differs from the majority's, or all brokers if there is no majority.
func minority[V interface{ brokerID() int32 }](versions []V, same func(a, b V) bool) (brokers []int32) {
	for _, v := range versions {
		votes := 0
		for _, o := range versions {
			if o.brokerID() == v.brokerID() || same(v, o) {
				votes++
			}
		}
		if 2*votes <= len(versions) {
			brokers = append(brokers, v.brokerID())
		}
	}
	return brokers
}

func (v version) brokerID() int32 { return v.broker }

// haveSameOrigin compares the fields of a batch that compaction keeps.
func (c *comparison) haveSameOrigin(a, b batch.Batch) bool {
	return (a.LastOffset() == b.LastOffset() || a.BaseOffset() < c.oldEnd) && a.LeaderEpoch() == b.LeaderEpoch() && a.ProducerID() == b.ProducerID() &&
		a.ProducerEpoch() == b.ProducerEpoch() && a.BaseSequence() == b.BaseSequence() &&
		a.IsTransactional() == b.IsTransactional() && a.IsControl() == b.IsControl()
}

// record is one replica's copy of a record, with hashes in place of its bytes.
type record struct {
	broker       int32
	key, content keyHash
	mayVanish    bool // It is a tombstone or a marker, or has no key.
	isTombstone  bool
}

func (r record) brokerID() int32 { return r.broker }

// compareRecords compares batches of a compacted log record by record. Their headers must agree; see haveSameOrigin.
func (c *comparison) compareRecords(versions []version, without []int32) {
	b := versions[0].batch
	allEqual := len(without) == 0 && !slices.ContainsFunc(versions, func(v version) bool { return !bytes.Equal(v.batch, b) })
	if allEqual && len(c.lacking) == 0 {
		return
	}
	if allEqual {
		versions = versions[:1]
	}
	records := c.readRecords(versions)
	for _, offset := range slices.Sorted(maps.Keys(records)) {
		copies := records[offset]
		r := copies[0]
		if odd := minority(copies, func(a, b record) bool { return a.content == b.content }); len(odd) > 0 {
			c.report(Finding{Brokers: odd, From: offset, To: offset + 1, Text: textDiffers})
		}
		if b.IsControl() || !c.keys.has(r.key) {
			continue
		}
		if !b.IsTransactional() { // A transactional record replaces earlier ones only at its commit.
			delete(c.lacking, r.key)
		}
		lack := slices.Clone(without)
		for _, v := range versions {
			if !slices.ContainsFunc(copies, func(r record) bool { return r.broker == v.broker }) {
				lack = append(lack, v.broker)
			}
		}
		if len(lack) > 0 && !r.mayVanish {
			c.lacking[r.key] = append(c.lacking[r.key], blameMinority(versions, lack, offset))
		} else if len(lack) > 0 && r.isTombstone { // checkTombstones decides later whether this matters.
			c.lacking[r.key] = append(c.lacking[r.key], Finding{Brokers: lack, From: offset, To: offset + 1, Text: textTombstone})
		}
		if b.IsTransactional() && len(c.lacking[r.key]) > 0 {
			c.undecided[b.ProducerID()] = append(c.undecided[b.ProducerID()], keyAt{r.key, offset})
		}
	}
	if c.narrowKeys(); b.IsControl() {
		isCommit := slices.ContainsFunc(versions, func(v version) bool { return v.batch.IsCommitMarker() })
		c.endTransaction(b.ProducerID(), func(lacking, written int64) bool {
			return isCommit && lacking < written || !isCommit && lacking == written
		})
	}
}

// blameMinority returns the finding for a record that the brokers in lack do not have. It names the smaller group of replicas.
func blameMinority(versions []version, lack []int32, offset int64) Finding {
	f := Finding{From: offset, To: offset + 1}
	var have []int32
	for _, v := range versions {
		if !slices.Contains(lack, v.broker) {
			have = append(have, v.broker)
		}
	}
	switch {
	case len(lack) < len(have):
		f.Brokers, f.Text = lack, textLacksKey
	case len(lack) > len(have):
		f.Brokers, f.Text = have, textKeepsKey
	default:
		f.Brokers, f.Text = slices.Concat(have, lack), textSplitKey
	}
	slices.Sort(f.Brokers)
	return f
}

func (c *comparison) readRecords(versions []version) map[int64][]record {
	records := map[int64][]record{}
	for _, v := range versions {
		it := v.batch.Records(maxRecordBytes)
		for it.Next() {
			r := it.Record()
			parts := [][]byte{binary.BigEndian.AppendUint64(nil, uint64(it.Timestamp())), r.Key, r.Value}
			for _, h := range r.Headers {
				parts = append(parts, h.Key, h.Value)
			}
			records[it.Offset()] = append(records[it.Offset()], record{
				broker: v.broker, key: hashOf(r.Key), content: hashOf(parts...),
				mayVanish: r.Key == nil || r.Value == nil, isTombstone: r.Key != nil && r.Value == nil,
			})
		}
		if err := it.Err(); err != nil {
			c.report(Finding{Brokers: []int32{v.broker}, From: v.batch.BaseOffset(), To: v.batch.NextOffset(), Text: err.Error(), Unchecked: true})
		}
		it.Close()
	}
	return records
}

func hashOf(parts ...[]byte) keyHash {
	h := sha256.New()
	for _, p := range parts {
		size := uint64(len(p)) + 1
		if p == nil {
			size = 0
		}
		h.Write(binary.AppendUvarint(nil, size))
		h.Write(p)
	}
	return keyHash(h.Sum(nil))
}

// endTransaction drops the missing records that the end of a transaction explains: a commit replaces earlier records of its keys,
// and an abort removes its own. explains gets the offset of the missing record, and that of the transaction's record.
func (c *comparison) endTransaction(producer int64, explains func(lacking, written int64) bool) {
	for _, k := range c.undecided[producer] {
		if c.lacking[k.key] = slices.DeleteFunc(c.lacking[k.key], func(f Finding) bool { return explains(f.From, k.offset) }); len(c.lacking[k.key]) == 0 {
			delete(c.lacking, k.key)
		}
	}
	delete(c.undecided, producer)
}

func (c *comparison) countLacking() (n int) {
	for _, findings := range c.lacking {
		n += len(findings)
	}
	return n
}

// finish returns the findings. It ignores missing records from the offset end on, because later records may have replaced them.
func (c *comparison) finish(end int64) []Finding {
	// If a replica could not be read, it may have the marker of an open transaction, so do not report the records that this would explain.
	unread := slices.ContainsFunc(c.findings, func(f Finding) bool { return f.Unchecked })
	for producer := range c.undecided {
		c.endTransaction(producer, func(lacking, written int64) bool { return unread && lacking <= written })
	}
	for _, f := range slices.SortedFunc(slices.Values(slices.Concat(slices.Collect(maps.Values(c.lacking))...)), byOffset) {
		if f.From < end && f.Text != textTombstone {
			c.report(f)
		}
	}
	slices.SortStableFunc(c.findings, byOffset)
	return c.findings
}

func byOffset(a, b Finding) int { return cmp.Compare(a.From, b.From) }
