package plan

import (
	"cmp"
	"encoding/json"
	"flag"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/testkit/slow"
)

var groupSeeds = flag.Uint64("groups.seeds", 20_000, "the number of seeds of TestDrawnGroups")

// story plays one group on both sides of a mirror, and the coordinator's use of Groups. All records are here at once.
// It ends with a planned promotion, which must refuse or leave the offsets that the group's last work asks for.
type story struct {
	*Groups

	rng     *rand.Rand
	nowMs   int64
	steps   []step
	isShare bool

	source     [2]int64
	hasHad     map[[2]int64]bool // The pairs of partition and offset at the source. Nothing can show that one has come again.
	highest    [2]int64          // The source has the results below these offsets.
	here       [2]ownOffset
	hasHadHere map[[2]int64]bool
	hasMembers bool

	stored  []byte
	rounds  int
	pending []*Round

	risenMs   int64 // When the group has last gone on at the source.
	fault     string
	hasPassed bool
}

type step struct {
	what         []any
	source, here [2]int64
}

// ownOffset is an offset here, with what only the story knows about it.
type ownOffset struct {
	Offset

	work     *work // Nil for a copy.
	lostUpTo int64 // Its results below this offset were deleted.
}

// work is what the group has done here in one partition, from a copy or from nothing on.
type work struct {
	lastMs int64
}

func partition(i int) client.TopicPartition {
	return client.TopicPartition{Topic: "t", Partition: int32(i)}
}

func (s *story) tell(what ...any) {
	s.nowMs++
	s.steps = append(s.steps, step{what, s.source, [2]int64{s.here[0].At, s.here[1].At}})
}

func (s *story) somePartitions() []int { return [][]int{{0}, {1}, {0, 1}}[s.rng.IntN(3)] }

func (s *story) commitAtSource(direction int64) {
	for _, i := range s.somePartitions() {
		for s.hasHad[[2]int64{int64(i), s.source[i]}] {
			s.source[i] += direction * (1 + s.rng.Int64N(3))
		}
		s.hasHad[[2]int64{int64(i), s.source[i]}], s.highest[i] = true, max(s.highest[i], s.source[i])
	}
	s.tell("a commit at the source")
	if direction > 0 {
		s.risenMs = s.nowMs
	}
}

func (s *story) setHere(i int, o ownOffset) {
	if o.IsCopy && s.here[i].work != nil {
		s.fault = "the mirror has replaced an offset that the group committed here"
	}
	s.here[i], s.hasHadHere[[2]int64{int64(i), o.At}] = o, true
}

func (s *story) workHere() {
	for _, i := range s.somePartitions() {
		was := s.here[i]
		o := ownOffset{Offset{At: max(was.At, 90) + s.rng.Int64N(4), CommitMs: s.nowMs + 1}, cmp.Or(was.work, new(work)), was.lostUpTo}
		if s.isShare && was.At == NoOffset { // It begins at the end.
			o.At += 100
		}
		// A share group's start offset does not tell who has set it, so it must differ from all that the mirror may have set.
		for s.isShare && (s.hasHadHere[[2]int64{int64(i), o.At}] || s.hasHad[[2]int64{int64(i), o.At}]) {
			o.At++
		}
		if o.work.lastMs = o.CommitMs; s.isShare {
			s.hasHad[[2]int64{int64(i), o.At}] = true
		}
		s.setHere(i, o)
	}
	s.tell("work here")
}

func (s *story) deleteHere() {
	for i := range s.here {
		s.setHere(i, ownOffset{At: NoOffset})
	}
	s.hasMembers = false
	s.tell("the group is deleted here")
}

// act does what the coordinator does not control.
func (s *story) act() {
	switch s.rng.IntN(10) {
	case 0, 1, 2:
		s.commitAtSource(1)
	case 3:
		s.commitAtSource(-1)
	case 4, 5, 6, 7:
		s.workHere()
	case 8:
		s.deleteHere()
	default:
		s.hasMembers = !s.hasMembers
		s.tell("members:", s.hasMembers)
	}
}

func (s *story) local() Offsets {
	local := Offsets{"g": {}}
	for i, o := range s.here {
		if s.isShare {
			o.Offset = Offset{At: o.At}
		}
		if o.At != NoOffset {
			local["g"][partition(i)] = o.Offset
		}
	}
	return local
}

func (s *story) poll(isQuiet bool) *Round {
	local := s.local()
	if !isQuiet && s.rng.IntN(5) == 0 {
		s.tell("a look begins")
		s.act()
	}
	s.rounds++
	round := &Round{
		Number: s.rounds, Began: time.UnixMilli(s.nowMs), Topics: map[string]RoundTopic{"t": {}}, Share: map[string]bool{"g": s.isShare},
		Offsets: Offsets{"g": {partition(0): {At: s.source[0]}, partition(1): {At: s.source[1]}}},
	}
	s.Observe(round, local)
	s.pending = append(s.pending, round)
	s.tell("a look")
	return round
}

