package controller

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/moldau-broker/moldau/internal/tagged/logreport"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

// This file elects a leader for a partition that has no replica that is known to be complete. It waits for the reports of
// the replicas, and logorder.go compares them. docs/internals/adr/0019-recovery-by-logs.md has the reasons.

// FeatureLogReports is the name of a feature in a broker's registration. With it, the broker promises to report its logs
// of partitions without a leader (package logreport). A controller that has it reads them. No cluster finalizes the feature.
const FeatureLogReports = "moldau.log.reports"

func (s *Shard) reportsLogs(id int32) bool {
	b, ok := s.brokers.Get(id)
	return !ok || b.Features[FeatureLogReports].Max >= 1 // An unregistered broker may return with its log.
}

type partitionKey struct {
	topic     kafkaid.ID
	partition int32
}

// recovery holds the reports about one partition in one leader epoch.
type recovery struct {
	leaderEpoch int32
	reports     map[int32]receivedReport // By broker id.
	deadline    time.Time                // The end of Config.RecoveryWait.
	overdue     bool                     // The deadline has passed.
}

type receivedReport struct {
	logreport.Report

	brokerEpoch int64
}

// storeLogReports keeps the reports that are still true, and starts an election if one of them is new.
func (s *Shard) storeLogReports(st *handlerContext, b *Broker, reports []logreport.Report) {
	for _, report := range reports {
		key := partitionKey{report.TopicID, report.Partition}
		_, p := s.leaderlessPartition(key, report.LeaderEpoch)
		if p == nil || !slices.Contains(p.Replicas, b.ID) || len(report.Epochs) > logreport.MaxEpochs {
			continue
		}
		r := s.recoveries[key]
		if r == nil || r.leaderEpoch != p.LeaderEpoch {
			r = &recovery{leaderEpoch: p.LeaderEpoch, reports: map[int32]receivedReport{}, deadline: st.Now.Add(s.cfg.RecoveryWait)}
			s.recoveries[key] = r
		}
		was, known := r.reports[b.ID]
		r.reports[b.ID] = receivedReport{report, b.Epoch}
		isNews := !known || was.brokerEpoch != b.Epoch || was.Unreadable != report.Unreadable || was.Dir != report.Dir
		if isNews && len(st.timers) == 0 {
			st.setTimer(electionTimerKey{}, st.Now)
		}
	}
}

// leaderlessPartition returns nil unless the partition is in the given leader epoch and has no leader.
func (s *Shard) leaderlessPartition(key partitionKey, leaderEpoch int32) (*Topic, *Partition) {
	if t, ok := s.topicByID(key.topic); ok {
		if p, ok := t.partition(key.partition); ok && isLeaderless(p) && p.LeaderEpoch == leaderEpoch {
			return t, p
		}
	}
	return nil, nil
}

// RecoveryWaits is an outgoing message of the controller. It lists the partitions that have now had no leader for
// Config.RecoveryWait, although one of their replicas runs.
type RecoveryWaits struct {
	Partitions []string // As topic-number, sorted.
}

// reviewRecoveries forgets the reports that are no longer needed, and notes which recoveries are overdue. It returns
// the time at which to call it again, or zero.
func (s *Shard) reviewRecoveries(st *handlerContext) (next time.Time) {
	maps.DeleteFunc(s.recoveries, func(key partitionKey, r *recovery) bool {
		_, p := s.leaderlessPartition(key, r.leaderEpoch)
		return p == nil
	})
	if len(s.recoveries) == 0 {
		return time.Time{}
	}
	next = st.Now.Add(s.cfg.RecoveryWait)
	var waits RecoveryWaits
	for key, r := range s.recoveries {
		switch {
		case r.overdue:
		case st.Now.Before(r.deadline):
			if r.deadline.Before(next) {
				next = r.deadline
			}
		default:
			r.overdue = true
			t, p := s.leaderlessPartition(key, r.leaderEpoch)
			if leader, _ := s.newPartitionChange(t, p, s.minISR(t)).chooseLeader(); leader == metadata.NoLeader {
				waits.Partitions = append(waits.Partitions, fmt.Sprintf("%s-%d", t.Name, p.ID))
			}
		}
	}
	if slices.Sort(waits.Partitions); len(waits.Partitions) > 0 {
		st.sends = append(st.sends, waits)
	}
	return next
}

