package differential

import (
	"github.com/twmb/franz-go/pkg/kmsg"
)

var topicActions = []weightedFuzzAction{
	{kmsg.CreateTopics, 5, (*requestGenerator).generateRandomCreateTopics},
	{kmsg.DeleteTopics, 3, (*requestGenerator).generateDeleteTopics},
	{kmsg.CreatePartitions, 3, (*requestGenerator).generateCreatePartitions},
	{kmsg.Metadata, 4, (*requestGenerator).generateMetadata},
	{kmsg.DescribeTopicPartitions, 3, (*requestGenerator).generateDescribeTopicPartitions},
}

// generateValidCreateTopics adds a valid CreateTopics request for the given topics to the test case.
func (g *requestGenerator) generateValidCreateTopics(names []string) {
	req := &kmsg.CreateTopicsRequest{TimeoutMillis: 10000}
	for _, name := range names {
		t := kmsg.CreateTopicsRequestTopic{Topic: name, NumPartitions: 1 + g.Int32N(3), ReplicationFactor: 1}
		if g.oneInNChance(4) {
			t.Configs = append(t.Configs, g.randomCreateTopicConfig(false))
		}
		g.made[name] = t.NumPartitions
		req.Topics = append(req.Topics, t)
	}
	g.generateCreateTopics(req)
}

// generateCreateTopics adds a CreateTopics request to the test case. The topic names in req are symbolic;
// they are replaced with real names when the request is sent.
func (g *requestGenerator) generateCreateTopics(req *kmsg.CreateTopicsRequest) {
	g.appendRequestStep(kmsg.CreateTopics, func(v *brokerState, _ int16) kmsg.Request {
		sent := *req
		sent.Topics = nil
		for _, t := range req.Topics {
			t.Topic = v.addTestCasePrefix(t.Topic)
			sent.Topics = append(sent.Topics, t)
		}
		return &sent
	}, nil)
}

func (g *requestGenerator) generateRandomCreateTopics() {
	req := &kmsg.CreateTopicsRequest{TimeoutMillis: 10000, ValidateOnly: g.oneInNChance(6)}
	for range 1 + g.IntN(2) {
		t := kmsg.CreateTopicsRequestTopic{Topic: pickRandom(g, topicNames...), NumPartitions: 1 + g.Int32N(3), ReplicationFactor: 1}
		if g.oneInNChance(12) {
			t.Topic = pickRandom(g, badTopics...)
		}
		if g.oneInNChance(8) {
			t.NumPartitions = pickRandom(g, int32(0), -1, -2)
		}
		if g.oneInNChance(8) {
			t.ReplicationFactor = pickRandom(g, int16(0), -1, 2, -2)
		}
		if g.oneInNChance(6) {
			t.NumPartitions, t.ReplicationFactor, t.ReplicaAssignment = g.randomReplicaAssignment()
		}
		for g.oneInNChance(3) {
			t.Configs = append(t.Configs, g.randomCreateTopicConfig(g.oneInNChance(4)))
		}
		if !req.ValidateOnly && g.made[t.Topic] == 0 && t.ReplicationFactor == 1 && t.NumPartitions > 0 {
			g.made[t.Topic] = t.NumPartitions
		}
		req.Topics = append(req.Topics, t)
	}
	g.generateCreateTopics(req)
}

// randomReplicaAssignment returns the partition count, the replication factor and a random manual
// replica assignment for a CreateTopics request. Usually the assignment names only broker 1, the
// cluster's only broker. Sometimes the result is deliberately invalid.
func (g *requestGenerator) randomReplicaAssignment() (int32, int16, []kmsg.CreateTopicsRequestTopicReplicaAssignment) {
	var all []kmsg.CreateTopicsRequestTopicReplicaAssignment
	first := int32(0)
	if g.oneInNChance(8) {
		first = 1
	}
	for i := range 1 + g.Int32N(2) {
		a := kmsg.CreateTopicsRequestTopicReplicaAssignment{Partition: first + i, Replicas: []int32{1}}
		if g.oneInNChance(6) {
			a.Replicas = pickRandom(g, []int32{}, []int32{5}, []int32{1, 1}, []int32{-1})
		}
		all = append(all, a)
	}
	if g.oneInNChance(8) {
		return 1, -1, all
	}
	return -1, -1, all
}

