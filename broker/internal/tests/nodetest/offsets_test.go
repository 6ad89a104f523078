package nodetest

import (
	"errors"
	"fmt"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/logstore/vfs"
)

// offsetAt names one offset of partition 0.
func offsetAt(topic string, offset int64) kadm.Offsets {
	return kadm.Offsets{topic: {0: {Topic: topic, At: offset, LeaderEpoch: -1}}}
}

// commitOnce commits an offset of partition 0 of a topic, without the client's retries.
func commitOnce(t *testing.T, cl *kgo.Client, group, topic string, offset int64) error {
	t.Helper()
	topics, err := kadm.NewClient(cl).ListTopics(t.Context(), topic)
	mustSucceed(t, err)
	req := kmsg.NewPtrOffsetCommitRequest()
	req.Group = group
	rt := kmsg.NewOffsetCommitRequestTopic()
	rt.Topic, rt.TopicID = topic, topics[topic].ID
	rp := kmsg.NewOffsetCommitRequestTopicPartition()
	rp.Offset = offset
	rt.Partitions = append(rt.Partitions, rp)
	req.Topics = append(req.Topics, rt)
	resp, err := cl.Broker(1).Request(t.Context(), req)
	mustSucceed(t, err)
	return kerr.ErrorForCode(resp.(*kmsg.OffsetCommitResponse).Topics[0].Partitions[0].ErrorCode)
}

// failNextSync makes the next sync of a partition of __consumer_offsets fail.
func failNextSync(fault *vfs.FaultFS, partition int) {
	fault.AddRule(vfs.FaultRule{Op: vfs.OpSync, Path: fmt.Sprintf("%s-%d/*.log", offsetsTopic, partition), Times: 1, Err: syscall.EIO})
}

// shutdownExpectingError stops a broker whose disk has failed, and checks that Run returns an error.
func (w *testBroker) shutdownExpectingError() {
	w.t.Helper()
	if err := w.Stop(nil); err == nil {
		w.t.Error("the broker says nothing of its failed disk")
	}
	w.isShutDown = true
}

// TestFailedSyncOfOffsets checks that a commit fails at once with NOT_COORDINATOR if the fsync of
// __consumer_offsets fails. The broker must still serve new topics afterwards.
func TestFailedSyncOfOffsets(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fault := vfs.NewFaultFS(vfs.NewMemFS())
		w := startBroker(t, fault, withoutSync(map[string]string{
			"log.flush.interval.messages": "1", "offsets.topic.num.partitions": "1",
		}))
		defer w.shutdownExpectingError()
		cl := w.client()
		defer cl.Close()
		produce(t, cl, "lines", 0, 1)
		mustSucceed(t, kadm.NewClient(cl).CommitAllOffsets(t.Context(), "g", offsetAt("lines", 1))) // This creates __consumer_offsets.
		failNextSync(fault, 0)
		began := time.Now()
		if err := commitOnce(t, cl, "g", "lines", 2); !errors.Is(err, kerr.NotCoordinator) || time.Since(began) > time.Second {
			t.Errorf("the commit was answered after %v: %v", time.Since(began), err)
		}
		if _, err := kadm.NewClient(cl).DeleteTopic(t.Context(), "lines"); err != nil {
			t.Error(err)
		}
		began = time.Now()
		produce(t, cl, "fresh", 0, 1)
		if took := time.Since(began); took > 5*time.Second {
			t.Errorf("a new topic was served after %v", took)
		}
	})
}

// TestOffsetsOfDeletedTopics checks that the committed offsets of a deleted topic are removed from
// the healthy partitions of __consumer_offsets, even if the log of another partition has failed.
func TestOffsetsOfDeletedTopics(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fault := vfs.NewFaultFS(vfs.NewMemFS())
		w := startBroker(t, fault, withoutSync(map[string]string{"log.flush.interval.messages": "1"}))
		defer w.shutdownExpectingError()
		cl := w.client()
		defer cl.Close()
		adm := kadm.NewClient(cl)
		produce(t, cl, "lines", 0, 1)
		groups := map[int32]string{}
		for i := 0; len(groups) < 3; i++ {
			group := fmt.Sprint("g", i)
			if p := coordinator.PartitionForKey(group, 3); groups[p] == "" {
				groups[p] = group
			}
		}
		for _, group := range groups {
			mustSucceed(t, adm.CommitAllOffsets(t.Context(), group, offsetAt("lines", 7)))
		}
		failNextSync(fault, 0)
		if err := commitOnce(t, cl, groups[0], "lines", 8); err == nil {
			t.Error("a commit to the failed log succeeded")
		}
		deleteTopic(t, cl, "lines")
		createTopics(t, cl, 1, "lines")
		synctest.Wait()
		for p := int32(1); p < 3; p++ {
			got, err := adm.FetchOffsets(t.Context(), groups[p])
			mustSucceed(t, err)
			if o, ok := got.Lookup("lines", 0); ok {
				t.Errorf("partition %d: group %s is at %d of the new topic", p, groups[p], o.At)
			}
		}
	})
}
