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
	// Replica is this node: Kafka's node.id and the directory id of its metadata log.
	Replica ReplicaKey
	// Controller says that the node has the controller role, so that it may become a
	// voter. It then syncs its log before it tells the leader how far it got.
	Controller bool
	// OthersHaveLog says that the first election is over, because another controller has records.
	OthersHaveLog bool
	// StaticVoters are the nodes of controller.quorum.voters, without directory ids.
	// They count as long as neither the log nor a snapshot has a voter set.
	StaticVoters []metadata.VoterNode
	// Bootstrap are the addresses of controller.quorum.bootstrap.servers. If there are
	// none, the static voters are asked for the leader.
	Bootstrap []Endpoint
	// Listener is the name of the listener by which this node reaches the controllers:
	// the first of controller.listener.names.
	Listener string
	// Endpoints are this node's own controller listeners.
	Endpoints []metadata.VoterEndpoint

	// ElectionTimeout is Kafka's controller.quorum.election.timeout.ms, default 1 s. An
	// election takes up to twice as long, by chance.
	ElectionTimeout time.Duration
	// FirstElectionTimeout replaces ElectionTimeout while the log is empty and the epoch is 0
	// or 1, so that a new quorum has a leader soon. Kafka has no such setting. 0 means
	// ElectionTimeout.
	FirstElectionTimeout time.Duration
	// FetchTimeout is Kafka's controller.quorum.fetch.timeout.ms, default 2 s: how long
	// a voter follows a leader that does not answer.
	FetchTimeout time.Duration
	// ElectionBackoff is Kafka's controller.quorum.election.backoff.max.ms, default 1 s.
	ElectionBackoff time.Duration
	// RetryBackoff is Kafka's controller.quorum.retry.backoff.ms, default 20 ms.
	RetryBackoff time.Duration
}

// Stored is what a node finds on its disk when it starts. If the log ends below the newest
// snapshot, because a power cut removed its end, the owner first empties it and lets it
// begin at the snapshot's end.
type Stored struct {
	Election Election
	Log      Log
}

// Election is what a node must not forget in a crash: the newest epoch that it knows,
// and its vote in it. It is the content of the file quorum-state.
type Election struct {
	Epoch    int32
	LeaderID int32      // -1: unknown.
	Voted    ReplicaKey // ID -1: no vote.
	// CatchingUp says that the node may have lost records that it had acknowledged. Its vote could
	// elect a leader without them. So it takes part only in the first election of an empty quorum,
	// until it has copied the committed records from a leader.
	CatchingUp bool
}

// NoElection is the Election of a node that has no file quorum-state.
var NoElection = Election{LeaderID: -1, Voted: noReplica}

// Role is what this node is in the quorum.
type Role int8

const (
	// Unattached: knows no leader that it could follow, and looks for one.
	Unattached Role = iota
	// Prospective: asks whether it would win an election (pre-vote, KIP-996).
	Prospective
	// Candidate: asks for votes in an epoch of its own.
	Candidate
	// Follower: copies the log of the leader.
	Follower
	// Leader: appends to the log and serves followers.
	Leader
	// Resigned: led this epoch, and neither appends nor votes in it any more.
	Resigned
)

func (r Role) String() string {
	return [...]string{"unattached", "prospective", "candidate", "follower", "leader", "resigned"}[r]
}

// State is one node's part in the metadata quorum. Only its owner may call it, one
// call at a time.
//
// Invariants:
//
//	log.Start <= hw <= log.End, log.Flushed <= log.End
//	election.Epoch never falls, and the vote of an epoch never changes
//	only a Leader appends records of its own, and only in the epoch that it was elected for
type State struct {
	cfg Config

	role           Role
	election       Election
	leaderEndpoint Endpoint // Of election.LeaderID; zero if unknown.
	stopping       bool

	log Log
	// syncing is the offset up to which the sync in progress covers the log; -1 if
	// there is none.
	syncing int64
	// hw is the largest high watermark that this node has learned; -1 before the first.
	hw int64

	timers [timerCount]time.Time // Zero: not set.
	peers  []peer
	lastID uint64 // Of the newest request.
	// waiting are the fetches of other nodes that wait for news.
	waiting []waitingFetch

	votes    votes    // Of a Prospective or Candidate.
	follower follower // Of a Follower.
	leader   leader   // Of a Leader.
	resigned resigned // Of a Resigned.
}

// timer names a moment at which something has to be done.
type timer int

const (
	// electionTimer ends an election, or the wait for one.
	electionTimer timer = iota
	// fetchTimer starts an election if the leader does not answer.
	fetchTimer
	// quorumTimer ends the leadership of a node from which too few voters fetch.
	quorumTimer
	// announceTimer makes a leader tell the voters that do not fetch that it leads.
	announceTimer

	timerCount
)

// step is one call of Step: the state, and what a step may know and do besides.
type step struct {
	*State
	now  time.Time
	rand *rand.Rand
	eff  Effects
}

