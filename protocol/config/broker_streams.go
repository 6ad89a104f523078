package config

// streamsGroupSettings lists the broker settings of streams groups (KIP-1071).
func streamsGroupSettings() []*SettingDefinition {
	return []*SettingDefinition{
		{
			Name: "group.streams.acceptable.recovery.lag", Type: Long, Default: "10000", Class: Works, Internal: true, check: minValidator(0),
			Doc: "How many records a warm-up task may lag behind and still become active.",
		},
		{
			Name: "group.streams.assignment.interval.ms", Type: Int, Default: "1000", Class: Works, Update: ClusterWide, check: minValidator(0),
			Doc: "The minimum time between two computations of the assignment of a streams group.",
		},
		{
			Name: "group.streams.assignor.offload.enable", Type: Boolean, Default: "true", Class: Inert, Update: ClusterWide, Internal: true,
			Doc: "Whether Kafka computes assignments on a background thread.",
		},
		{
			Name: "group.streams.assignors", Type: List, Default: "sticky", Class: Ignored,
			Doc:     "The task assignors that streams groups may use. Only sticky is known.",
			Instead: onlySticky,
		},
		{
			Name: "group.streams.heartbeat.interval.ms", Type: Int, Default: "5000", Class: Works, check: minValidator(1),
			Doc: "How often the members of a streams group send heartbeats.",
		},
		{
			Name: "group.streams.initial.rebalance.delay.ms", Type: Int, Default: "3000", Class: Works, check: minValidator(0),
			Doc: "How long the first rebalance of an empty streams group waits for more members.",
		},
		{
			Name: "group.streams.max.assignment.interval.ms", Type: Int, Default: "15000", Class: Works, check: minValidator(0),
			Doc: "The highest value that a group may set for streams.assignment.interval.ms.",
		},
		{
			Name: "group.streams.max.heartbeat.interval.ms", Type: Int, Default: "15000", Class: Works, check: minValidator(1),
			Doc: "The highest value that a group may set for streams.heartbeat.interval.ms.",
		},
		{
			Name: "group.streams.max.session.timeout.ms", Type: Int, Default: "60000", Class: Works, check: minValidator(1),
			Doc: "The highest value that a group may set for streams.session.timeout.ms.",
		},
		{
			Name: "group.streams.max.size", Type: Int, Default: "2147483647", Class: Works, check: minValidator(1),
			Doc: "The most members that a streams group may have.",
		},
		{
			Name: "group.streams.max.standby.replicas", Type: Int, Default: "2", Class: Works, check: minValidator(0),
			Doc: "The highest value that a group may set for streams.num.standby.replicas.",
		},
		{
			Name: "group.streams.max.warmup.replicas", Type: Int, Default: "20", Class: Works, Internal: true, check: minValidator(0),
			Doc: "The highest value that a group may set for streams.num.warmup.replicas.",
		},
		{
			Name: "group.streams.min.assignment.interval.ms", Type: Int, Default: "0", Class: Works, check: minValidator(0),
			Doc: "The lowest value that a group may set for streams.assignment.interval.ms.",
		},
		{
			Name: "group.streams.min.heartbeat.interval.ms", Type: Int, Default: "5000", Class: Works, check: minValidator(1),
			Doc: "The lowest value that a group may set for streams.heartbeat.interval.ms.",
		},
		{
			Name: "group.streams.min.session.timeout.ms", Type: Int, Default: "45000", Class: Works, check: minValidator(1),
			Doc: "The lowest value that a group may set for streams.session.timeout.ms.",
		},
		{
			Name: "group.streams.min.task.offset.interval.ms", Type: Int, Default: "15000", Class: Works, Internal: true, check: minValidator(1),
			Doc: "The lowest value that a group may set for streams.task.offset.interval.ms.",
		},
		{
			Name: "group.streams.num.standby.replicas", Type: Int, Default: "0", Class: Works, check: minValidator(0),
			Doc: "How many standby copies of each task a streams group keeps.",
		},
		{
			Name: "group.streams.num.warmup.replicas", Type: Int, Default: "2", Class: Ignored, Internal: true, check: minValidator(0),
			Doc:     "How many warm-up tasks a streams group may have at the same time.",
			Instead: noWarmup, Tolerated: true,
			Same: []string{"0"},
		},
		{
			Name: "group.streams.rack.aware.assignment.tags", Type: List, Class: Works, check: listValidator(true),
			Doc: "The client tags that the members of a streams group must send for rack-aware assignment.",
		},
		{
			Name: "group.streams.session.timeout.ms", Type: Int, Default: "45000", Class: Works, check: minValidator(1),
			Doc: "After how long without a heartbeat a member of a streams group is removed.",
		},
		{
			Name: "group.streams.task.offset.interval.ms", Type: Int, Default: "60000", Class: Works, Internal: true, check: minValidator(1),
			Doc: "How often the members of a streams group report the offsets of their tasks.",
		},
		{
			Name: "group.streams.topology.description.plugin.class", Type: ClassRef, NoDefault: true, Class: Works,
			Doc:     "If set to any class name, the broker collects the topology descriptions of streams groups.",
			Instead: "the descriptions stay in the broker's memory, as with Kafka's InMemoryTopologyDescriptionPlugin",
			Same:    []string{"org.apache.kafka.server.streams.InMemoryTopologyDescriptionPlugin"},
		},
	}
}
