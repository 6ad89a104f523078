package controller

import (
	"slices"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/tagged/logreport"
	"github.com/moldau-broker/moldau/internal/testkit/slow"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

// recoveryCluster has three brokers that report their logs, and the partition t-0 on all of them, led by broker 1.
type recoveryCluster struct {
	*cluster

	runs   byte
	silent []int32 // These brokers are Apache Kafka's.
}

func newRecoveryCluster(t *testing.T, level metadata.VersionLevel, minISR string, silent ...int32) *recoveryCluster {
	c := &recoveryCluster{silent: silent, cluster: newCluster(t, 0, func(cfg *Config) {
		cfg.Bootstrap, cfg.SessionTimeout, cfg.BalanceInterval = BootstrapRecords(level), 1000*time.Hour, -1
	})}
	c.restart(1, 2, 3)
	topic := newAssignedTopic("t", map[int32][]int32{0: {1, 2, 3}}, 0)
	topic.Configs = []kmsg.CreateTopicsRequestTopicConfig{{Name: minInsyncReplicas, Value: &minISR}}
	c.createTopics(topic)
	return c
}

// restart registers brokers as after a crash, and unfences them.
func (c *recoveryCluster) restart(ids ...int32) {
	for _, id := range ids {
		c.stop(id)
		c.runs++
		req := registrationRequest(id, c.runs)
		if !slices.Contains(c.silent, id) {
			req.Features = append(req.Features, kmsg.BrokerRegistrationRequestFeature{Name: FeatureLogReports, MaxSupportedVersion: 1})
		}
		c.epochs[id] = mustSend[*kmsg.BrokerRegistrationResponse](c.cluster, req).BrokerEpoch
		if c.heartbeat(id).IsFenced {
			c.t.Fatalf("broker %d has not returned", id)
		}
	}
}

func (c *recoveryCluster) stop(ids ...int32) {
	for _, id := range ids {
		c.stopBroker(id)
	}
}

// logOf takes the end of a log, and then pairs of a leader epoch and its first offset, the newest first.
func logOf(end int64, epochs ...int64) logreport.Log {
	l := logreport.Log{End: end}
	for pair := range slices.Chunk(epochs, 2) {
		l.Epochs = append(l.Epochs, logreport.Epoch{Epoch: int32(pair[0]), Start: pair[1]})
	}
	return l
}

func (c *recoveryCluster) report(id int32, log logreport.Log, adjust ...func(*logreport.Report)) {
	topic, _ := c.image().Topic("t")
	r := logreport.Report{Log: log, TopicID: topic.ID, LeaderEpoch: topic.Partitions[0].LeaderEpoch, Dir: kafkaid.ID{0xd1, byte(id)}}
	for _, f := range adjust {
		f(&r)
	}
	req := &kmsg.AssignReplicasToDirsRequest{BrokerID: id, BrokerEpoch: c.epochs[id]}
	logreport.Reports.Put(&req.UnknownTags, []logreport.Report{r})
	mustSend[*kmsg.AssignReplicasToDirsResponse](c.cluster, req)
	c.AdvanceClock(time.Millisecond)
}

func kept(r *logreport.Report)    { r.Kept = true }
func lacking(r *logreport.Report) { r.Lacking = true }

func (c *recoveryCluster) electUncleanly(wanted ...int32) int16 {
	req := &kmsg.ElectLeadersRequest{Version: 2, ElectionType: uncleanElection, Topics: []kmsg.ElectLeadersRequestTopic{{Topic: "t", Partitions: []int32{0}}}}
	for _, id := range wanted {
		logreport.Leader.Put(&req.UnknownTags, id)
	}
	return mustSend[*kmsg.ElectLeadersResponse](c.cluster, req).Topics[0].Partitions[0].ErrorCode
}

func (c *recoveryCluster) expectLeader(want int32, when string) {
	c.t.Helper()
	if p := c.partition("t", 0); p.Leader != want || want >= 0 && !c.image().IsReplicaDirOnline(p, want) {
		c.t.Fatalf("%s, the leader must be %d: %+v", when, want, p)
	}
}

func TestRecoveryWaitsForAllAndElectsTheLongestLog(t *testing.T) {
	slow.Test(t)
	for name, level := range map[string]metadata.VersionLevel{"with ELR": metadata.Level42IV1, "without ELR": metadata.Level37IV2} {
		t.Run(name, func(t *testing.T) {
			c := newRecoveryCluster(t, level, "2")
			c.stop(1, 2, 3)
			c.restart(2, 3)
			c.report(2, logOf(1, 0, 0))
			c.report(3, logOf(1, 0, 0))
			c.AdvanceClock(24 * time.Hour)
			c.expectLeader(-1, "while broker 1 is away")
			c.restart(1)
			c.expectLeader(-1, "before its report")
			c.report(1, logOf(301, 0, 0))
			c.expectLeader(1, "after its report")
			if c.AdvanceClock(time.Minute); !c.partition("t", 0).Recovering || len(c.shard().recoveries) > 0 {
				t.Errorf("%+v, and the controller keeps %v", c.partition("t", 0), c.shard().recoveries)
			}
		})
	}
}

func (c *recoveryCluster) setELR(level int16, kind int8) {
	c.t.Helper()
	if resp := mustSend[*kmsg.UpdateFeaturesResponse](c.cluster, updateFeatureRequest(metadata.FeatureELR, level, kind)); resp.ErrorCode != 0 {
		c.t.Fatal(stringOrNull(resp.ErrorMessage))
	}
	c.AdvanceClock(time.Hour)
}

func TestTurningELROnElectsNoCrashedLeader(t *testing.T) {
	for name, play := range map[string]func(c *recoveryCluster){
		"after its return":  func(c *recoveryCluster) { c.restart(1); c.setELR(1, upgrade) },
		"before its return": func(c *recoveryCluster) { c.setELR(1, upgrade); c.restart(1) },
	} {
		t.Run(name, func(t *testing.T) {
			c := newRecoveryCluster(t, metadata.Level42IV1, "2")
			c.setELR(0, safeDowngrade)
			c.stop(2, 3, 1)
			play(c)
			c.report(1, logOf(1, 0, 0))
			c.expectLeader(-1, "while the others are away")
			c.restart(2, 3)
			c.report(2, logOf(21, 0, 0))
			c.report(3, logOf(20, 0, 0))
			c.expectLeader(2, "after all reports")
		})
	}
}

// TestTurningELROffLeavesNoEligibleReplica matters because a change of min.insync.replicas then no longer clears the ELR.
func TestTurningELROffLeavesNoEligibleReplica(t *testing.T) {
	c := newRecoveryCluster(t, metadata.Level42IV1, "2")
	c.stop(3, 2)
	if p := c.partition("t", 0); !slices.Equal(p.ELR, []int32{2}) {
		t.Fatalf("%+v", p)
	}
	if c.setELR(0, safeDowngrade); len(c.partition("t", 0).ELR) > 0 {
		t.Errorf("%+v", c.partition("t", 0))
	}
}

func TestRecoveryIgnoresOutdatedReports(t *testing.T) {
	for name, outdate := range map[string]func(*recoveryCluster){
		"the broker has restarted":   func(c *recoveryCluster) { c.report(1, logOf(9, 0, 0)); c.restart(1) },
		"the controller has changed": func(c *recoveryCluster) { c.report(1, logOf(9, 0, 0)); c.Failover() },
		"the leader epoch is older":  func(c *recoveryCluster) { c.report(1, logOf(9, 0, 0), func(r *logreport.Report) { r.LeaderEpoch-- }) },
		"the log is not open":        func(c *recoveryCluster) { c.report(1, logOf(0), func(r *logreport.Report) { r.Unreadable = true }) },
	} {
		t.Run(name, func(t *testing.T) {
			c := newRecoveryCluster(t, metadata.Level42IV1, "2")
			c.stop(1, 2, 3)
			c.restart(1, 2, 3)
			outdate(c)
			c.report(2, logOf(5, 0, 0))
			c.report(3, logOf(4, 0, 0))
			c.expectLeader(-1, "without a valid report of broker 1")
			c.report(1, logOf(3, 0, 0))
			c.expectLeader(2, "with it")
		})
	}
}

func TestRecoveryWithoutAReplicaThatIsAway(t *testing.T) {
	for name, tc := range map[string]struct {
		restarts []int32
		adjust   []func(*logreport.Report)
		want     int32
	}{
		"only the processes have ended":                    {[]int32{2, 3}, []func(*logreport.Report){kept}, 3},
		"the machines have restarted":                      {[]int32{2, 3}, nil, -1},
		"an earlier start may have followed a power cut":   {[]int32{2, 3, 2, 3}, []func(*logreport.Report){kept}, -1},
		"the logs are shorter than their checkpoints tell": {[]int32{2, 3}, []func(*logreport.Report){kept, lacking}, -1},
	} {
		t.Run(name, func(t *testing.T) {
			c := newRecoveryCluster(t, metadata.Level42IV1, "2")
			c.stop(1, 2, 3)
			c.restart(tc.restarts...)
			c.report(2, logOf(5, 0, 0), tc.adjust...)
			c.report(3, logOf(6, 0, 0), tc.adjust...)
			c.AdvanceClock(9 * time.Second)
			c.expectLeader(-1, "after 9 s")
			c.AdvanceClock(time.Second)
			c.expectLeader(tc.want, "after 10 s")
		})
	}
}

// All brokers are killed, and broker 3 never returns. Brokers 1 and 2 register before the session of broker 3 ends, so
// the metadata names it as the last leader and the only eligible replica.
func TestRecoveryWithoutTheLastLeader(t *testing.T) {
	setMinISR := func(c *recoveryCluster, value string) {
		c.alterConfigs(KindTopic, "t", configEdit{key: minInsyncReplicas, value: value})
	}
	for name, tc := range map[string]struct {
		minISR     string
		meanwhile  func(*recoveryCluster) // While broker 3 counts as the leader.
		powerCut   int32                  // The machine of this broker has restarted, and its replica does not sync.
		earlierCut int32                  // The same, but before the previous startup of this broker.
		want       int32
	}{
		"the others have lost only their processes":      {minISR: "2", want: 1},
		"the controller has changed":                     {minISR: "2", meanwhile: func(c *recoveryCluster) { c.Failover() }, want: 1},
		"the replica that left first has lost its power": {minISR: "2", powerCut: 1, want: 1},
		"the replica that left last has lost its power":  {minISR: "2", powerCut: 2, want: -1},
		"the first to leave has stopped all commits":     {minISR: "3", powerCut: 2, want: 1},
		"the leader could commit alone":                  {minISR: "1", want: -1},
		"it could before min.insync.replicas was raised": {minISR: "1", meanwhile: func(c *recoveryCluster) { setMinISR(c, "2") }, want: -1},
		"it could while min.insync.replicas was lowered": {minISR: "2", want: -1, meanwhile: func(c *recoveryCluster) {
			setMinISR(c, "1")
			setMinISR(c, "2")
		}},
		"it could commit with the other replica": {minISR: "2", powerCut: 1, want: -1, meanwhile: func(c *recoveryCluster) {
			c.proposeISR(3, []int32{3, 1})
			c.restart(1)
		}},
		"the replica has reported a loss meanwhile": {minISR: "2", want: -1, meanwhile: func(c *recoveryCluster) {
			c.assignDirectory(2, LostDirID())
			c.assignDirectory(2, kafkaid.ID{0xd1, 2})
		}},
		"the replica has restarted twice":                {minISR: "2", meanwhile: func(c *recoveryCluster) { c.restart(2) }, want: 1},
		"the first of two restarts followed a power cut": {minISR: "2", meanwhile: func(c *recoveryCluster) { c.restart(2) }, earlierCut: 2, want: -1},
	} {
		t.Run(name, func(t *testing.T) {
			c := newRecoveryCluster(t, metadata.Level42IV1, tc.minISR)
			c.restart(1, 2)
			if c.expectLeader(3, "before its session ends"); tc.meanwhile != nil {
				tc.meanwhile(c)
			}
			c.stop(3)
			for id := int32(1); id <= 2; id++ {
				c.report(id, logOf(int64(10-id), 0, 0), func(r *logreport.Report) {
					r.Kept, r.Whole = id != tc.powerCut, id != tc.powerCut && id != tc.earlierCut
				})
			}
			c.AdvanceClock(9 * time.Second)
			c.expectLeader(-1, "after 9 s")
			c.AdvanceClock(time.Second)
			if c.expectLeader(tc.want, "after 10 s"); c.partition("t", 0).LossEpoch() != 0 {
				t.Errorf("the election counts as a loss: %+v", c.partition("t", 0))
			}
		})
	}
}

// Broker 2 has every record that broker 3 has committed. An operator then elects broker 1, whose log may differ.
func TestRecoveryDoesNotTrustAReplicaFromBeforeAnUncleanElection(t *testing.T) {
	c := newRecoveryCluster(t, metadata.Level42IV1, "2")
	c.restart(1, 2)
	c.stop(3)
	c.report(1, logOf(9, 0, 0))
	c.electUncleanly(1)
	c.expectLeader(1, "after the operator's choice")
	c.stop(1)
	c.report(2, logOf(5, 0, 0), kept)
	c.AdvanceClock(time.Hour)
	c.expectLeader(-1, "while broker 1 is away")
}

func TestRecoveryDoesNotTrustAReplicaThatHadFallenBehind(t *testing.T) {
	c := newRecoveryCluster(t, metadata.Level42IV1, "2")
	c.stop(1, 2, 3)
	c.restart(2, 3)
	c.stop(2, 3)
	c.restart(1)
	c.report(1, logOf(5, 0, 0), kept)
	c.AdvanceClock(time.Hour)
	c.expectLeader(-1, "with only the replica that left first")
}

// Broker 2 has led epoch 1 and kept a record that nobody else got. Later, brokers 1 and 3 have committed another record
// of epoch 0 at that offset.
func TestRecoveryPrefersTheLogThatWasInSyncToAHigherEpoch(t *testing.T) {
	c := newRecoveryCluster(t, metadata.Level42IV1, "2")
	c.reassign("t", 0, []int32{2, 1, 3})
	mustSend[*kmsg.ElectLeadersResponse](c.cluster, &kmsg.ElectLeadersRequest{Version: 2})
	c.expectLeader(2, "after the preferred election")
	c.stop(2, 3, 1)
	c.restart(1, 2, 3)
	c.report(1, logOf(2, 0, 0))
	c.report(2, logOf(20, 1, 10, 0, 0))
	c.report(3, logOf(11, 0, 0))
	c.expectLeader(3, "after all reports")
}

// Broker 1 is away during an unclean election, and has deleted all offsets that the others then write again.
func TestRecoveryElectsNoLogThatWasOverruled(t *testing.T) {
	for _, overruled := range []logreport.Log{logOf(100, 0, 60), logOf(100)} {
		c := newRecoveryCluster(t, metadata.Level42IV1, "1")
		c.stop(2, 3, 1)
		c.restart(2)
		c.report(2, logOf(10, 0, 0))
		c.electUncleanly()
		c.expectLeader(2, "after an unclean election")
		epoch := int64(c.partition("t", 0).LeaderEpoch)
		c.restart(2, 1, 3)
		c.report(1, overruled)
		c.report(2, logOf(50, epoch, 10, 0, 0))
		c.report(3, logOf(10, 0, 0))
		c.expectLeader(2, "after all reports")
	}
}

func TestRecoveryAmongEqualLogs(t *testing.T) {
	for name, tc := range map[string]struct{ corrupt, want int32 }{"the last leader comes first": {1, 3}, "unless it is damaged": {3, 2}} {
		t.Run(name, func(t *testing.T) {
			c := newRecoveryCluster(t, metadata.Level42IV1, "2")
			c.stop(1, 2, 3)
			c.restart(1, 2, 3)
			for id := int32(1); id <= 3; id++ {
				c.report(id, logOf(5, 0, 0), func(r *logreport.Report) { r.Corrupt = id == tc.corrupt })
			}
			c.expectLeader(tc.want, "after all reports")
		})
	}
}

// Broker 1 was away during a deletion, and the last leader has lost its disk.
func TestRecoveryPrefersTheLogThatHasTheDeletion(t *testing.T) {
	c := newRecoveryCluster(t, metadata.Level42IV1, "2")
	c.stop(1, 2, 3)
	c.restart(1, 2, 3)
	c.report(1, logOf(5, 0, 0))
	c.report(2, logOf(5, 0, 3), kept, func(r *logreport.Report) { r.Start = 3 })
	c.report(3, logOf(2, 0, 0), lacking)
	c.expectLeader(2, "after all reports")
}

func TestRecoveryWithVanishedLogs(t *testing.T) {
	for name, tc := range map[string]struct {
		minISR   string
		vanished []int32 // The last leader is broker 3.
		powerCut bool
		want     int32
	}{
		"another disk has had each record":     {"2", []int32{3}, false, 1},
		"but it has lost its power":            {"2", []int32{3}, true, -1},
		"two disks are gone":                   {"2", []int32{2, 3}, false, -1},
		"the last leader could commit alone":   {"1", []int32{3}, false, -1},
		"the last leader has kept its own log": {"1", []int32{2}, false, 1},
		"but not its power":                    {"2", []int32{2}, true, -1},
	} {
		t.Run(name, func(t *testing.T) {
			c := newRecoveryCluster(t, metadata.Level42IV1, tc.minISR)
			c.stop(1, 2, 3)
			c.restart(1, 2, 3)
			for id := int32(1); id <= 3; id++ {
				if slices.Contains(tc.vanished, id) {
					c.assignDirectory(id, LostDirID())
					c.report(id, logOf(0), lacking)
				} else {
					c.report(id, logOf(int64(10-id), 0, 0), func(r *logreport.Report) { r.Kept = !tc.powerCut })
				}
			}
			c.expectLeader(tc.want, "after all reports")
			c.electUncleanly()
			c.expectLeader(1, "after an unclean election")
		})
	}
}

func TestRecoveryElectsAReplicaThatHasReportedALoss(t *testing.T) {
	c := newRecoveryCluster(t, metadata.Level42IV1, "2")
	c.stop(1, 2, 3)
	c.restart(1, 2, 3)
	c.assignDirectory(2, LostDirID())
	c.report(1, logOf(4, 0, 0))
	c.report(2, logOf(9, 0, 0), lacking)
	c.report(3, logOf(4, 0, 0))
	c.expectLeader(2, "after all reports")
}

func TestCorruptReplicaStaysEligible(t *testing.T) {
	c := newRecoveryCluster(t, metadata.Level42IV1, "2")
	topic, _ := c.image().Topic("t")
	for _, id := range []int32{2, 3} {
		var p kmsg.AssignReplicasToDirsRequestDirectoryTopicPartition
		logreport.StepsAside.Put(&p.UnknownTags, true)
		mustSend[*kmsg.AssignReplicasToDirsResponse](c.cluster, &kmsg.AssignReplicasToDirsRequest{
			BrokerID: id, BrokerEpoch: c.epochs[id], Directories: []kmsg.AssignReplicasToDirsRequestDirectory{{
				ID: LostDirID(), Topics: []kmsg.AssignReplicasToDirsRequestDirectoryTopic{{TopicID: topic.ID, Partitions: append([]kmsg.AssignReplicasToDirsRequestDirectoryTopicPartition{}, p)}},
			}},
		})
	}
	c.stop(1)
	c.assignDirectory(2, kafkaid.ID{0xd1, 2})
	c.expectLeader(-1, "after the claim of the replica that left while records could still be committed")
	c.assignDirectory(3, kafkaid.ID{0xd1, 3})
	if c.expectLeader(3, "after the claim of the other"); c.partition("t", 0).Recovering {
		t.Error("the election counts as unclean")
	}
}

func TestRecoveryBesideApacheKafka(t *testing.T) {
	for name, tc := range map[string]struct{ silent, want int32 }{"it has led last": {3, 3}, "it has followed": {2, 1}} {
		t.Run(name, func(t *testing.T) {
			c := newRecoveryCluster(t, metadata.Level42IV1, "2", tc.silent)
			c.stop(1, 2, 3)
			c.restart(1, 2, 3)
			c.report(1, logOf(9, 0, 0))
			c.report(5-tc.silent, logOf(4, 0, 0))
			c.expectLeader(tc.want, "after the reports")
		})
	}
}

// TestRecoveryWaitsWhereKafkaDoes has a broker 2 that cannot report, and that has all records. Broker 3 has led last.
func TestRecoveryWaitsWhereKafkaDoes(t *testing.T) {
	for name, play := range map[string]func(*recoveryCluster){
		"broker 2 is eligible and away": func(c *recoveryCluster) { c.restart(1, 3); c.report(3, logOf(4, 0, 0)) },
		"the last leader has lost its disk": func(c *recoveryCluster) {
			c.restart(1, 2, 3)
			c.assignDirectory(3, LostDirID())
			c.report(3, logOf(0), lacking)
		},
	} {
		t.Run(name, func(t *testing.T) {
			c := newRecoveryCluster(t, metadata.Level42IV1, "2", 2)
			c.stop(1, 2, 3)
			play(c)
			c.report(1, logOf(4, 0, 0), kept)
			c.AdvanceClock(time.Hour)
			c.expectLeader(-1, "without a word from broker 2")
			c.electUncleanly(1)
			c.expectLeader(1, "after the operator's choice")
		})
	}
}

func TestUncleanElectionAndItsPreview(t *testing.T) {
	offline := func(t *testing.T) *recoveryCluster {
		t.Helper()
		c := newRecoveryCluster(t, metadata.Level42IV1, "1")
		c.stop(1, 2, 3)
		c.restart(1, 2)
		c.report(1, logOf(4, 0, 0))
		if code := c.electUncleanly(); code != kerr.EligibleLeadersNotAvailable.Code {
			t.Fatalf("before the report of broker 2, the election has the code %d", code)
		}
		c.report(2, logOf(9, 1, 6, 0, 0))
		return c
	}
	c := offline(t)
	req := &kmsg.ListPartitionReassignmentsRequest{}
	logreport.AskOffline.Put(&req.UnknownTags, logreport.Question{})
	got, _ := logreport.Offline.Get(&mustSend[*kmsg.ListPartitionReassignmentsResponse](c.cluster, req).UnknownTags)
	if diff := cmp.Diff([]logreport.OfflinePartition{{Topic: "t", Choice: 2, Replicas: []logreport.Replica{
		{Broker: 1, State: logreport.Reported, Log: new(logOf(4, 0, 0)), Truncations: []logreport.Truncation{{Broker: 2, From: 4, To: 9}}},
		{Broker: 2, State: logreport.Reported, Log: new(logOf(9, 1, 6, 0, 0))},
		{Broker: 3, State: logreport.Away, Eligible: true},
	}}}, got); diff != "" {
		t.Error(diff)
	}
	c.electUncleanly()
	c.expectLeader(2, "after an unclean election")

	c = offline(t)
	c.electUncleanly(3)
	c.expectLeader(-1, "after the choice of a broker that is away")
	c.electUncleanly(1)
	c.expectLeader(1, "after the operator's choice")

	c = offline(t)
	c.alterConfigs(KindTopic, "t", configEdit{key: uncleanLeaderElection, value: "true"})
	c.AdvanceClock(time.Minute)
	c.expectLeader(2, "with unclean.leader.election.enable")
}

// withUnseen says that the oldest epoch of a log ends in so many offsets without a batch.
func withUnseen(l logreport.Log, offsets int64) logreport.Log {
	l.Epochs[len(l.Epochs)-1].Unseen = offsets
	return l
}

// The longest log has forgotten the corrupt range that hides the epochs of the shortest one.
func TestBestLogIsFoundThroughAnother(t *testing.T) {
	var logs []reportedLog
	for id, l := range []logreport.Log{logOf(5, 8, 4, 0, 0), logOf(16, 12, 8, 0, 0), logOf(12, 12, 8, 8, 4, 0, 0)} {
		logs = append(logs, reportedLog{&logreport.Report{Log: l}, int32(id)})
	}
	if best := (&Partition{LeaderEpoch: 13, ISR: []int32{0}}).bestLog(logs, 0); best.broker != 1 {
		t.Errorf("the log of broker %d is chosen, which ends at %d", best.broker, best.End)
	}
}

// The longer log was copied after compaction had removed all batches of epoch 5.
func TestCommittedLogCoversOneWithOtherEpochs(t *testing.T) {
	for hw, want := range map[int64]int32{17: 0, 18: 1} {
		longer := logOf(34, 8, 18, 3, 0)
		longer.HighWatermark = hw
		logs := []reportedLog{{&logreport.Report{Log: logOf(18, 5, 11, 3, 0)}, 0}, {&logreport.Report{Log: longer}, 1}}
		if best := (&Partition{LeaderEpoch: 10, ISR: []int32{0}}).bestLog(logs, 0); best.broker != want {
			t.Errorf("with the high watermark %d, the log of broker %d is chosen", hw, best.broker)
		}
	}
}

// A flipped bit has raised the last epoch of the stale log, and retention has deleted its offsets in the other one.
func TestLogWithLaterCommittedRecordsWinsOverARaisedEpoch(t *testing.T) {
	current := logOf(2000, 4, 1000)
	current.HighWatermark = 2000
	logs := []reportedLog{{&logreport.Report{Log: current}, 0}, {&logreport.Report{Log: logOf(150, 5, 149, 1, 0)}, 1}}
	if best := (&Partition{LeaderEpoch: 6}).bestLog(logs, 0); best.broker != 0 {
		t.Errorf("the log of broker %d is chosen, which ends at %d", best.broker, best.End)
	}
}

// One flipped bit gives the last batch of a stale log the epoch in which the partition has no leader.
func TestImpossibleEpochWinsNoElection(t *testing.T) {
	logs := []reportedLog{{&logreport.Report{Log: logOf(9, 1, 8, 0, 0)}, 0}, {&logreport.Report{Log: logOf(45, 0, 0)}, 1}}
	if best := (&Partition{LeaderEpoch: 1}).bestLog(logs, 1); best.broker != 1 {
		t.Errorf("the log of broker %d is chosen, which ends at %d", best.broker, best.End)
	}
}

func TestCommonEnd(t *testing.T) {
	for name, tc := range map[string]struct {
		a, b logreport.Log
		want int64
	}{
		"one is empty":                       {logOf(0), logOf(5, 0, 0), 0},
		"one is the beginning of the other":  {logOf(5, 0, 0), logOf(9, 2, 5, 0, 0), 5},
		"one has gone on in the older epoch": {logOf(6, 0, 0), logOf(9, 2, 5, 0, 0), 5},
		"they have taken turns":              {logOf(9, 3, 7, 1, 4, 0, 0), logOf(9, 4, 8, 2, 3, 0, 0), 3},
		"one has deleted what the other has": {logOf(5, 0, 0), logOf(90, 4, 70), 5},
		"an older epoch at higher offsets":   {logOf(50, 3, 10, 1, 0), logOf(90, 1, 60), 10},
		"a hole hides where an epoch begins": {logOf(2, 1, 1, 0, 0), logOf(4, 1, 2, 0, 0), 2},
		"a hole hides whole epochs":          {logOf(5, 8, 4, 2, 2, 0, 0), withUnseen(logOf(16, 11, 6, 0, 0), 4), 5},
		"they differ before the hole":        {logOf(5, 8, 1, 0, 0), withUnseen(logOf(16, 11, 6, 0, 0), 4), 1},
		"the epoch is too new for the hole":  {logOf(5, 12, 4, 0, 0), withUnseen(logOf(16, 11, 6, 0, 0), 4), 4},
		"they differ from the first record":  {logOf(5, 1, 0), logOf(5, 2, 0), 0},
	} {
		if ab, ba := commonEnd(&tc.a, &tc.b), commonEnd(&tc.b, &tc.a); ab != tc.want || ba != tc.want {
			t.Errorf("%s: %d and %d, want %d", name, ab, ba, tc.want)
		}
	}
}

// The disk of broker 3 was full before a power cut of all nodes. Its records are all below the log start.
func TestPurgedLogHasNotVanished(t *testing.T) {
	c := newRecoveryCluster(t, metadata.Level42IV1, "2")
	c.stop(1, 2, 3)
	c.restart(1, 2, 3)
	c.assignDirectory(3, LostDirID())
	c.report(1, logOf(9, 0, 6))
	c.report(2, logOf(8, 0, 6))
	c.report(3, logOf(6), lacking, func(r *logreport.Report) { r.Purged = true })
	c.expectLeader(1, "after all reports")
}

// Broker 3 is the last leader, but only because it has started last.
func TestWinnerIsToldThatNothingIsLost(t *testing.T) {
	for name, tc := range map[string]struct {
		lastEnd       int64
		isWhole, want bool
	}{
		"the winner has a longer log":       {4, true, true},
		"the last leader had a power cut":   {4, false, false},
		"an operator chooses a shorter log": {6, true, false},
	} {
		c := newRecoveryCluster(t, metadata.Level42IV1, "2")
		c.restart(1, 2, 3)
		c.report(1, logOf(5, 0, 0), func(r *logreport.Report) { r.Whole = true })
		c.report(3, logOf(tc.lastEnd, 0, 0), func(r *logreport.Report) { r.Whole = tc.isWhole })
		c.electUncleanly(1)
		elected := c.partition("t", 0).LeaderEpoch
		if c.expectLeader(1, name); c.partition("t", 0).IsLossless() != tc.want {
			t.Errorf("if %s, the partition is %+v", name, c.partition("t", 0))
		}
		c.heartbeat(1, func(r *kmsg.BrokerHeartbeatRequest) { r.WantFence = true })
		if c.heartbeat(1); c.partitionInSnapshot().IsLossless() != tc.want {
			t.Errorf("if %s, and is elected again, the partition is %+v", name, c.partition("t", 0))
		}
		if got := c.partitionInSnapshot().LossEpoch(); got != map[bool]int32{false: elected}[tc.want] {
			t.Errorf("if %s in epoch %d, the epoch of the last loss is %d", name, elected, got)
		}
	}
}

// Broker 3 has appended a record that was never committed. Broker 2 had a power cut, but the topic is flushed.
func TestEligibleWinnerIsToldThatNothingIsLost(t *testing.T) {
	c := newRecoveryCluster(t, metadata.Level42IV1, "2")
	c.stop(1, 2, 3)
	c.restart(1, 3, 2)
	c.report(1, logOf(5, 0, 0), whole)
	c.report(3, logOf(5, 2, 4, 0, 0), whole)
	c.report(2, logOf(5, 0, 0), whole)
	if c.expectLeader(2, "after all reports"); !c.partition("t", 0).IsLossless() {
		t.Errorf("the partition is %+v", c.partition("t", 0))
	}
}

func whole(r *logreport.Report)   { r.Whole = true }
func corrupt(r *logreport.Report) { r.Corrupt = true }

// What a corrupt log has beyond a complete one was never committed, and no replica could repair it.
func TestRecoveryPrefersACompleteLogToALongerCorruptOne(t *testing.T) {
	for want, adjust := range map[int32]func(*logreport.Report){2: kept, 3: lacking} {
		c := newRecoveryCluster(t, metadata.Level42IV1, "2")
		c.stop(1, 2, 3)
		c.restart(1, 2, 3)
		c.report(1, logOf(4, 0, 0))
		c.report(2, logOf(5, 0, 0), adjust)
		c.report(3, logOf(9, 0, 0), corrupt)
		c.expectLeader(want, "after all reports")
	}
}

// The winner finds its corruption only after the election.
func TestLosslessElectionKeepsTheOtherReplicasComplete(t *testing.T) {
	c := newRecoveryCluster(t, metadata.Level42IV1, "2")
	c.stop(1, 2, 3)
	c.restart(1, 2, 3)
	c.report(1, logOf(4, 0, 0), whole)
	c.report(2, logOf(5, 0, 0), whole)
	c.report(3, logOf(9, 0, 0), whole)
	c.expectLeader(3, "at first")
	c.assignDirectory(3, LostDirID())
	c.report(1, logOf(4, 0, 0), whole)
	c.report(2, logOf(5, 0, 0), whole)
	c.report(3, logOf(9, 0, 0), whole, corrupt)
	if c.expectLeader(2, "after broker 3 has stepped aside"); !c.partition("t", 0).IsLossless() {
		t.Errorf("the partition is %+v", c.partition("t", 0))
	}
}

func TestFlushedTopicWaitsForNoVanishedDiskAfterAPowerCut(t *testing.T) {
	c := newRecoveryCluster(t, metadata.Level42IV1, "2")
	c.stop(1, 2, 3)
	c.restart(1, 2, 3)
	c.assignDirectory(1, LostDirID())
	c.report(1, logOf(0), lacking)
	c.report(2, logOf(5, 0, 0), whole)
	c.report(3, logOf(5, 0, 0), whole)
	c.expectLeader(3, "after all reports")
}
