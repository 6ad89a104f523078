package lives

import (
	"fmt"
	"runtime"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/brokertest"
	"github.com/moldau-broker/moldau/compat/scenario"
)

// restartScenario is a scenario that can also restart its broker and let hours pass. It needs an in-process
// Moldau broker in a testing/synctest bubble.
type restartScenario struct {
	*scenario.T
	mb *brokertest.Cluster
}

// runScenario runs f against a new broker in a testing/synctest bubble. The time limit is so long that f can
// wait for many simulated hours.
func runScenario(t *testing.T, f func(l *restartScenario), config ...string) {
	t.Helper()
	runScenarioWithLimit(t, lifetime, f, config...)
}

func runScenarioWithLimit(t *testing.T, limit time.Duration, f func(l *restartScenario), config ...string) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		mb := brokertest.Start(t, brokertest.Config(config...))
		target, err := scenario.NewTargetBroker(t.Context(), mb.Addr(), mb.Dial)
		if err != nil {
			t.Fatal(err)
		}
		requirePassed(t, scenario.Execute(t.Context(), target, scenario.Scenario{Limit: limit, Run: func(t *scenario.T) { f(&restartScenario{t, mb}) }}))
	})
}

// lifetime is the time limit, in simulated time, for scenarios that wait for hours.
const lifetime = 1000 * time.Hour

// requirePassed fails the test if a scenario did not pass, and logs the scenario's last requests and
// responses.
func requirePassed(t *testing.T, end scenario.Result) {
	t.Helper()
	if end.Failure != nil {
		for _, e := range end.Failure.Exchanges {
			t.Logf("> %s\n< %s", e.Request, e.Response)
		}
	}
	if err := end.Err(); err != nil {
		t.Error(err)
	}
}

// restart calls end to stop, kill or crash the broker, and then starts the broker again.
func (l *restartScenario) restart(end func(...int)) {
	end()
	l.mb.Restart()
	l.CloseConnections()
}

// sleep lets simulated time pass. It then closes the scenario's connections, because the broker may
// have closed them as idle.
func (l *restartScenario) sleep(d time.Duration) {
	time.Sleep(d)
	l.CloseConnections()
}

// shutdownFuncs returns the functions that stop and kill the broker, by name.
func (l *restartScenario) shutdownFuncs() map[string]func(...int) {
	return map[string]func(...int){"stop": l.mb.Stop, "kill": l.mb.Kill}
}

// TestFreshBroker checks that a new, empty broker immediately answers the first requests of admin
// tools and client libraries. This is case F23 and the first step of case T15 in
// docs/evidence/cases.md.
func TestFreshBroker(t *testing.T) {
	runScenario(t, func(l *restartScenario) {
		began := time.Now()
		l.ForEachAPIVersion(kmsg.Metadata, 0, 13, func(v int16) {
			for name, topics := range map[string][]kmsg.MetadataRequestTopic{"all": nil, "none": {}} {
				req := kmsg.NewPtrMetadataRequest()
				req.Topics = topics
				resp := scenario.RoundTrip[*kmsg.MetadataResponse](l.T, v, req)
				scenario.RequireEqual(l.T, name+" topics", len(resp.Topics), 0)
				l.RequireValidClusterMetadata(v, resp)
			}
		})
		l.ForEachAPIVersion(kmsg.ListTransactions, 0, 2, func(v int16) {
			resp := scenario.RoundTrip[*kmsg.ListTransactionsResponse](l.T, v, kmsg.NewPtrListTransactionsRequest())
			l.RequireNoErrorCode("ListTransactions", resp.ErrorCode)
			scenario.RequireEqual(l.T, "transactions", len(resp.TransactionStates), 0)
		})
		producers := kmsg.NewPtrDescribeProducersRequest()
		producers.Topics = []kmsg.DescribeProducersRequestTopic{{Topic: "none", Partitions: []int32{0}}}
		described := scenario.RoundTrip[*kmsg.DescribeProducersResponse](l.T, 0, producers)
		p := scenario.RequireOneElement(l.T, "partitions", scenario.RequireOneElement(l.T, "topics", described.Topics).Partitions)
		l.RequireErrorCode("producers of no topic", p.ErrorCode, kerr.UnknownTopicOrPartition)
		if took := time.Since(began); took > 0 {
			l.Fatalf("the broker took %v", took)
		}
	})
}