func (s *story) store() {
	if s.Changed["g"] {
		s.stored, _ = json.Marshal(s.ByName)
	}
	clear(s.Changed)
}

// finish ends a round, as the runner's commit does.
func (s *story) finish(round *Round, isQuiet bool) {
	due := s.Due(round, func(client.TopicPartition) int64 { return 1000 })["g"]
	s.store()
	isStale := func(c Commit) bool {
		here := s.here[c.Partition]
		return here.At != c.If || !s.isShare && here.CommitMs != c.IfCommitMs
	}
	isRefused, isUnanswered := s.hasMembers || s.isShare && slices.ContainsFunc(due, isStale), !isQuiet && s.rng.IntN(8) == 0
	slices.SortFunc(due, func(a, b Commit) int { return a.Compare(b.TopicPartition) })
	for _, c := range due {
		if isRefused || isStale(c) {
			s.OnRefused("g", c)
		} else if s.setHere(int(c.Partition), ownOffset{At: c.At, IsCopy: true}); !isUnanswered {
			s.OnCommitted("g", c)
		}
	}
	if s.tell("round", round.Number, "ends; without an answer:", isUnanswered); !isUnanswered {
		s.store()
		s.pending = s.pending[slices.Index(s.pending, round)+1:]
	}
}

func (s *story) restart() {
	s.Groups, s.pending = NewGroups(time.Hour), nil
	_ = json.Unmarshal(s.stored, &s.ByName)
	s.tell("a new coordinator")
}

func (s *story) step() {
	switch n := s.rng.IntN(40); {
	case n < 14:
		s.act()
	case n < 24:
		s.poll(false)
	case n < 33 && len(s.pending) > 0:
		s.finish(s.pending[s.rng.IntN(len(s.pending))], false)
	case n < 35:
		s.store()
	case n < 38:
		s.restart()
	case n == 39:
		s.discard()
	}
}

func (s *story) discard() {
	s.OnDiscarded()
	s.store()
	s.tell("results are deleted")
	for i := range s.here {
		s.here[i].lostUpTo = s.here[i].At
	}
}

// promote reports whether a planned promotion passes.
func (s *story) promote() bool {
	s.poll(true)
	s.finish(s.poll(true), true)
	return s.Behind(1) == nil && s.Disputed(nil) == nil
}

// check returns what is wrong with the offsets after a promotion, or "".
func (s *story) check() string {
	hasMoved := slices.ContainsFunc(s.here[:], func(o ownOffset) bool { return o.work != nil && o.work.lastMs > s.risenMs })
	for i, o := range s.here {
		switch {
		case o.At == s.source[i]:
		case o.At < s.source[i]:
			return "the group would repeat what it has done at the source"
		case o.work == nil:
			return "an old copy is ahead"
		case !hasMoved:
			return "the group would skip what only a trial has read"
		case o.lostUpTo > s.highest[i]:
			return "the group is ahead of its results"
		}
	}
	return ""
}

// play returns what has gone wrong, or "".
func (s *story) play() string {
	s.highest, s.hasHad, s.hasHadHere = s.source, map[[2]int64]bool{{0, s.source[0]}: true, {1, s.source[1]}: true}, map[[2]int64]bool{}
	s.deleteHere()
	s.finish(s.poll(true), true)
	for range 1 + s.rng.IntN(30) {
		s.step()
	}
	if s.hasPassed = s.promote(); s.hasPassed {
		return cmp.Or(s.fault, s.check())
	}
	if s.deleteHere(); !s.promote() || s.here[0].At != s.source[0] || s.here[1].At != s.source[1] {
		return "the deletion of the group does not help"
	}
	return s.fault
}

func TestDrawnGroups(t *testing.T) {
	slow.Test(t)
	shortest, moves := map[string]*story{}, uint64(0)
	for seed := range *groupSeeds {
		s := &story{Groups: NewGroups(time.Hour), rng: rand.New(rand.NewPCG(seed, 0)), isShare: seed%3 == 0, source: [2]int64{100, 100}}
		if fault := s.play(); fault != "" && (shortest[fault] == nil || len(s.steps) < len(shortest[fault].steps)) {
			shortest[fault] = s
		}
		if s.hasPassed && s.here[0].At > s.source[0] {
			moves++
		}
	}
	for fault, s := range shortest {
		t.Errorf("%s; share group: %v", fault, s.isShare)
		for _, step := range s.steps {
			t.Logf("%+v", step)
		}
	}
	if moves < *groupSeeds/100 { // A promotion that always refuses is never wrong.
		t.Errorf("only %d promotions have passed with a group that has moved", moves)
	}
}
