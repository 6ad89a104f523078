package tablestest

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"iter"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/moldau-broker/moldau/internal/checkedread"
	"github.com/moldau-broker/moldau/internal/rows/columns"
	"github.com/moldau-broker/moldau/internal/tagged/tablestate"
	"github.com/moldau-broker/moldau/internal/testkit/slow"
	"github.com/moldau-broker/moldau/plugin/tables/keeper"
	"github.com/moldau-broker/moldau/plugin/tables/plan"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// The simulation runs package keeper on three brokers, against models of the log, the journal, the store and the
// registry (simworld_test.go). Each job is a coroutine that stops at every call, and a seed chooses the order, the
// delays and the faults. simcheck_test.go checks the invariants at each commit and at each deletion.

var (
	firstSeed = flag.Uint64("tables.first", 1, "the first seed of the simulation")
	seedCount = flag.Uint64("tables.seeds", 12, "how many seeds the simulation runs")
)

// Times are milliseconds.
const (
	grace      = 20_000
	faultyTime = 8 * grace
	brokers    = 3
	partitions = 3
)

func simRules() plan.Rules {
	return plan.Rules{
		FileBytes: 7000, FanIn: []int{3, 2}, Appends: 3, SealedFiles: 2,
		RecentSnapshots: 2, Recent: grace / 4, Step: grace / 4, History: grace / 2, Grace: grace,
	}
}

// sim is one run. Only one of its coroutines runs at a time.
type sim struct {
	onlyAppends bool // Only Append finds forks, as if each came just after a look.
	isCompacted bool

	random *rand.Rand
	now    int64
	actors []*actor
	seen   map[string]int // What has happened, to show that the faults are met.

	hasFaults bool
	policy    plan.Policy
	objects   map[string]object
	live      *generation
	cuts      []*generation
	records   int // How many were produced.
	checker
}

// A violation ends a run.
type violation struct{ rule, text string }

func (s *sim) failf(rule, format string, args ...any) {
	panic(violation{rule, fmt.Sprintf("at %d ms, ", s.now) + fmt.Sprintf(format, args...)})
}

// sometimes reports true once in n calls, while there are faults.
func (s *sim) sometimes(n int, what string) bool {
	if !s.hasFaults || s.random.IntN(n) != 0 {
		return false
	}
	s.seen[what]++
	return true
}

// An actor is a coroutine.
type actor struct {
	*sim
	wakeAt int64
	yield  func(struct{}) bool
	resume func() (struct{}, bool)
	kill   func()
	isDead bool
}

var errKilled = errors.New("the actor was killed")

func (s *sim) spawn(work func(*actor)) *actor {
	a := &actor{sim: s, wakeAt: s.now}
	resume, stop := iter.Pull(func(yield func(struct{}) bool) {
		defer func() {
			if r := recover(); r != nil && r != any(errKilled) {
				panic(r)
			}
		}()
		a.yield = yield
		work(a)
	})
	a.resume, a.kill = resume, func() { a.isDead = true; stop() }
	s.actors = append(s.actors, a)
	return a
}

func (a *actor) sleep(millis int64) {
	if a.wakeAt = a.now + millis; !a.yield(struct{}{}) {
		panic(errKilled)
	}
}

// travel is the way of a request or of its answer. The process may be frozen meanwhile.
func (a *actor) travel() {
	if a.sometimes(1500, "a freeze") {
		a.sleep(a.random.Int64N(4 * grace))
	}
	a.sleep(1 + a.random.Int64N(20))
}

// later lets something happen that is under way, also if its sender is dead by then.
func (s *sim) later(f func()) {
	s.spawn(func(a *actor) {
		a.sleep(a.random.Int64N(3 * grace))
		f()
	})
}

func (s *sim) runFor(millis int64) {
	for end := s.now + millis; ; {
		s.actors = slices.DeleteFunc(s.actors, func(a *actor) bool { return a.isDead })
		a := slices.MinFunc(s.actors, func(a, b *actor) int { return cmp.Compare(a.wakeAt, b.wakeAt) })
		if s.now = min(a.wakeAt, end); a.wakeAt > end {
			return
		}
		if _, ok := a.resume(); !ok {
			a.isDead = true
		}
	}
}

// newKeeper returns the keeper of a broker for one actor.
func (a *actor) newKeeper(g *generation, broker int32) *keeper.Keeper {
	w := world{a, g}
	return &keeper.Keeper{
		Store: w, Journal: w, Log: w, FetchSchema: w.fetchSchema, Place: place, Generation: g.number, Rules: simRules(), GroupBytes: 3000,
		AtOnce: func(keys []string, do func(string) error) (err error) {
			for _, key := range slices.Backward(keys) {
				err = cmp.Or(err, do(key)) // Nothing may depend on the order.
			}
			return err
		},
		MayDelete: func(context.Context) error {
			return map[bool]error{true: errors.New("a restore has replaced the cluster")}[g != a.live]
		},
		MayPublish: func() error { return nil },
		Backup:     "backup",
		Confirm: func(context.Context, string) (*keeper.Source, error) {
			if a.travel(); a.sometimes(4, "a failed confirmation") {
				return nil, errFault
			}
			s := g.source(broker)
			s.Retention = a.policy.Retention
			return s, nil
		},
		Work:   func(_ context.Context, work func() error) error { return work() },
		Now:    func() time.Time { return time.UnixMilli(a.now + g.skew[broker]) },
		Random: a.random.Uint64,
		Sleep: func(_ context.Context, d time.Duration) error {
			a.sleep(d.Milliseconds())
			return nil
		},
	}
}