// New returns the State of a node that starts, and the first things it has to do. The
// only voter of a quorum leads at once.
func New(now time.Time, rnd *rand.Rand, cfg Config, stored Stored) (*State, Effects) {
	s := &State{cfg: cfg, election: stored.Election, log: stored.Log, syncing: -1, hw: -1}
	st := &step{State: s, now: now, rand: rnd}
	before := *s
	st.start()
	st.finish(&before)
	return s, st.eff
}

// start decides with which role a node begins, given what it had stored.
func (st *step) start() {
	if last := st.log.lastEpoch(); last > st.election.Epoch {
		// The file quorum-state is older than the log: it was lost, or restored.
		st.election = Election{Epoch: last, LeaderID: -1, Voted: noReplica, CatchingUp: st.election.CatchingUp}
	}
	switch {
	case st.election.LeaderID == st.cfg.Replica.ID:
		// Records of this epoch that were not synced may be gone. Another record with the
		// same offset and epoch must never be written.
		st.role = Resigned
		st.leaderEndpoint = st.ownEndpoint()
		st.setTimer(electionTimer, st.electionTimeout())
	case st.election.LeaderID >= 0 && st.endpointOf(st.election.LeaderID) != Endpoint{}:
		st.role = Follower
		st.leaderEndpoint = st.endpointOf(st.election.LeaderID)
		st.setTimer(fetchTimer, st.cfg.FetchTimeout)
	default:
		// Here a candidate starts, too. Its vote for itself is kept, but it must not win
		// this epoch: others voted for a log that may have lost its end since.
		st.role = Unattached
		st.setTimer(electionTimer, st.electionTimeout())
	}
}

// Step takes one event and returns what has to be done.
func (s *State) Step(now time.Time, rnd *rand.Rand, ev Event) Effects {
	st := &step{State: s, now: now, rand: rnd}
	before := *s
	if s.follower.installing != nil {
		if _, ok := ev.(SnapshotInstalled); !ok {
			panic(fmt.Sprintf("BUG: %T while a snapshot is being installed", ev))
		}
	}
	switch ev := ev.(type) {
	case Tick:
	case Received:
		st.onRequest(ev)
	case Answered:
		st.onAnswered(ev)
	case Appended:
		st.onAppended(ev)
	case Synced:
		st.onSynced()
	case SnapshotTaken:
		s.log.Start, s.log.Newest, s.log.Oldest = ev.Oldest.End, ev.Newest, ev.Oldest
		s.log.forgetBelowStart()
	case SnapshotInstalled:
		st.snapshotInstalled(ev)
	case Resign:
		if s.role == Leader && s.election.Epoch == ev.Epoch {
			st.resign()
		}
	case Stop:
		s.stopping = true
		if s.role == Leader {
			st.resign()
		}
	default:
		panic(fmt.Sprintf("BUG: metadata quorum stepped with an unknown event %T", ev))
	}
	st.finish(&before)
	return st.eff
}

// finish does what the passing of time asks for, sends requests that are due, and
// compares the state with the one before the step.
func (st *step) finish(before *State) {
	if st.follower.installing == nil && st.eff.Fatal == nil {
		for st.handleTimeouts() {
		}
		st.sendRequests()
	}
	if st.syncing < 0 && st.log.Flushed < st.log.End && st.mustSync() {
		st.syncing = st.log.End
		st.eff.Sync = true
	}
	st.eff.Persist = st.election != before.election
	st.eff.Committed = st.hw > before.hw
	st.eff.LeaderChanged = st.role != before.role || st.election.Epoch != before.election.Epoch ||
		st.election.LeaderID != before.election.LeaderID || st.leaderEndpoint != before.leaderEndpoint
	st.answerWaiting(st.eff.LeaderChanged || st.log.End != before.log.End || st.leader.committed != before.leader.committed)
	st.check(before)
}

// handleTimeouts changes the role if a timer asks for it, and says whether one did.
func (st *step) handleTimeouts() bool {
	if st.stopping && st.role != Leader {
		st.timers = [timerCount]time.Time{}
		return false // A node that stops must not be elected.
	}
	if st.onlyVoter() && st.role != Leader {
		st.becomeProspective() // And at once Candidate and Leader.
		return true
	}
	if !st.mayStand() && (st.role == Unattached || st.role == Follower) {
		// The timers keep running, because the node may become able to stand at any time.
		for _, t := range []timer{electionTimer, fetchTimer} {
			if st.expired(t) {
				st.setTimer(t, st.cfg.FetchTimeout)
			}
		}
		return false
	}
	switch st.role {
	case Unattached:
		if st.expired(electionTimer) {
			st.becomeProspective()
			return true
		}
	case Prospective:
		if st.expired(electionTimer) {
			st.losePreVote()
			return true
		}
	case Candidate:
		if st.expired(electionTimer) {
			st.becomeProspective()
			return true
		}
	case Follower:
		if st.expired(fetchTimer) {
			st.becomeProspective()
			return true
		}
	case Leader:
		if st.expired(quorumTimer) || st.removedAsLeader() {
			st.resign()
			return true
		}
	case Resigned:
		if st.expired(electionTimer) {
			// In the next epoch no voter takes this node for the leader any more.
			st.becomeUnattached(st.election.Epoch+1, -1)
			// Others go first. This node would be elected again, even if they hear of it but
			// cannot reach it.
			st.setTimer(electionTimer, st.electionTimeout())
			return true
		}
	}
	return false
}

