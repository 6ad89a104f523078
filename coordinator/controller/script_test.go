package controller

import (
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/internal/testkit/coordtest"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

// TestScripts runs the scripts in testdata/*.txt. A script may use the commands of package coordtest
// and these commands:
//
//	register ID RUN [clean]           registers incarnation number RUN of a broker
//	beat ID [fence] [stop] [at=N]     sends a heartbeat at offset N (default: end of the log)
//	create NAME COUNT FACTOR [K=V...] creates a topic; a COUNT like 1:2;2:1 assigns replicas
//	delete NAME                       deletes a topic
//	isr NAME-N ID[,ID]                proposes an ISR as the leader of partition N
//	move NAME-N ID[,ID]               starts a reassignment, or cancels it if no ID is given
//	set NAME K=V                      sets a topic config
func TestScripts(t *testing.T) {
	files, err := filepath.Glob("testdata/*.txt")
	if err != nil || len(files) == 0 {
		t.Fatalf("no scripts: %v", err)
	}
	for _, path := range files {
		t.Run(filepath.Base(path), func(t *testing.T) {
			play := &scriptAdapter{}
			coordtest.RunScriptFile(t, coordtest.ScriptRunner{
				NewShard:   play.newShard,
				Parse:      play.parseCommand,
				ShowRecord: play.formatRecord,
				ShowReply:  formatReply,
				ShowSend:   func(m any) string { return strings.TrimPrefix(fmt.Sprintf("%T%+v", m, m), "controller.") },
				ShowTimer:  func(key any) string { return strings.TrimPrefix(fmt.Sprintf("%T%+v", key, key), "controller.") },
				ShowState:  play.formatState,
			}, path)
		})
	}
}

// scriptAdapter translates script commands into requests, and formats the results. It looks up brokers and
// topics in the most recently created shard.
type scriptAdapter struct {
	shard *Shard
}

func (p *scriptAdapter) newShard() coordinator.Shard {
	p.shard = New(Config{ClusterID: testCluster, NodeID: 1, Schema: KafkaConfigSchema{}})
	return p.shard
}

func parseBrokerIDs(s string) []int32 {
	var out []int32
	for part := range strings.SplitSeq(s, ",") {
		n, _ := strconv.Atoi(part)
		out = append(out, int32(n))
	}
	return out
}

func (p *scriptAdapter) parseCommand(command string) (any, error) {
	w := strings.Fields(command)
	arg := func(i int) string {
		if i < len(w) {
			return w[i]
		}
		return ""
	}
	id, _ := strconv.Atoi(arg(1))
	switch w[0] {
	case "register":
		run, _ := strconv.Atoi(arg(2))
		req := registrationRequest(int32(id), byte(run))
		if b, ok := p.shard.brokers.Get(int32(id)); ok && arg(3) == "clean" {
			req.PreviousBrokerEpoch = b.Epoch
		}
		return ClientRequest{Body: req}, nil
	case "beat":
		return ClientRequest{Body: p.heartbeatRequest(int32(id), w[2:])}, nil
	case "create":
		return ClientRequest{Body: createTopicsRequest(parseScriptTopic(w))}, nil
	case "delete":
		req := kmsg.NewPtrDeleteTopicsRequest()
		req.Version, req.TopicNames = 5, []string{arg(1)}
		return ClientRequest{Body: req}, nil
	case "set":
		key, value, _ := strings.Cut(arg(2), "=")
		return ClientRequest{Body: alterConfigsRequest(KindTopic, arg(1), configEdit{key, 0, value})}, nil
	case "isr", "move":
		return p.partitionRequest(w)
	}
	return nil, fmt.Errorf("no command %q", command)
}

func (p *scriptAdapter) heartbeatRequest(id int32, words []string) kmsg.Request {
	req := kmsg.NewPtrBrokerHeartbeatRequest()
	req.Version, req.BrokerID, req.CurrentMetadataOffset = 1, id, p.shard.end-1
	if b, ok := p.shard.brokers.Get(id); ok {
		req.BrokerEpoch = b.Epoch
	}
	req.WantFence, req.WantShutdown = slices.Contains(words, "fence"), slices.Contains(words, "stop")
	for _, word := range words {
		if at, ok := strings.CutPrefix(word, "at="); ok {
			req.CurrentMetadataOffset, _ = strconv.ParseInt(at, 10, 64)
		}
	}
	return req
}

func parseScriptTopic(w []string) kmsg.CreateTopicsRequestTopic {
	factor, _ := strconv.Atoi(w[3])
	count, err := strconv.Atoi(w[2])
	if err == nil {
		return newTopic(w[1], int32(count), int16(factor), w[4:]...)
	}
	t := newTopic(w[1], -1, -1, w[4:]...)
	for i, replicas := range strings.Split(w[2], ";") {
		a := kmsg.NewCreateTopicsRequestTopicReplicaAssignment()
		a.Partition, a.Replicas = int32(i), parseBrokerIDs(strings.ReplaceAll(replicas, ":", ","))
		t.ReplicaAssignment = append(t.ReplicaAssignment, a)
	}
	return t
}

func (p *scriptAdapter) partitionRequest(w []string) (any, error) {
	name, number, _ := strings.Cut(w[1], "-")
	n, _ := strconv.Atoi(number)
	t, ok := p.shard.topics.Get(name)
	if !ok || n >= len(t.Partitions) {
		return nil, fmt.Errorf("no partition %s", w[1])
	}
	part := t.Partitions[n]
	if w[0] == "move" {
		var to []int32
		if len(w) > 2 {
			to = parseBrokerIDs(w[2])
		}
		return ClientRequest{Body: reassignRequest(name, part.ID, to)}, nil
	}
	rp := kmsg.NewAlterPartitionRequestTopicPartition()
	rp.Partition, rp.LeaderEpoch, rp.PartitionEpoch = part.ID, part.LeaderEpoch, part.PartitionEpoch
	for _, id := range parseBrokerIDs(w[2]) {
		rp.NewEpochISR = append(rp.NewEpochISR, kmsg.AlterPartitionRequestTopicPartitionNewEpochISR{BrokerID: id, BrokerEpoch: -1})
	}
	req := isrRequest(part.Leader, -1, t.ID, rp)
	if b, ok := p.shard.brokers.Get(part.Leader); ok {
		req.BrokerEpoch = b.Epoch
	}
	return ClientRequest{Body: req}, nil
}

// formatRecord formats the relevant fields of a record for the output of a script.
func (p *scriptAdapter) formatRecord(rec coordinator.Record) string {
	r, err := metadata.DecodeRecord(rec.Value)
	if err != nil {
		return err.Error()
	}
	switch r := r.(type) {
	case *metadata.TopicRecord:
		return "topic " + r.Name
	case *metadata.RemoveTopicRecord:
		return "topic removed"
	case *metadata.PartitionRecord:
		return fmt.Sprintf("partition %d replicas=%v isr=%v leader=%d", r.PartitionID, r.Replicas, r.ISR, r.Leader)
	case *metadata.PartitionChangeRecord:
		return p.formatPartitionChange(r)
	case *metadata.RegisterBrokerRecord:
		return fmt.Sprintf("broker %d registered epoch=%d fenced=%v", r.BrokerID, r.BrokerEpoch, r.Fenced)
	case *metadata.BrokerRegistrationChangeRecord:
		switch {
		case r.Fenced == metadata.Fence:
			return fmt.Sprintf("broker %d fenced", r.BrokerID)
		case r.Fenced == metadata.Unfence:
			return fmt.Sprintf("broker %d unfenced", r.BrokerID)
		}
		return fmt.Sprintf("broker %d in controlled shutdown", r.BrokerID)
	case *metadata.ConfigRecord:
		return fmt.Sprintf("config %q %s=%s", r.ResourceName, r.Name, stringOrNull(r.Value))
	case *metadata.FeatureLevelRecord:
		return fmt.Sprintf("feature %s=%d", r.Name, r.FeatureLevel)
	case *metadata.ClearELRRecord:
		return fmt.Sprintf("elr of %q cleared", r.TopicName)
	}
	return strings.ToLower(r.RecordType().String())
}

func (p *scriptAdapter) formatPartitionChange(r *metadata.PartitionChangeRecord) string {
	name := "?"
	if t, ok := p.shard.topicByID(r.TopicID); ok {
		name = t.Name
	}
	out := fmt.Sprintf("change %s-%d", name, r.PartitionID)
	list := func(what string, v []int32) {
		if v != nil {
			out += fmt.Sprintf(" %s=%v", what, v)
		}
	}
	list("replicas", r.Replicas)
	list("isr", r.ISR)
	if r.Leader != metadata.LeaderAsBefore {
		out += fmt.Sprintf(" leader=%d", r.Leader)
	}
	list("adding", r.AddingReplicas)
	list("removing", r.RemovingReplicas)
	list("elr", r.ELR)
	list("last", r.LastKnownELR)
	switch r.LeaderRecoveryState {
	case metadata.Recovering:
		out += " recovering"
	case metadata.Recovered:
		out += " recovered"
	}
	return out
}

func formatReply(r coordinator.Reply) string {
	switch b := r.Body.(type) {
	case *kmsg.BrokerRegistrationResponse:
		return fmt.Sprintf("error=%d epoch=%d", b.ErrorCode, b.BrokerEpoch)
	case *kmsg.BrokerHeartbeatResponse:
		return fmt.Sprintf("error=%d caughtUp=%v fenced=%v stop=%v", b.ErrorCode, b.IsCaughtUp, b.IsFenced, b.ShouldShutdown)
	case *kmsg.CreateTopicsResponse:
		return fmt.Sprintf("error=%d %s", b.Topics[0].ErrorCode, stringOrNull(b.Topics[0].ErrorMessage))
	case *kmsg.DeleteTopicsResponse:
		return fmt.Sprintf("error=%d", b.Topics[0].ErrorCode)
	case *kmsg.IncrementalAlterConfigsResponse:
		return fmt.Sprintf("error=%d %s", b.Resources[0].ErrorCode, stringOrNull(b.Resources[0].ErrorMessage))
	case *kmsg.AlterPartitionAssignmentsResponse:
		return fmt.Sprintf("error=%d %s", b.Topics[0].Partitions[0].ErrorCode, stringOrNull(b.Topics[0].Partitions[0].ErrorMessage))
	case *kmsg.AlterPartitionResponse:
		return fmt.Sprintf("error=%d isr=%v", b.Topics[0].Partitions[0].ErrorCode, b.Topics[0].Partitions[0].ISR)
	}
	return fmt.Sprintf("%v", r.Err)
}

// formatState formats the brokers, partitions and configs of a shard. It omits the feature levels,
// because scripts do not change them.
func (p *scriptAdapter) formatState(sh coordinator.Shard) string {
	s := &sh.(*Shard).clusterState
	var out strings.Builder
	for b := range btreeValues(s.brokers) {
		fmt.Fprintf(&out, "broker %d epoch=%d fenced=%v stopping=%v\n", b.ID, b.Epoch, b.Fenced, b.ShuttingDown)
	}
	for t := range btreeValues(s.topics) {
		for _, p := range t.Partitions {
			fmt.Fprintf(&out, "%s-%d replicas=%v isr=%v leader=%d epoch=%d/%d elr=%v last=%v\n",
				t.Name, p.ID, p.Replicas, p.ISR, p.Leader, p.LeaderEpoch, p.PartitionEpoch, p.ELR, p.LastKnownELR)
		}
	}
	for key, set := range s.configs.Scan {
		for _, name := range slices.Sorted(maps.Keys(set)) {
			fmt.Fprintf(&out, "%q %s=%s\n", key[1:], name, set[name])
		}
	}
	return out.String()
}
