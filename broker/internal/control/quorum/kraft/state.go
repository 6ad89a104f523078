package kraft

import (
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/moldau-broker/moldau/protocol/metadata"
)

// Config describes this node and its quorum. It does not change while the node runs.
type Config struct {
	// Replica identifies this node by its node.id and the directory id of its metadata log.
	Replica ReplicaKey
	// Controller is true if the node has the controller role and so may become a voter. Such a
	// node syncs its log before it reports its log end offset to the leader.
	Controller bool
	// AutoJoin is Kafka's controller.quorum.auto.join.enable: a controller that is no voter asks the leader
	// to add it (see VoterTask).
	AutoJoin bool
	// OthersHaveLog is true if another controller is known to have metadata records, which
	// means that the quorum's first election is over.
	OthersHaveLog bool
	// StaticVoters are the nodes of controller.quorum.voters, without directory ids. They are
	// used as long as neither the log nor a snapshot contains a voter set.
	StaticVoters []metadata.VoterNode
	// Bootstrap lists the addresses in controller.quorum.bootstrap.servers. The node asks them, and
	// the voters, who the leader is.
	Bootstrap []Endpoint
	// Listener is the name of the listener that this node uses to connect to the controllers. It is
	// the first entry of controller.listener.names.
	Listener string
	// Endpoints are this node's own controller listeners.
	Endpoints []metadata.VoterEndpoint

	// ElectionTimeout is Kafka's controller.quorum.election.timeout.ms, default 1 s. Each
	// election uses a random timeout between this value and twice this value.
	ElectionTimeout time.Duration
	// FirstElectionTimeout replaces ElectionTimeout while the log is empty and the epoch is 0 or 1,
	// so that a new quorum elects a leader quickly. If it is 0, ElectionTimeout is used. Kafka has no
	// such setting.
	FirstElectionTimeout time.Duration
	// FetchTimeout is how long a voter waits for a fetch response from the leader before it starts an
	// election. It is Kafka's controller.quorum.fetch.timeout.ms, default 2 s.
	FetchTimeout time.Duration
	// ElectionStagger is the difference between the fetch timeouts of the followers, in the order of their
	// ids. The leader answers all followers at the same moment, so equal timeouts would split the vote. If it
	// is 0, elections are as in Kafka, which has no such setting.
	ElectionStagger time.Duration
	// ElectionBackoff is Kafka's controller.quorum.election.backoff.max.ms, default 1 s.
	ElectionBackoff time.Duration
	// RetryBackoff is Kafka's controller.quorum.retry.backoff.ms, default 20 ms.
	RetryBackoff time.Duration
}

// PersistedState is the state that a node finds on its disk at startup. A power failure can leave a
// log that ends before the newest snapshot. In that case the caller must first empty the log
// and restart it at the snapshot's end offset.
type PersistedState struct {
	Election ElectionState
	Log      LogSummary
	// Committed is an offset below which the log is known to be committed, or 0. The node never truncates
	// below this offset, but does not use it as its high watermark.
	Committed int64
}

// ElectionState is the election state that must survive a crash: the newest epoch that the node
// knows, and the node's vote in that epoch. It is stored in the file quorum-state.
type ElectionState struct {
	Epoch    int32
	LeaderID int32      // -1: unknown.
	Voted    ReplicaKey // ID -1: no vote.
	// CatchingUp is true if the node may have lost records that it had acknowledged. Its vote could
	// then elect a leader that lacks those records. The node therefore stays out of elections until it
	// has copied the committed records from a leader. The only exception is the first election of a
	// new quorum.
	CatchingUp bool
	// Lost is the end of the synced log before it lost records, or zero. It is set instead of CatchingUp if
	// the node knows exactly how far its log once reached (see lost.go).
	Lost EpochEndOffset
}

// NoElection is the ElectionState of a node that has no quorum-state file.
var NoElection = ElectionState{LeaderID: -1, Voted: noReplica}

// Role is the Raft role of a node in the quorum.
type Role int8

