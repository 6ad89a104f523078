package tablestest

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/moldau-broker/moldau/internal/checkedread"
	"github.com/moldau-broker/moldau/internal/checkedread/position"
	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/client/serde"
	"github.com/moldau-broker/moldau/internal/objectstore"
	"github.com/moldau-broker/moldau/internal/rows/columns"
	"github.com/moldau-broker/moldau/internal/schema"
	"github.com/moldau-broker/moldau/internal/schemaid"
	"github.com/moldau-broker/moldau/plugin/tables/keeper"
	"github.com/moldau-broker/moldau/plugin/tables/plan"
	"github.com/moldau-broker/moldau/protocol/batch"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

var errFault = errors.New("a simulated fault")

// A generation is a cluster, or a cut of it.
type generation struct {
	number int32
	cutAt  int64

	heads      plan.Heads // It is replaced at each change.
	history    []plan.Heads
	journalEnd int
	logs       [partitions]*simLog
	// overruled has the logs as the last unclean election has found them. Their replicas may come back.
	overruled [partitions]*simLog
	// leads has the logs that a broker believes to lead. One that is not in logs is frozen.
	leads   [brokers][partitions]*simLog
	running [brokers][]*actor

	skew                              [brokers]int64
	storeDownUntil, registryDownUntil int64
}

// A simBatch has its records for the checks. Markers and aborted batches have none.
type simBatch struct {
	client.FetchedBatch
	records []*columns.Record
	aborted []*columns.Record // They count if the transaction loses its marker, and is then committed.
	other   *simBatch         // With the other outcome. The checks compare addresses, so each outcome has only one.

	replaces *simBatch   // See simcompact_test.go.
	lackedAt []*simBatch // The last batch of each log that has answered without this one.
}

// A lineage is all batches that a partition has had between two losses, also those that it has deleted.
type lineage struct {
	batches []*simBatch
	start   int64
}

// simLog is a partition as a leader has it.
type simLog struct {
	lineage *lineage
	count   int // Of the lineage's batches.
	cleaned int // So many have removed the batches that they replace.
	start   int64
	epoch   int32

	truncations metadata.Truncations

	// The high watermark is behind lowCount batches until lowUntil, as after a restart with too few replicas.
	lowCount int
	lowUntil int64
}

func (l *simLog) batches() []*simBatch { return l.lineage.batches[:l.count] }

func (l *simLog) end() int64 {
	if l.count == 0 {
		return 0
	}
	return l.batches()[l.count-1].NextOffset()
}

// branch gives a log a lineage of its own.
func (s *sim) branch(p int, l *simLog) {
	l.lineage = &lineage{slices.Clone(l.batches()), l.start}
	s.lineages[p] = append(s.lineages[p], l.lineage)
}

// elect makes a broker the leader, which lacks some batches. The old leader may go on for a while without knowing.
func (s *sim) elect(g *generation, p int, broker int32, lost int) {
	l := *g.logs[p]
	if l.epoch++; lost > 0 {
		if old := g.overruled[p]; old != nil && s.sometimes(2, "a return of an overruled replica") {
			l.lineage, l.count, l.start = old.lineage, old.count, old.start
		} else {
			l.count = max(l.count-lost, 0)
			if l.start = min(l.start, l.end()); s.isCompacted && s.sometimes(2, "a replica that has missed a deletion") {
				l.start = s.random.Int64N(l.start + 1)
			}
		}
		g.overruled[p] = g.logs[p]
		s.branch(p, &l)
		l.noteTruncation()
		s.replaceLostMarker(&l)
	} else if s.sometimes(4, "a truncation that takes nothing") {
		l.noteTruncation()
	}
	if s.isCompacted {
		s.drawProgress(&l)
	}
	s.leaders[leadership{p, l.epoch}] = &l
	for b := range g.leads {
		if old := g.leads[b][p]; old == g.logs[p] && s.random.IntN(2) == 0 {
			g.leads[b][p] = nil
		} else if old == g.logs[p] {
			s.later(func() {
				if g.leads[b][p] == old {
					g.leads[b][p] = nil
				}
			})
		}
	}
	g.logs[p], g.leads[broker][p] = &l, &l
}

