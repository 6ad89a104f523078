package config

// CordonedLogDirs is the name of the setting that lists the log directories of a broker that must not
// get new replicas (KIP-1066).
const CordonedLogDirs = "cordoned.log.dirs"

// logSettings lists the broker settings for logs: the defaults of topic settings, and log
// maintenance.
func logSettings() []*SettingDefinition {
	return []*SettingDefinition{
		{Name: "compression.gzip.level", Type: Int, Default: "-1", Class: Works, Update: ClusterWide, check: gzipLevelValidator()},
		{Name: "compression.lz4.level", Type: Int, Default: "9", Class: Works, Update: ClusterWide, check: rangeValidator(1, 17)},
		{Name: "compression.type", Type: String, Default: "producer", Class: Works, Update: ClusterWide, check: enumValidator("uncompressed", "zstd", "lz4", "snappy", "gzip", "producer")},
		{Name: "compression.zstd.level", Type: Int, Default: "3", Class: Works, Update: ClusterWide, check: rangeValidator(-131072, 22)},
		{
			Name: CordonedLogDirs, Type: List, Class: Works, Update: PerBroker, check: listValidator(true),
			Doc: "The data directories that get no new replicas; * means all.",
		},
		{
			Name: "follower.fetch.last.tiered.offset.enable", Type: Boolean, Default: "false", Class: Works, Update: ClusterWide,
			Doc: "Whether an empty replica of a tiered topic skips all that is uploaded, and not only what has left the disk of its leader.",
		},
		{
			Name: "log.cleaner.backoff.ms", Type: Long, Default: "15000", Class: Works, Update: ClusterWide,
			Doc: "How long compaction waits when there is nothing to do; 100 ms at least.", check: minValidator(0),
		},
		{
			Name: "log.cleaner.dedupe.buffer.size", Type: Long, Default: "134217728", Class: Works, Update: ClusterWide,
			Doc: "Bounds the memory for the keys of a compaction pass, at 24 bytes a key.",
		},
		{Name: "log.cleaner.delete.retention.ms", Type: Long, Default: "86400000", Class: Works, Update: ClusterWide, check: minValidator(0)},
		{
			Name: "log.cleaner.enable", Type: Boolean, Default: "true", Class: Works,
			Doc: "Whether logs are compacted at all.",
		},
		{
			Name: "log.cleaner.io.buffer.load.factor", Type: Double, Default: "0.9", Class: Works, Update: ClusterWide,
			Doc: "Which part of the memory for keys is filled.",
		},
		{
			Name: "log.cleaner.io.buffer.size", Type: Int, Default: "524288", Class: Inert, Update: ClusterWide,
			Doc: "Kafka's buffers of compaction; here they are of 1 MiB.", check: minValidator(0),
		},
		{
			Name: "log.cleaner.io.max.bytes.per.second", Type: Double, Default: "1.7976931348623157E308", Class: Works, Update: ClusterWide,
			Doc: "How many bytes compaction reads and writes a second at most.",
		},
		{Name: "log.cleaner.max.compaction.lag.ms", Type: Long, Default: maxLong, Class: Works, Update: ClusterWide, check: minValidator(1)},
		{Name: "log.cleaner.min.cleanable.ratio", Type: Double, Default: "0.5", Class: Works, Update: ClusterWide, check: rangeValidator(0, 1)},
		{Name: "log.cleaner.min.compaction.lag.ms", Type: Long, Default: "0", Class: Works, Update: ClusterWide, check: minValidator(0)},
		{
			Name: "log.cleaner.threads", Type: Int, Default: "1", Class: Works, Update: ClusterWide,
			Doc: "0 turns compaction off. With every other value, one log is compacted at a time.", check: minValidator(0),
		},
		{Name: "log.cleanup.policy", Type: List, Default: "delete", Class: Works, Update: ClusterWide, check: listValidator(true, "compact", "delete")},
		{
			Name: "log.dir", Type: List, Default: DefaultDataDir, Class: Works,
			Doc: "The data directory, when log.dirs is not set. The default is in the working directory. A container prefers a volume, " +
				"and kafka-server-start and kafka-storage prefer a formatted /tmp/kafka-logs.",
		},
		{
			Name: "log.dir.failure.timeout.ms", Type: Long, Default: "30000", Class: Works, check: minValidator(1),
			Doc: "A broker stops if it cannot tell the controller of a failed directory within this time.",
		},
		{
			Name: "log.dirs", Type: List, NoDefault: true, Class: Works,
			Doc: "The data directories, usually one for each disk.",
		},
		{Name: "log.flush.interval.messages", Type: Long, Default: maxLong, Class: Works, Update: ClusterWide, check: minValidator(1)},
		{Name: "log.flush.interval.ms", Type: Long, NoDefault: true, Class: Works, Update: ClusterWide, check: minValidator(0)},
		{
			Name: "log.flush.offset.checkpoint.interval.ms", Type: Int, Default: "60000", Class: Works,
			Doc: "How often the recovery points are written.", check: minValidator(0),
		},
		{Name: "log.flush.scheduler.interval.ms", Type: Long, Default: maxLong, Class: Works, check: minValidator(0)},
		{
			Name: "log.flush.start.offset.checkpoint.interval.ms", Type: Int, Default: "60000", Class: Ignored,
			Doc: "How often the log start offsets are written.", check: minValidator(0),
			Instead: "log start offsets are written with the recovery points, every log.flush.offset.checkpoint.interval.ms",
		},
		{Name: "log.index.interval.bytes", Type: Int, Default: "4096", Class: Works, Update: ClusterWide, check: minValidator(0)},
		{Name: "log.index.size.max.bytes", Type: Int, Default: "10485760", Class: Works, Update: ClusterWide, check: minValidator(4)},
		{
			Name: "log.initial.task.delay.ms", Type: Long, Default: "30000", Class: Works, Internal: true, check: minValidator(0),
			Doc: "How long after startup the broker first checks logs for segments to delete.",
		},
		{Name: "log.local.retention.bytes", Type: Long, Default: "-2", Class: Works, Update: ClusterWide, check: minValidator(-2)},
		{Name: "log.local.retention.ms", Type: Long, Default: "-2", Class: Works, Update: ClusterWide, check: minValidator(-2)},
		{Name: "log.message.timestamp.after.max.ms", Type: Long, Default: "3600000", Class: Works, Update: ClusterWide, check: minValidator(0)},
		{Name: "log.message.timestamp.before.max.ms", Type: Long, Default: maxLong, Class: Works, Update: ClusterWide, check: minValidator(0)},
		{Name: "log.message.timestamp.type", Type: String, Default: "CreateTime", Class: Works, Update: ClusterWide, check: enumValidator("CreateTime", "LogAppendTime")},
		{Name: "log.preallocate", Type: Boolean, Default: "false", Class: Works, Update: ClusterWide},
		{Name: "log.remote.copy.lag.bytes", Type: Long, Default: "-1", Class: Works, Update: ClusterWide, check: minValidator(-1)},
		{Name: "log.remote.copy.lag.ms", Type: Long, Default: "0", Class: Works, Update: ClusterWide, check: minValidator(-1)},
		{Name: "log.retention.bytes", Type: Long, Default: "-1", Class: Works, Update: ClusterWide},
		{
			Name: "log.retention.check.interval.ms", Type: Long, Default: "300000", Class: Works,
			Doc: "How often the broker checks logs for segments to delete.", check: minValidator(1),
		},
		{Name: "log.retention.hours", Type: Int, Default: "168", Class: Works},
		{Name: "log.retention.minutes", Type: Int, NoDefault: true, Class: Works},
		{Name: "log.retention.ms", Type: Long, NoDefault: true, Class: Works, Update: ClusterWide},
		{Name: "log.roll.hours", Type: Int, Default: "168", Class: Works, check: minValidator(1)},
		{Name: "log.roll.jitter.hours", Type: Int, Default: "0", Class: Works, check: minValidator(0)},
		{Name: "log.roll.jitter.ms", Type: Long, NoDefault: true, Class: Works, Update: ClusterWide, check: minValidator(0)},
		{Name: "log.roll.ms", Type: Long, NoDefault: true, Class: Works, Update: ClusterWide, check: minValidator(1)},
		{Name: "log.segment.bytes", Type: Int, Default: "1073741824", Class: Works, Update: ClusterWide, check: minValidator(14)},
		{Name: "log.segment.delete.delay.ms", Type: Long, Default: "60000", Class: Works, Update: ClusterWide, check: minValidator(0)},
		{Name: "max.decompressed.message.bytes", Type: Int, Default: "2147483639", Class: Works, Update: ClusterWide, check: minValidator(0)},
		{Name: "message.max.bytes", Type: Int, Default: "1048588", Class: Works, Update: ClusterWide, check: minValidator(0)},
		{
			Name: "min.insync.replicas", Type: Int, Default: "1", Class: Works, Update: ClusterWide, check: minValidator(1),
			Doc: "Default of the topic setting min.insync.replicas. Unless it is set, it rises to 2 when the cluster has three brokers.",
		},
		{
			Name: "num.recovery.threads.per.data.dir", Type: Int, Default: "2", Class: Works, Update: ClusterWide,
			Doc: "How many logs are loaded, or recovered, at a time. Only the static value counts.", check: minValidator(1),
		},
		{
			Name: "num.replica.alter.log.dirs.threads", Type: Int, NoDefault: true, Class: Inert,
			Doc: "Size of a thread pool or queue that does not exist here.",
		},
		{
			Name: "remote.fetch.max.wait.ms", Type: Int, Default: "500", Class: Works, Update: ClusterWide, check: minValidator(1),
			Doc: "How long a fetch without records waits for the bucket at least. The load continues afterwards.",
		},
		{
			Name: "remote.list.offsets.request.timeout.ms", Type: Long, Default: "30000", Class: Works, Update: ClusterWide, check: minValidator(1),
			Doc: "How long a search for an offset waits for the bucket, if the request does not say.",
		},
		{
			Name: "remote.log.index.file.cache.total.size.bytes", Type: Long, Default: "1073741824", Class: Inert, Update: ClusterWide,
			Doc: "Size of a cache on disk that does not exist here; see moldau.remote.cache.bytes.",
		},
		{
			Name: "remote.log.manager.copier.thread.pool.size", Type: Int, Default: "10", Class: Works, Update: ClusterWide, check: minValidator(1),
			Doc: "How many segments a broker uploads at once.",
		},
		{
			Name: "remote.log.manager.copy.max.bytes.per.second", Type: Long, Default: maxLong, Class: Works, Update: ClusterWide, check: minValidator(1),
			Doc: "How many bytes of segments a broker uploads per second, on average.",
		},
		{
			Name: "remote.log.manager.copy.quota.window.num", Type: Int, Default: "11", Class: Inert,
			Doc: "Window of a quota that is a token bucket here.",
		},
		{
			Name: "remote.log.manager.copy.quota.window.size.seconds", Type: Int, Default: "1", Class: Inert,
			Doc: "Window of a quota that is a token bucket here.",
		},
		{
			Name: "remote.log.manager.expiration.thread.pool.size", Type: Int, Default: "10", Class: Works, Update: ClusterWide, check: minValidator(1),
			Doc: "How many partitions of a broker write their ledgers or delete objects at once.",
		},
		{
			Name: "remote.log.manager.fetch.max.bytes.per.second", Type: Long, Default: maxLong, Class: Works, Update: ClusterWide, check: minValidator(1),
			Doc: "How many bytes of segments a broker loads from the bucket per second.",
		},
		{
			Name: "remote.log.manager.fetch.quota.window.num", Type: Int, Default: "11", Class: Inert,
			Doc: "Window of a quota that is a token bucket here.",
		},
		{
			Name: "remote.log.manager.fetch.quota.window.size.seconds", Type: Int, Default: "1", Class: Inert,
			Doc: "Window of a quota that is a token bucket here.",
		},
		{
			Name: "remote.log.manager.follower.thread.pool.size", Type: Int, Default: "2", Class: Inert, Update: ClusterWide,
			Doc: "Size of a thread pool or queue that does not exist here.",
		},
		{
			Name: "remote.log.manager.task.interval.ms", Type: Long, Default: "30000", Class: Inert,
			Doc: "Interval of a task that does not exist here: a segment is uploaded as soon as it is closed and synced.",
		},
		{
			Name: "remote.log.manager.thread.pool.size", Type: Int, Default: "2", Class: Inert,
			Doc: "Size of a thread pool or queue that does not exist here.",
		},
		{
			Name: "remote.log.metadata.custom.metadata.max.bytes", Type: Int, Default: "128", Class: Ignored,
			Doc:     "Setting of a plugin for tiered storage.",
			Instead: noTieringPlugin,
		},
		{
			Name: metadataManagerClass, Type: String, Default: defaultMetadataManager, Class: Ignored,
			Doc:     "Setting of a plugin for tiered storage.",
			Instead: noTieringPlugin,
		},
		{
			Name: "remote.log.metadata.manager.class.path", Type: String, NoDefault: true, Class: Ignored,
			Doc:     "Setting of a plugin for tiered storage.",
			Instead: noTieringPlugin,
		},
		{
			Name: "remote.log.metadata.manager.impl.prefix", Type: String, Default: "rlmm.config.", Class: Ignored,
			Doc:     "Setting of a plugin for tiered storage.",
			Instead: noTieringPlugin,
		},
		{
			Name: "remote.log.metadata.manager.listener.name", Type: String, NoDefault: true, Class: Ignored,
			Doc:     "Setting of a plugin for tiered storage.",
			Instead: noTieringPlugin,
		},
		{
			Name: "remote.log.reader.max.pending.tasks", Type: Int, Default: "100", Class: Inert,
			Doc: "Size of a thread pool or queue that does not exist here.",
		},
		{
			Name: "remote.log.reader.threads", Type: Int, Default: "10", Class: Works, Update: ClusterWide, check: minValidator(1),
			Doc: "How many blocks a broker loads from the bucket at once.",
		},
		{
			Name: storageManagerClass, Type: String, NoDefault: true, Class: Ignored,
			Doc:     "The plugin for tiered storage. It prevents startup with remote.log.storage.system.enable=true and no bucket.",
			Instead: noTieringPlugin,
		},
		{
			Name: "remote.log.storage.manager.class.path", Type: String, NoDefault: true, Class: Ignored,
			Doc:     "Setting of a plugin for tiered storage.",
			Instead: noTieringPlugin,
		},
		{
			Name: "remote.log.storage.manager.impl.prefix", Type: String, Default: "rsm.config.", Class: Ignored,
			Doc:     "Setting of a plugin for tiered storage.",
			Instead: noTieringPlugin,
		},
		{
			Name: "remote.log.storage.system.enable", Type: Boolean, Default: "false", Class: Inert,
			Doc: "Whether tiered storage is on. Here it is on if moldau.remote.url is set; true without that URL is reported.",
		},
		{Name: "unclean.leader.election.enable", Type: Boolean, Default: "false", Class: Works, Update: ClusterWide},
	}
}

// DefaultDataDir is the data directory if no setting names one. Kafka's is below /tmp, which many systems clean.
const DefaultDataDir = "moldau-data"