// TestLeaderEpochs checks that the broker remembers earlier leader epochs across restarts. A response
// must name the largest epoch that is not above the requested one. See redpanda#11864 and
// KAFKA-10432.
func TestLeaderEpochs(t *testing.T) {
	runScenario(t, func(l *restartScenario) {
		topic := l.CreateUniqueTopic(1)
		epoch := func() int32 { return l.TopicMetadata(9, topic).Partitions[0].LeaderEpoch }
		for range 10 {
			l.MustProduce(topic, scenario.NewBatchFromValues("a"))
		}
		l.restart(l.mb.Kill)
		l.restart(l.mb.Stop) // An epoch in which nothing was written leaves no trace.
		second := epoch()
		if second < 2 {
			l.Fatalf("the leader epoch is %d after two restarts", second)
		}
		for range 10 {
			l.MustProduce(topic, scenario.NewBatchFromValues("b"))
		}
		l.restart(l.mb.Kill)
		for asked, want := range map[int32][2]int64{
			0: {0, 10}, second - 1: {0, 10}, second: {int64(second), 20}, epoch() + 1: {-1, -1},
		} {
			p := l.OffsetForLeaderEpoch(4, topic, 0, -1, asked)
			l.RequireNoErrorCode(fmt.Sprint("epoch ", asked), p.ErrorCode)
			scenario.RequireEqual(l.T, fmt.Sprint("answer to epoch ", asked), [2]int64{int64(p.LeaderEpoch), p.EndOffset}, want)
		}
		rs := l.DecodeBatches(l.Fetch(11, topic, 0).RecordBatches)
		scenario.RequireEqual(l.T, "epoch of the first batch", rs[0].LeaderEpoch, 0)
		scenario.RequireEqual(l.T, "epoch of the last batch", rs[19].LeaderEpoch, second)
		l.RequireErrorCode("an old epoch", l.ListPartitionOffset(8, topic, 0, -1, 0).ErrorCode, kerr.FencedLeaderEpoch)
		p := l.NewFetchRequest(12, topic, scenario.PartitionToFetch{Offset: 15, LastEpoch: second - 1})
		got := scenario.RequireOneElement(l.T, "partitions", scenario.RequireOneElement(l.T, "topics", scenario.RoundTrip[*kmsg.FetchResponse](l.T, 12, p).Topics).Partitions)
		l.RequireNoErrorCode("a fetch that diverges", got.ErrorCode)
		scenario.RequireEqual(l.T, "diverging epoch", got.DivergingEpoch.Epoch, 0)
		scenario.RequireEqual(l.T, "diverging end", got.DivergingEpoch.EndOffset, 10)
	})
}

// TestStaticMemberSurvivesRestart checks that the coordinator still knows the member id of a
// group.pickInstanceID.id after a restart (KAFKA-8500).
func TestStaticMemberSurvivesRestart(t *testing.T) {
	runScenario(t, func(l *restartScenario) {
		for name, end := range l.shutdownFuncs() {
			l.SetFailurePrefix(name)
			m := l.NewClassicGroupMember(l.NewGroupID())
			m.Instance = new("instance-" + name)
			m.Join()
			l.RequireNoErrorCode("sync", m.Sync(map[string]string{m.ID: "x"}).ErrorCode)
			l.restart(end)
			m.Conn = l.Dial()
			l.WaitUntil("its heartbeat", func() bool { return m.HeartbeatAtNewestVersion() == 0 })
			again := l.NewClassicGroupMember(m.Group)
			again.Instance = m.Instance
			again.Join()
			scenario.RequireEqual(l.T, "the new id is the old one", again.ID == m.ID, false)
			scenario.RequireEqual(l.T, "generation", again.Generation, m.Generation)
			l.RequireErrorCode("the old one", m.HeartbeatAtNewestVersion(), kerr.FencedInstanceID)
			scenario.RequireEqual(l.T, "assignment", string(again.Sync(nil).MemberAssignment), "x")
		}
	})
}

