package inflight

import (
	"cmp"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"
)

// modelRecord is what the members and the share coordinator know about one offset.
type modelRecord struct {
	exists, aborted bool
	owner           string // Empty if no member may acknowledge the record.
	lockExpiry      time.Duration
	deliveries      int16
	givenUp         bool // A member has rejected the record, or the record has reached the delivery limit.
	accepted        bool // A member has sent Accept.
	confirmed       bool // A member has learned that its Accept or Reject was stored.
	deadLettered    bool
	stored          StateBatch
}

// pendingAck is an acknowledgement whose member waits until the new state is written to the share
// coordinator.
type pendingAck struct {
	record  *modelRecord
	member  string
	isFinal bool
}

// simulation calls a Window in the same way as a share partition does. It compares the results with a
// model that has one modelRecord for each offset.
type simulation struct {
	window          *Window
	rules           DeliveryPolicy
	now             time.Duration
	log             []LogBatch
	records         []modelRecord
	storedStart     int64
	update          *StateUpdate
	queued, written []pendingAck
}

var anyMember = rapid.SampledFrom([]string{"a", "b"})

// TestDeliveryGuarantees checks these rules while state writes fail and the broker crashes:
//   - Two members never hold the same record.
//   - A record is not delivered if its transaction was aborted, or after its Accept or Reject was
//     confirmed.
//   - Each delivery increases the delivery count by one, up to the limit.
//   - Only the member that holds a record can acknowledge it.
//   - In the end, each record is accepted, rejected or out of attempts. If dead letters are enabled,
//     each record that was not accepted has one.
func TestDeliveryGuarantees(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		s := &simulation{window: new(Window), rules: DeliveryPolicy{
			LockDuration: 10, AllowRenewal: true, UseDeadLetters: rapid.Bool().Draw(t, "dead letters"),
			MaxDeliveries: rapid.Int16Range(2, 5).Draw(t, "deliveries"), MaxInFlight: rapid.Int64Range(3, 30).Draw(t, "in flight"),
		}}
		for range 12 {
			s.appendBatch(t)
		}
		actions := []func(*rapid.T){
			s.acquireRandomRecords, s.acknowledgeRandomRecords, s.beginOrFinishWrite, s.beginOrFinishWrite, s.acquireRandomRecords, s.acknowledgeRandomRecords,
			s.advanceTime, s.closeSession, s.writeSomeDeadLetters, s.crash,
		}
		for range 120 {
			actions[rapid.IntRange(0, len(actions)-1).Draw(t, "action")](t)
		}
		s.acceptAllRecords(t)
		for offset, r := range s.records {
			if r.exists && !r.aborted && !r.accepted && (!r.givenUp || s.rules.UseDeadLetters && !r.deadLettered) {
				t.Fatalf("offset %d was lost: %+v", offset, r)
			}
		}
	})
}

func (s *simulation) appendBatch(t *rapid.T) {
	s.records = append(s.records, make([]modelRecord, rapid.IntRange(0, 2).Draw(t, "compacted"))...)
	first, aborted := int64(len(s.records)), rapid.IntRange(0, 4).Draw(t, "aborted") == 4
	s.records = append(s.records, slices.Repeat([]modelRecord{{exists: true, aborted: aborted}}, rapid.IntRange(1, 6).Draw(t, "records"))...)
	s.log = append(s.log, LogBatch{OffsetRange{first, int64(len(s.records))}, aborted})
}

func (s *simulation) acquireRandomRecords(t *rapid.T) {
	s.acquire(t, AcquireRequest{
		anyMember.Draw(t, "member"), rapid.Int64Range(1, 12).Draw(t, "max"), rapid.Int64Range(0, 8).Draw(t, "chunk"), rapid.Bool().Draw(t, "exact"),
	}, rapid.IntRange(1, 6).Draw(t, "batches"))
}

func (s *simulation) acquire(t *rapid.T, demand AcquireRequest, maxBatches int) []AcquiredRange {
	wanted := s.window.OffsetsToRead(s.rules, demand.MaxRecords)
	first := slices.IndexFunc(s.log, func(b LogBatch) bool { return b.End > wanted.First })
	if wanted.Len() == 0 || first < 0 {
		return nil
	}
	batches := s.log[first:min(first+maxBatches, max(first, BatchIndexForOffset(s.log, wanted.End-1))+1)]
	s.window.ArchiveCompactedOffsets(OffsetRange{wanted.First, batches[0].First})
	deliveries := s.window.Acquire(s.now, s.rules, demand, batches)
	for _, d := range deliveries {
		if demand.MaxRecords -= d.Len(); demand.Exact && demand.MaxRecords < 0 || d.First < batches[0].First || d.End > batches[len(batches)-1].End {
			t.Fatalf("the deliveries %v exceed the limit or the batches %v", deliveries, batches)
		}
		for offset := d.First; offset < d.End; offset++ {
			r := &s.records[offset]
			pending := slices.ContainsFunc(slices.Concat(s.queued, s.written), func(a pendingAck) bool { return a.record == r })
			if r.owner != "" || pending || r.confirmed || r.aborted || d.Count != r.deliveries+1 || d.Count > s.rules.MaxDeliveries {
				t.Fatalf("offset %d must not have delivery %d: %+v", offset, d.Count, *r)
			}
			r.owner, r.lockExpiry, r.deliveries = demand.Member, s.now+s.rules.LockDuration, d.Count
			r.givenUp = r.givenUp || d.Count == s.rules.MaxDeliveries
		}
	}
	return deliveries
}

