package txn

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/moldau-broker/moldau/coordinator"
)

// lossyShard is a shard with a log in memory. It takes the commands of parseCommand, and these:
//
//	loss       loads the log into a new shard, which is told that records may be lost
//	failover   loads the log into a new shard
//	compacted  loads only the last record into a new shard
//	connected  says that the broker has accepted the connections up to 9
type lossyShard struct {
	*Shard

	t                *testing.T
	log              []coordinator.Record
	newestConnection uint64
}

var testCall = coordinator.CallContext{Now: time.Unix(1e9, 0)}

func newLossyShard(t *testing.T, commands string) *lossyShard {
	s := &lossyShard{t: t}
	s.load(false)
	s.run("ids 100 10; init a; " + commands)
	return s
}

func (s *lossyShard) load(afterLoss bool) coordinator.Effects {
	cfg := DefaultConfig()
	cfg.LeaderEpoch = func(string, int32) int32 { return 3 }
	cfg.NewestConnection = func() uint64 { return s.newestConnection }
	s.Shard = New(cfg)
	log, call := s.log, testCall
	s.log, call.AfterLoss = nil, afterLoss
	s.apply(coordinator.Effects{Records: log})
	return s.OnLoaded(call)
}

func (s *lossyShard) apply(eff coordinator.Effects) (reply any) {
	s.t.Helper()
	for _, r := range eff.Records {
		if err := s.Replay(coordinator.RecordMetadata{}, r); err != nil {
			s.t.Fatal(err)
		}
	}
	s.log = append(s.log, eff.Records...)
	if len(eff.Replies) > 0 {
		return eff.Replies[0].Body
	}
	return nil
}

// run runs commands, and returns the last reply.
func (s *lossyShard) run(commands string) (reply string) {
	s.t.Helper()
	for command := range strings.SplitSeq(strings.TrimSuffix(commands, "; "), "; ") {
		switch command {
		case "loss":
			s.apply(s.load(true))
		case "failover":
			s.apply(s.load(false))
		case "connected":
			s.newestConnection = 9
		case "compacted":
			s.log = s.log[len(s.log)-1:]
			s.apply(s.load(false))
		default:
			in, err := parseCommand(command)
			if err != nil {
				s.t.Fatal(err)
			}
			if req, ok := in.(ClientRequest); ok {
				s.newestConnection = max(s.newestConnection, req.Connection)
			}
			reply = showReply(coordinator.Reply{Body: s.apply(s.Step(testCall, 1, in))})
		}
	}
	return reply
}

// ownEpoch and sharedEpoch return the commands of a whole transaction in the new and in the old protocol.
func ownEpoch(epoch int, how string) string {
	return fmt.Sprintf("add a 100/%d t/0; end a 100/%[1]d %s; written a 100/%d; ", epoch, how, epoch+1)
}

func sharedEpoch(how string) string {
	return "add a 100/0 t/0 tv=0; end a 100/0 " + how + " v=3; written a 100/0; "
}

