package group

import (
	"fmt"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/internal/testkit/coordtest"
)

// TestScripts runs the scripts in testdata/*.script and checks their output. The scripts use the
// commands of coordtest.RunScriptFile and those that this file parses.
func TestScripts(t *testing.T) {
	paths, err := filepath.Glob("testdata/*.script")
	if err != nil || len(paths) == 0 {
		t.Fatalf("%d scripts, %v", len(paths), err)
	}
	for _, path := range paths {
		t.Run(strings.TrimSuffix(filepath.Base(path), ".script"), func(t *testing.T) {
			coordtest.RunScriptFile(t, newScriptRunner(), path)
		})
	}
}

func newScriptRunner() coordtest.ScriptRunner {
	ids := &memberIDAliases{numbers: make(map[string]string)}
	cfg := DefaultConfig()
	cfg.MaxSize, cfg.Consumer.MaxSize = 4, 4
	cfg.OffsetMetadataMaxBytes = 10
	cfg.Consumer.AssignmentInterval = 0
	return coordtest.ScriptRunner{
		NewShard:   func() coordinator.Shard { return New(cfg) },
		Parse:      (&commandParser{ids: ids}).parse,
		ShowRecord: func(r coordinator.Record) string { return ids.shorten(showRecord(r)) },
		ShowReply:  func(r coordinator.Reply) string { return ids.shorten(showReply(r)) },
		ShowSend:   func(message any) string { return ids.shorten(showRegexRequest(message)) },
		ShowTimer:  func(key any) string { return ids.shorten(key.(timerKey).String()) },
		ShowState:  func(s coordinator.Shard) string { return ids.shorten(s.(*Shard).showPersistentState()) },
		ShowSoft:   func(s coordinator.Shard) string { return ids.shorten(s.(*Shard).showInMemoryState()) },
	}
}

// memberIDAliases replaces the UUID in a member id with a small number, counted in the order of first
// appearance. For example, the first member id becomes c-1 if its client id is c. The numbers are the
// same in every run, because the random seed is fixed.
type memberIDAliases struct {
	numbers map[string]string // The short number of each UUID.
}

// uuidPattern matches a random UUID, either in hexadecimal form or in the base64 form that Kafka uses.
var uuidPattern = regexp.MustCompile(`\b[0-9A-Za-z_]{8}[QRST][0-9A-Za-z_]{13}\b|[0-9a-f]{8}-[0-9a-f]{4}-4[0-9a-f]{3}-[89ab][0-9a-f]{3}-[0-9a-f]{12}`)

func (n *memberIDAliases) shorten(s string) string {
	return uuidPattern.ReplaceAllStringFunc(s, func(u string) string {
		if _, ok := n.numbers[u]; !ok {
			n.numbers[u] = strconv.Itoa(len(n.numbers) + 1)
		}
		return n.numbers[u]
	})
}

var shortID = regexp.MustCompile(`^(.*-|)([0-9]+)$`)

// expand returns the full member id for a short id such as c-1. It returns s unchanged if s is not a
// known short id.
func (n *memberIDAliases) expand(s string) string {
	if m := shortID.FindStringSubmatch(s); m != nil {
		for u, number := range n.numbers {
			if number == m[2] {
				return m[1] + u
			}
		}
	}
	return s
}

// commandParser converts script commands into inputs for the shard. Most commands consist of a verb, a group
// id and settings, for example "join g v:=4 protocols:=range:a,rr".
type commandParser struct {
	ids     *memberIDAliases
	cluster ClusterMetadata
	set     map[string]string
	err     error
}

func (p *commandParser) parse(line string) (any, error) {
	words := strings.Fields(line)
	p.set, p.err = make(map[string]string), nil
	var args []string
	for _, w := range words[1:] {
		if name, value, ok := strings.Cut(w, ":="); ok {
			p.set[name] = value
		} else {
			args = append(args, w)
		}
	}
	switch words[0] {
	case "topics-deleted":
		return TopicsDeletedEvent{Names: args}, nil
	case "topics": // Sets the cluster metadata for all later commands.
		p.cluster = p.parseCluster(args)
		return TopicsDeletedEvent{}, p.err
	case "resolve": // The answer to a ResolveRegexRequest.
		return ResolveRegexRequest{Group: args[0], Regexes: args[1:], Cluster: p.cluster, Visible: p.topicVisibility()}.MatchTopics(), nil
	}
	body := p.buildRequest(words[0], args)
	if body == nil {
		return nil, fmt.Errorf("unknown command %q", words[0])
	}
	client := "c"
	if c, ok := p.set["client"]; ok {
		client = c
	}
	return ClientRequest{ClientID: client, ClientHost: "/10.0.0.1", Cluster: p.cluster, Visible: p.topicVisibility(), Body: body}, p.err
}