func (s *simulation) acknowledgeRandomRecords(t *rapid.T) {
	first := rapid.Int64Range(s.window.start, s.window.end).Draw(t, "first")
	types := rapid.SliceOfN(rapid.Int8Range(Accept, Renew), 1, 4).Draw(t, "types")
	if last := first + int64(len(types)) - 1; last < int64(len(s.records)) {
		s.acknowledge(t, cmp.Or(s.records[first].owner, "a"), Acknowledgement{first, last, types})
	}
}

func (s *simulation) acknowledge(t *rapid.T, member string, a Acknowledgement) {
	records := s.records[a.First : a.Last+1]
	foreign := slices.ContainsFunc(records, func(r modelRecord) bool { return r.owner != member })
	if _, err := s.window.Acknowledge(s.now, s.rules, member, []Acknowledgement{a}); foreign != (err != nil) {
		t.Fatalf("%s acknowledged %v with the result %v: %+v", member, a, err, records)
	}
	for i := 0; i < len(records) && !foreign; i++ {
		if r, ackType := &records[i], a.Types[i%len(a.Types)]; ackType == Renew {
			r.lockExpiry = s.now + s.rules.LockDuration
		} else {
			r.owner, r.accepted, r.givenUp = "", r.accepted || ackType == Accept, r.givenUp || ackType == Reject
			s.queued = append(s.queued, pendingAck{r, member, ackType != Release})
		}
	}
}

func (s *simulation) beginOrFinishWrite(t *rapid.T) {
	if s.update == nil {
		s.beginWrite()
		return
	}
	outcome := rapid.SampledFrom([]string{"ok", "ok", "ok", "request lost", "response lost"}).Draw(t, "outcome")
	s.finishWrite(outcome != "request lost", outcome == "ok")
}

func (s *simulation) beginWrite() {
	s.update, s.written, s.queued = new(s.window.BeginStateWrite()), s.queued, nil
}

func (s *simulation) finishWrite(stored, confirmed bool) {
	if stored {
		s.storedStart = s.update.Start
		for _, r := range s.update.Ranges {
			for offset := r.First; offset < r.End; offset++ {
				s.records[offset].stored = StateBatch{OffsetRange{offset, offset + 1}, r.State, r.Deliveries}
			}
		}
	}
	for _, a := range s.written {
		if a.record.confirmed = confirmed && a.isFinal; !confirmed {
			a.record.owner = a.member
		}
	}
	s.window.FinishStateWrite(confirmed)
	s.update, s.written = nil, nil
}

func (s *simulation) advanceTime(t *rapid.T) {
	s.now += time.Duration(rapid.IntRange(1, 10).Draw(t, "time"))
	if due, ok := s.window.NextLockExpiry(); ok && due <= s.now {
		s.window.ReleaseExpiredLocks(s.now, s.rules)
	}
	for i := range s.records {
		if s.records[i].lockExpiry <= s.now {
			s.records[i].owner = ""
		}
	}
}

func (s *simulation) closeSession(t *rapid.T) {
	member := anyMember.Draw(t, "member")
	s.window.ReleaseMemberLocks(s.rules, member)
	for i := range s.records {
		if s.records[i].owner == member {
			s.records[i].owner = ""
		}
	}
}

func (s *simulation) writeSomeDeadLetters(t *rapid.T) {
	letters := s.window.PendingDeadLetters()
	if len(letters) == 0 {
		return
	}
	end := letters[0].First + rapid.Int64Range(1, 8).Draw(t, "letters")
	for _, l := range letters {
		for offset := l.First; offset < min(l.End, end); offset++ {
			s.records[offset].deadLettered = true
		}
	}
	s.window.ArchiveDeadLetters(letters, end)
}

func (s *simulation) crash(t *rapid.T) {
	if s.update != nil {
		s.finishWrite(rapid.Bool().Draw(t, "stored"), false)
	}
	var stored []StateBatch
	for i := range s.records {
		r := &s.records[i]
		r.owner, r.deliveries = "", r.stored.Deliveries
		if r.stored.End > s.storedStart {
			stored = append(stored, r.stored)
		}
	}
	window, err := RestoreWindow(s.storedStart, stored, s.rules)
	if err != nil {
		t.Fatal(err)
	}
	s.window, s.queued = window, nil
}

// acceptAllRecords accepts all remaining records, without faults.
func (s *simulation) acceptAllRecords(t *rapid.T) {
	for round := 0; s.window.start < int64(len(s.records)); round++ {
		if round > 20+2*len(s.records) {
			t.Fatalf("the window is stuck: %+v", s.window)
		}
		for _, d := range s.acquire(t, AcquireRequest{Member: "a", MaxRecords: 99}, len(s.log)) {
			s.acknowledge(t, "a", Acknowledgement{d.First, d.End - 1, []int8{Accept}})
		}
		s.advanceTime(t)
		s.writeSomeDeadLetters(t)
		if s.update == nil {
			s.beginWrite()
		}
		s.finishWrite(true, true)
	}
}
