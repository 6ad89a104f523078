package configs

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/compat/scenario"
)

// effectScenarios test the effect of changed configs.
var effectScenarios = []scenario.Scenario{
	{ID: "configs.effect.max-message-bytes", Says: "A new max.message.bytes applies to the next Produce.", Run: maxMessageBytesTakesEffect},
	{ID: "configs.effect.retention-synonyms", Says: "A dynamic log.retention.ms overrides log.retention.hours; without it the earlier value applies again.", Refs: []string{"KAFKA-17584", "case O11"}, Alone: true, Run: retentionChangeTakesEffect},
	{ID: "configs.effect.timestamp-type", Says: "A new message.timestamp.type applies to the next Produce.", Run: timestampTypeTakesEffect},
	{ID: "configs.effect.cleanup-policy", Says: "DescribeConfigs returns cleanup.policy exactly as it was set.", Refs: []string{"KAFKA-9216", "case C13"}, Run: cleanupPolicyIsReturnedVerbatim},
}

func maxMessageBytesTakesEffect(t *scenario.T) {
	topic := t.Topic(1)
	version := t.Newest(kmsg.Produce, 9)
	t.OK("before", t.Produce(version, topic, scenario.BigBatch(5000).Bytes()).ErrorCode)
	t.AlterTopic(topic, scenario.Set("max.message.bytes", "1000"))
	t.Until("the bound", func() bool {
		return t.Produce(version, topic, scenario.BigBatch(5000).Bytes()).ErrorCode == kerr.MessageTooLarge.Code
	})
	t.AlterTopic(topic, scenario.Unset("max.message.bytes"))
	t.Until("no bound", func() bool { return t.Produce(version, topic, scenario.BigBatch(5000).Bytes()).ErrorCode == 0 })
}

func retentionChangeTakesEffect(t *scenario.T) {
	topic := t.Topic(1)
	before := t.TopicSetting(topic, "retention.ms")
	version := t.Newest(kmsg.IncrementalAlterConfigs, 1)
	t.UnsetAtEnd(version, kmsg.ConfigResourceTypeBroker, "", "log.retention.ms")
	t.OK("set", t.Alter(version, kmsg.ConfigResourceTypeBroker, "", scenario.Set("log.retention.ms", "7654321")).ErrorCode)
	t.WaitForSetting(topic, "retention.ms", "7654321")
	t.OK("delete", t.Alter(version, kmsg.ConfigResourceTypeBroker, "", scenario.Unset("log.retention.ms")).ErrorCode)
	t.WaitForSetting(topic, "retention.ms", before)
}

func timestampTypeTakesEffect(t *scenario.T) {
	topic := t.Topic(1)
	version := t.Newest(kmsg.Produce, 9)
	scenario.Equal(t, "append time", t.Produce(version, topic, scenario.PlainBatch("a").Bytes()).LogAppendTime, -1)
	t.AlterTopic(topic, scenario.Set("message.timestamp.type", "LogAppendTime"))
	t.Until("an append time", func() bool { return t.Produce(version, topic, scenario.PlainBatch("a").Bytes()).LogAppendTime > 0 })
}

func cleanupPolicyIsReturnedVerbatim(t *scenario.T) {
	for _, policy := range []string{"compact", "delete", "compact,delete", "delete,compact"} {
		scenario.Equal(t, "cleanup.policy", t.TopicSetting(t.Topic(1, "cleanup.policy="+policy), "cleanup.policy"), policy)
	}
}