// onRequest answers a request, or lets it wait.
func (st *step) onRequest(ev Received) {
	var resp Response
	switch r := ev.Request.(type) {
	case *VoteRequest:
		resp = st.voteRequested(r)
	case *BeginQuorumEpochRequest:
		resp = &BeginQuorumEpochResponse{st.onBeginEpoch(r)}
	case *EndQuorumEpochRequest:
		resp = &EndQuorumEpochResponse{st.onEndEpoch(r)}
	case *FetchRequest:
		st.fetchRequested(ev.Ticket, r)
		return
	case *FetchSnapshotRequest:
		resp = st.snapshotRequested(r)
	default:
		panic(fmt.Sprintf("BUG: metadata quorum got an unknown request %T", r))
	}
	st.eff.Answer = append(st.eff.Answer, Answer{Ticket: ev.Ticket, Response: resp})
}

// responseHeader is the header of a response.
func (s *State) responseHeader(err *kerr.Error) ResponseHeader {
	return ResponseHeader{Err: err, LeaderID: s.election.LeaderID, Epoch: s.election.Epoch, LeaderEndpoint: s.leaderEndpoint}
}

// onSynced records that a sync has ended, and that a next one may begin.
func (st *step) onSynced() {
	if st.syncing < 0 {
		panic("BUG: the metadata log was synced without being asked")
	}
	st.log.Flushed = max(st.log.Flushed, st.syncing)
	st.syncing = -1
	st.updateHighWatermark()
	st.checkCaughtUp()
}

// mustSync reports whether this node's log must survive a power cut.
// Observers that never become voters can copy it again.
func (s *State) mustSync() bool { return s.cfg.Controller || s.isVoter() }

func (st *step) setTimer(t timer, after time.Duration) { st.timers[t] = st.now.Add(after) }

func (st *step) expired(t timer) bool {
	return !st.timers[t].IsZero() && !st.now.Before(st.timers[t])
}

// electionTimeout is drawn for each election, so that two candidates do not meet
// again and again.
func (st *step) electionTimeout() time.Duration {
	t := st.cfg.ElectionTimeout
	if first := st.cfg.FirstElectionTimeout; first > 0 && st.log.End == 0 && st.election.Epoch <= 1 {
		// The short timeout cannot disturb a running quorum, because its voters refuse the pre-vote.
		// From epoch 2 on the normal timeout applies, in case the network is too slow for this one.
		t = first
	}
	t = max(t, time.Millisecond)
	return t + time.Duration(st.rand.Int64N(int64(t)))
}

// Due is when Step has to be called with Tick at the latest; zero if nothing is due.
func (s *State) Due() time.Time {
	var due time.Time
	earlier := func(t time.Time) {
		if !t.IsZero() && (due.IsZero() || t.Before(due)) {
			due = t
		}
	}
	if s.role == Leader || !s.stopping && (s.role == Resigned || s.isVoter()) {
		for _, t := range s.timers {
			earlier(t)
		}
	}
	for _, p := range s.peers {
		earlier(p.retryAt)
	}
	for _, w := range s.waiting {
		earlier(w.until)
	}
	return due
}

// Role is what this node is in the quorum.
func (s *State) Role() Role { return s.role }

// Epoch is the newest epoch that this node knows.
func (s *State) Epoch() int32 { return s.election.Epoch }

// Election is what Effects.Persist asks to store.
func (s *State) Election() Election { return s.election }

// Leader is the leader of State.Epoch. Its ID is -1 if the leader is unknown, its
// Endpoint zero if only that is.
func (s *State) Leader() Peer { return Peer{s.election.LeaderID, s.leaderEndpoint} }

// End is the offset after the last record of the log.
func (s *State) End() int64 { return s.log.End }

// HighWatermark is the offset below which all records are committed, as far as this
// node knows; -1 if it knows nothing yet. It never falls.
func (s *State) HighWatermark() int64 { return s.hw }

// Stopped says whether the node has nothing left to do for the quorum after Stop: it
// votes no more, or another node leads.
func (s *State) Stopped() bool {
	return s.stopping && (!s.isVoter() || s.onlyVoter() ||
		s.election.LeaderID >= 0 && s.election.LeaderID != s.cfg.Replica.ID)
}

// check panics if an invariant does not hold.
func (s *State) check(before *State) {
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