func TestVerdicts(t *testing.T) {
	manyCommits, manyRuns := "", ""
	for i := range 2 * maxOutcomes {
		manyCommits += ownEpoch(i, "commit")
		manyRuns += ownEpoch(2*i, "commit") + ownEpoch(2*i+1, "abort")
	}
	const open = "add a 100/0 t/0 tv=0; "
	for name, tc := range map[string]struct {
		commands string
		txn      OpenTxn
		want     Verdict
		retires  bool
	}{
		"another producer":                          {"", OpenTxn{ProducerID: 7}, NotMine, false},
		"a replaced leader asks":                    {"", OpenTxn{LeaderEpoch: -1}, AskAgain, false},
		"it is open":                                {open, OpenTxn{}, Leave, false},
		"it is open, but may lack records":          {open, OpenTxn{OutcomeUnknown: true}, Abort, true},
		"it follows a commit, and may lack records": {sharedEpoch("commit") + open, OpenTxn{OutcomeUnknown: true}, Abort, true},
		"it is open without the partition":          {open, OpenTxn{Partition: 1}, Abort, true},
		"its beginning is lost":                     {"", OpenTxn{}, Abort, true},
		"its epoch is lost":                         {"", OpenTxn{Epoch: 4}, Abort, true},
		"it is being committed":                     {open + "end a 100/0 commit", OpenTxn{OutcomeUnknown: true}, Leave, false},
		"it is being aborted":                       {open + "end a 100/0 abort", OpenTxn{OutcomeUnknown: true}, Leave, false},
		"it was committed":                          {ownEpoch(0, "commit"), OpenTxn{}, Commit, false},
		"it was committed before compaction":        {ownEpoch(0, "commit") + "compacted", OpenTxn{}, Commit, false},
		"it was committed before a loss":            {ownEpoch(0, "commit") + "loss; ids 200 10; init a", OpenTxn{}, Commit, false},
		"it was committed long ago":                 {manyCommits, OpenTxn{}, Commit, false},
		"its outcome is forgotten":                  {manyRuns, OpenTxn{}, Abort, false},
		"it was aborted between commits":            {ownEpoch(0, "commit") + ownEpoch(1, "abort") + ownEpoch(2, "commit"), OpenTxn{Epoch: 1}, Abort, false},
		"the next one is being committed":           {ownEpoch(0, "abort") + "add a 100/1 t/0; end a 100/1 commit", OpenTxn{}, Abort, false},
		"the next one is being aborted":             {ownEpoch(0, "commit") + "add a 100/1 t/0; end a 100/1 abort", OpenTxn{}, Commit, false},
		"one epoch has only commits":                {sharedEpoch("commit") + sharedEpoch("commit"), OpenTxn{}, Commit, false},
		"one epoch has an abort":                    {sharedEpoch("abort") + sharedEpoch("commit"), OpenTxn{}, Abort, true},
		"one epoch may have had an abort":           {sharedEpoch("abort") + "compacted; " + sharedEpoch("commit"), OpenTxn{}, Abort, true},
		"one epoch has other partitions":            {sharedEpoch("commit"), OpenTxn{Partition: 1}, Abort, true},
		"one epoch may have lost a later one":       {sharedEpoch("commit") + "loss", OpenTxn{}, Abort, false},
		"it is the first one of its epoch":          {sharedEpoch("commit") + "loss", OpenTxn{BeginsEpoch: true}, Commit, false},
		"compaction may hide an abort":              {sharedEpoch("abort") + "compacted; " + open + "end a 100/0 commit v=3", OpenTxn{OutcomeUnknown: true}, Abort, false},
		"compaction has left only the commit":       {sharedEpoch("abort") + open + "end a 100/0 commit v=3; compacted", OpenTxn{OutcomeUnknown: true}, Abort, false},
		"a commit follows only commits":             {sharedEpoch("commit") + open + "end a 100/0 commit v=3", OpenTxn{OutcomeUnknown: true}, Leave, false},
		"a commit would include an abort":           {sharedEpoch("abort") + open + "end a 100/0 commit v=3", OpenTxn{OutcomeUnknown: true}, Abort, false},
	} {
		t.Run(name, func(t *testing.T) {
			s := newLossyShard(t, tc.commands)
			tc.txn.Topic, tc.txn.LeaderEpoch, tc.txn.ProducerID = "t", tc.txn.LeaderEpoch+3, tc.txn.ProducerID+100
			wasRetired := s.ids["a"].isRetired()
			for _, binding := range []bool{false, true} {
				// What the shard does about the first one must not change the verdict on the second.
				eff := s.Step(testCall, 1, Inquiry{Txns: []OpenTxn{tc.txn, tc.txn}, Binding: binding})
				if got := s.apply(eff).([]Verdict); got[0] != tc.want || got[1] != tc.want || binding != (len(eff.Records) > 0) {
					t.Errorf("binding %v: verdict %d with %d records, want %d", binding, got, len(eff.Records), tc.want)
				}
			}
			if got := s.ids["a"].isRetired() && !wasRetired; got != tc.retires {
				t.Errorf("retired: %v", got)
			}
		})
	}
}

func TestConclude(t *testing.T) {
	says := func(v Verdict) ShardAnswer { return ShardAnswer{Verdicts: []Verdict{v, v}} }
	in := Inquiry{Txns: []OpenTxn{{}, {Superseded: true}}}
	for name, tc := range map[string]struct {
		answers []ShardAnswer
		want    []Verdict
	}{
		"no shard knows them":                 {[]ShardAnswer{says(NotMine), says(NotMine)}, []Verdict{Abort, Abort}},
		"a silent shard may know them":        {[]ShardAnswer{says(NotMine), {}}, []Verdict{AskAgain, AskAgain}},
		"their own shard is enough":           {[]ShardAnswer{says(Commit), {}}, []Verdict{Commit, Commit}},
		"Apache Kafka may be the coordinator": {[]ShardAnswer{says(NotMine), {Foreign: true}}, []Verdict{Leave, Abort}},
	} {
		if diff := cmp.Diff(tc.want, in.Conclude(tc.answers)); diff != "" {
			t.Errorf("%s:\n%s", name, diff)
		}
	}
}

// After a loss, the old producer can do nothing, and the next one gets a producer id that no partition knows.
func TestProducerIDsAreRetired(t *testing.T) {
	for name, commands := range map[string]string{
		"at rest":          "loss",
		"open":             "add a 100/0 t/0; loss; written a 100/32767",
		"being committed":  "add a 100/0 t/0; end a 100/0 commit; loss; written a 100/1",
		"after a failover": "loss; compacted",
		// The log has a record from after the loss, so the next shard is not told of it.
		"the next shard ends the commit": "add a 100/0 t/0; init b; end a 100/0 commit; loss; failover; written a 100/1",
	} {
		t.Run(name, func(t *testing.T) {
			s := newLossyShard(t, commands)
			for _, step := range [][2]string{
				{"add a 100/0 t/0", "t/0:PRODUCER_FENCED"}, {"init a 100/0", "PRODUCER_FENCED -1/-1"}, {"ids 200 10; init a", "ok 200/0"},
			} {
				if got := s.run(step[0]); got != step[1] {
					t.Errorf("%s: %s, want %s", step[0], got, step[1])
				}
			}
		})
	}
}

