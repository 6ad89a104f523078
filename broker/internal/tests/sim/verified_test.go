package sim

import (
	"context"
	"flag"
	"fmt"
	"hash/fnv"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	backupcore "github.com/moldau-broker/moldau/broker/internal/backup"
	"github.com/moldau-broker/moldau/broker/internal/backup/catalog"
	"github.com/moldau-broker/moldau/broker/restore"
	"github.com/moldau-broker/moldau/internal/testkit/slow"
	"github.com/moldau-broker/moldau/logstore/remote/manifest"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// This file has the rule that a restore point which Verify has passed gives the same records for as long as it must stay. The rule
// is checked in each run with a backup. TestVerifiedRestorePoints plays what threatens it most.

var verifiedSeeds = flag.Uint64("sim.verified", 1, "how many seeds to play with deletions, losses and wrong clocks beside a backup")

// A day of the backup has 5 seconds here. Only odd seeds have daily restore points.
const backupDay, dailyRetention = 5 * time.Second, 30 * time.Second

// These must happen in the runs of TestVerifiedRestorePoints.
const (
	pointVerified     coveragePoint = "a restore point is verified"
	pointOutlivesLog  coveragePoint = "a restore point gives tiered records that the cluster has deleted"
	pointOutlivesLoss coveragePoint = "a restore point is read after an unclean election has cut its ledger"
	pointOfWrongClock coveragePoint = "a restore point has the time of a wrong clock"
	pointExpired      coveragePoint = "a verified restore point expires"
	dailyPointStays   coveragePoint = "a daily restore point outlives the retention"
)

func TestVerifiedRestorePoints(t *testing.T) {
	slow.Test(t)
	counts := map[coveragePoint]int{}
	for i := range *verifiedSeeds {
		p := verifiedPlan(*firstSeed + i)
		res := p.run(t, nil)
		if res.failure != nil {
			t.Errorf("seed %d violates %s", *firstSeed+i, res.failure)
			logMinimalPlan(t, p, res.failure)
			return
		}
		for s, n := range res.counts {
			counts[s] += n
		}
	}
	for _, s := range []coveragePoint{pointVerified, pointOutlivesLog, pointOutlivesLoss, pointOfWrongClock, pointExpired, dailyPointStays, objectsExpired, disaster} {
		if t.Logf("%8d %s", counts[s], s); counts[s] == 0 && *verifiedSeeds >= 20 {
			t.Errorf("never happened: %s", s)
		}
	}
}

// verifiedPlan returns the plan of a seed. Each third one begins with a disaster. Records are lost only after that.
func verifiedPlan(seed uint64) faultPlan {
	r, p, at := rand.New(rand.NewPCG(seed, 5)), faultPlan{Seed: tieredSeeds + seed%tieredSeeds, Scope: acceptedLoss, Backup: true}, 1000
	add := func(forMs int, kinds ...coveragePoint) {
		for end := at + forMs; at < end; at += 200 + r.IntN(3000) {
			p.Operations = append(p.Operations, operation{
				AtMs: at, Action: pick(r, kinds...), Target: pick(r, "leader", "leader", "replica"), Part: partitionIndex(r.IntN(dataParts)),
				ForMs: r.IntN(3000), Traffic: allTraffic, Dice: r.Uint64N(1000),
			})
		}
	}
	if add(8000, "delete records", "delete records", "clock jump", "elect"); seed%3 == 0 {
		p.Operations = append(p.Operations, operation{AtMs: at, Action: disaster, Dice: r.Uint64N(1000)})
	}
	add(35_000, "delete records", "delete records", "clock jump", "clock jump", "lose all replicas", "unclean election", "replace disk", "kill")
	return p
}

// wrongClock is the error of a node's wall clock.
type wrongClock struct{ by, until time.Duration }

func (p *process) wallClock() time.Time {
	if c := p.clock; p.w.now() < c.until {
		return time.Now().Add(c.by)
	}
	return time.Now()
}

// jumpClock also hits the leader of the backup.
func (a action) jumpClock() {
	if a.w.backup.newest == nil {
		return // A backup whose first restore points are far behind looks like a copy of an old one.
	}
	a.clock = wrongClock{pick(a.dice, time.Hour, 30*24*time.Hour) * pick[time.Duration](a.dice, 1, 1, -1), a.endTime() + backupRetention/4}
	a.w.nodes[0].clock = a.clock
}

// loseAllReplicas leaves a partition with two replicas for a time, and gives both nodes new disks. At most one is a voter.
func (a action) loseAllReplicas() {
	w, k, pair := a.w, a.Part, []int32{min(a.id, voterCount), nodeCount}
	was := slices.Clone(w.history.assigned[k].Replicas)
	if len(was) != replicationFactor || len(w.history.assigned[k].Adding) > 0 {
		return
	}
	w.reassignAndElect(k, pair)
	w.schedule(nil, time.Second, func() {
		for _, id := range pair {
			n := w.nodes[id-1]
			if a.process = n.running; a.process != nil && !w.load.stopping && w.mayLoseDisk(n) {
				n.whileDown = func(bool) { w.giveNewDisk(n) }
				a.kill()
			}
		}
	})
	w.load.busy++
	w.schedule(nil, 2*sessionTimeout+millis(a.ForMs), func() {
		w.load.busy--
		w.operate(func() bool {
			if len(w.history.assigned[k].Replicas) >= replicationFactor {
				return true
			}
			w.reassignAndElect(k, was)
			return false
		})
	})
}

// verifiedPoint is what a restore point has given when Verify passed it.
type verifiedPoint struct {
	name    catalog.Name
	stored  time.Time
	records [dataParts]string
	starts  [dataParts]int64
}

// checkVerifiedPoints verifies the newest consistent restore point, and reads two of the earlier ones again, or all.
func (w *simulation) checkVerifiedPoints(all bool) {
	ctx, c := context.Background(), w.backup
	listing, err := backupcore.Reader{Store: c.store, Tries: 1}.List(ctx, "")
	must(err)
	checkTimes(listing)
	c.verified = slices.DeleteFunc(c.verified, func(v verifiedPoint) bool { return !w.isStillListed(v, listing) })
	for i, v := range c.verified {
		if all || i == 0 || i == c.checks%len(c.verified) {
			w.readAgain(v)
		}
	}
	c.checks++
	name, ok := listing.Newest(func(n catalog.Name) bool { return n.Consistent && n.Keep != "" })
	if isKnown := func(v verifiedPoint) bool { return v.name == name }; !ok || slices.ContainsFunc(c.verified, isKnown) {
		name, ok = listing.Newest(func(n catalog.Name) bool { return n.Consistent })
		ok = ok && !slices.ContainsFunc(c.verified, isKnown)
	}
	if !ok || restore.Verify(ctx, c.store, restore.Choice{RestorePoint: name.String()}, io.Discard) != nil {
		return
	}
	v := verifiedPoint{name: name, stored: listing.Stored[name]}
	v.records, v.starts = w.readPoint(name)
	c.verified = append(c.verified, v)
	if w.countCoverage(pointVerified); name.Noted().Sub(v.stored).Abs() > time.Minute {
		w.countCoverage(pointOfWrongClock)
	}
}

// checkTimes compares the times of the restore points with the store's clock, which is right.
func checkTimes(l catalog.Listing) {
	times := l.Times(time.Now())
	for _, n := range l.Points {
		if times[n].Sub(l.Stored[n]).Abs() > time.Minute {
			failInvariant("times of restore points", "the restore point %v was stored at %v, and counts as one from %v", n, l.Stored[n], times[n])
		}
	}
}

func (w *simulation) isStillListed(v verifiedPoint, l catalog.Listing) bool {
	age, stays := time.Since(v.stored), backupRetention
	if v.name.Keep != "" {
		stays = dailyRetention
	}
	if _, ok := l.Stored[v.name]; ok {
		if v.name.Keep != "" && age > 2*backupRetention {
			w.countCoverage(dailyPointStays)
		}
		return true
	}
	if age < stays-longestUpload {
		failInvariant("verified restore points", "the restore point %v is deleted after %v", v.name, age)
	}
	w.countCoverage(pointExpired)
	return false
}

// longestUpload is the time between the moment of a restore point, from which its retention counts, and its object.
const longestUpload = 3 * time.Second

func (w *simulation) readAgain(v verifiedPoint) {
	var report strings.Builder
	if err := restore.Verify(context.Background(), w.backup.store, restore.Choice{RestorePoint: v.name.String()}, &report); err != nil {
		failInvariant("verified restore points", "the restore point %v no longer passes: %v\n%s", v.name, err, &report)
	}
	if now, _ := w.readPoint(v.name); now != v.records {
		failInvariant("verified restore points", "the restore point %v has given %q, and now gives %q", v.name, v.records, now)
	}
	for k, start := range v.starts {
		if start < w.bucket.deleted[k] {
			w.countCoverage(pointOutlivesLog)
		}
	}
	if slices.ContainsFunc(w.backup.store.Keys(), func(key string) bool { return strings.Contains(key, "/"+manifest.TruncatedFolder) }) {
		w.countCoverage(pointOutlivesLoss)
	}
}

// readPoint sums up the records that a restore point has of each data partition, and returns their first offsets.
func (w *simulation) readPoint(name catalog.Name) (records [dataParts]string, starts [dataParts]int64) {
	ctx := context.Background()
	for k := range dataParts {
		topic, err := restore.OpenTopic(ctx, w.backup.store, restore.Choice{RestorePoint: name.String()}, parts[k], io.Discard)
		if err == nil {
			sum, count := fnv.New64a(), 0
			err = topic.ForEachRecord(ctx, 0, func(offset, timestampMs int64, r *batch.Record) error {
				count++
				_, err := fmt.Fprintf(sum, "%d %d %s %s", offset, timestampMs, r.Key, r.Value)
				return err
			})
			starts[k], _ = topic.Range(0)
			records[k] = fmt.Sprintf("%d records from offset %d with the sum %x", count, starts[k], sum.Sum64())
		}
		if err != nil && !strings.Contains(err.Error(), "has no topic") {
			failInvariant("verified restore points", "the restore point %v cannot be read: %v", name, err)
		}
	}
	return records, starts
}

const manifestDir = "logstore/remote/manifest/"

// verifiedFaults break one rule each. TestVerifiedRestorePoints must find them.
var verifiedFaults = []injectedBug{
	{"tiered objects are deleted although a restore point needs them", []sourceEdit{{manifestDir + "retention.go", "f.Hold.Limited &&", "!FAULT && CODE"}}},
	{"only the newest restore points hold tiered objects", []sourceEdit{{backupDir + "needs.go", "offset < lowest", "FAULT || CODE"}}},
	{"a restore reads only the newest ledger", []sourceEdit{{"logstore/remote/history.go", "if start <= h.Start {", "if FAULT || start <= h.Start {"}}},
	{"a restore takes a ledger with other records", []sourceEdit{{"logstore/remote/history.go", "epoch > h.MaxEpoch || min(epoch, h.Epoch) >= 0 && epoch != h.Epoch", "!FAULT && (CODE)"}}},
	{"restore points expire by the wall clock", []sourceEdit{
		{backupDir + "upkeep.go", "l.sweeper.began, l.sweeper.head = time.Now(), head.Stamp", "CODE; if FAULT { age = t.ageAt(l.cfg.WallClock()) }"},
	}},
	{"daily restore points expire with the others", []sourceEdit{{backupDir + "catalog/expiry.go", "age <= r.of(n.Keep)", "CODE && !FAULT"}}},
	{"the stamp of a restore point counts as its time", []sourceEdit{{backupDir + "catalog/times.go", "times[n] = time.UnixMilli(after)", "if FAULT { after = n.Ms }; CODE"}}},
	{"a restored leader repeats the old cluster's deletions", []sourceEdit{
		{"logstore/remote/history.go", "best.Start, best.Trims = start, nil", "if !FAULT { CODE }"},
		{manifestDir + "writer.go", "if f.StartIsGuess {", "if FAULT || f.StartIsGuess {"},
	}},
}