func (g *requestGenerator) generateDeleteTopics() {
	names := g.randomTopics(2)
	if g.oneInNChance(12) {
		names = append(names, names[0])
	}
	byID, both := g.oneInNChance(2), g.oneInNChance(20)
	for _, n := range names {
		delete(g.made, n)
	}
	g.appendRequestStep(kmsg.DeleteTopics, func(v *brokerState, version int16) kmsg.Request {
		req := &kmsg.DeleteTopicsRequest{TimeoutMillis: 10000}
		for _, n := range names {
			name := v.addTestCasePrefix(n)
			if version < 6 {
				req.TopicNames = append(req.TopicNames, name)
				continue
			}
			t := kmsg.NewDeleteTopicsRequestTopic()
			if byID || both {
				t.TopicID = v.topicID(n)
			}
			if !byID || both {
				t.Topic = &name
			}
			req.Topics = append(req.Topics, t)
		}
		return req
	}, nil)
}

func (g *requestGenerator) generateCreatePartitions() {
	names := g.randomTopics(2)
	if g.oneInNChance(12) {
		names = append(names, names[0])
	}
	var topics []kmsg.CreatePartitionsRequestTopic
	validate := g.oneInNChance(5)
	for _, n := range names {
		t := kmsg.CreatePartitionsRequestTopic{Topic: n, Count: g.made[n] + 1}
		if g.oneInNChance(4) {
			t.Count = pickRandom(g, g.made[n], 0, -1, g.made[n]-1)
		}
		if g.oneInNChance(5) {
			a := kmsg.CreatePartitionsRequestTopicAssignment{Replicas: pickRandom(g, []int32{1}, []int32{1}, []int32{7}, []int32{}, []int32{1, 1})}
			t.Assignment = append(t.Assignment, a)
			if g.oneInNChance(4) {
				t.Assignment = append(t.Assignment, a)
			}
		}
		if !validate && t.Count > g.made[n] && g.made[n] > 0 {
			g.made[n] = t.Count
		}
		topics = append(topics, t)
	}
	g.appendRequestStep(kmsg.CreatePartitions, func(v *brokerState, _ int16) kmsg.Request {
		req := &kmsg.CreatePartitionsRequest{TimeoutMillis: 10000, ValidateOnly: validate}
		for _, t := range topics {
			t.Topic = v.addTestCasePrefix(t.Topic)
			req.Topics = append(req.Topics, t)
		}
		return req
	}, nil)
}

func (g *requestGenerator) generateMetadata() {
	names := g.randomTopics(3)
	all, byID, operations, create := g.oneInNChance(8), g.oneInNChance(3), g.oneInNChance(5), g.oneInNChance(12)
	g.appendRequestStep(kmsg.Metadata, func(v *brokerState, version int16) kmsg.Request {
		req := kmsg.NewPtrMetadataRequest()
		req.AllowAutoTopicCreation = create
		req.IncludeTopicAuthorizedOperations, req.IncludeClusterAuthorizedOperations = operations, operations
		// Before version 4, a Metadata request auto-creates the missing topics that it names. To
		// avoid that, name no topics, which requests all existing topics.
		if all || version < 4 {
			return req
		}
		for _, n := range names {
			t := kmsg.MetadataRequestTopic{Topic: new(v.addTestCasePrefix(n))}
			if byID && version >= 12 {
				t.Topic, t.TopicID = nil, v.topicID(n)
			}
			req.Topics = append(req.Topics, t)
		}
		return req
	}, nil)
}

func (g *requestGenerator) generateDescribeTopicPartitions() {
	names := g.randomTopics(3)
	limit := pickRandom(g, int32(2000), 2000, 1, 2, 3, 0)
	cursor, at := "", int32(0)
	if g.oneInNChance(3) {
		cursor, at = g.randomTopic(), g.randomPartition(names[0])
	}
	g.appendRequestStep(kmsg.DescribeTopicPartitions, func(v *brokerState, _ int16) kmsg.Request {
		req := &kmsg.DescribeTopicPartitionsRequest{ResponsePartitionLimit: limit}
		for _, n := range names {
			req.Topics = append(req.Topics, kmsg.DescribeTopicPartitionsRequestTopic{Topic: v.addTestCasePrefix(n)})
		}
		if cursor != "" {
			req.Cursor = &kmsg.DescribeTopicPartitionsRequestCursor{Topic: v.addTestCasePrefix(cursor), Partition: at}
		}
		return req
	}, nil)
}
