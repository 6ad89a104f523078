package api

import (
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/replica"
	"github.com/moldau-broker/moldau/broker/internal/replica/fetchsession"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
	record "github.com/moldau-broker/moldau/protocol/metadata"
)

// sessionFetch returns a Fetch request for topic t with the given session id and epoch. The request
// does not wait for records.
func sessionFetch(id, epoch int32, wants ...fetchAt) *kmsg.FetchRequest {
	req := fetchOf(12, "t", kafkaid.ID{}, wants...)
	req.SessionID, req.SessionEpoch, req.MaxWaitMillis = id, epoch, 0
	return req
}

func TestFetchSession(t *testing.T) {
	n := newNode(t, 1)
	n.createTopic("t", 1, 3)
	n.appendValues("t", 0, "a")
	step := func(name string, req *kmsg.FetchRequest, want ...string) *kmsg.FetchResponse {
		t.Helper()
		resp := askFetch(t, n, req)
		if diff := cmp.Diff(want, summarizeFetch(t, resp)); diff != "" {
			t.Errorf("%s: %s", name, diff)
		}
		return resp
	}
	first := step("full", sessionFetch(0, 0, fetchAt{0, 0}, fetchAt{1, 0}, fetchAt{2, 0}), "0: 0:a", "1:", "2:")
	id := first.SessionID
	if id == 0 {
		t.Fatal("no session was made")
	}
	step("only what has news", sessionFetch(id, 1, fetchAt{0, 1}))
	n.appendValues("t", 2, "b")
	step("one has", sessionFetch(id, 2), "2: 0:b")
	step("it is told again until the offset moves", sessionFetch(id, 3), "2: 0:b")
	step("and not after", sessionFetch(id, 4, fetchAt{2, 1}))
	step("a wrong epoch", sessionFetch(id, 9), "error 71")
	step("a session that is not", sessionFetch(id+1, 5), "error 70")
	n.appendValues("t", 0, "c")
	forget := sessionFetch(id, 5)
	forget.ForgottenTopics = []kmsg.FetchRequestForgottenTopic{{Topic: "t", Partitions: []int32{0}}}
	step("forgotten", forget)
	step("named again", sessionFetch(id, 6, fetchAt{0, 1}), "0: 1:c")
	ids := sessionFetch(id, 7)
	ids.Version = 13
	step("names and ids mixed", ids, "error 106")
	end := step("the last", sessionFetch(id, -1, fetchAt{0, 0}), "0: 0:a 1:c")
	if end.SessionID != 0 {
		t.Errorf("session %d after it was closed", end.SessionID)
	}
	step("it is gone", sessionFetch(id, 7), "error 70")
	if st := n.Fetches.Stats(); st.Sessions != 0 {
		t.Errorf("%+v", st)
	}
}

// TestFetchSessionKeepsTheName checks that a session that uses topic ids remembers the name of a
// deleted topic. Such a session gets UNKNOWN_TOPIC_OR_PARTITION after the deletion, and
// INCONSISTENT_TOPIC_ID after the topic is created again. A session that starts after the deletion
// gets UNKNOWN_TOPIC_ID.
func TestFetchSessionKeepsTheName(t *testing.T) {
	n := newNode(t, 1)
	id := n.createTopic("t", 1, 2)
	step := func(name string, session, epoch int32, want string, aborted bool, wants ...fetchAt) int32 {
		t.Helper()
		req := fetchOf(13, "", id, wants...)
		req.SessionID, req.SessionEpoch, req.MaxWaitMillis, req.IsolationLevel = session, epoch, 0, 1
		resp := askFetch(t, n, req)
		if diff := cmp.Diff([]string{want}, summarizeFetch(t, resp)); diff != "" {
			t.Fatalf("%s: %s", name, diff)
		}
		if got := resp.Topics[0].Partitions[0].AbortedTransactions != nil; got != aborted {
			t.Errorf("%s: aborted transactions are there: %v", name, got)
		}
		return resp.SessionID
	}
	first := step("begun", 0, 0, "1:", true, fetchAt{1, 0})
	n.commitMetadata(&record.RemoveTopicRecord{TopicID: id})
	step("deleted", first, 1, "1: error 3", true)
	step("still", first, 2, "1: error 3", true)
	second := step("begun after", 0, 0, "1: error 100", true, fetchAt{1, 0})
	other := n.createTopic("t", 2, 2)
	step("made again", first, 3, "1: error 103", false)
	step("made again, and begun after", second, 1, "1: error 100", true)
	n.commitMetadata(&record.RemoveTopicRecord{TopicID: other})
	n.createTopic("t", 3, 1)
	step("made again with fewer partitions", first, 4, "1: error 3", true)
}

