package kraft

import (
	"slices"
	"time"
)

// This file adds disks that lose synced records to TestSimulation.

// keptLog is the copy that a node makes of its corrupt log. The records in [from, to) cannot be read.
type keptLog struct {
	log             []entry
	start, from, to int64
}

func (k keptLog) has(offset int64) bool {
	return offset >= k.start && offset < int64(len(k.log)) && (offset < k.from || offset >= k.to)
}

func (k keptLog) epochs() []EpochStartOffset {
	log := logSummaryOf(k.log)
	log.Start = k.start
	log.pruneHistoryBeforeLogStart()
	return log.Epochs
}

// copies returns a node's present log, and then the copies that it has kept.
func (n *simNode) copies() []keptLog {
	return append([]keptLog{{log: n.log, start: n.oldest.End}}, n.kept...)
}

// corrupt destroys one record of a node, or all from one on. The node finds that while it runs, or after a crash.
func (c *simCluster) corrupt(n *simNode) {
	end := int64(len(n.log))
	if n.down || c.now.Before(n.pausedTo) || end <= n.newest.End {
		return
	}
	k := keptLog{log: n.log, start: n.oldest.End, from: n.newest.End + c.rand.Int64N(end-n.newest.End), to: end}
	if c.rand.IntN(2) == 0 {
		k.to = k.from + 1
	}
	if !c.maySurvive(n, k) {
		return
	}
	c.stats.Corruptions++
	if c.countLacking() > 0 && n.id < c.voters && !n.election.LacksRecords() {
		c.stats.SecondCorruptions++
	}
	n.kept = append(n.kept, k)
	if c.rand.IntN(2) == 0 {
		c.step(n, RecordsCorrupt{}, nil)
		return
	}
	if n.id < c.voters {
		n.election.RememberLoss(n.state.log.SyncedEnd())
	}
	c.crash(n)
	n.log, n.oldest = c.committed[:n.newest.End], n.newest
}

// maySurvive reports whether the quorum must be able to go on after the corruption. Any number of voters may lose
// committed records that another voter still has. Only one at a time may lose other records.
func (c *simCluster) maySurvive(n *simNode, k keptLog) bool {
	if n.id >= c.voters {
		return true
	}
	if c.lostAlone != nil && c.lostAlone.election.LacksRecords() {
		return false
	}
	c.lostAlone = nil
	elsewhere := k.to <= int64(len(c.committed))
	for at := k.from; at < k.to && elsewhere; at++ {
		elsewhere = k.log[at] == c.committed[at] && slices.ContainsFunc(c.nodes[:c.voters], func(o *simNode) bool {
			return o != n && (at < o.newest.End || at < o.state.log.Flushed && at < int64(len(o.log)) && o.log[at] == k.log[at] ||
				slices.ContainsFunc(o.kept, func(theirs keptLog) bool { return theirs.has(at) && theirs.log[at] == k.log[at] }))
		})
	}
	if !elsewhere && c.voters >= 3 && c.countLacking() == 0 {
		c.lostAlone = n
	}
	return elsewhere || c.lostAlone == n
}

func (c *simCluster) countLacking() (count int) {
	for _, n := range c.nodes {
		if n.election.LacksRecords() {
			count++
		}
	}
	return count
}

// searchRecords offers a node what a random node has, right or wrong, until the node lacks nothing.
func (c *simCluster) searchRecords(n *simNode) {
	if n.searching = n.election.LacksRecords(); !n.searching {
		return
	}
	c.schedule(c.randomDuration(40*time.Millisecond), n, func() { c.searchRecords(n) })
	source, from := c.nodes[c.rand.IntN(c.voters)], n.state.LogEndOffset()
	if source.down || source != n && c.links[n.id][source.id].cut {
		return
	}
	var find Event = SnapshotFound{source.newest}
	var found []entry
	if k := source.copies()[c.rand.IntN(len(source.copies()))]; k.has(from) {
		for at := from; k.has(at); at++ {
			found = append(found, k.log[at])
		}
		find = RecordsFound{batchSummariesOf(from, found), n.kept[c.rand.IntN(len(n.kept))].epochs()}
	}
	c.schedule(c.randomDuration(20*time.Millisecond), n, func() { c.step(n, find, found) })
}

// waitForRepairs fails unless all nodes get their records back over a sound network.
func (c *simCluster) waitForRepairs() {
	for began := c.now; c.failure == "" && c.countLacking() > 0; c.runFor(time.Second) {
		if c.now.Sub(began) > 30*time.Second {
			c.fail("lost records do not come back: %s", c.describe())
		}
	}
}

// checkNoUnfitCandidate fails if the running voters would elect a node that lacks committed records.
func (c *simCluster) checkNoUnfitCandidate() {
	voters := slices.DeleteFunc(slices.Clone(c.nodes[:c.voters]), func(n *simNode) bool { return n.down })
	for _, n := range voters {
		if !n.state.canStartElection() || len(n.log) >= len(c.committed) && slices.Equal(n.log[:len(c.committed)], c.committed) {
			continue
		}
		votes, request := 0, &VoteRequest{LastEpoch: n.state.log.lastEpoch(), End: n.state.log.End}
		for _, voter := range voters {
			if voter == n || voter.state.isAsUpToDate(request) {
				votes++
			}
		}
		if votes > c.voters/2 {
			c.fail("node %d lacks committed records, but could be elected: %s", n.id, c.describe())
		}
	}
}