const (
	// Unattached is the role of a node that knows no leader to follow and is looking for one.
	Unattached Role = iota
	// Prospective is the role of a node that asks the voters whether it would win an election
	// (pre-vote, KIP-996).
	Prospective
	// Candidate is the role of a node that has started a new epoch and asks for votes.
	Candidate
	// Follower is the role of a node that copies the leader's log.
	Follower
	// Leader is the role of the node that appends to the log and serves the followers.
	Leader
	// Resigned is the role of a node that has stepped down as leader of the current epoch. The node
	// no longer appends or votes in this epoch.
	Resigned
)

func (r Role) String() string {
	return [...]string{"unattached", "prospective", "candidate", "follower", "leader", "resigned"}[r]
}

// StateMachine is the Raft state machine of one node in the metadata quorum. It is not safe for
// concurrent use.
//
// Invariants:
//
//	log.Start <= hw <= log.End, log.Flushed <= log.End
//	election.Epoch never falls, and the vote of an epoch never changes
//	only a Leader appends records of its own, and only in the epoch that it was elected for
type StateMachine struct {
	cfg Config

	role           Role
	election       ElectionState
	leaderEndpoint Endpoint // Address of election.LeaderID; zero if unknown.
	lastLeader     LeaderContact
	stopping       bool
	// wasVoter is true if this node has been a voter at any time since startup. Such a node does not rejoin
	// automatically, so that an operator can remove a controller that is still running.
	wasVoter bool

	log LogSummary
	// syncing is the offset up to which the running disk sync makes the log durable. It is -1 if no
	// sync is running.
	syncing int64
	// hw is the largest high watermark that this node has learned; -1 if it has not learned
	// one yet.
	hw int64
	// committedAtStart is PersistedState.Committed, or less after a loss.
	committedAtStart int64

	timers [timerCount]time.Time // Zero: not set.
	peers  []peerRequestState
	lastID uint64 // ID of the most recent request.
	// waiting holds the delayed fetch requests of other nodes. They wait until this node has
	// something new to return.
	waiting []delayedFetch

	votes    voteCounter   // Used in the Prospective and Candidate roles.
	follower followerState // Used in the Follower role.
	leader   leaderState   // Used in the Leader role.
	resigned resignedState // Used in the Resigned role.
}

// timerKind identifies one of the deadlines in StateMachine.timers.
type timerKind int

const (
	// electionTimer limits how long an election lasts, or how long the node waits before it
	// starts an election.
	electionTimer timerKind = iota
	// fetchTimer starts an election if the leader does not answer.
	fetchTimer
	// quorumTimer makes the leader resign if too few voters fetch from it.
	quorumTimer
	// announceTimer makes the leader announce its leadership to the voters that are not
	// fetching.
	announceTimer

	timerCount
)

// eventHandler is the context of one call of StateMachine.Step: the state, the current time, a random source
// and the effects collected so far.
type eventHandler struct {
	*StateMachine
	now  time.Time
	rand *rand.Rand
	eff  Effects
}

// New returns the StateMachine of a starting node and the first actions that the caller must perform.
// A node that is the only voter becomes leader immediately.
func New(now time.Time, rnd *rand.Rand, cfg Config, stored PersistedState) (*StateMachine, Effects) {
	s := &StateMachine{cfg: cfg, election: stored.Election, log: stored.Log, syncing: -1, hw: -1, committedAtStart: stored.Committed}
	st := &eventHandler{StateMachine: s, now: now, rand: rnd}
	before := *s
	st.chooseInitialRole()
	st.finishStep(&before)
	return s, st.eff
}