func (p *commandParser) buildRequest(word string, args []string) kmsg.Request {
	group := ""
	if len(args) > 0 && args[0] != "-" {
		group = args[0]
	}
	switch word {
	case "join":
		return p.joinRequest(group)
	case "sync":
		return p.syncRequest(group)
	case "beat":
		req := kmsg.NewPtrHeartbeatRequest()
		req.Version, req.Group = int16(p.intSetting("v", 4)), group
		req.MemberID, req.InstanceID, req.Generation = p.memberID(), p.optionalSetting("instance"), int32(p.intSetting("gen", 1))
		return req
	case "leave":
		return p.leaveRequest(group)
	case "save":
		return p.offsetCommitRequest(group, args[1:])
	case "fetch":
		return p.offsetFetchRequest(group, args[1:])
	case "forget":
		req := kmsg.NewPtrOffsetDeleteRequest()
		req.Group = group
		for _, a := range args[1:] {
			topic, partition, _ := p.parsePartition(a)
			req.Topics = append(req.Topics, kmsg.OffsetDeleteRequestTopic{
				Topic: topic, Partitions: []kmsg.OffsetDeleteRequestTopicPartition{{Partition: partition}},
			})
		}
		return req
	case "describe":
		req := kmsg.NewPtrDescribeGroupsRequest()
		req.Version, req.Groups = int16(p.intSetting("v", 6)), args
		return req
	case "list":
		req := kmsg.NewPtrListGroupsRequest()
		req.Version = 5
		req.StatesFilter, req.TypesFilter = p.listSetting("states"), p.listSetting("types")
		return req
	case "hb":
		return p.consumerHeartbeatRequest(group)
	case "show":
		req := kmsg.NewPtrConsumerGroupDescribeRequest()
		req.Version, req.Groups = 1, args
		return req
	case "delete":
		req := kmsg.NewPtrDeleteGroupsRequest()
		req.Version, req.Groups = 2, args
		return req
	}
	return nil
}

func (p *commandParser) joinRequest(group string) kmsg.Request {
	req := kmsg.NewPtrJoinGroupRequest()
	req.Version, req.Group = int16(p.intSetting("v", 9)), group
	req.MemberID, req.InstanceID = p.memberID(), p.optionalSetting("instance")
	req.SessionTimeoutMillis = int32(p.durationSetting("session", 10*time.Second).Milliseconds())
	req.RebalanceTimeoutMillis = int32(p.durationSetting("rebalance", 60*time.Second).Milliseconds())
	req.ProtocolType = "consumer"
	if typ, ok := p.set["type"]; ok {
		req.ProtocolType = typ
	}
	protocols := p.listSetting("protocols")
	if _, ok := p.set["protocols"]; !ok {
		protocols = []string{"range:t"}
	}
	for _, s := range protocols {
		name, topics, _ := strings.Cut(s, ":")
		req.Protocols = append(req.Protocols, kmsg.JoinGroupRequestProtocol{Name: name, Metadata: encodeSubscription(topics)})
	}
	return req
}

// encodeSubscription encodes a consumer's subscription metadata. The argument "a+b" subscribes to the
// topics a and b. "a|a/0+1" subscribes to a and also reports its partitions 0 and 1 as owned. "!"
// gives corrupt bytes.
func encodeSubscription(topics string) []byte {
	if topics == "!" {
		return []byte{0, 1, 0, 0, 0, 9}
	}
	m := kmsg.NewConsumerMemberMetadata()
	topics, owned, has := strings.Cut(topics, "|")
	if has {
		m.Version = 1
		for _, t := range new(commandParser).parseOwnedPartitions(strings.ReplaceAll(owned, ";", ",")) {
			m.OwnedPartitions = append(m.OwnedPartitions, kmsg.ConsumerMemberMetadataOwnedPartition{Topic: topicName(t.TopicID), Partitions: t.Partitions})
		}
	}
	if topics != "" {
		m.Topics = strings.Split(topics, "+")
	}
	return m.AppendTo(nil)
}

func (p *commandParser) syncRequest(group string) kmsg.Request {
	req := kmsg.NewPtrSyncGroupRequest()
	req.Version, req.Group = int16(p.intSetting("v", 5)), group
	req.MemberID, req.InstanceID, req.Generation = p.memberID(), p.optionalSetting("instance"), int32(p.intSetting("gen", 1))
	if req.Version >= syncNamesProtocol {
		req.ProtocolType, req.Protocol = p.nullableSetting("type", "consumer"), p.nullableSetting("protocol", "range")
	}
	for _, a := range p.listSetting("assign") {
		id, parts, _ := strings.Cut(a, ":")
		assignment := []byte(parts)
		if parts, ok := strings.CutPrefix(parts, "@"); ok {
			assignment = p.encodeAssignment(parts)
		}
		req.GroupAssignment = append(req.GroupAssignment, kmsg.SyncGroupRequestGroupAssignment{
			MemberID: p.ids.expand(id), MemberAssignment: assignment,
		})
	}
	return req
}

