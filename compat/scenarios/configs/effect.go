package configs

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/compat/scenario"
)

// effectScenarios test the effect of changed configs.
var effectScenarios = []scenario.Scenario{
	{ID: "configs.effect.max-message-bytes", Level: scenario.Core, Rule: "A new max.message.bytes applies to the next Produce.", Sources: []string{"UnifiedLog.java"}, Run: testMaxMessageBytesTakesEffect},
	{ID: "configs.effect.retention-synonyms", Level: scenario.Core, Rule: "A dynamic log.retention.ms overrides log.retention.hours; without it the earlier value applies again.", Sources: []string{"DynamicBrokerConfig.scala", "KAFKA-17584"}, Alone: true, Run: testRetentionChangeTakesEffect},
	{ID: "configs.effect.timestamp-type", Level: scenario.Core, Rule: "A new message.timestamp.type applies to the next Produce.", Sources: []string{"LogValidator.java"}, Run: testTimestampTypeTakesEffect},
	{ID: "configs.effect.cleanup-policy", Level: scenario.Detail, Rule: "DescribeConfigs returns cleanup.policy exactly as it was set.", Sources: []string{"ConfigHelper.scala", "KAFKA-9216"}, Run: testCleanupPolicyIsReturnedVerbatim},
}

func testMaxMessageBytesTakesEffect(t *scenario.T) {
	topic := t.CreateUniqueTopic(1)
	version := t.NewestAPIVersion(kmsg.Produce, 9)
	t.RequireNoErrorCode("before", t.Produce(version, topic, scenario.NewBatchOfSize(5000).Bytes()).ErrorCode)
	t.AlterTopicConfigs(topic, scenario.NewSetConfigChange("max.message.bytes", "1000"))
	t.WaitUntil("the bound", func() bool {
		return t.Produce(version, topic, scenario.NewBatchOfSize(5000).Bytes()).ErrorCode == kerr.MessageTooLarge.Code
	})
	t.AlterTopicConfigs(topic, scenario.NewDeleteConfigChange("max.message.bytes"))
	t.WaitUntil("no bound", func() bool { return t.Produce(version, topic, scenario.NewBatchOfSize(5000).Bytes()).ErrorCode == 0 })
}

func testRetentionChangeTakesEffect(t *scenario.T) {
	topic := t.CreateUniqueTopic(1)
	before := t.TopicConfigValue(topic, "retention.ms")
	version := t.NewestAPIVersion(kmsg.IncrementalAlterConfigs, 1)
	t.ResetConfigsOnCleanup(version, kmsg.ConfigResourceTypeBroker, "", "log.retention.ms")
	t.RequireNoErrorCode("set", t.AlterConfigs(version, kmsg.ConfigResourceTypeBroker, "", scenario.NewSetConfigChange("log.retention.ms", "7654321")).ErrorCode)
	t.WaitForTopicConfig(topic, "retention.ms", "7654321")
	t.RequireNoErrorCode("delete", t.AlterConfigs(version, kmsg.ConfigResourceTypeBroker, "", scenario.NewDeleteConfigChange("log.retention.ms")).ErrorCode)
	t.WaitForTopicConfig(topic, "retention.ms", before)
}

func testTimestampTypeTakesEffect(t *scenario.T) {
	topic := t.CreateUniqueTopic(1)
	version := t.NewestAPIVersion(kmsg.Produce, 9)
	scenario.RequireEqual(t, "append time", t.Produce(version, topic, scenario.NewBatchFromValues("a").Bytes()).LogAppendTime, -1)
	t.AlterTopicConfigs(topic, scenario.NewSetConfigChange("message.timestamp.type", "LogAppendTime"))
	t.WaitUntil("an append time", func() bool {
		return t.Produce(version, topic, scenario.NewBatchFromValues("a").Bytes()).LogAppendTime > 0
	})
}

func testCleanupPolicyIsReturnedVerbatim(t *scenario.T) {
	for _, policy := range []string{"compact", "delete", "compact,delete", "delete,compact"} {
		scenario.RequireEqual(t, "cleanup.policy", t.TopicConfigValue(t.CreateUniqueTopic(1, "cleanup.policy="+policy), "cleanup.policy"), policy)
	}
}