func (s *sim) startBroker(g *generation, broker int32) {
	ctx := context.Background()
	appends := s.spawn(func(a *actor) {
		k := a.newKeeper(g, broker)
		for {
			a.sleep(500 + a.random.Int64N(6000))
			source := g.source(broker)
			if a.sometimes(20, "an old mode") {
				source.Mode = columns.ModeRaw
			}
			h := g.heads.Named("t")
			lag, _ := k.Poll(ctx, source, h)
			if len(lag.Forked) > 0 && h != nil && h.Generation <= g.number && !s.onlyAppends {
				a.checkError(k.Diverge(ctx, source, h.ID, lag.Forked))
			}
			if lag.HasWork {
				if g.heads.Named("t") == nil && a.random.IntN(2) == 0 {
					found := k.FindStarts(ctx, source, slices.Concat(source.Leaders, source.Others))
					source.Starts = (&plan.Starts{Unknown: slices.Sorted(maps.Keys(found))}).With(found).Ends
				}
				_, err := k.Append(ctx, source)
				a.checkError(err)
			}
		}
	})
	upkeep := s.spawn(func(a *actor) {
		k := a.newKeeper(g, broker)
		for {
			a.sleep(500 + a.random.Int64N(2000))
			for _, id := range slices.Sorted(maps.Keys(g.heads)) {
				if g.leads[broker][0] != nil || a.sometimes(10, "a rival in upkeep") {
					p := a.policy
					if p.Generation = g.number; a.sometimes(50, "an old retention") {
						p.Retention = grace / 2
					}
					_, err := k.Upkeep(ctx, id, p)
					a.checkError(err)
				}
			}
		}
	})
	g.running[broker] = []*actor{appends, upkeep}
}

func (g *generation) source(broker int32) *keeper.Source {
	s := &keeper.Source{Topic: "t", TopicID: kafkaid.ID{1}, Mode: columns.ModeSchema}
	for b, logs := range g.leads {
		for p, l := range logs {
			if l != nil && int32(b) == broker {
				s.Leaders = append(s.Leaders, checkedread.Leader{Partition: int32(p), Broker: broker, Epoch: l.epoch})
			} else if l == g.logs[p] && g.leads[broker][p] == nil {
				s.Others = append(s.Others, checkedread.Leader{Partition: int32(p), Broker: int32(b), Epoch: l.epoch})
			}
		}
	}
	return s
}

func (g *generation) killBroker(broker int32) {
	for _, a := range g.running[broker] {
		a.kill()
	}
}

// disturb draws the faults that no call meets by itself.
func (s *sim) disturb(a *actor) {
	for s.hasFaults {
		a.sleep(s.random.Int64N(3000))
		g, broker, p := s.live, s.random.Int32N(brokers), s.random.IntN(partitions)
		switch {
		case s.sometimes(6, "a kill"):
			g.killBroker(broker)
			s.startBroker(g, broker)
		case s.sometimes(5, "an election"):
			s.elect(g, p, broker, 0)
		case s.sometimes(12, "an unclean election"):
			s.elect(g, p, broker, 1+s.random.IntN(4))
		case s.sometimes(12, "a deletion of records"):
			l := g.logs[p]
			l.start += s.random.Int64N(l.end() - l.start + 1)
			l.lineage.start, l.lowUntil = max(l.lineage.start, l.start), 0
		case s.sometimes(15, "a wrong clock"):
			g.skew[broker] = s.random.Int64N(8*grace) - 4*grace
		case s.sometimes(10, "a right clock"):
			g.skew = [brokers]int64{}
		case s.sometimes(20, "an outage of the store"):
			g.storeDownUntil = s.now + s.random.Int64N(grace)
		case s.sometimes(15, "an outage of the registry"):
			g.registryDownUntil = s.now + s.random.Int64N(grace)
		case s.policy.BackupReach > 0 && s.sometimes(4, "a cut"):
			s.cuts = append(s.cuts, s.copyOf(g))
		case s.policy.BackupReach > 0 && s.sometimes(20, "a disaster"):
			s.restore()
		case g.heads.Named("t") != nil && s.sometimes(150, "a drop"):
			id := g.heads.Named("t").ID
			s.spawn(func(a *actor) {
				a.checkError(a.newKeeper(g, broker).Drop(context.Background(), tablestate.Request{TableID: id}, 0))
			})
		}
	}
}

