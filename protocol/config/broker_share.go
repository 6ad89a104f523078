package config

// shareGroupSettings lists the broker settings of share groups (KIP-932) and their dead-letter topics
// (KIP-1191).
func shareGroupSettings() []*SettingDefinition {
	return []*SettingDefinition{
		{
			Name: "errors.deadletterqueue.auto.create.topics.enable", Type: Boolean, Default: "false", Class: Works, Update: ClusterWide,
			Doc: "Whether the broker creates the dead-letter topic of a share group if it does not exist.",
		},
		{
			Name: "errors.deadletterqueue.topic.name.prefix", Type: String, Default: "dlq.", Class: Works, Update: ClusterWide,
			Doc: "The prefix that the name of a dead-letter topic must have.",
		},
		{
			Name: "group.share.assignment.interval.ms", Type: Int, Default: "1000", Class: Works, Update: ClusterWide, check: minValidator(0),
			Doc: "The minimum time between two computations of the assignment of a share group.",
		},
		{
			Name: "group.share.assignor.offload.enable", Type: Boolean, Default: "true", Class: Inert, Update: ClusterWide, Internal: true,
			Doc: "Whether Kafka computes assignments on a background thread.",
		},
		{
			Name: "group.share.assignors", Type: List, Default: "simple", Class: Ignored,
			Doc:     "The assignor of share groups. Only simple is known.",
			Instead: "every share group uses the assignor simple",
			Same:    []string{"org.apache.kafka.coordinator.group.assignor.SimpleAssignor"},
		},
		{
			Name: "group.share.delivery.count.limit", Type: Int, Default: "5", Class: Works, check: rangeValidator(2, 10),
			Doc: "How many times a share group delivers a record before it gives up.",
		},
		{
			Name: "group.share.heartbeat.interval.ms", Type: Int, Default: "5000", Class: Works, check: minValidator(1),
			Doc: "How often the members of a share group send heartbeats.",
		},
		{
			Name: "group.share.initialize.retry.interval.ms", Type: Int, Default: "30000", Class: Works, Internal: true, check: minValidator(1),
			Doc: "After how long the group coordinator tries again to initialize a share partition.",
		},
		{
			Name: "group.share.max.assignment.interval.ms", Type: Int, Default: "15000", Class: Works, check: minValidator(0),
			Doc: "The highest value that a group may set for share.assignment.interval.ms.",
		},
		{
			Name: "group.share.max.delivery.count.limit", Type: Int, Default: "10", Class: Works, check: rangeValidator(5, 25),
			Doc: "The highest value that a group may set for share.delivery.count.limit.",
		},
		{
			Name: "group.share.max.heartbeat.interval.ms", Type: Int, Default: "15000", Class: Works, check: minValidator(1),
			Doc: "The highest value that a group may set for share.heartbeat.interval.ms.",
		},
		{
			Name: "group.share.max.partition.max.record.locks", Type: Int, Default: "4000", Class: Works, check: rangeValidator(2000, 10000),
			Doc: "The highest value that a group may set for share.partition.max.record.locks.",
		},
		{
			Name: "group.share.max.record.lock.duration.ms", Type: Int, Default: "60000", Class: Works, check: rangeValidator(30000, 3600000),
			Doc: "The highest value that a group may set for share.record.lock.duration.ms.",
		},
		{
			Name: "group.share.max.session.timeout.ms", Type: Int, Default: "60000", Class: Works, check: minValidator(1),
			Doc: "The highest value that a group may set for share.session.timeout.ms.",
		},
		{
			Name: "group.share.max.share.sessions", Type: Int, Default: "2000", Class: Works, check: minValidator(1),
			Doc: "The most share sessions that a broker keeps.",
		},
		{
			Name: "group.share.max.size", Type: Int, Default: "200", Class: Works, check: rangeValidator(1, 1000),
			Doc: "The most members that a share group may have.",
		},
		{
			Name: "group.share.min.assignment.interval.ms", Type: Int, Default: "0", Class: Works, check: minValidator(0),
			Doc: "The lowest value that a group may set for share.assignment.interval.ms.",
		},
		{
			Name: "group.share.min.delivery.count.limit", Type: Int, Default: "2", Class: Works, check: rangeValidator(2, 5),
			Doc: "The lowest value that a group may set for share.delivery.count.limit.",
		},
		{
			Name: "group.share.min.heartbeat.interval.ms", Type: Int, Default: "5000", Class: Works, check: minValidator(1),
			Doc: "The lowest value that a group may set for share.heartbeat.interval.ms.",
		},
		{
			Name: "group.share.min.partition.max.record.locks", Type: Int, Default: "100", Class: Works, check: rangeValidator(100, 2000),
			Doc: "The lowest value that a group may set for share.partition.max.record.locks.",
		},
		{
			Name: "group.share.min.record.lock.duration.ms", Type: Int, Default: "15000", Class: Works, check: rangeValidator(1000, 30000),
			Doc: "The lowest value that a group may set for share.record.lock.duration.ms.",
		},
		{
			Name: "group.share.min.session.timeout.ms", Type: Int, Default: "45000", Class: Works, check: minValidator(1),
			Doc: "The lowest value that a group may set for share.session.timeout.ms.",
		},
		{
			Name: "group.share.partition.max.record.locks", Type: Int, Default: "2000", Class: Works, check: rangeValidator(100, 10000),
			Doc: "How many records of one partition a share group may have in flight.",
		},
		{
			Name: "group.share.record.lock.duration.ms", Type: Int, Default: "30000", Class: Works, check: rangeValidator(1000, 3600000),
			Doc: "How long a record stays with the member of a share group that acquired it.",
		},
		{
			Name: "group.share.session.timeout.ms", Type: Int, Default: "45000", Class: Works, check: minValidator(1),
			Doc: "After how long without a heartbeat a member of a share group is removed.",
		},
		{
			Name: "share.coordinator.append.linger.ms", Type: Int, Default: "-1", Class: Inert, check: minValidator(-1),
			Doc: "Setting of the threads and batches of Kafka's share coordinator.",
		},
		{
			Name: "share.coordinator.cached.buffer.max.bytes", Type: Int, Default: "1048588", Class: Inert, Update: ClusterWide, check: minValidator(524288),
			Doc: "Setting of the threads and batches of Kafka's share coordinator.",
		},
		{
			Name: "share.coordinator.cold.partition.snapshot.interval.ms", Type: Int, Default: "300000", Class: Works, Internal: true, check: minValidator(1),
			Doc: "How often the share coordinator writes a snapshot of a share partition that does not change.",
		},
		{
			Name: "share.coordinator.load.buffer.size", Type: Int, Default: "5242880", Class: Inert, check: minValidator(1),
			Doc: "Setting of the threads and batches of Kafka's share coordinator.",
		},
		{
			Name: "share.coordinator.snapshot.update.records.per.snapshot", Type: Int, Default: "500", Class: Works, check: rangeValidator(0, 500),
			Doc: "How many updates of a share partition the share coordinator writes between two snapshots.",
		},
		{
			Name: "share.coordinator.state.topic.compression.codec", Type: Int, Default: "0", Class: Ignored,
			Doc:     "The codec of the batches in __share_group_state.",
			Instead: uncompressed,
		},
		{
			Name: "share.coordinator.state.topic.min.isr", Type: Short, Default: "2", Class: Works, check: minValidator(1),
			Doc: "min.insync.replicas of __share_group_state.",
		},
		{
			Name: "share.coordinator.state.topic.num.partitions", Type: Int, Default: "50", Class: Works, check: minValidator(1),
			Doc: "How many partitions __share_group_state is created with.",
		},
		{
			Name: "share.coordinator.state.topic.prune.interval.ms", Type: Int, Default: "300000", Class: Works, Internal: true, check: minValidator(1),
			Doc: "How often the share coordinator deletes records that newer snapshots have replaced.",
		},
		{
			Name: "share.coordinator.state.topic.replication.factor", Type: Short, Default: "3", Class: Works, check: minValidator(1),
			Doc: "The replication factor of __share_group_state." + safeReplicasDoc,
		},
		{
			Name: "share.coordinator.state.topic.segment.bytes", Type: Int, Default: "104857600", Class: Works, check: minValidator(1),
			Doc: "segment.bytes of __share_group_state.",
		},
		{
			Name: "share.coordinator.threads", Type: Int, Default: "1", Class: Inert, check: minValidator(1),
			Doc: "Setting of the threads and batches of Kafka's share coordinator.",
		},
		{
			Name: "share.coordinator.write.timeout.ms", Type: Int, Default: "5000", Class: Works, check: minValidator(1),
			Doc: "How long a request to the share coordinator waits until its records are committed.",
		},
		{
			Name: "share.fetch.purgatory.purge.interval.requests", Type: Int, Default: "1000", Class: Inert,
			Doc: "Setting of Kafka's purgatories, which do not exist here.",
		},
	}
}