// chooseInitialRole chooses the node's initial role from its stored state.
func (st *eventHandler) chooseInitialRole() {
	if last := st.log.lastEpoch(); last > st.election.Epoch {
		// The log has a newer epoch than the quorum-state file, so the file was lost or restored from an
		// old copy.
		st.setEpochAndLeader(last, -1, Endpoint{})
	}
	switch {
	case st.election.LeaderID == st.cfg.Replica.ID:
		// This node was the leader before the restart, and may have lost unsynced records. If it
		// stayed leader, it could write a different record with the same offset and epoch as a lost
		// record. So it resigns.
		st.role = Resigned
		st.leaderEndpoint = st.localEndpoint()
		st.setTimer(electionTimer, st.randomElectionTimeout())
	case st.election.LeaderID >= 0 && st.voterEndpoint(st.election.LeaderID) != Endpoint{}:
		st.role = Follower
		st.leaderEndpoint = st.voterEndpoint(st.election.LeaderID)
		st.setTimer(fetchTimer, st.cfg.FetchTimeout)
	default:
		// A node that was a candidate before the restart does not resume its election. Its log may have
		// lost records in the restart, so the votes that it received are no longer valid. It still
		// remembers that it voted for itself.
		st.role = Unattached
		st.setTimer(electionTimer, st.randomElectionTimeout())
	}
}

// Step processes one event and returns the effects that the caller must carry out.
func (s *StateMachine) Step(now time.Time, rnd *rand.Rand, ev Event) Effects {
	st := &eventHandler{StateMachine: s, now: now, rand: rnd}
	before := *s
	if s.follower.installing != nil {
		if _, ok := ev.(SnapshotInstalled); !ok {
			panic(fmt.Sprintf("BUG: %T while a snapshot is being installed", ev))
		}
	}
	switch ev := ev.(type) {
	case Tick:
	case RequestReceived:
		st.onRequest(ev)
	case OutboundRequestCompleted:
		st.onOutboundRequestCompleted(ev)
	case BatchesAppended:
		st.onBatchesAppended(ev)
	case LogSynced:
		st.onLogSynced()
	case SnapshotsChanged:
		s.log.Start, s.log.Newest, s.log.Oldest = ev.Oldest.End, ev.Newest, ev.Oldest
		s.log.pruneHistoryBeforeLogStart()
	case SnapshotInstalled:
		st.onSnapshotInstalled(ev)
	case RecordsCorrupt:
		st.onRecordsCorrupt()
		before.hw = s.hw // This is the only event that may lower the high watermark.
	case RecordsFound:
		st.onRecordsFound(ev)
	case SnapshotFound:
		st.onSnapshotFound(ev.ID)
	case ResignRequested:
		if s.role == Leader && s.election.Epoch == ev.Epoch {
			st.resign()
		}
	case StopRequested:
		s.stopping = true
		if s.role == Leader {
			st.resign()
		}
	default:
		panic(fmt.Sprintf("BUG: metadata quorum stepped with an unknown event %T", ev))
	}
	st.finishStep(&before)
	return st.eff
}

// finishStep runs after each event. It handles expired timers and sends the requests that
// are due. It then records in the Effects result whether the election state, the high watermark or
// the leader has changed.
func (st *eventHandler) finishStep(before *StateMachine) {
	st.forgetLossIfRestored()
	if st.follower.installing == nil && st.eff.Fatal == nil {
		for st.handleTimeouts() {
		}
		st.sendRequestsForCurrentRole()
	}
	if st.syncing < 0 && st.log.Flushed < st.log.End && st.requiresLogSync() {
		st.syncing = st.log.End
		st.eff.Sync = true
	}
	st.rememberVoterRole()
	st.eff.Persist = st.election != before.election
	st.eff.Committed = st.hw > before.hw
	st.eff.LeaderChanged = st.role != before.role || st.election.Epoch != before.election.Epoch ||
		st.election.LeaderID != before.election.LeaderID || st.leaderEndpoint != before.leaderEndpoint
	st.completeDelayedFetches(st.eff.LeaderChanged || st.log.End != before.log.End || st.leader.committed != before.leader.committed)
	st.checkInvariants(before)
}

