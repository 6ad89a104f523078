package config

// The settings of a share group's dead letters (KIP-1191).
const (
	DeadLetterTopic = "errors.deadletterqueue.topic.name"
	DeadLetterCopy  = "errors.deadletterqueue.copy.record.enable"
)

var groupDefs = newSettingsTable(groupSettings())

// LookupGroupSetting returns the definition of a group setting (resource type 32).
func LookupGroupSetting(name string) (*SettingDefinition, bool) {
	d, ok := groupDefs.byName[name]
	return d, ok
}

// GroupSettings lists the group settings, sorted by name.
func GroupSettings() []*SettingDefinition { return groupDefs.sorted }

// groupSettings lists Kafka's group settings. See group_values.go for their relation to broker settings.
func groupSettings() []*SettingDefinition {
	return []*SettingDefinition{
		{
			Name: "consumer.assignment.interval.ms", Type: Int, Default: "1000", Class: Works, check: minValidator(0),
			Doc: "The minimum time between two computations of the assignment of a consumer group.",
		},
		{
			Name: "consumer.assignor.offload.enable", Type: Boolean, Default: "true", Class: Inert, Internal: true,
			Doc: "Whether Kafka computes assignments on a background thread.",
		},
		{
			Name: "consumer.heartbeat.interval.ms", Type: Int, Default: "5000", Class: Works, check: minValidator(1),
			Doc: "How often the members of a consumer group send heartbeats.",
		},
		{
			Name: "consumer.session.timeout.ms", Type: Int, Default: "45000", Class: Works, check: minValidator(1),
			Doc: "After how long without a heartbeat a member of a consumer group is removed.",
		},
		{
			Name: DeadLetterCopy, Type: Boolean, Default: "false", Class: Works,
			Doc: "Whether a dead-letter record contains the key and value of the original record.",
		},
		{
			Name: DeadLetterTopic, Type: String, Class: Works,
			Doc: "The topic that receives the records that a share group gives up on; empty means none.",
		},
		{
			Name: "share.assignment.interval.ms", Type: Int, Default: "1000", Class: Works, check: minValidator(0),
			Doc: "The minimum time between two computations of the assignment of a share group.",
		},
		{
			Name: "share.assignor.offload.enable", Type: Boolean, Default: "true", Class: Inert, Internal: true,
			Doc: "Whether Kafka computes assignments on a background thread.",
		},
		{
			Name: "share.auto.offset.reset", Type: String, Default: "latest", Class: Works, check: valueValidator{text: validateAutoOffsetReset},
			Doc: "Where a share group starts: latest, earliest or by_duration:PnDTnHnMn.nS.",
		},
		{
			Name: "share.delivery.count.limit", Type: Int, Default: "5", Class: Works, check: minValidator(2),
			Doc: "How many times a share group delivers a record before it gives up.",
		},
		{
			Name: "share.heartbeat.interval.ms", Type: Int, Default: "5000", Class: Works, check: minValidator(1),
			Doc: "How often the members of a share group send heartbeats.",
		},
		{
			Name: "share.isolation.level", Type: String, Default: "read_uncommitted", Class: Works, check: enumValidator("read_committed", "read_uncommitted"),
			Doc: "Whether a share group sees records of open and aborted transactions.",
		},
		{
			Name: "share.partition.max.record.locks", Type: Int, Default: "2000", Class: Works, check: minValidator(100),
			Doc: "How many records of one partition a share group may have in flight.",
		},
		{
			Name: "share.record.lock.duration.ms", Type: Int, Default: "30000", Class: Works, check: minValidator(1000),
			Doc: "How long a record stays with the member of a share group that acquired it.",
		},
		{
			Name: "share.renew.acknowledge.enable", Type: Boolean, Default: "true", Class: Works,
			Doc: "Whether the members of a share group may renew the locks of their records.",
		},
		{
			Name: "share.session.timeout.ms", Type: Int, Default: "45000", Class: Works, check: minValidator(1),
			Doc: "After how long without a heartbeat a member of a share group is removed.",
		},
		{
			Name: "streams.acceptable.recovery.lag", Type: Long, Default: "10000", Class: Works, Internal: true, check: minValidator(0),
			Doc: "How many records a warm-up task may lag behind and still become active.",
		},
		{
			Name: "streams.assignment.interval.ms", Type: Int, Default: "1000", Class: Works, check: minValidator(0),
			Doc: "The minimum time between two computations of the assignment of a streams group.",
		},
		{
			Name: "streams.assignor.name", Type: String, NoDefault: true, Class: Ignored,
			Doc:     "The task assignor of a streams group; it must be listed in group.streams.assignors.",
			Instead: onlySticky,
			Same:    []string{"sticky"},
		},
		{
			Name: "streams.assignor.offload.enable", Type: Boolean, Default: "true", Class: Inert, Internal: true,
			Doc: "Whether Kafka computes assignments on a background thread.",
		},
		{
			Name: "streams.heartbeat.interval.ms", Type: Int, Default: "5000", Class: Works, check: minValidator(1),
			Doc: "How often the members of a streams group send heartbeats.",
		},
		{
			Name: "streams.initial.rebalance.delay.ms", Type: Int, Default: "3000", Class: Works, check: minValidator(0),
			Doc: "How long the first rebalance of an empty streams group waits for more members.",
		},
		{
			Name: "streams.num.standby.replicas", Type: Int, Default: "0", Class: Works, check: minValidator(0),
			Doc: "How many standby copies of each task a streams group keeps.",
		},
		{
			Name: "streams.num.warmup.replicas", Type: Int, Default: "2", Class: Ignored, Internal: true, check: minValidator(0),
			Doc:     "How many warm-up tasks a streams group may have at the same time.",
			Instead: noWarmup, Tolerated: true,
			Same: []string{"0"},
		},
		{
			Name: "streams.rack.aware.assignment.tags", Type: List, Class: Works, check: listValidator(true),
			Doc: "The client tags that the members of a streams group must send for rack-aware assignment.",
		},
		{
			Name: "streams.session.timeout.ms", Type: Int, Default: "45000", Class: Works, check: minValidator(1),
			Doc: "After how long without a heartbeat a member of a streams group is removed.",
		},
		{
			Name: "streams.task.offset.interval.ms", Type: Int, Default: "60000", Class: Works, Internal: true, check: minValidator(1),
			Doc: "How often the members of a streams group report the offsets of their tasks.",
		},
	}
}