// TestOffsetsExpire checks that committed offsets expire when the group has been empty for
// offsets.retention.minutes. This time must not count from the commit, and restarts must not reset it
// (KAFKA-8069, KIP-211).
func TestOffsetsExpire(t *testing.T) {
	runScenario(t, func(l *restartScenario) {
		group, topic := l.NewGroupID(), l.CreateUniqueTopic(1)
		m := l.JoinGroupAsConsumer(group, topic)
		m.Session = 1800000 // Join again with a session of 30 minutes, which outlasts the sleep below.
		m.JoinAndSync()
		l.RequireNoErrorCode("commit", m.CommitOffset(8, topic, 5))
		// If the retention counted from the commit, the offset would now expire 25 minutes too early.
		l.sleep(25 * time.Minute)
		m.Conn = l.Dial()
		l.RequireNoErrorCode("leave", m.Leave())
		for range 3 {
			l.sleep(30 * time.Minute)
			l.restart(l.mb.Kill)
			l.WaitUntil("the offset", func() bool { return l.tryCommittedOffset(group, topic) == 5 })
		}
		l.sleep(29 * time.Minute)
		scenario.RequireEqual(l.T, "offset a minute before", l.tryCommittedOffset(group, topic), 5)
		l.sleep(12 * time.Minute) // The coordinator looks for expired offsets every ten minutes.
		scenario.RequireEqual(l.T, "offset after", l.tryCommittedOffset(group, topic), -1)
		scenario.RequireEqual(l.T, "state", l.GroupState(group), "Dead")
	}, "offsets.retention.minutes=120")
}

// TestOffsetsOfMembersDoNotExpire checks that committed offsets do not expire while the group has a
// member (KIP-211).
func TestOffsetsOfMembersDoNotExpire(t *testing.T) {
	runScenario(t, func(l *restartScenario) {
		group, topic := l.NewGroupID(), l.CreateUniqueTopic(1)
		m := l.NewClassicGroupMember(group)
		m.Session = 1800000
		m.JoinAndSync()
		l.RequireNoErrorCode("commit", m.CommitOffset(8, topic, 5))
		for range 10 {
			l.sleep(20 * time.Minute)
			m.Conn = l.Dial()
			l.RequireNoErrorCode("heartbeat", m.HeartbeatAtNewestVersion())
		}
		scenario.RequireEqual(l.T, "offset", l.tryCommittedOffset(group, topic), 5)
	}, "offsets.retention.minutes=120")
}

// tryCommittedOffset returns the group's committed offset for partition 0. It returns -2 if the request
// fails, for example while the coordinator loads.
func (l *restartScenario) tryCommittedOffset(group, topic string) int64 {
	resp := scenario.RoundTrip[*kmsg.OffsetFetchResponse](l.T, 7, l.NewOffsetFetchRequest(7, group, topic, 0))
	if resp.ErrorCode != 0 {
		return -2
	}
	return resp.Topics[0].Partitions[0].Offset
}

// TestRetentionBySize checks that the broker deletes a segment only if the remaining log still has at
// least retention.bytes (redpanda#9526).
func TestRetentionBySize(t *testing.T) {
	runScenario(t, func(l *restartScenario) {
		size := len(scenario.NewBatchOfSize(1_000_000).Bytes())
		topic := l.CreateUniqueTopic(1, "segment.bytes=1048576", fmt.Sprint("retention.bytes=", 5*size/2))
		for range 3 {
			l.MustProduce(topic, scenario.NewBatchOfSize(1_000_000))
		}
		l.sleep(time.Hour)
		scenario.RequireEqual(l.T, "start", l.StartOffset(topic), 0)
		l.AlterTopicConfigs(topic, scenario.NewSetConfigChange("retention.bytes", fmt.Sprint(2*size+1)))
		l.sleep(time.Hour)
		scenario.RequireEqual(l.T, "start, one byte too many to go", l.StartOffset(topic), 0)
		l.AlterTopicConfigs(topic, scenario.NewSetConfigChange("retention.bytes", fmt.Sprint(2*size)))
		l.sleep(time.Hour)
		scenario.RequireEqual(l.T, "start", l.StartOffset(topic), 1)
		l.restart(l.mb.Kill)
		scenario.RequireEqual(l.T, "start after a kill", l.StartOffset(topic), 1)
	})
}