// handleTimeouts changes the role if an expired timer requires it, and reports whether the
// role changed.
func (st *eventHandler) handleTimeouts() bool {
	if st.stopping && st.role != Leader {
		st.timers = [timerCount]time.Time{}
		return false // A node that is shutting down must not be elected.
	}
	// A sole voter elects itself at once, with two exceptions. If the leader has just removed itself, the
	// remaining follower must let that leader commit the removal and resign. An immediate election would also
	// append its record ahead of the fetched ones. And a log that has lost records may only appear to have one
	// voter, because it ends at an old voter set.
	if st.isOnlyVoter() && st.role != Leader && st.canStartElection() && !st.follower.fetched {
		st.becomeProspective() // A sole voter goes straight on to Candidate and Leader.
		return true
	}
	if !st.canStartElection() && (st.role == Unattached || st.role == Follower) {
		// This node may not start an election now. Restart its expired timers anyway, because it may be
		// allowed to start one later.
		if st.election.hasKnownLoss() && st.isTimerExpired(fetchTimer) {
			st.follower.fetched = false // The leader is gone, so this node must grant pre-votes.
		}
		for _, t := range []timerKind{electionTimer, fetchTimer} {
			if st.isTimerExpired(t) {
				st.setTimer(t, st.cfg.FetchTimeout)
			}
		}
		return false
	}
	switch st.role {
	case Unattached:
		if st.isTimerExpired(electionTimer) {
			st.becomeProspective()
			return true
		}
	case Prospective:
		if st.isTimerExpired(electionTimer) {
			st.onPreVoteLost()
			return true
		}
	case Candidate:
		if st.isTimerExpired(electionTimer) {
			st.becomeProspective()
			return true
		}
	case Follower:
		if st.isTimerExpired(fetchTimer) {
			st.becomeProspective()
			return true
		}
	case Leader:
		if st.isTimerExpired(quorumTimer) || st.isLeaderRemovedFromVoters() {
			st.resign()
			return true
		}
	case Resigned:
		if st.isTimerExpired(electionTimer) {
			// Move to the next epoch, because in the current epoch the voters may still regard this
			// node as the leader.
			st.becomeUnattached(st.election.Epoch+1, -1)
			// Wait, so that another voter can start an election first. This node may have resigned
			// because the other voters cannot connect to it. Its outgoing vote requests could still
			// work, so without the wait it could be elected again.
			st.setTimer(electionTimer, st.randomElectionTimeout())
			return true
		}
	}
	return false
}

// onRequest handles a request from another node. The response is either immediate or delayed.
func (st *eventHandler) onRequest(ev RequestReceived) {
	var resp Response
	switch r := ev.Request.(type) {
	case *VoteRequest:
		resp = st.onVoteRequest(r)
	case *BeginQuorumEpochRequest:
		resp = &BeginQuorumEpochResponse{st.onBeginQuorumEpoch(r)}
	case *EndQuorumEpochRequest:
		resp = &EndQuorumEpochResponse{st.onEndQuorumEpoch(r)}
	case *FetchRequest:
		st.onFetchRequest(ev.Ticket, r)
		return
	case *FetchSnapshotRequest:
		resp = st.onFetchSnapshotRequest(r)
	default:
		panic(fmt.Sprintf("BUG: metadata quorum got an unknown request %T", r))
	}
	st.eff.Answer = append(st.eff.Answer, OutboundResponse{Ticket: ev.Ticket, Response: resp})
}

// responseHeader builds a response header from err and the current leader and epoch.
func (s *StateMachine) responseHeader(err *kerr.Error) ResponseHeader {
	return ResponseHeader{Err: err, LeaderID: s.election.LeaderID, Epoch: s.election.Epoch, LeaderEndpoint: s.leaderEndpoint}
}

// onLogSynced records that a log sync has finished, so that the next sync may start.
func (st *eventHandler) onLogSynced() {
	if st.syncing < 0 {
		panic("BUG: the metadata log was synced without being asked")
	}
	st.log.Flushed = max(st.log.Flushed, st.syncing)
	st.syncing = -1
	st.updateHighWatermark()
	st.allowVotingIfCaughtUp()
}

// requiresLogSync reports whether this node must sync its log to disk. A node that can never become a
// voter need not sync, because it can fetch the log again after a power failure.
func (s *StateMachine) requiresLogSync() bool { return s.cfg.Controller || s.isVoter() }

func (st *eventHandler) setTimer(t timerKind, after time.Duration) { st.timers[t] = st.now.Add(after) }