// noteTruncation does what a leader does that may lack committed records.
func (l *simLog) noteTruncation() {
	t := metadata.Truncation{Epoch: l.epoch, LastEpoch: -1, End: l.end(), FirstOpen: l.end()}
	if l.count > 0 {
		last := l.batches()[l.count-1]
		if t.LastEpoch = last.LeaderEpoch(); last.IsTransactional() && !last.IsControl() {
			t.FirstOpen = last.BaseOffset()
		}
	}
	l.truncations = l.truncations.With(t)
}

// replaceLostMarker ends a transaction that is open at the end of a log, maybe in the other way. For the checks, its
// batch is then another one.
func (s *sim) replaceLostMarker(l *simLog) {
	if l.count == 0 {
		return
	}
	b := l.batches()[l.count-1]
	if !b.IsTransactional() || b.IsControl() {
		return
	}
	if s.sometimes(2, "another outcome of a transaction") {
		if b.other == nil {
			b.other = &simBatch{Batch: b.Batch, IsAborted: !b.IsAborted, records: b.aborted, aborted: b.records, other: b}
		}
		b = b.other
		l.lineage.batches[l.count-1] = b
	}
	s.addMarker(l, b)
}

func (l *simLog) add(b *simBatch) { l.lineage.batches, l.count = append(l.batches(), b), l.count+1 }

func (s *sim) addMarker(l *simLog, of *simBatch) {
	fields := batch.DefaultHeaderFields(l.end(), l.epoch)
	fields.ProducerID, fields.ProducerEpoch = of.ProducerID(), of.ProducerEpoch()
	l.add(&simBatch{Batch: batch.NewEndTxnMarker(fields, !of.IsAborted, 0, s.now)})
}

// copyOf takes a cut.
func (s *sim) copyOf(g *generation) *generation {
	cut := &generation{heads: g.heads, cutAt: s.now}
	for p, l := range g.logs {
		cut.logs[p] = new(*l)
		s.branch(p, cut.logs[p])
	}
	return cut
}

// simSchemas have a field in common, and one each of their own. The registry has no others.
var simSchemas = sync.OnceValue(func() map[int32]*schema.Schema {
	all := map[int32]*schema.Schema{}
	for id := range int32(4) {
		text := fmt.Sprintf(`{"type":"record","name":"r","fields":[{"name":"f%d","type":"long"},{"name":"n","type":"long"}]}`, id)
		s, err := schema.ParseStored(schema.Source{Type: schema.Avro, Text: text}, nil)
		if all[id+1] = s; err != nil {
			panic(err)
		}
	}
	return all
})

func findSchema(id schemaid.ID) (*schema.Schema, error) {
	if s := simSchemas()[id.Number]; s != nil {
		return s, nil
	}
	return nil, serde.ErrNoSchema
}

// produce adds a plain batch, or a transaction with its marker.
func (s *sim) produce(g *generation) {
	p := s.random.IntN(partitions)
	l, kind := g.logs[p], s.random.IntN(5)
	fields := batch.DefaultHeaderFields(l.end(), l.epoch)
	if kind < 2 {
		fields.ProducerID, fields.ProducerEpoch, fields.BaseSequence, fields.Transactional = 1, 0, 0, true
	}
	b, builder := new(simBatch), batch.NewBuilder(fields)
	for i := range 1 + s.random.Int64N(6) {
		s.records++
		id := 1 + s.random.IntN(min(2+s.records/40, 5)) // The last is unknown.
		value := binary.AppendVarint(binary.AppendVarint([]byte{0, 0, 0, 0, byte(id)}, s.random.Int64()), int64(s.records))
		if s.random.IntN(20) == 0 {
			value = [][]byte{nil, []byte("garbage"), value[:6]}[s.random.IntN(3)]
		}
		builder.Append(s.now, nil, value)
		b.records = append(b.records, &columns.Record{Partition: int32(p), Offset: l.end() + i, Timestamp: s.now, Value: value})
	}
	if b.Batch, b.IsAborted = builder.Build(), kind == 0; b.IsAborted {
		b.records, b.aborted = nil, b.records
	}
	if !fields.Transactional {
		b.replaces = s.drawReplaced(l)
	}
	if l.add(b); fields.Transactional {
		s.addMarker(l, b)
	}
	if s.isCompacted && s.now >= l.lowUntil && s.random.IntN(4) > 0 {
		l.cleaned = l.count
	}
}

// world is all that one actor of a broker can call.
type world struct {
	*actor
	g *generation
}