// TestRetentionByTime checks that retention.ms counts from the newest record of a segment, and that
// it also deletes the active segment.
func TestRetentionByTime(t *testing.T) {
	runScenario(t, func(l *restartScenario) {
		topic := l.CreateUniqueTopic(1, "retention.ms=3600000")
		l.MustProduce(topic, scenario.NewBatchFromValues("a"))
		l.sleep(50 * time.Minute)
		l.MustProduce(topic, scenario.NewBatchFromValues("b"))
		l.sleep(50 * time.Minute)
		scenario.RequireEqual(l.T, "start while the newest is young", l.StartOffset(topic), 0)
		l.sleep(20 * time.Minute)
		scenario.RequireEqual(l.T, "start", l.StartOffset(topic), 2)
		scenario.RequireEqual(l.T, "base offset", l.MustProduce(topic, scenario.NewBatchFromValues("c")), 2)
	})
}

// TestRecordsSurvive checks that acknowledged records survive a clean stop, a kill and a power
// failure. The topic has flush.messages=1, which is needed for the power failure.
func TestRecordsSurvive(t *testing.T) {
	runScenario(t, func(l *restartScenario) {
		topic := l.CreateUniqueTopic(1, "flush.messages=1")
		next := int64(0)
		for name, end := range map[string]func(...int){"stop": l.mb.Stop, "kill": l.mb.Kill, "power cut": l.mb.Crash} {
			for range 3 {
				l.SetFailurePrefix(name)
				for range 5 {
					scenario.RequireEqual(l.T, "base offset", l.MustProduce(topic, scenario.NewBatchFromValues(fmt.Sprint(next))), next)
					next++
				}
				l.restart(end)
				rs := l.ReadRecords(topic, 0)
				scenario.RequireEqual(l.T, "records", int64(len(rs)), next)
				for i, r := range rs {
					scenario.RequireEqual(l.T, "value", string(r.Value), fmt.Sprint(i))
				}
			}
		}
	})
}

// TestProducersSurvive checks that the broker still detects duplicate batches of an idempotent
// producer after a restart, until the producer's state expires.
func TestProducersSurvive(t *testing.T) {
	runScenario(t, func(l *restartScenario) {
		topic := l.CreateUniqueTopic(1)
		id, epoch := l.NewProducerID()
		for s := range int32(7) {
			l.RequireNoErrorCode("produce", l.ProduceIdempotent(topic, id, epoch, s, 1).ErrorCode)
		}
		// The broker knows the last five batches, although the snapshot of a clean stop has only one.
		for _, end := range []struct {
			name string
			run  func(...int)
		}{{"kill", l.mb.Kill}, {"stop", l.mb.Stop}} {
			l.SetFailurePrefix(end.name)
			l.restart(end.run)
			for s := int32(2); s < 7; s++ {
				p := l.ProduceIdempotent(topic, id, epoch, s, 1)
				l.RequireNoErrorCode("duplicate", p.ErrorCode)
				scenario.RequireEqual(l.T, "base offset of a duplicate", p.BaseOffset, int64(s))
			}
			l.RequireErrorCode("older", l.ProduceIdempotent(topic, id, epoch, 1, 1).ErrorCode, kerr.OutOfOrderSequenceNumber)
			l.RequireErrorCode("gap", l.ProduceIdempotent(topic, id, epoch, 8, 1).ErrorCode, kerr.OutOfOrderSequenceNumber)
			scenario.RequireEqual(l.T, "end", l.EndOffset(topic), 7)
			other, _ := l.NewProducerID()
			scenario.RequireEqual(l.T, "a producer id is given out again", other == id, false)
		}
		l.SetFailurePrefix("")
		l.sleep(25 * time.Hour)
		p := l.ProduceIdempotent(topic, id, epoch, 100, 1)
		l.RequireNoErrorCode("any sequence of a forgotten producer", p.ErrorCode)
		scenario.RequireEqual(l.T, "base offset", p.BaseOffset, 7)
	})
}

