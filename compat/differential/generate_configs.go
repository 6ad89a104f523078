package differential

import (
	"github.com/twmb/franz-go/pkg/kmsg"
)

var configActions = []weightedFuzzAction{
	{kmsg.DescribeConfigs, 3, (*requestGenerator).generateDescribeConfigs},
	{kmsg.AlterConfigs, 1, (*requestGenerator).generateAlterConfigs},
	{kmsg.IncrementalAlterConfigs, 3, (*requestGenerator).generateIncrementalAlterConfigs},
}

// topicConfigExamples is a topic configuration key with examples of valid and invalid values.
type topicConfigExamples struct {
	name      string
	good, bad []string
}

var settings = []topicConfigExamples{
	{"cleanup.policy", []string{"delete", "compact", "compact,delete", "delete"}, []string{"none of them", "delete;compact"}},
	{"retention.ms", []string{"-1", "172800000", "604800000"}, []string{"-2", "long", "1.5"}},
	{"retention.bytes", []string{"-1", "1000000"}, []string{"x"}},
	{"max.message.bytes", []string{"300", "100000"}, []string{"-1", "99999999999"}},
	{"message.timestamp.type", []string{"CreateTime", "LogAppendTime"}, []string{"LocalTime", "createtime"}},
	{"compression.type", []string{"producer", "gzip", "uncompressed", "lz4", "zstd", "snappy"}, []string{"rar"}},
	{"min.insync.replicas", []string{"1", "2"}, []string{"0"}},
	{"segment.bytes", []string{"1048576", "2000000"}, []string{"-5", "many"}},
	{"message.timestamp.before.max.ms", []string{"9223372036854775807", "1000"}, []string{"-1"}},
	{"message.timestamp.after.max.ms", []string{"3600000"}, []string{"-1"}},
	{"delete.retention.ms", []string{"0", "86400000"}, []string{"-1"}},
	{"unclean.leader.election.enable", []string{"true", "false"}, []string{"maybe"}},
	{"preallocate", []string{"false"}, []string{"2"}},
	{"index.interval.bytes", []string{"0", "4096"}, []string{"-1"}},
	{"min.cleanable.dirty.ratio", []string{"0.5", "0", "1"}, []string{"1.5", "-0.1"}},
	{"flush.messages", []string{"1", "9223372036854775807"}, []string{"0"}},
	{"local.retention.ms", []string{"-2", "1000"}, []string{"-3"}},
	{"remote.storage.enable", []string{"false"}, []string{"perhaps"}},
	{"no.such.setting", nil, []string{"1"}},
}

func (g *requestGenerator) randomConfigEntry(bad bool) (string, *string) {
	for {
		s := pickRandom(g, settings...)
		values := s.good
		if bad {
			values = s.bad
		}
		if len(values) == 0 {
			continue
		}
		value := pickRandom(g, values...)
		if bad && g.oneInNChance(6) {
			return s.name, nil
		}
		return s.name, &value
	}
}

func (g *requestGenerator) randomCreateTopicConfig(bad bool) kmsg.CreateTopicsRequestTopicConfig {
	c := kmsg.NewCreateTopicsRequestTopicConfig()
	c.Name, c.Value = g.randomConfigEntry(bad)
	return c
}

// randomConfigResource picks a random config resource to describe or alter, usually a topic.
func (g *requestGenerator) randomConfigResource() (kmsg.ConfigResourceType, string) {
	if g.oneInNChance(20) {
		return pickRandom(g, kmsg.ConfigResourceType(0), 3, 99), "x"
	}
	if g.oneInNChance(20) {
		return kmsg.ConfigResourceTypeBroker, pickRandom(g, "!2", "!x", "!-1")
	}
	return kmsg.ConfigResourceTypeTopic, g.randomTopic()
}

func (g *requestGenerator) generateDescribeConfigs() {
	resources := randomList(g, 2, func() (r kmsg.DescribeConfigsRequestResource) {
		r.ResourceType, r.ResourceName = g.randomConfigResource()
		if !g.oneInNChance(3) {
			r.ConfigNames = removeDuplicates(randomList(g, 4, func() string { n, _ := g.randomConfigEntry(g.oneInNChance(10)); return n }))
		}
		return r
	})
	synonyms, docs := g.oneInNChance(2), g.oneInNChance(4)
	g.appendRequestStep(kmsg.DescribeConfigs, func(v *brokerState, _ int16) kmsg.Request {
		req := &kmsg.DescribeConfigsRequest{IncludeSynonyms: synonyms, IncludeDocumentation: docs}
		for _, r := range resources {
			r.ResourceName = v.addTestCasePrefix(r.ResourceName)
			req.Resources = append(req.Resources, r)
		}
		return req
	}, nil)
}

func (g *requestGenerator) generateAlterConfigs() {
	kind, name := g.randomConfigResource()
	validate := g.oneInNChance(5)
	var configs []kmsg.AlterConfigsRequestResourceConfig
	for range g.IntN(3) {
		c := kmsg.NewAlterConfigsRequestResourceConfig()
		c.Name, c.Value = g.randomConfigEntry(g.oneInNChance(6))
		configs = append(configs, c)
	}
	g.appendRequestStep(kmsg.AlterConfigs, func(v *brokerState, _ int16) kmsg.Request {
		r := kmsg.AlterConfigsRequestResource{ResourceType: kind, ResourceName: v.addTestCasePrefix(name), Configs: configs}
		return &kmsg.AlterConfigsRequest{ValidateOnly: validate, Resources: []kmsg.AlterConfigsRequestResource{r}}
	}, nil)
}

func (g *requestGenerator) generateIncrementalAlterConfigs() {
	resources := randomList(g, 2, func() (r kmsg.IncrementalAlterConfigsRequestResource) {
		r.ResourceType, r.ResourceName = g.randomConfigResource()
		for range 1 + g.IntN(2) {
			c := kmsg.IncrementalAlterConfigsRequestResourceConfig{Op: kmsg.IncrementalAlterConfigOpSet}
			c.Name, c.Value = g.randomConfigEntry(g.oneInNChance(6))
			if g.oneInNChance(3) {
				c.Op = pickRandom(g, kmsg.IncrementalAlterConfigOpDelete, kmsg.IncrementalAlterConfigOpAppend, kmsg.IncrementalAlterConfigOpSubtract)
			}
			r.Configs = append(r.Configs, c)
		}
		return r
	})
	if len(resources) == 2 && resources[0].ResourceName == resources[1].ResourceName {
		resources = resources[:1] // Duplicate resources are covered by a separate compat test.
	}
	validate := g.oneInNChance(5)
	g.appendRequestStep(kmsg.IncrementalAlterConfigs, func(v *brokerState, _ int16) kmsg.Request {
		req := &kmsg.IncrementalAlterConfigsRequest{ValidateOnly: validate}
		for _, r := range resources {
			r.ResourceName = v.addTestCasePrefix(r.ResourceName)
			req.Resources = append(req.Resources, r)
		}
		return req
	}, nil)
}