func (st *eventHandler) isTimerExpired(t timerKind) bool {
	return !st.timers[t].IsZero() && !st.now.Before(st.timers[t])
}

// randomElectionTimeout returns a new random timeout for each election, so that two candidates do
// not split the vote repeatedly.
func (st *eventHandler) randomElectionTimeout() time.Duration {
	t := st.cfg.ElectionTimeout
	if first := st.cfg.FirstElectionTimeout; first > 0 && st.log.End == 0 && st.election.Epoch <= 1 {
		// A new cluster uses a short timeout to elect its first leader quickly. If a leader already
		// exists, the short timeout does no harm, because the voters reject the pre-vote. From epoch
		// 2 on, the normal timeout applies, because the network may be too slow for the short
		// timeout.
		t = first
	}
	t = max(t, time.Millisecond)
	return t + time.Duration(st.rand.Int64N(int64(t)))
}

// NextDeadline returns the time at which the caller must next pass a Tick event to Step. It returns
// the zero time if no Tick is needed.
func (s *StateMachine) NextDeadline() time.Time {
	var due time.Time
	earlier := func(t time.Time) {
		if !t.IsZero() && (due.IsZero() || t.Before(due)) {
			due = t
		}
	}
	if s.role == Leader || !s.stopping && (s.role == Resigned || s.isVoter() || s.mustFinishOwnRemoval() || s.election.hasKnownLoss()) {
		for _, t := range s.timers {
			earlier(t)
		}
	}
	earlier(s.nextKeepAlive())
	for _, p := range s.peers {
		earlier(p.retryAt)
	}
	for _, w := range s.waiting {
		earlier(w.until)
	}
	return due
}

// Role returns this node's current Raft role.
func (s *StateMachine) Role() Role { return s.role }

// Epoch is the newest epoch that this node knows.
func (s *StateMachine) Epoch() int32 { return s.election.Epoch }

// ElectionState returns the election state that the caller must store when Effects.Persist is set.
func (s *StateMachine) ElectionState() ElectionState { return s.election }

// Leader returns the leader of the current epoch. The ID is -1 if the leader is unknown. The
// Endpoint is zero if the leader's address is unknown.
func (s *StateMachine) Leader() Peer { return Peer{s.election.LeaderID, s.leaderEndpoint} }

// LogEndOffset is the offset after the last record of the log.
func (s *StateMachine) LogEndOffset() int64 { return s.log.End }

// Log describes the log. The caller must not change the slices of the result.
func (s *StateMachine) Log() LogSummary { return s.log }

// HighWatermark returns the offset below which this node knows all records to be committed; -1
// if not yet known. Only RecordsCorrupt lowers it.
func (s *StateMachine) HighWatermark() int64 { return s.hw }

// CanFinishShutdown reports whether the node can finish its shutdown after a StopRequested event. It
// can if it is not a voter, if it is the only voter, or if another node is the leader.
func (s *StateMachine) CanFinishShutdown() bool {
	return s.stopping && (!s.isVoter() || s.isOnlyVoter() ||
		s.election.LeaderID >= 0 && s.election.LeaderID != s.cfg.Replica.ID)
}

// checkInvariants panics if an invariant does not hold.
func (s *StateMachine) checkInvariants(before *StateMachine) {
	l := &s.log
	if l.Start > l.End || l.Newest.End > l.End || l.Flushed > l.End || s.hw > l.End && s.follower.installing == nil {
		panic(fmt.Sprintf("BUG: metadata log from %d to %d, synced to %d, newest snapshot %d, high watermark %d",
			l.Start, l.End, l.Flushed, l.Newest.End, s.hw))
	}
	e, was := s.election, before.election
	if e.Epoch < was.Epoch || e.Epoch == was.Epoch && was.Voted.ID >= 0 && e.Voted.ID >= 0 && e.Voted != was.Voted {
		panic(fmt.Sprintf("BUG: election state went from %+v to %+v", was, e))
	}
	if s.hw < before.hw {
		panic(fmt.Sprintf("BUG: high watermark fell from %d to %d", before.hw, s.hw))
	}
}