// TestTopicsSurvive checks that acknowledged changes of topics, partitions and configs survive a
// restart.
func TestTopicsSurvive(t *testing.T) {
	runScenario(t, func(l *restartScenario) {
		for name, end := range l.shutdownFuncs() {
			l.SetFailurePrefix(name)
			kept, gone := l.UniqueName("kept"), l.UniqueName("gone")
			l.CreateTopic(kept, 2, "retention.ms=777777")
			l.CreateTopic(gone, 1)
			id := l.TopicID(kept)
			l.RequireNoErrorCode("partitions", l.CreatePartitions(1, kept, 3, nil).ErrorCode)
			l.AlterTopicConfigs(kept, scenario.NewSetConfigChange("max.message.bytes", "5555"))
			l.RequireNoErrorCode("delete", l.DeleteTopic(gone))
			for range 5 {
				l.MustProduce(kept, scenario.NewBatchFromValues("a"))
			}
			l.DeleteRecords(kept, 2)
			l.restart(end)
			l.WaitForPartitions(kept, 3)
			l.ClearTopicIDCache()
			scenario.RequireEqual(l.T, "id", l.TopicID(kept), id)
			scenario.RequireEqual(l.T, "the deleted one is there", l.TopicExists(gone), false)
			scenario.RequireEqual(l.T, "retention.ms", l.TopicConfigValue(kept, "retention.ms"), "777777")
			scenario.RequireEqual(l.T, "max.message.bytes", l.TopicConfigValue(kept, "max.message.bytes"), "5555")
			scenario.RequireEqual(l.T, "end", l.EndOffset(kept), 5)
			if name == "stop" { // After a kill, the start offset may come from an older checkpoint.
				scenario.RequireEqual(l.T, "start", l.StartOffset(kept), 2)
			}
		}
	})
}

// TestRetentionSynonyms checks that a dynamic log.retention.ms overrides a static
// log.retention.hours, and that the static value applies again after the dynamic one is deleted
// (KAFKA-17584).
func TestRetentionSynonyms(t *testing.T) {
	runScenario(t, func(l *restartScenario) {
		topic := l.CreateUniqueTopic(1)
		scenario.RequireEqual(l.T, "by the file", l.TopicConfigValue(topic, "retention.ms"), "3600000")
		l.RequireNoErrorCode("set", l.AlterConfigs(1, kmsg.ConfigResourceTypeBroker, "", scenario.NewSetConfigChange("log.retention.ms", "5000")).ErrorCode)
		l.WaitForTopicConfig(topic, "retention.ms", "5000")
		l.MustProduce(topic, scenario.NewBatchFromValues("a"))
		l.sleep(10 * time.Minute)
		scenario.RequireEqual(l.T, "start", l.StartOffset(topic), 1)
		l.RequireNoErrorCode("delete", l.AlterConfigs(1, kmsg.ConfigResourceTypeBroker, "", scenario.NewDeleteConfigChange("log.retention.ms")).ErrorCode)
		l.WaitForTopicConfig(topic, "retention.ms", "3600000")
		l.MustProduce(topic, scenario.NewBatchFromValues("b"))
		l.sleep(10 * time.Minute)
		scenario.RequireEqual(l.T, "start", l.StartOffset(topic), 1)
	}, "log.retention.hours=1")
}

// TestConnectionsLeaveNothing checks that the broker leaks no goroutines when clients disconnect
// during or right after a request. See commit 78168694 of franz-go's kfake.
func TestConnectionsLeaveNothing(t *testing.T) {
	runScenario(t, func(l *restartScenario) {
		topic := l.CreateUniqueTopic(1)
		l.CloseConnections()
		synctest.Wait()
		before := runtime.NumGoroutine()
		for i := range 500 {
			c := l.Dial()
			frame := c.EncodeFrame(l.NewFetchRequest(11, topic, scenario.PartitionToFetch{}), 1)
			if i%2 == 0 {
				frame = frame[:len(frame)/2]
			}
			if err := c.SendRaw(frame); err != nil {
				l.Fatalf("%v", err)
			}
			l.CloseConnections()
		}
		l.sleep(time.Minute)
		synctest.Wait()
		if after := runtime.NumGoroutine(); after > before+3 {
			l.Fatalf("%d goroutines before, %d after", before, after)
		}
	})
}

// TestSessionsEndWithTheBroker checks that the broker does not know a fetch session after a restart.
func TestSessionsEndWithTheBroker(t *testing.T) {
	runScenario(t, func(l *restartScenario) {
		topic := l.CreateUniqueTopic(1)
		s, _ := l.NewFetchSession(11, topic, scenario.PartitionToFetch{})
		l.restart(l.mb.Stop)
		l.RequireErrorCode("fetch", s.SendNextFetch(nil).ErrorCode, kerr.FetchSessionIDNotFound)
	})
}