// encodeAssignment encodes a consumer's assignment from a text such as "a/0+1;b/0". If the text ends in
// "!", the assignment also has user data.
func (p *commandParser) encodeAssignment(parts string) []byte {
	a := kmsg.NewConsumerMemberAssignment()
	parts, custom := strings.CutSuffix(parts, "!")
	if custom {
		a.UserData = []byte("x")
	}
	for _, t := range p.parseOwnedPartitions(strings.ReplaceAll(parts, ";", ",")) {
		a.Topics = append(a.Topics, kmsg.ConsumerMemberAssignmentTopic{Topic: topicName(t.TopicID), Partitions: t.Partitions})
	}
	return a.AppendTo(nil)
}

func (p *commandParser) leaveRequest(group string) kmsg.Request {
	req := kmsg.NewPtrLeaveGroupRequest()
	req.Version, req.Group, req.MemberID = int16(p.intSetting("v", 5)), group, p.memberID()
	for _, m := range p.listSetting("members") {
		id, instance, static := strings.Cut(m, "@")
		lm := kmsg.LeaveGroupRequestMember{MemberID: p.ids.expand(id)}
		if static {
			lm.InstanceID = &instance
		}
		req.Members = append(req.Members, lm)
	}
	return req
}

// offsetCommitRequest builds an OffsetCommit request. Each argument has the form "topic/partition=offset" or
// "topic/partition=offset=metadata".
func (p *commandParser) offsetCommitRequest(group string, args []string) kmsg.Request {
	req := kmsg.NewPtrOffsetCommitRequest()
	req.Version, req.Group = int16(p.intSetting("v", 9)), group
	req.MemberID, req.InstanceID, req.Generation = p.memberID(), p.optionalSetting("instance"), int32(p.intSetting("gen", -1))
	req.RetentionTimeMillis = int64(p.intSetting("retention", -1))
	for _, a := range args {
		topic, partition, rest := p.parsePartition(a)
		rt := kmsg.NewOffsetCommitRequestTopic()
		rt.Topic = topic
		if p.cluster != nil {
			known, _ := p.cluster.Topic(topic)
			rt.TopicID = known.ID
		}
		rp := kmsg.NewOffsetCommitRequestTopicPartition()
		rp.Partition, rp.LeaderEpoch = partition, int32(p.intSetting("epoch", -1))
		offset, metadata, ok := strings.Cut(rest, "=")
		if ok {
			rp.Metadata = &metadata
		}
		rp.Offset = int64(p.parseInt(offset))
		rt.Partitions = append(rt.Partitions, rp)
		req.Topics = append(req.Topics, rt)
	}
	return req
}

func (p *commandParser) offsetFetchRequest(group string, args []string) kmsg.Request {
	req := kmsg.NewPtrOffsetFetchRequest()
	req.Version, req.RequireStable = int16(p.intSetting("v", 9)), p.set["stable"] != ""
	rg := kmsg.NewOffsetFetchRequestGroup()
	rg.Group = group
	rg.MemberID, rg.MemberEpoch = p.optionalSetting("member"), int32(p.intSetting("gen", -1))
	for _, a := range args {
		topic, partition, _ := p.parsePartition(a)
		rg.Topics = append(rg.Topics, kmsg.OffsetFetchRequestGroupTopic{Topic: topic, Partitions: []int32{partition}})
		req.Topics = append(req.Topics, kmsg.OffsetFetchRequestTopic{Topic: topic, Partitions: []int32{partition}})
	}
	req.Group, req.Groups = group, []kmsg.OffsetFetchRequestGroup{rg}
	return req
}

func (p *commandParser) memberID() string { return p.ids.expand(p.set["member"]) }

func (p *commandParser) optionalSetting(name string) *string {
	if v, ok := p.set[name]; ok {
		return &v
	}
	return nil
}

// nullableSetting returns the value of a nullable setting. It returns nil if the value is empty, and the default
// "unset" if the command lacks the setting.
func (p *commandParser) nullableSetting(name, unset string) *string {
	v, ok := p.set[name]
	switch {
	case !ok:
		return &unset
	case v == "":
		return nil
	}
	return &v
}

func (p *commandParser) listSetting(name string) []string {
	if p.set[name] == "" {
		return nil
	}
	return strings.Split(p.set[name], ",")
}

func (p *commandParser) intSetting(name string, unset int) int {
	if v, ok := p.set[name]; ok {
		return p.parseInt(v)
	}
	return unset
}

func (p *commandParser) parseInt(s string) int {
	n, err := strconv.Atoi(s)
	if err != nil {
		p.err = err
	}
	return n
}

func (p *commandParser) durationSetting(name string, unset time.Duration) time.Duration {
	v, ok := p.set[name]
	if !ok {
		return unset
	}
	d, err := time.ParseDuration(v)
	if err != nil {
		p.err = err
	}
	return d
}

func (p *commandParser) parsePartition(s string) (topic string, partition int32, rest string) {
	topic, s, _ = strings.Cut(s, "/")
	number, rest, _ := strings.Cut(s, "=")
	return topic, int32(p.parseInt(number)), rest
}
