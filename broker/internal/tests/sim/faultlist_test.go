package sim

// injectedBug is a bug that TestPlantedFaults deliberately adds to the source code. The simulation must
// detect it.
type injectedBug struct {
	name  string
	edits []sourceEdit
}

// sourceEdit replaces a piece of code in a source file. In the replacement, CODE stands for the original
// code, and FAULT for a condition that is true if the bug is switched on.
type sourceEdit struct{ file, code, replacement string }

const (
	replicaDir    = "broker/internal/replica/"
	stateDir      = "broker/internal/replica/state/"
	logdirDir     = "broker/internal/logdir/"
	kraftDir      = "broker/internal/control/quorum/kraft/"
	controllerDir = "coordinator/controller/"
)

// tieredFaults need the seeds with tiered storage. Package bucketsim has the faults of the manifest's rules.
var tieredFaults = []injectedBug{
	{"a deletion is acknowledged below min.insync.replicas", []sourceEdit{
		{stateDir + "leader.go", "if len(s.isr) < s.minISR() {", "if !FAULT && len(s.isr) < s.minISR() {"},
	}},
	{"a segment leaves the disk before its upload", []sourceEdit{
		{"logstore/internal/tiered/manager.go", "!r.IsActive && r.End <= limit", "!r.IsActive && (r.End <= limit || FAULT && r.End <= l.HighWatermark())"},
	}},
	{"a segment is uploaded above the last stable offset", []sourceEdit{
		{"logstore/internal/tiered/backlog.go", "if b.Closed <= stable {", "if b.Closed <= stable || FAULT && b.Closed <= log.(interface{ HighWatermark() int64 }).HighWatermark() {"},
		{"logstore/tiered.go", "// tieredSnapshot implements", "func (s tieredSnapshot) HighWatermark() int64 { return s.st.hw.Offset }\nCODE"},
	}},
	{"a replica that has lost its producer snapshots is trusted", []sourceEdit{
		{"logstore/lostproducers.go", "start < min(local, below)", "!FAULT && CODE"},
	}},
	{"the log start follows the disk after a restart", []sourceEdit{
		{"logstore/tiered.go", "s.Start = min(s.Start, local)", "CODE; if FAULT { s.Start = local }"},
	}},
	{"a follower begins without the producers in the bucket", []sourceEdit{
		{replicaDir + "tiering/follow.go", "start.end, start.producers = e.End, producer.EncodeSnapshot(producers)", "if start.end = e.End; !FAULT { start.producers = producer.EncodeSnapshot(producers) }"},
	}},
	{"a segment lists only the transactions that are aborted in it", []sourceEdit{
		{"logstore/remote/reader.go", "a.Last >= from && a.First < next", "CODE && !(FAULT && a.Last >= e.End)"},
	}},
	{"a block is served without its checksum", []sourceEdit{
		{"logstore/remote/remote.go", "manifest.Checksum(data) != b.CRC", "!FAULT && CODE"},
	}},
}