// operate resumes a table that has diverged, as an operator would.
func (s *sim) operate(a *actor) {
	for {
		a.sleep(grace / 4)
		if h := s.live.heads.Named("t"); h != nil && h.Diverged != nil {
			a.checkError(a.newKeeper(s.live, 0).Resume(context.Background(), tablestate.Request{TableID: h.ID, FromStart: true}))
		}
	}
}

// restore replaces the cluster by one of its cuts. The old one lives on for a while.
func (s *sim) restore() {
	s.cuts = slices.DeleteFunc(s.cuts, func(cut *generation) bool { return cut.cutAt < s.now-s.policy.BackupReach })
	if len(s.cuts) == 0 {
		return
	}
	old, g := s.live, s.cuts[s.random.IntN(len(s.cuts))]
	s.seen["a restore"]++
	g.number, s.live, s.cuts = old.number+1, g, nil
	s.noteRestore(old, g)
	for p := range partitions {
		g.logs[p].epoch += 1000 * g.number
		s.elect(g, p, int32(p), 0)
	}
	for broker := range int32(brokers) {
		s.startBroker(g, broker)
		s.later(func() { old.killBroker(broker) })
	}
	s.spawn(func(a *actor) {
		for range 10 {
			a.sleep(s.random.Int64N(2000))
			s.produce(old)
		}
	})
}

func runSeed(seed uint64) (seen map[string]int, found *violation) {
	s := &sim{random: rand.New(rand.NewPCG(seed, 0)), now: 1e12, seen: map[string]int{}, hasFaults: true, objects: map[string]object{}}
	s.onlyAppends, s.isCompacted = seed%5 == 3, seed%7 < 2
	defer func() {
		r := recover()
		for _, a := range s.actors {
			a.kill()
		}
		if v, ok := r.(violation); ok {
			seen, found = s.seen, &v
		} else if r != nil {
			seen, found = s.seen, &violation{"panic", fmt.Sprint(r)}
		}
	}()
	s.policy = plan.Policy{Retention: []int64{-1, -1, 3 * grace}[seed%3], BackupReach: []int64{0, 3 * grace}[seed%2]}
	s.checker, s.live = newChecker(), &generation{heads: plan.Heads{}}
	for p := range partitions {
		s.live.logs[p] = &simLog{lineage: new(lineage)}
		s.lineages[p] = []*lineage{s.live.logs[p].lineage}
		s.elect(s.live, p, int32(p), 0)
	}
	for broker := range int32(brokers) {
		s.startBroker(s.live, broker)
	}
	s.spawn(s.disturb)
	s.spawn(s.operate)
	s.spawn(func(a *actor) {
		for s.hasFaults {
			if s.produce(s.live); !s.isCompacted || s.random.IntN(3) == 0 { // Only a burst is compacted before the table reads it.
				a.sleep(s.random.Int64N(3000))
			}
		}
	})
	s.runFor(faultyTime)

	s.hasFaults, s.live.skew = false, [brokers]int64{}
	s.runFor(5 * grace) // All who are frozen wake up, and all that is under way arrives.
	s.produce(s.live)
	s.runFor(grace)
	s.checkCaughtUp()
	// A clock that was ahead has left times in the head that must pass first.
	s.runFor(12*grace + 2*s.policy.BackupReach + 2*max(s.policy.Retention, 0))
	s.checkTidy()
	return s.seen, nil
}

func TestSeeds(t *testing.T) {
	slow.Test(t)
	all := map[string]int{}
	for seed := *firstSeed; seed < *firstSeed+*seedCount; seed++ {
		seen, v := runSeed(seed)
		if v != nil {
			t.Fatalf("seed %d violates %s: %s\nrepeat it with: make check WHAT=tables/sim SEED=%[1]d SEEDS=1", seed, v.rule, v.text)
		}
		for what, n := range seen {
			all[what] += n
		}
	}
	for _, what := range slices.Sorted(maps.Keys(all)) {
		t.Logf("%7d  %s", all[what], what)
	}
	for _, what := range []string{
		"an append", "a merge", "an expiry of rows", "a deletion", "a wider schema", "a gap", "a divergence", "a restore", "a drop", "a sealed manifest",
		"a conflict", "a late commit", "a lost answer", "an answer of a replaced leader", "a return of an overruled replica", "another outcome of a transaction",
		"a failed confirmation", "an old mode", "an old retention", "a fork of a table that has stopped", "a removed record that counts again",
	} {
		if all[what] == 0 && *seedCount >= 100 {
			t.Errorf("no seed had %s", what)
		}
	}
}

func TestSeedRepeatsItsRun(t *testing.T) {
	slow.Test(t)
	first, _ := runSeed(3)
	if second, _ := runSeed(3); !maps.Equal(first, second) {
		t.Errorf("first %v, and then %v", first, second)
	}
}