// lastLeader returns the broker that led before the partition lost its leader, or -1 if the metadata does not tell.
func (c *partitionChange) lastLeader() int32 {
	switch p := c.p; {
	case !isLeaderless(p):
		return p.Leader
	case c.elr && len(p.LastKnownELR) == 1:
		return p.LastKnownELR[0]
	case !c.elr && len(p.ISR) == 1:
		return p.ISR[0]
	}
	return metadata.NoLeader
}

// comparesLogs reports whether the reports decide if no replica is known to be complete. Otherwise Kafka's rules do.
func (c *partitionChange) comparesLogs() bool {
	if len(c.replicas) == 1 {
		return false
	}
	if last := c.lastLeader(); last != metadata.NoLeader {
		return c.s.reportsLogs(last)
	}
	return !slices.ContainsFunc(c.replicas, func(id int32) bool { return !c.s.reportsLogs(id) })
}

// replicaLog returns what the controller knows of a replica's log. The report is nil unless the state is Reported.
func (c *partitionChange) replicaLog(id int32) (logreport.State, *logreport.Report) {
	b, registered := c.s.brokers.Get(id)
	switch {
	case !registered || !c.isActive(id):
		return logreport.Away, nil
	case !c.s.reportsLogs(id):
		return logreport.Silent, nil
	}
	r := c.recovery()
	report, ok := r.reports[id]
	switch {
	case !ok || report.brokerEpoch != b.Epoch:
		return logreport.Pending, nil
	case report.Unreadable || !b.isDirOnline(report.Dir):
		return logreport.Unreadable, nil
	}
	return logreport.Reported, &report.Report
}

// recovery returns the reports of the present leader epoch.
func (c *partitionChange) recovery() *recovery {
	if r := c.s.recoveries[partitionKey{c.topic, c.p.ID}]; r != nil && r.leaderEpoch == c.p.LeaderEpoch {
		return r
	}
	return &recovery{}
}

// reportedLogs returns the logs of the replicas that can lead, and counts the replicas by their state.
func (c *partitionChange) reportedLogs() (logs []reportedLog, count map[logreport.State]int) {
	count = map[logreport.State]int{}
	for _, id := range c.replicas {
		state, report := c.replicaLog(id)
		if state == logreport.Away && !c.s.reportsLogs(id) {
			continue // Waiting for its report would tell nothing. See maySilentLogBeBetter.
		}
		if count[state]++; report != nil {
			logs = append(logs, reportedLog{report, id})
		}
	}
	return logs, count
}

// chooseByLogs returns the replica with the best log, or -1 if a replica that has not reported may have a better one, or if
// nothing vouches for any log.
func (c *partitionChange) chooseByLogs() int32 {
	logs, count := c.reportedLogs()
	hasAll := count[logreport.Away]+count[logreport.Pending]+count[logreport.Unreadable] == 0 &&
		!c.haveLogsVanished(logs) && !c.maySilentLogBeBetter(logs)
	if len(logs) == 0 || !hasAll && (!c.recovery().overdue || !slices.ContainsFunc(logs, c.hasAllCommits)) {
		return metadata.NoLeader
	}
	best := c.p.bestLog(c.candidates(logs), c.lastLeader())
	if isUnproven(best, logs) {
		return metadata.NoLeader
	}
	return best.broker
}