// The log ends between the two records of a commit, and has lost the beginning of the producer's next transaction.
func TestCommitIsNotRepeatedAfterALoss(t *testing.T) {
	for name, tc := range map[string]struct {
		commands  string
		afterLoss bool
		markers   int
	}{
		"one epoch for all transactions": {"add a 100/0 t/0 tv=0; end a 100/0 commit v=3", true, 0},
		"nothing is lost":                {"add a 100/0 t/0 tv=0; end a 100/0 commit v=3", false, 1},
		"an abort commits nothing":       {"add a 100/0 t/0 tv=0; end a 100/0 abort v=3", true, 1},
		"an epoch for each transaction":  {"add a 100/0 t/0; end a 100/0 commit", true, 1},
	} {
		t.Run(name, func(t *testing.T) {
			s := newLossyShard(t, tc.commands)
			eff := s.load(tc.afterLoss)
			if s.apply(eff); len(eff.Sends) != tc.markers {
				t.Fatalf("the shard sends %+v", eff.Sends)
			} else if tc.markers > 0 {
				return
			}
			// Only the first transaction of the epoch in a partition is certain to be the committed one.
			open := OpenTxn{Topic: "t", LeaderEpoch: 3, ProducerID: 100}
			first := open
			first.BeginsEpoch = true
			got := s.apply(s.Step(testCall, 1, Inquiry{Txns: []OpenTxn{open, first}, Binding: true}))
			if diff := cmp.Diff([]Verdict{Abort, Commit}, got); diff != "" || !s.ids["a"].isRetired() {
				t.Errorf("retired: %v; verdicts:\n%s", s.ids["a"].isRetired(), diff)
			}
		})
	}
}

func TestLaterShardsFenceNobodyForAnOldLoss(t *testing.T) {
	s := newLossyShard(t, "loss; ids 200 10; init a; init b; failover")
	for _, command := range []string{"add a 200/0 t/0", "add b 201/0 t/0"} {
		if got := s.run(command); got != "t/0:ok" {
			t.Errorf("%s: %s", command, got)
		}
	}
}

func TestOutdatedMarkerRetiresItsProducerID(t *testing.T) {
	s := newLossyShard(t, "add a 100/0 t/0; end a 100/0 abort")
	s.apply(s.Step(testCall, 1, MarkersWrittenEvent{TransactionalID: "a", ProducerID: 100, Epoch: 1, Outdated: true}))
	if got := s.run("init a"); got != "ok 101/0" {
		t.Error(got)
	}
}

// The markers that the new shard sends could otherwise arrive within the producer's next transaction.
func TestMarkersOfAnEarlierLoadCompleteNothing(t *testing.T) {
	s := newLossyShard(t, "add a 100/0 t/0; end a 100/0 commit")
	s.cfg.Load = 2
	if sent := s.OnLoaded(testCall).Sends; len(sent) != 1 || sent[0].(WriteMarkersRequest).Load != 2 {
		t.Fatalf("it sends %v", sent)
	}
	for load := range uint64(3) {
		eff := s.Step(testCall, 1, MarkersWrittenEvent{TransactionalID: "a", ProducerID: 100, Epoch: 1, Load: load})
		if isComplete := len(eff.Records) > 0; isComplete != (load == 2) {
			t.Errorf("after the markers of load %d, complete is %t", load, isComplete)
		}
	}
}

func TestRefusedRetirementIsRepeated(t *testing.T) {
	s := newLossyShard(t, "")
	s.load(true)
	eff := s.OnAppendRejected(testCall, 0, nil, errors.New("the disk is full"))
	if got := s.run("add a 100/0 t/0"); got != "t/0:COORDINATOR_LOAD_IN_PROGRESS" {
		t.Error(got)
	}
	for _, timer := range eff.Timers {
		s.apply(s.OnTimer(testCall, timer.Key))
	}
	if got := s.run("add a 100/0 t/0"); got != "t/0:PRODUCER_FENCED" {
		t.Error(got)
	}
}

// The lost records may have had another transaction of the epoch.
func TestVerdictBeforeTheRetirement(t *testing.T) {
	s := newLossyShard(t, sharedEpoch("commit"))
	s.load(true)
	s.OnAppendRejected(testCall, 0, nil, errors.New("the disk is full"))
	eff := s.Step(testCall, 1, Inquiry{Txns: []OpenTxn{{Topic: "t", LeaderEpoch: 3, ProducerID: 100}}, Binding: true})
	if got := s.apply(eff).([]Verdict)[0]; got != Abort {
		t.Errorf("verdict %d, want %d", got, Abort)
	}
}