func (w world) fetchSchema(_ context.Context, id schemaid.ID, _ keeper.Use) (*schema.Schema, error) {
	if w.travel(); w.now < w.g.registryDownUntil {
		return nil, errFault
	}
	return findSchema(id)
}

// reach returns the log of a leader, unless the request fails.
func (w world) reach(leader checkedread.Leader) (*simLog, error) {
	w.travel()
	l := w.g.leads[leader.Broker][leader.Partition]
	if l == nil || l.epoch != leader.Epoch || w.sometimes(100, "a failed fetch") {
		return nil, errFault
	}
	if l != w.g.logs[leader.Partition] {
		w.seen["an answer of a replaced leader"]++
	}
	return l, nil
}

// epochEnd has Kafka's rules for epochs. The epoch -1 ends with the log.
func (l *simLog) epochEnd(epoch int32) checkedread.Fork {
	found := checkedread.Fork{Epoch: epoch}
	for _, b := range l.batches() {
		if b.LeaderEpoch() <= epoch || epoch < 0 {
			found = checkedread.Fork{Epoch: min(b.LeaderEpoch(), epoch), End: b.NextOffset()}
		}
	}
	return found
}

// EpochEnd implements keeper.Log.
func (w world) EpochEnd(_ context.Context, p checkedread.Partition, epoch int32) (int32, int64, error) {
	l, err := w.reach(p.Leader)
	if err != nil {
		return 0, 0, err
	}
	found := l.epochEnd(epoch)
	return found.Epoch, found.End, nil
}

// Fetch implements keeper.Log.
func (w world) Fetch(_ context.Context, p checkedread.Partition, from checkedread.Request) (f checkedread.Response, _ error) {
	l, err := w.reach(p.Leader)
	if err != nil {
		return f, err
	}
	if from.Offset < l.start {
		return checkedread.Response{Start: l.start, Truncations: l.truncations}, nil
	}
	if fork := l.epochEnd(from.LastEpoch); fork.Epoch < from.LastEpoch || fork.End < from.Offset {
		return checkedread.Response{Fork: &fork, Truncations: l.truncations}, nil
	}
	stable := l.count
	f.Truncations = l.truncations
	if f.Start, f.Stable, f.HighWatermark = l.start, l.end(), l.end(); l.count > 1 && l.batches()[l.count-1].IsControl() && !from.IsUncommitted && w.sometimes(2, "an end before a marker") {
		stable, f.Stable = stable-1, f.Stable-1 // As if another transaction were open there.
	}
	if w.now < l.lowUntil {
		stable = l.lowCount
		f.Stable = l.batches()[stable].BaseOffset()
		f.HighWatermark = f.Stable
	}
	for most, i := 1+w.random.IntN(4), 0; i < stable && len(f.Batches) < most; i++ {
		b := l.batches()[i]
		if b.IsAborted && b.NextOffset() >= from.Offset { // Its marker is at NextOffset.
			f.Aborted = append(f.Aborted, position.Txn{Producer: b.ProducerID(), First: b.BaseOffset()})
		}
		if b.NextOffset() > from.Offset && !l.hasRemoved(b) {
			f.Batches = append(f.Batches, b.FetchedBatch)
		}
	}
	w.loseBehindGap(p.Leader, l, from.Offset, f.Batches)
	return f, nil
}

// Baseline implements keeper.Log. Its zero value makes each record that compaction takes from the table a gap.
func (world) Baseline(context.Context, *keeper.Source, checkedread.Leader) (position.Baseline, error) {
	return position.Baseline{}, nil
}

// Read implements keeper.Journal.
func (w world) Read(context.Context) (plan.Heads, error) {
	w.travel()
	heads := w.g.heads
	if n := len(w.g.history); n > 0 && w.sometimes(20, "an old view") {
		heads = w.g.history[max(n-1-w.random.IntN(1<<w.random.IntN(7)), 0)]
	}
	if w.travel(); w.sometimes(200, "a failed read of the journal") {
		return nil, errFault
	}
	return heads, nil
}