// isUnproven reports whether only an operator can accept the best log, because all replicas have lost their journals. Without
// a journal, nothing shows a missing segment of a compacted log, and only an equal log shows that the last offset is right.
// The other replicas would copy such a fault, although their own logs may be intact.
func isUnproven(best reportedLog, logs []reportedLog) bool {
	if best.End == 0 || slices.ContainsFunc(logs, func(l reportedLog) bool { return !l.Unverified }) {
		return false
	}
	return best.MayLackSegments || !slices.ContainsFunc(logs, func(l reportedLog) bool { return l != best && l.End == best.End })
}

// hasAllCommits reports whether a replica is known to have each committed record. A replica that syncs before it commits
// knows that after a power cut, too. The election still waits for Config.RecoveryWait, because such a replica cannot tell
// a corrupt last write from a torn one.
func (c *partitionChange) hasAllCommits(l reportedLog) bool {
	return c.hasKeptAllRecords(l) || c.isWhole(l) && !l.Lacking
}

// candidates leaves out the corrupt logs if a sound one has all committed records. What they have beyond it was never committed.
func (c *partitionChange) candidates(logs []reportedLog) []reportedLog {
	sound := slices.DeleteFunc(slices.Clone(logs), func(l reportedLog) bool { return l.Corrupt })
	if slices.ContainsFunc(sound, func(l reportedLog) bool { return c.hasKeptAllRecords(l) || c.isWhole(l) }) {
		return sound
	}
	return logs
}

// isWhole is like hasKeptAllRecords, but trusts the replica's own knowledge, which holds across any number of restarts.
func (c *partitionChange) isWhole(l reportedLog) bool {
	return (l.broker == c.lastLeader() || c.wasCompleteAtLast(l.broker)) && l.Whole
}

// haveLogsVanished reports whether committed records may be only on disks that have gone from their nodes. Such a disk
// may only be unmounted. At least minISR replicas got each record, but a power cut may have taken it from the others.
func (c *partitionChange) haveLogsVanished(logs []reportedLog) bool {
	// The disk of an unverified log is there, and nothing says that the log ever had a record.
	hasVanished := func(l reportedLog) bool { return l.Lacking && l.LastEpoch() < 0 && !l.Purged && !l.Unverified }
	if !slices.ContainsFunc(logs, hasVanished) {
		return false
	}
	if slices.ContainsFunc(logs, c.isWhole) { // No power cut takes a commit from a replica that syncs.
		return false
	}
	uncertain := 0
	for _, l := range logs {
		switch {
		case !c.hasKeptItsWrites(l):
			uncertain++
		case l.broker == c.lastLeader():
			return false
		}
	}
	return uncertain >= c.minISR
}

// maySilentLogBeBetter reports whether Kafka's rule forbids an election, if a replica cannot report. That rule waits for
// an eligible replica, and otherwise trusts only the last leader. The best log has at least the records of that leader.
func (c *partitionChange) maySilentLogBeBetter(logs []reportedLog) bool {
	isSilent := func(id int32) bool { return !c.s.reportsLogs(id) }
	hasLastLeader := slices.ContainsFunc(logs, func(l reportedLog) bool { return l.broker == c.lastLeader() && !l.Lacking })
	return slices.ContainsFunc(c.eligible, isSilent) || !hasLastLeader && slices.ContainsFunc(c.replicas, isSilent)
}

// wasCompleteAtLast reports whether a replica has received every record that was committed before the partition lost
// its leader.
func (c *partitionChange) wasCompleteAtLast(id int32) bool {
	d, ok := c.p.departureOf(id)
	return ok && (d.leaderEpoch == c.p.LeaderEpoch || d.missedNoCommit)
}

// hasKeptAllRecords reports whether a replica was complete when the partition lost its leader, and has lost nothing since.
func (c *partitionChange) hasKeptAllRecords(l reportedLog) bool {
	return c.wasCompleteAtLast(l.broker) && c.hasKeptItsWrites(l)
}

