package config

import (
	"slices"
	"strings"
)

// CoordinatorMemoryBytes is the name of the setting that limits groups, offsets and transactional ids.
const CoordinatorMemoryBytes = "moldau.coordinator.memory.bytes"

// coordinatorSettings lists the settings of groups, offsets, transactions and producer ids.
func coordinatorSettings() []*SettingDefinition {
	return []*SettingDefinition{
		{
			Name: "add.partitions.to.txn.retry.backoff.max.ms", Type: Int, Default: "100", Class: Works,
			Doc: "For how long a broker asks again, in a produce, to add a partition to a transaction whose predecessor is still ending.",
		},
		{
			Name: "add.partitions.to.txn.retry.backoff.ms", Type: Int, Default: "20", Class: Works,
			Doc: "The longest wait between two such questions. The waits begin at 1 ms, and double.",
		},
		{
			Name: "group.consumer.assignment.interval.ms", Type: Int, Default: "1000", Class: Works, Update: ClusterWide, check: minValidator(0),
			Doc: "The minimum time between two computations of the assignment of a consumer group.",
		},
		{
			Name: "group.consumer.assignor.offload.enable", Type: Boolean, Default: "true", Class: Inert, Update: ClusterWide, Internal: true,
			Doc: "Whether Kafka computes assignments on a background thread.",
		},
		{
			Name: "group.consumer.assignors", Type: List, Default: "uniform,range", Class: Works,
			Doc:     "The assignors that members of consumer groups may ask for; the first is the default. Only uniform and range are known.",
			Instead: "only the assignors uniform and range are offered",
			Same:    []string{"org.apache.kafka.coordinator.group.assignor.UniformAssignor", "org.apache.kafka.coordinator.group.assignor.RangeAssignor"},
		},
		{
			Name: "group.consumer.heartbeat.interval.ms", Type: Int, Default: "5000", Class: Works, check: minValidator(1),
			Doc: "How often members of consumer groups are told to send heartbeats.",
		},
		{
			Name: "group.consumer.max.assignment.interval.ms", Type: Int, Default: "15000", Class: Works, check: minValidator(0),
			Doc: "The highest value that a group may set for consumer.assignment.interval.ms.",
		},
		{
			Name: "group.consumer.max.heartbeat.interval.ms", Type: Int, Default: "15000", Class: Works, check: minValidator(1),
			Doc: "The longest heartbeat interval that may be set for a single consumer group.",
		},
		{
			Name: "group.consumer.max.session.timeout.ms", Type: Int, Default: "60000", Class: Works, check: minValidator(1),
			Doc: "The longest session timeout that may be set for a single consumer group.",
		},
		{
			Name: "group.consumer.max.size", Type: Int, Default: "2147483647", Class: Works, check: minValidator(1),
			Doc: "The most members that a consumer group may have.",
		},
		{
			Name: "group.consumer.migration.policy", Type: String, Default: "bidirectional", Class: Works,
			Doc:   "Whether classic groups become consumer groups when a member of the new protocol joins, and classic ones again when the last has gone: bidirectional, upgrade, downgrade or disabled.",
			check: anyCaseEnumValidator("bidirectional", "upgrade", "downgrade", "disabled"),
		},
		{
			Name: "group.consumer.min.assignment.interval.ms", Type: Int, Default: "0", Class: Works, check: minValidator(0),
			Doc: "The lowest value that a group may set for consumer.assignment.interval.ms.",
		},
		{
			Name: "group.consumer.min.heartbeat.interval.ms", Type: Int, Default: "5000", Class: Works, check: minValidator(1),
			Doc: "The shortest heartbeat interval that may be set for a single consumer group.",
		},
		{
			Name: "group.consumer.min.session.timeout.ms", Type: Int, Default: "45000", Class: Works, check: minValidator(1),
			Doc: "The shortest session timeout that may be set for a single consumer group.",
		},
		{
			Name: "group.consumer.regex.refresh.interval.ms", Type: Int, Default: "600000", Class: Works, Internal: true, check: minValidator(10000),
			Doc: "How often the topics that a group's regular expressions match are looked up again.",
		},
		{
			Name: "group.consumer.session.timeout.ms", Type: Int, Default: "45000", Class: Works, check: minValidator(1),
			Doc: "After how long without a heartbeat a member of a consumer group is removed.",
		},
		{
			Name: "group.coordinator.append.linger.ms", Type: Int, Default: "-1", Class: Inert,
			Doc: "Setting of the threads and batches of Kafka's group coordinator.",
		},
		{
			Name: "group.coordinator.background.threads", Type: Int, Default: "2", Class: Inert, check: minValidator(1),
			Doc: "Setting of the threads and batches of Kafka's group coordinator.",
		},
		{
			Name: "group.coordinator.cached.buffer.max.bytes", Type: Int, Default: "1048588", Class: Inert, Update: ClusterWide, check: minValidator(524288),
			Doc: "Setting of the threads and batches of Kafka's group coordinator.",
		},
		{
			Name: "group.coordinator.rebalance.protocols", Type: List, Default: "classic,consumer,streams", Class: Works,
			Doc:   "The group protocols that clients may use: classic, which is required, consumer and streams.",
			check: rebalanceProtocolsValidator(),
		},
		{
			Name: "group.coordinator.threads", Type: Int, Default: "4", Class: Inert,
			Doc: "Setting of the threads and batches of Kafka's group coordinator.",
		},
		{
			Name: "group.initial.rebalance.delay.ms", Type: Int, Default: "3000", Class: Works,
			Doc: "How long the first rebalance of an empty group waits for more members.",
		},
		{
			Name: "group.max.session.timeout.ms", Type: Int, Default: "1800000", Class: Works,
			Doc: "The longest session timeout that a member of a classic group may ask.",
		},
		{
			Name: "group.max.size", Type: Int, Default: "2147483647", Class: Works,
			Doc: "The most members that a classic group may have.", check: minValidator(1),
		},
		{
			Name: "group.min.session.timeout.ms", Type: Int, Default: "6000", Class: Works,
			Doc: "The shortest session timeout that a member of a classic group may ask.",
		},
		{
			Name: "offset.metadata.max.bytes", Type: Int, Default: "4096", Class: Works,
			Doc: "The longest text that may be committed with an offset.", check: minValidator(0),
		},
		{
			Name: "offsets.commit.timeout.ms", Type: Int, Default: "5000", Class: Works,
			Doc: "How long a request to a group waits until its records are committed.", check: minValidator(1),
		},
		{
			Name: "offsets.load.buffer.size", Type: Int, Default: "5242880", Class: Inert,
			Doc: "Setting of how Kafka loads and writes committed offsets.",
		},
		{
			Name: CoordinatorMemoryBytes, Type: Long, Default: "-1", Class: Works, check: minValidator(-1),
			Doc: "The memory for all groups of the cluster and their offsets. Transactional IDs get as much again. At the limit, " +
				"new ones are refused. -1 means a sixth of the broker's memory, and 0 means no limit.",
		},
		{
			Name: "offsets.retention.check.interval.ms", Type: Long, Default: "600000", Class: Works,
			Doc: "How often the broker checks for expired committed offsets.", check: minValidator(1),
		},
		{
			Name: "offsets.retention.minutes", Type: Int, Default: "10080", Class: Works,
			Doc: "How long the committed offsets of an empty group are kept. If this is not set, an offset also stays after that " +
				"while its partition has not deleted the records from that offset on.", check: minValidator(1),
		},
		{
			Name: "offsets.topic.compression.codec", Type: Int, Default: "0", Class: Ignored,
			Doc:     "The codec of the batches in __consumer_offsets.",
			Instead: uncompressed,
		},
		{
			Name: "offsets.topic.num.partitions", Type: Int, Default: "50", Class: Works,
			Doc: "How many partitions the topic of committed offsets is created with.", check: minValidator(1),
		},
		{
			Name: "offsets.topic.replication.factor", Type: Short, Default: "3", Class: Works,
			Doc: "The replication factor of the topic of committed offsets." + safeReplicasDoc, check: minValidator(1),
		},
		{
			Name: "offsets.topic.segment.bytes", Type: Int, Default: "104857600", Class: Works,
			Doc: "How large a segment of the topic of committed offsets grows.", check: minValidator(1),
		},
		{
			Name: "producer.id.expiration.check.interval.ms", Type: Int, Default: "600000", Class: Works, Internal: true,
			Doc: "How often the broker forgets expired producer ids.", check: minValidator(1),
		},
		{
			Name: "producer.id.expiration.ms", Type: Int, Default: "86400000", Class: Works, Update: ClusterWide,
			Doc: "How long a producer id that writes nothing is remembered.", check: minValidator(1),
		},
		{
			Name: "transaction.abort.timed.out.transaction.cleanup.interval.ms", Type: Int, Default: "10000", Class: Works,
			Doc: "How often the broker checks for transactions that have timed out.", check: minValidator(1),
		},
		{
			Name: "transaction.max.timeout.ms", Type: Int, Default: "900000", Class: Works,
			Doc: "The longest timeout that a producer may ask for its transactions.", check: minValidator(1),
		},
		{
			Name: "transaction.partition.verification.enable", Type: Boolean, Default: "true", Update: ClusterWide, Class: Works,
			Doc: "Whether a partition asks the coordinator before a transaction of an older producer begins in it.",
		},
		{
			Name: "transaction.remove.expired.transaction.cleanup.interval.ms", Type: Int, Default: "3600000", Class: Works,
			Doc: "How often the broker checks for expired transactional ids.", check: minValidator(1),
		},
		{
			Name: "transaction.state.log.load.buffer.size", Type: Int, Default: "5242880", Class: Inert,
			Doc: "How much of the topic of transactions is read at once at startup; batches are read one by one here.",
		},
		{
			Name: "transaction.state.log.min.isr", Type: Int, Default: "2", Class: Works,
			Doc: "min.insync.replicas of the topic of transactions.", check: minValidator(1),
		},
		{
			Name: "transaction.state.log.num.partitions", Type: Int, Default: "50", Class: Works,
			Doc: "Partitions of the topic of transactions, when it is made.", check: minValidator(1),
		},
		{
			Name: "transaction.state.log.replication.factor", Type: Short, Default: "3", Class: Works,
			Doc: "The replication factor of the topic of transactions." + safeReplicasDoc, check: minValidator(1),
		},
		{
			Name: "transaction.state.log.segment.bytes", Type: Int, Default: "104857600", Class: Works,
			Doc: "segment.bytes of the topic of transactions.", check: minValidator(1),
		},
		{
			Name: "transaction.two.phase.commit.enable", Type: Boolean, Default: "false", Class: Ignored,
			Doc:     "Whether two-phase commit transactions are allowed. They need InitProducerId version 6, which is not stable in Kafka 4.4.",
			Instead: "a producer that asks for a two-phase commit is rejected, other transactions work",
		},
		{
			Name: "transactional.id.expiration.ms", Type: Int, Default: "604800000", Class: Works,
			Doc: "How long a transactional id is remembered after its last transaction.", check: minValidator(1),
		},
	}
}

// rebalanceProtocolsValidator validates group.coordinator.rebalance.protocols. As in Kafka, the item
// share is valid, but only the feature share.version controls share groups.
func rebalanceProtocolsValidator() valueValidator {
	v := anyCaseEnumValidator("classic", "consumer", "share", "streams")
	v.list = func(items []string) string {
		if !slices.ContainsFunc(items, func(item string) bool { return strings.EqualFold(item, "classic") }) {
			return "must contain classic, because that protocol cannot be turned off."
		}
		return ""
	}
	return v
}