// TestFetchSessionWakes checks that a fetch that waits in a session of 50 partitions wakes when one
// partition gets a record, and returns only that partition.
func TestFetchSessionWakes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, 1)
		n.createTopic("t", 1, 50)
		var wants []fetchAt
		for p := range int32(50) {
			wants = append(wants, fetchAt{p, 0})
		}
		id := askFetch(t, n, sessionFetch(0, 0, wants...)).SessionID
		for round := range int64(3) {
			go func() {
				time.Sleep(2 * time.Second)
				n.appendValues("t", 17, "x")
			}()
			began := time.Now()
			req := sessionFetch(id, int32(round)+1, fetchAt{17, round})
			req.MaxWaitMillis = 60_000
			want := []string{fmt.Sprintf("17: %d:x", round)}
			if diff := cmp.Diff(want, summarizeFetch(t, askFetch(t, n, req))); diff != "" || time.Since(began) != 2*time.Second {
				t.Errorf("round %d after %v: %s", round, time.Since(began), diff)
			}
		}
	})
}

// TestFetchSessionOnTwoConnections continues a session on a second connection while the previous
// fetch still waits on the first. It checks that the old fetch gets INVALID_FETCH_SESSION_EPOCH and
// the new fetch gets the records, even if the isolation levels differ.
func TestFetchSessionOnTwoConnections(t *testing.T) {
	for name, second := range map[string]int8{"the same": 0, "with another isolation": 1} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := newNode(t, 1)
				n.createTopic("t", 1, 3)
				id := askFetch(t, n, sessionFetch(0, 0, fetchAt{0, 0}, fetchAt{1, 0}, fetchAt{2, 0})).SessionID
				for round := range int64(20) {
					fetch := func(epoch int64, isolation int8, want ...string) {
						req := sessionFetch(id, int32(epoch), fetchAt{1, round}, fetchAt{2, 0})
						req.IsolationLevel, req.MaxWaitMillis = isolation, 60_000
						if diff := cmp.Diff(want, summarizeFetch(t, askFetch(t, n, req))); diff != "" {
							t.Errorf("round %d, epoch %d: %s", round, epoch, diff)
						}
					}
					began := time.Now()
					var both sync.WaitGroup
					both.Go(func() { fetch(2*round+1, 0, "error 71") })
					synctest.Wait()
					both.Go(func() {
						fetch(2*round+2, second, fmt.Sprintf("1: %d:x", round))
						if took := time.Since(began); took > 0 {
							t.Errorf("round %d took %v", round, took)
						}
					})
					synctest.Wait()
					n.appendValues("t", 1, "x")
					both.Wait()
				}
			})
		})
	}
}

// TestFetchSessionChangesIsolation checks that after a change of the isolation level, a session still
// returns new records of the partitions that the request does not list.
func TestFetchSessionChangesIsolation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, 1)
		n.createTopic("t", 1, 2)
		id := askFetch(t, n, sessionFetch(0, 0, fetchAt{0, 0}, fetchAt{1, 0})).SessionID
		time.AfterFunc(time.Second, func() { n.appendValues("t", 1, "x") })
		req := sessionFetch(id, 1)
		req.IsolationLevel, req.MaxWaitMillis = 1, 60_000
		began := time.Now()
		if diff := cmp.Diff([]string{"1: 0:x"}, summarizeFetch(t, askFetch(t, n, req))); diff != "" || time.Since(began) != time.Second {
			t.Errorf("after %v: %s", time.Since(began), diff)
		}
	})
}