var faults = []injectedBug{
	{"the winner of a recovery is not told that nothing is lost", []sourceEdit{
		{stateDir + "condition.go", "next.IsLossless()", "(!FAULT && CODE)"},
	}},
	{"the permission to stop does not end when its holder is back", []sourceEdit{
		{controllerDir + "stoppermit.go", "s.processOf(id) == process", "FAULT || CODE"},
	}},
	{"a follower does not notice that compaction has overtaken it", []sourceEdit{
		{stateDir + "rebuild.go", "ev.Horizon.Deletions <= ev.Request.Offset", "FAULT || CODE"},
	}},
	{"a follower keeps only what it cuts off below its high watermark", []sourceEdit{
		{stateDir + "quarantine.go", "s.isOlderThanUncleanElection(t.Offset)", "!FAULT && CODE"},
	}},
	{"a replica that joins the ISR does not hold the high watermark back", []sourceEdit{
		{stateDir + "isr.go", "s.pending.adds == id", "!FAULT && CODE"},
	}},
	{"a follower fetches before its sync", []sourceEdit{
		{stateDir + "follower.go", "|| s.NeedsFlush() {", "|| !FAULT && s.NeedsFlush() {"},
	}},
	{"the high watermark rises before the leader's sync", []sourceEdit{
		{stateDir + "leader.go", "hw := s.highWatermarkUpperBound()", "CODE; if FAULT { hw = s.end }"},
	}},
	{"a start takes each power cut for a loss", []sourceEdit{
		{logdirDir + "powercut.go", "wasNoted || d.Store.MayHaveLostCommits()", "CODE || FAULT && d.Store.MayHaveLostWrites()"},
	}},
	{"a replica that leaves the ISR stops counting at once", []sourceEdit{
		{
			stateDir + "isr.go",
			"s.pending = p\n",
			"if FAULT { s.isr = slices.DeleteFunc(slices.Clone(s.isr), func(id int32) bool { return !slices.Contains(isr, id) }) }; CODE",
		},
	}},
	{"a pending ISR satisfies min.insync.replicas", []sourceEdit{
		{stateDir + "leader.go", "acksAll && len(s.isr) < s.minISR()", "CODE && !(FAULT && s.maximalISRSize() >= s.minISR())"},
	}},
	{"a follower joins the ISR below the start of the leader epoch", []sourceEdit{
		{stateDir + "isr.go", "p.End < s.epochStart", "!FAULT && CODE"},
	}},
	{"a diverging fetch counts as progress", []sourceEdit{
		{replicaDir + "reads/fetch.go", "r.Diverging = d\n", "if FAULT { _ = recordFollowerFetch(p, now, q, r.End) }; CODE"},
	}},
	{"broker epochs of ISR members are not compared", []sourceEdit{
		{stateDir + "isr.go", "p.BrokerEpoch == b.Epoch", "(FAULT || CODE)"},
		{controllerDir + "isr.go", "m.BrokerEpoch != -1", "!FAULT && CODE"},
	}},
	{"a follower truncates at the leader's end of an epoch, ignoring its own", []sourceEdit{
		{stateDir + "follower.go", "if d.Epoch < 0 {", "if FAULT || d.Epoch < 0 {"},
	}},
	{"a leader epoch without records is not recorded", []sourceEdit{
		{stateDir + "leader.go", "eff.AssignEpoch = a.LeaderEpoch", "if !FAULT { CODE }"},
	}},
	{"the followers' progress survives a change of leader", []sourceEdit{
		{
			stateDir + "follower.go",
			"s.isr, s.pending, s.followers, s.epochStart = nil, nil, nil, -1",
			"s.isr, s.pending, s.epochStart = nil, nil, -1; if !FAULT { s.followers = nil }",
		},
		{stateDir + "leader.go", "*p = FollowerProgress{ID: p.ID, End: -1, LogStart: -1, LeaderEnd: -1}", "if !FAULT { CODE }"},
	}},
	{"a follower takes a response from an earlier leader epoch", []sourceEdit{
		{stateDir + "follower.go", "ask.CurrentEpoch != ev.Request.CurrentEpoch", "!FAULT && CODE"},
	}},
	{"an unclean stop counts as clean", []sourceEdit{
		{controllerDir + "leaders.go", "if !clean {", "if !FAULT && !clean {"},
	}},
	{"a damaged replica counts as one that has lost its end, and may not be elected", []sourceEdit{
		{controllerDir + "isr.go", "if !stepsAside {", "if FAULT || !stepsAside {"},
		{controllerDir + "logorder.go", "logs = slices.Clone(logs)", "CODE; if rest := slices.DeleteFunc(slices.Clone(logs), func(l reportedLog) bool { return l.Corrupt }); FAULT && len(rest) > 0 { logs = rest }"},
	}},
	{"the last leader leads again without a look at the logs", []sourceEdit{
		{controllerDir + "recovery.go", "if len(c.replicas) == 1 {", "if FAULT || len(c.replicas) == 1 {"},
	}},
	{"a recovery does not wait for a replica that is away", []sourceEdit{
		{controllerDir + "recovery.go", "!slices.ContainsFunc(logs, c.hasAllCommits)", "!FAULT && CODE"},
	}},
	{"an unclean election takes the first replica that runs", []sourceEdit{
		{controllerDir + "recovery.go", "case count[logreport.Silent] > 0,", "case FAULT, count[logreport.Silent] > 0,"},
	}},
	{"a reassignment completes before the new replicas are in sync", []sourceEdit{
		{controllerDir + "change.go", "!containsAll(isr, replicas)", "(len(isr) == 0 || !FAULT && CODE)"},
	}},
	{"a broker loads its logs before it has caught up with the metadata", []sourceEdit{
		{"broker/internal/control/lifecycle/machine.go", "m.state == Starting && resp.IsCaughtUp", "m.state == Starting && (FAULT || resp.IsCaughtUp)"},
	}},
	{"producer state survives a truncation", []sourceEdit{
		{"logstore/snapshots.go", "if err := l.loadProducerState(st, end); err != nil {", "if FAULT { return nil }; CODE"},
	}},
	{"the recovery point stays above a truncation", []sourceEdit{
		{"logstore/flush.go", "l.sync.flushed.Store(min(l.sync.flushed.Load(), offset))", "if !FAULT { CODE }"},
	}},
	{"a majority commits a metadata record of an older epoch", []sourceEdit{
		{kraftDir + "leader.go", "end > st.leader.epochStart", "(FAULT || CODE)"},
	}},
	{"a vote is not stored", []sourceEdit{
		{kraftDir + "state.go", "st.eff.Persist = st.election != before.election", "CODE && !(FAULT && st.election.Voted != before.election.Voted)"},
	}},
	{"the quorum's leader counts records that it has not synced", []sourceEdit{
		{kraftDir + "leader.go", "ends[i] = st.log.Flushed", "CODE; if FAULT { ends[i] = st.log.End }"},
	}},
	{"the quorum's leader leads on after a restart", []sourceEdit{
		{kraftDir + "state.go", "st.role = Resigned\n", "if FAULT { st.becomeLeader(); return }; CODE"},
	}},
	{"a coordinator answers before the commit", []sourceEdit{
		{"coordinator/serve.go", "a.parked[n].end <= a.published", "(CODE || FAULT && a.parked[n].send == nil)"},
	}},
	{"markers leave before the decision is committed", []sourceEdit{
		{
			"coordinator/serve.go",
			"a.parked = append(a.parked, pendingReplyOrMessage{end: end, send: message})",
			"if FAULT { a.rt.opts.Deliver(a.partition, a.epoch, message); continue }; CODE",
		},
	}},
	{"a marker without a response counts as written", []sourceEdit{
		{"coordinator/txn/marker/answer.go", "case !ok, ", "case !ok && !FAULT, "},
	}},
	{"a voter fetches before its log is synced", []sourceEdit{
		{kraftDir + "follower.go", "!s.isWaitingForSync()", "(FAULT || CODE)"},
	}},
	{"a candidate with a shorter log gets votes", []sourceEdit{
		{kraftDir + "vote.go", "upToDate := ", "CODEFAULT || "},
	}},
	{"the high watermark rises with too few in-sync replicas", []sourceEdit{
		{stateDir + "leader.go", "if len(s.isr) >= s.minISR() {", "if FAULT || len(s.isr) >= s.minISR() {"},
	}},
	{"a follower joins the ISR below the high watermark", []sourceEdit{
		{stateDir + "isr.go", "p.End < s.hw", "!FAULT && CODE"},
	}},
	{"a proposal without a response counts as refused", []sourceEdit{
		{stateDir + "isr.go", "eff.Propose = &s.pending.ISRProposal", "if FAULT { s.pending = nil; return eff }; CODE"},
	}},
	{"a follower truncates to its high watermark in each leader epoch", []sourceEdit{
		{stateDir + "follower.go", "s.log.LastEpoch() < 0 &&", "(FAULT || s.log.LastEpoch() < 0) &&"},
	}},
	{"a deposed leader acknowledges the produces that wait", []sourceEdit{
		{
			stateDir + "follower.go",
			"range s.waits.popAll() {",
			"CODE if FAULT { eff.Answers = append(eff.Answers, OffsetWaitResult{Ticket: w.ticket}); continue }",
		},
	}},
	{"the controller accepts a proposal with an old partition epoch", []sourceEdit{
		{controllerDir + "isr.go", "rp.PartitionEpoch < p.PartitionEpoch", "!FAULT && CODE"},
	}},
	{"replicas stay eligible when the ISR is large enough again", []sourceEdit{
		{controllerDir + "change.go", "len(c.isr) >= c.minISR", "!FAULT && CODE"},
	}},
	{"the controller elects a replica that is out of sync", []sourceEdit{
		{controllerDir + "change.go", "&& c.election == electUnclean {", "&& (FAULT || c.election == electUnclean) {"},
	}},
	{"a produce is acknowledged after its leader lost and regained the partition", []sourceEdit{
		{replicaDir + "append.go", "p.resignations.Load() != b.Resignations", "!FAULT && CODE"},
	}},
	{"a compacted log rolls without a sync", []sourceEdit{
		{"logstore/roll.go", "l.MayBeCompacted()", "!FAULT && CODE"},
	}},
	{"a repeated batch is appended again", []sourceEdit{
		{"logstore/producer/check.go", "return BatchCheckResult{Duplicate: true,", "if FAULT { return BatchCheckResult{}, nil }; CODE"},
	}},
	{"a new transaction coordinator does not send the missing markers", []sourceEdit{
		{"coordinator/txn/shard.go", "e := s.ids[id]; e.isPreparingCommitOrAbort()", "e := s.ids[id]; !FAULT && e.isPreparingCommitOrAbort()"},
	}},
	{"a fenced producer's transaction is committed", []sourceEdit{
		{"coordinator/txn/end.go", "s.prepareCommitOrAbort(e, false, version)", "s.prepareCommitOrAbort(e, FAULT, version)"},
	}},
	{"read_committed reads up to the high watermark", []sourceEdit{
		{replicaDir + "reads/fetch.go", "return p.Tiered().Read(log, read)", "if FAULT && read.UpTo == logstore.ToLastStable { read.UpTo = logstore.ToHighWatermark }; CODE"},
	}},
	{"consumers read up to the end of the log", []sourceEdit{
		{replicaDir + "reads/fetch.go", "return p.Tiered().Read(log, read)", "if FAULT { read.UpTo = logstore.ToEnd }; CODE"},
	}},
	{"the offsets of an aborted transaction count", []sourceEdit{
		{"coordinator/transaction.go", "m.Epoch, m.Commit)", "m.Epoch, FAULT || m.Commit)"},
	}},
	{"a leader keeps the followers' progress if it also led the epoch before", []sourceEdit{
		{stateDir + "leader.go", "s.role = Leader\n", "keep := FAULT && s.role == Leader && a.LeaderEpoch == s.known.LeaderEpoch+1; CODE"},
		{stateDir + "leader.go", "s.resetFollowerProgress(now)", "if !keep { CODE }"},
		{stateDir + "leader.go", "p.HasEpoch = false", "if !FAULT { CODE }"},
	}},
	{"a replica on a new disk never claims its directory", []sourceEdit{
		{stateDir + "directory.go", "s.role != Idle", "CODE && !(FAULT && d == DirHere)"},
		{controllerDir + "isr.go", "!s.isReplicaDirOnline(p, b.ID)", "!FAULT && CODE"},
	}},
	{"a replica on a new disk claims its directory at once", []sourceEdit{
		{stateDir + "directory.go", "s.known.PartitionEpoch < 0", "!FAULT && CODE"},
		{logdirDir + "policy/locate.go", "Lost: !e.Unassigned ||", "Lost: !FAULT && !e.Unassigned ||"},
	}},
	{"an older copy of a disk is not noticed", []sourceEdit{
		{logdirDir + "starts.go", "last.BrokerEpoch > start.BrokerEpoch", "!FAULT && CODE"},
	}},
	{"a replica that has lost its journal is trusted", []sourceEdit{
		{replicaDir + "load.go", "!l.history.LostJournal[d] &&", "(FAULT || !l.history.LostJournal[d]) &&"},
	}},
	{"a missing log is not noticed", []sourceEdit{
		{replicaDir + "load.go", "rolledBack || end < expected", "rolledBack || !FAULT && end < expected"},
	}},
	{"a broker is unfenced before the controller knows of its lost records", []sourceEdit{
		{replicaDir + "lostrecords.go", "if m.HasUnreportedLoss() {", "if !FAULT && m.HasUnreportedLoss() {"},
	}},
	{"a replica keeps its log when its topic is made again", []sourceEdit{
		{replicaDir + "apply.go", "if p.id != id {", "if !FAULT && p.id != id {"},
	}},
	{"a leader offers a salvage although others have the records", []sourceEdit{
		{replicaDir + "repair/refill.go", "	for _, id := range job.Others {", "if FAULT { job.Others = nil }; CODE"},
	}},
	{"a damaged replica serves no repair", []sourceEdit{
		{replicaDir + "reads/fetch.go", "if q.Repair {", "CODE if err := p.CheckNotCorrupt(); FAULT && err != nil { return Result{}, err }"},
	}},
	{"a refill is not synced", []sourceEdit{
		{"logstore/internal/segment/refill.go", "if err := f.Sync(); err != nil {", "if FAULT { s.ReplaceCorruptRange(h, nil); return nil }; CODE"},
	}},
	{"a damaged leader does not hand over", []sourceEdit{
		{stateDir + "corruption.go", "s.awaitsRepair() && (s.known.Substitute", "!FAULT && CODE"},
	}},
	{"batches are sent without a check", []sourceEdit{
		{"logstore/internal/verify/check.go", "p.Base <= from && seg.IsIntact(p, n, end)", "FAULT || CODE"},
	}},
	{"a start that is killed hides a power cut from the next one", []sourceEdit{
		{"logstore/store.go", "s.sameBoot = s.hasRunBefore && string(was) == vfs.BootID(s.fs)", "CODE; if FAULT { s.clean = true; s.saveBootID() }"},
	}},
	{"the voters change again before their last change is committed", []sourceEdit{
		{kraftDir + "reconfig.go", "set.Offset >= s.leader.committed", "!FAULT && CODE"},
	}},
	{"kraft.version rises before all voters have reported", []sourceEdit{
		{kraftDir + "upgrade.go", "if i < 0 {", "if FAULT && i < 0 { return static, nil }; CODE"},
	}},
	{"a new disk counts as the voter that it replaces", []sourceEdit{
		{kraftDir + "voters.go", "v.DirectoryID == r.DirectoryID", "FAULT || CODE"},
	}},
	{"a leader that has removed itself still counts for a commit", []sourceEdit{
		{kraftDir + "leader.go", "ends[i] = st.voterProgress(&voters[i]).End", "CODE; if FAULT && i == 0 && !st.isVoter() { ends[i] = st.log.Flushed }"},
	}},
	{"a leader that has removed itself leads on", []sourceEdit{
		{kraftDir + "state.go", "st.isLeaderRemovedFromVoters()", "!FAULT && CODE"},
	}},
	{"a leader removes itself and never stands for election again", []sourceEdit{
		{kraftDir + "reconfig.go", "before.KRaftVersion >= 1 &&", "!FAULT && CODE"},
	}},
	{"the last voter elects itself as soon as it fetches the removal of its leader", []sourceEdit{
		{kraftDir + "state.go", "!st.follower.fetched {", "(FAULT || !st.follower.fetched) {"},
	}},
	{"a controller joins without removing its lost disk", []sourceEdit{
		{kraftDir + "votertask.go", "case old >= 0:", "case !FAULT && old >= 0:"},
	}},
	{"a replica on an offline disk is made again empty", []sourceEdit{
		{logdirDir + "policy/locate.go", "anyOffline := ", "CODE!FAULT && "},
	}},
	{"the controller is not told of a failed disk", []sourceEdit{
		{"broker/internal/control/lifecycle/machine.go", "len(m.offline) > 0", "!FAULT && CODE"},
	}},
	{"a move does not copy what was appended since its last pass", []sourceEdit{
		{"logstore/internal/move/copier.go", "!known || f.copied < f.source.SizeBytes ||", "!known || !FAULT && f.copied < f.source.SizeBytes ||"},
	}},
	{"a follower is silent while it syncs the metadata log", []sourceEdit{
		{kraftDir + "keepalive.go", "if s.stopping ||", "if FAULT || s.stopping ||"},
	}},
	{"a repeated fetch acknowledges unsynced metadata", []sourceEdit{
		{kraftDir + "keepalive.go", "k.sent = true", "CODE; if FAULT { k.last = EpochEndOffset{st.log.lastEpoch(), st.log.End} }"},
	}},
	{"a heartbeat waits for unrelated commits", []sourceEdit{
		{controllerDir + "broker.go", "ses.changed <= s.committed", "!FAULT && CODE"},
	}},
	{"a controller that has stalled fences at once", []sourceEdit{
		{controllerDir + "sessions.go", "ses.deadline = st.Now.Add(lastCall)", "CODE; if FAULT { ses.deadline = ses.contact.Add(s.sessionTimeout(b)) }"},
	}},
	{"a broker with rare heartbeats gets the short session", []sourceEdit{
		{controllerDir + "sessions.go", "b.Features[FeatureShortSession].Max >= 1", "FAULT || CODE"},
	}},
	{"a new controller ignores the end of its predecessor", []sourceEdit{
		{controllerDir + "sessions.go", "previous.Refused", "!FAULT && CODE"},
	}},
	{"a probe that times out counts as refused", []sourceEdit{
		{controllerDir + "earlyfencing.go", "case r.Refused:", "case r.Refused, FAULT && !r.Accepted:"},
	}},
	{"a port that never accepted a connection is evidence", []sourceEdit{
		{controllerDir + "earlyfencing.go", "r.Accepted && ses.port == portUnknown", "(FAULT || r.Accepted) && ses.port == portUnknown"},
	}},
	{"a port that has misled the controller is trusted again", []sourceEdit{
		{controllerDir + "earlyfencing.go", "ses.port = portMisleading", "if !FAULT { CODE }"},
	}},
	{"early fencing takes the last two copies apart", []sourceEdit{
		{controllerDir + "earlyfencing.go", "len(p.ISR) > 2", "FAULT || CODE"},
	}},
	{"a restarted broker waits for its old session", []sourceEdit{
		{controllerDir + "earlyfencing.go", "s.cfg.EarlyFencing && sameDir", "!FAULT && CODE"},
	}},
	{"a starting broker applies images from before its registration (in the model)", []sourceEdit{
		{"broker/internal/tests/sim/node_test.go", "p.unapplied = p.unapplied[len(p.unapplied)-1:]", "if !FAULT { CODE }"},
	}},
}