// hasKeptItsWrites reports whether a replica has lost at most its process since it was last complete. After a second
// restart that is unknown, because the first one may have followed a power cut.
func (c *partitionChange) hasKeptItsWrites(l reportedLog) bool {
	b, _ := c.s.brokers.Get(l.broker)
	d, ok := c.p.departureOf(l.broker)
	return !l.Lacking && (c.p.isComplete(l.broker) || ok && (d.brokerEpoch == b.Epoch || d.brokerEpoch == b.previousEpoch && l.Kept))
}

// isLossless reports whether the log of a replica contains one that has all committed records. The replica cannot know that
// if it has left the ISR first, as the leader often does when all nodes start again. It would then abort committed transactions.
func (c *partitionChange) isLossless(id int32) bool {
	_, report := c.replicaLog(id)
	if report == nil || c.elr && c.p.Recovering && !c.p.isLossless { // The last leader may not have dealt with its own loss.
		return false
	}
	logs, _ := c.reportedLogs()
	return slices.ContainsFunc(logs, func(l reportedLog) bool { return c.isWhole(l) && c.p.covers(reportedLog{report, id}, l) })
}

// chooseUncleanly returns the best of the replicas that run, or -1 if there is none or its report is on the way.
func (c *partitionChange) chooseUncleanly() int32 {
	logs, count := c.reportedLogs()
	running := count[logreport.Reported] + count[logreport.Pending]
	switch {
	case count[logreport.Silent] > 0, running == 1 && len(logs) == 0: // There is nothing to compare.
		if i := slices.IndexFunc(c.replicas, c.canHostLeader); i >= 0 {
			return c.replicas[i]
		}
	case count[logreport.Pending] == 0 && len(logs) > 0:
		return c.p.bestLog(c.candidates(logs), c.lastLeader()).broker
	}
	return metadata.NoLeader
}

// adoptReportedDir makes the metadata name the directory of a leader that had reported its directory as lost.
func (c *partitionChange) adoptReportedDir(leader int32) {
	if _, report := c.replicaLog(leader); report != nil && !c.canHostLeader(leader) {
		if c.dirs == nil {
			c.dirs = map[int32]kafkaid.ID{}
		}
		c.dirs[leader] = report.Dir
	}
}

// describeOffline answers the field logreport.AskOffline.
func (s *Shard) describeOffline(q logreport.Question) []logreport.OfflinePartition {
	all := []logreport.OfflinePartition{}
	for t := range btreeValues(s.topics) {
		for _, p := range t.Partitions {
			if isLeaderless(p) && (q.Topic == "" || q.Topic == t.Name) && len(all) < logreport.MaxOffline {
				all = append(all, s.describeOfflinePartition(t, p))
			}
		}
	}
	return all
}

func (s *Shard) describeOfflinePartition(t *Topic, p *Partition) logreport.OfflinePartition {
	c := s.newUncleanElection(t, p)
	out := logreport.OfflinePartition{Topic: t.Name, Partition: p.ID}
	out.Choice, _ = c.chooseLeader()
	logs, _ := c.reportedLogs()
	for _, id := range p.Replicas {
		state, report := c.replicaLog(id)
		r := logreport.Replica{Broker: id, State: state, Eligible: p.isComplete(id) || slices.Contains(p.ISR, id) && !p.Recovering}
		if report != nil {
			r.Log, r.Eligible = &report.Log, r.Eligible && !report.Lacking
			for _, other := range logs {
				from := commonEnd(r.Log, &other.Log)
				if from == other.End && len(r.Log.Epochs) == 0 && !p.covers(reportedLog{report, id}, other) && len(other.Epochs) > 0 {
					from = other.Epochs[0].Start // An empty log does not show where the two differ. This epoch is later, in any case.
				}
				if from < other.End {
					r.Truncations = append(r.Truncations, logreport.Truncation{Broker: other.broker, From: from, To: other.End})
				}
			}
		}
		out.Replicas = append(out.Replicas, r)
	}
	return out
}