// TestFetchSessionUsedAtOnce runs two fetches of one session concurrently with appends, so that the
// race detector can check them. Either fetch may get INVALID_FETCH_SESSION_EPOCH, but no other error.
func TestFetchSessionUsedAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, 1)
		n.createTopic("t", 1, 3)
		id := askFetch(t, n, sessionFetch(0, 0, fetchAt{0, 0}, fetchAt{1, 0})).SessionID
		for round := range int64(20) {
			var all sync.WaitGroup
			fetch := func(epoch int64, isolation int8, wants ...fetchAt) {
				req := sessionFetch(id, int32(epoch), wants...)
				req.IsolationLevel, req.MaxWaitMillis = isolation, 1000
				if resp := askFetch(t, n, req); resp.ErrorCode != 0 && resp.ErrorCode != kerr.InvalidFetchSessionEpoch.Code {
					t.Errorf("round %d, epoch %d: error %d", round, epoch, resp.ErrorCode)
				}
			}
			all.Go(func() { fetch(2*round+1, int8(round%2), fetchAt{1, round}) })
			synctest.Wait()
			all.Go(func() { fetch(2*round+2, int8(round/2%2), fetchAt{2, round}, fetchAt{1, round}) })
			all.Go(func() { n.appendValues("t", 1, "x") })
			all.Go(func() { n.appendValues("t", 2, "x") })
			all.Wait()
		}
	})
}

// TestFetchSessionRotates checks that successive fetches serve all partitions in turn if each
// response has room for only one batch. It covers case F09 in docs/evidence/cases.md.
func TestFetchSessionRotates(t *testing.T) {
	n := newNode(t, 1)
	n.createTopic("t", 1, 3)
	size := int32(len(batchOf("a")))
	for p := range int32(3) {
		n.appendValues("t", p, "a", "b")
	}
	req := sessionFetch(0, 0, fetchAt{0, 0}, fetchAt{1, 0}, fetchAt{2, 0})
	req.MaxBytes = size
	id := askFetch(t, n, req).SessionID
	served := map[int32]int{}
	for epoch := int32(1); epoch <= 6; epoch++ {
		req := sessionFetch(id, epoch)
		req.MaxBytes = size
		for _, p := range askFetch(t, n, req).Topics[0].Partitions {
			if len(p.RecordBatches) > 0 {
				served[p.Partition]++
			}
		}
	}
	if diff := cmp.Diff(map[int32]int{0: 2, 1: 2, 2: 2}, served); diff != "" {
		t.Error(diff)
	}
}

// TestWatchesEndWithTheirSession checks that closing or evicting a fetch session removes its watches.
func TestWatchesEndWithTheirSession(t *testing.T) {
	for name, end := range map[string]func(n *testNode, id int32){
		"closed": func(n *testNode, id int32) { askFetch(t, n, sessionFetch(id, -1, fetchAt{0, 0})) },
		"put out": func(n *testNode, _ int32) {
			askFetch(t, n, sessionFetch(0, 0, fetchAt{0, 0}, fetchAt{1, 0}, fetchAt{2, 0})) // A larger session evicts the first one.
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			n := newNode(t, 1)
			n.createTopic("t", 1, 3)
			n.Fetches = NewFetchSessions(fetchsession.Config{Slots: 1}, rand.New(rand.NewPCG(1, 2)))
			id := askFetch(t, n, sessionFetch(0, 0, fetchAt{0, 0}, fetchAt{1, 0})).SessionID
			poll, err := n.Fetches.beginFetch(time.Now(), fetchsession.FetchRequest{SessionID: id, Epoch: 1}, replica.Uncommitted)
			if err != nil {
				t.Fatal(err)
			}
			if _, err := n.Fetches.finishFetch(time.Now(), poll, nil); err != nil {
				t.Fatal(err)
			}
			watching := func() (count int) {
				for e := range poll.Session.Partitions() {
					if e.Tag != nil {
						count++
					}
				}
				return count
			}
			before := watching()
			time.Sleep(time.Hour)
			end(n, id)
			if after := watching(); before != 2 || after != 0 {
				t.Errorf("%s: %d partitions are watched for it, %d after", name, before, after)
			}
		})
	}
}