// Write implements keeper.Journal, as package journal does.
func (w world) Write(_ context.Context, id string, next *plan.Head, check func(plan.Heads) error) error {
	for {
		end := w.g.journalEnd
		if err := check(w.g.heads); err != nil {
			w.seen["a conflict"]++
			return err
		}
		apply := func() bool {
			if w.g.journalEnd != end {
				return false
			}
			w.commit(w.g, id, next)
			return true
		}
		if w.sometimes(40, "a commit that is under way") {
			w.spawn(func(a *actor) {
				if a.sleep(a.random.Int64N(1000)); apply() {
					a.seen["a late commit"]++
				}
			})
			return errFault
		}
		w.travel()
		isApplied := apply()
		if w.travel(); isApplied && w.sometimes(30, "a lost answer") {
			return errFault
		}
		if isApplied && !w.sometimes(30, "a commit that is decided again") {
			return nil
		}
	}
}

func (s *sim) commit(g *generation, id string, next *plan.Head) {
	old, heads := g.heads[id], maps.Clone(g.heads)
	if delete(heads, id); next != nil {
		stored, err := plan.DecodeHead(next.Encode())
		if heads[id] = stored; err != nil {
			s.failf("T5", "the head cannot be read: %v", err)
		}
	}
	g.heads, g.history, g.journalEnd = heads, append(g.history, g.heads), g.journalEnd+1
	if g == s.live {
		s.checkCommit(old, heads[id])
	}
}

type object struct {
	data     []byte
	modified int64
}

// call makes a change of the store.
func (w world) call(apply func()) error {
	w.travel()
	switch {
	case w.now < w.g.storeDownUntil || w.sometimes(60, "a failed call"):
		return errFault
	case w.sometimes(100, "a call that arrives late"):
		w.later(apply)
		return errFault
	}
	apply()
	if w.travel(); w.sometimes(100, "a call whose answer is lost") {
		return errFault
	}
	return nil
}

// Put implements objectstore.Store.
func (w world) Put(_ context.Context, key string, body io.ReaderAt, size int64) error {
	data := make([]byte, size)
	if _, err := body.ReadAt(data, 0); err != nil {
		return err
	}
	return w.call(func() { w.objects[key] = object{data, w.now} })
}

// Delete implements objectstore.Store.
func (w world) Delete(_ context.Context, key string) error {
	return w.call(func() {
		if _, exists := w.objects[key]; exists {
			w.checkDeletion(w.g, key)
			delete(w.objects, key)
		}
	})
}

// Get implements objectstore.Store.
func (w world) Get(ctx context.Context, key string, offset, length int64) ([]byte, error) {
	if w.travel(); w.now < w.g.storeDownUntil || w.sometimes(60, "a failed call") {
		return nil, errFault
	}
	if w.sometimes(300, "an object that is hidden") {
		return nil, objectstore.ErrNotFound
	}
	if other := w.sibling(key); other != "" && w.sometimes(100, "the bytes of another object") {
		return w.objects[other].data, nil
	}
	data, err := plainStore{sim: w.sim}.Get(ctx, key, offset, length)
	if err == nil && w.sometimes(100, "a wrong byte") {
		data = slices.Clone(data)
		data[w.random.IntN(len(data))] ^= 1
	}
	return data, err
}

// sibling returns the oldest manifest list beside one, which is as valid, but names other files.
func (w world) sibling(key string) (oldest string) {
	if strings.HasSuffix(key, ".list.avro") {
		for other := range w.objects {
			if strings.HasSuffix(other, ".list.avro") && (oldest == "" || other < oldest) {
				oldest = other
			}
		}
	}
	return oldest
}

// List implements objectstore.Store.
func (w world) List(_ context.Context, prefix, after string, limit int) (found []objectstore.Object, _ error) {
	if w.travel(); w.now < w.g.storeDownUntil || w.sometimes(60, "a failed call") {
		return nil, errFault
	}
	for key, o := range w.objects {
		if strings.HasPrefix(key, prefix) && key > after {
			found = append(found, objectstore.Object{Key: key, Size: int64(len(o.data)), Modified: time.UnixMilli(o.modified)})
		}
	}
	slices.SortFunc(found, func(a, b objectstore.Object) int { return strings.Compare(a.Key, b.Key) })
	w.travel()
	return found[:min(limit, len(found))], nil
}

// plainStore reads the objects at once, and without faults.
type plainStore struct {
	objectstore.Store
	sim *sim
}

func (s plainStore) Get(_ context.Context, key string, offset, length int64) ([]byte, error) {
	o, ok := s.sim.objects[key]
	if !ok {
		return nil, objectstore.ErrNotFound
	}
	if length == objectstore.ToEnd {
		return o.data[offset:], nil
	}
	return o.data[offset : offset+length], nil
}