// followerFetch returns a Fetch request of follower 2 with the given session id and epoch. The
// request waits for records.
func followerFetch(topic kafkaid.ID, id, epoch int32, wants ...fetchAt) *kmsg.FetchRequest {
	req := fetchOf(17, "", topic, wants...)
	req.SessionID, req.SessionEpoch = id, epoch
	req.ReplicaState.ID, req.ReplicaState.Epoch = 2, 11
	return req
}

// TestFollowerFetchesBeforeLeaderKnowsTopic checks that the leader records a follower's offset even
// if the follower learned of the topic first. The follower lists an idle partition only once in its
// session.
func TestFollowerFetchesBeforeLeaderKnowsTopic(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, 2)
		old, early := n.createTopic("old", 1, 1, 1, 2), kafkaid.ID{2, 0xee}
		id := askFetch(t, n, followerFetch(old, 0, 0, fetchAt{0, 0})).SessionID
		time.AfterFunc(100*time.Millisecond, func() { n.createTopic("early", 2, 1, 1, 2) })
		if diff := cmp.Diff([]string{"0:"}, summarizeFetch(t, askFetch(t, n, followerFetch(early, id, 1, fetchAt{0, 0})))); diff != "" {
			t.Fatal(diff)
		}
		askFetch(t, n, followerFetch(early, id, 2))
		if got := n.partition("early", 0).FollowerProgress()[0]; got.End != 0 || got.BrokerEpoch != 11 {
			t.Errorf("the leader has not recorded the follower's fetch: %+v", got)
		}
	})
}

// TestIdleFollowerOutsideISRIsRecorded checks that the leader records the fetches of an idle follower
// that has left the ISR, so that the follower can rejoin. An idle follower leaves the ISR if the
// leader handles a cancelled fetch late, or if the follower has a new broker epoch.
func TestIdleFollowerOutsideISRIsRecorded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, 2)
		topic := n.createTopic("t", 1, 1, 1, 2)
		n.appendValues("t", 0, "a")
		id := askFetch(t, n, followerFetch(topic, 0, 0, fetchAt{0, 1})).SessionID
		askFetch(t, n, followerFetch(topic, id, 1))
		askFetch(t, n, followerFetch(topic, 0, -1, fetchAt{0, 0})) // The cancelled fetch.
		shrink := record.NewPartitionChangeRecord(topic, 0)
		shrink.ISR = []int32{1}
		time.AfterFunc(100*time.Millisecond, func() { n.commitMetadata(shrink) })
		askFetch(t, n, followerFetch(topic, id, 2))
		req := followerFetch(topic, id, 3)
		req.ReplicaState.Epoch = 12
		askFetch(t, n, req)
		if got := n.partition("t", 0).FollowerProgress()[0]; got.End != 1 || got.BrokerEpoch != 12 {
			t.Errorf("the leader has not recorded the follower's fetch: %+v", got)
		}
	})
}

// TestFollowerOutsideISRIsReadOnlyNowAndThen checks that the idle partitions of a follower that waits for the ISR do not
// cost a read in each fetch, and that the leader still corrects what a late fetch has told it.
func TestFollowerOutsideISRIsReadOnlyNowAndThen(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, 2)
		topic := n.createTopic("t", 1, 1, 1, 2)
		n.appendValues("t", 0, "a")
		shrink := record.NewPartitionChangeRecord(topic, 0)
		shrink.ISR = []int32{1}
		n.commitMetadata(shrink)
		id := askFetch(t, n, followerFetch(topic, 0, 0, fetchAt{0, 1})).SessionID
		askFetch(t, n, followerFetch(topic, 0, -1, fetchAt{0, 0})) // The late fetch.
		recorded := func() int64 { return n.partition("t", 0).FollowerProgress()[0].End }
		if askFetch(t, n, followerFetch(topic, id, 1)); recorded() != 0 {
			t.Error("the next fetch has read the idle partition again")
		}
		time.Sleep(5 * time.Second)
		if askFetch(t, n, followerFetch(topic, id, 2)); recorded() != 1 {
			t.Errorf("after five seconds the leader still has the offset %d of the late fetch", recorded())
		}
	})
}
