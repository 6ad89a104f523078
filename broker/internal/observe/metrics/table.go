package metrics

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
	"sync"

	dto "github.com/prometheus/client_model/go"

	"github.com/moldau-broker/moldau/broker/internal/logdir"
	"github.com/moldau-broker/moldau/broker/internal/observe/instrument"
	"github.com/moldau-broker/moldau/broker/internal/replica"
	"github.com/moldau-broker/moldau/broker/internal/server"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/coordinator/txn"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

// metricDefinition defines one metric and its name in each naming scheme. If a name is empty, the
// endpoints that use that scheme omit the metric.
type metricDefinition struct {
	own         string // Moldau's own name, served at /metrics.
	jmx         string // Domain, type and name of Kafka's MBean, in lower case and with underscores.
	exporter    string // The name in danielqsj/kafka_exporter, or in its fork in Grafana Alloy.
	lagExporter string // The name in seglo/kafka-lag-exporter.
	// kafkaUnit is the factor that converts seconds to Kafka's unit. It applies when the metric is
	// published under its JMX or exporter name. 0 means no conversion.
	kafkaUnit float64
	help      string
	from      metricSource
}

const millis = 1000

// metricType chooses counter or gauge from the suffix of the metric's name. Kafka's "PerSec" and
// "Percent" metrics are counters, because JMX exporters publish them as running totals.
func (m *metricDefinition) metricType() dto.MetricType {
	for _, suffix := range []string{"_total", "persec", "percent"} {
		if strings.HasSuffix(m.own, suffix) || strings.HasSuffix(m.jmx, suffix) {
			return dto.MetricType_COUNTER
		}
	}
	return dto.MetricType_GAUGE
}

// table returns the definitions of all metrics. The list is built during the first scrape.
var table = sync.OnceValue(func() []*metricDefinition {
	return slices.Concat(
		topicMetrics(), partitionMetrics(), replicationMetrics(), moveMetrics(), lagMetrics(),
		groupMetrics(), transactionMetrics(), controllerMetrics(), quorumMetrics(),
		tieringMetrics(), requestMetrics(), connectionMetrics(), quotaMetrics(), processMetrics(),
	)
})

func topicMetrics() []*metricDefinition {
	const prefix = "kafka_server_brokertopicmetrics_"
	return []*metricDefinition{
		{jmx: prefix + "bytesinpersec", help: "Bytes of batches appended as the leader.", from: topicTrafficMetric(replica.BytesIn)},
		{jmx: prefix + "messagesinpersec", help: "Records appended as the leader.", from: topicTrafficMetric(replica.RecordsIn)},
		{jmx: prefix + "bytesoutpersec", help: "Bytes of batches sent to consumers.", from: topicTrafficMetric(replica.BytesOut)},
		{jmx: prefix + "totalproducerequestspersec", help: "Partitions in Produce requests.", from: topicTrafficMetric(replica.Produces)},
		{jmx: prefix + "failedproducerequestspersec", help: "Batches that the leader rejected.", from: topicTrafficMetric(replica.FailedProduces)},
		{jmx: prefix + "totalfetchrequestspersec", help: "Partitions in Fetch responses.", from: topicTrafficMetric(replica.Fetches)},
		{jmx: prefix + "failedfetchrequestspersec", help: "Reads of a partition that failed.", from: topicTrafficMetric(replica.FailedFetches)},
		{own: "moldau_replica_produced_bytes_total", help: "Bytes of batches appended as the leader.", from: brokerTrafficMetric(replica.BytesIn)},
		{own: "moldau_replica_produced_records_total", help: "Records appended as the leader.", from: brokerTrafficMetric(replica.RecordsIn)},
		{own: "moldau_replica_consumed_bytes_total", help: "Bytes of batches sent to consumers.", from: brokerTrafficMetric(replica.BytesOut)},
		{
			own: "moldau_replica_replication_in_bytes_total", jmx: prefix + "replicationbytesinpersec",
			help: "Bytes of batches copied from leaders.",
			from: brokerTrafficMetric(replica.ReplicationBytesIn),
		},
		{
			own: "moldau_replica_replication_out_bytes_total", jmx: prefix + "replicationbytesoutpersec",
			help: "Bytes of batches sent to followers.",
			from: brokerTrafficMetric(replica.ReplicationBytesOut),
		},
		{
			exporter: "kafka_topic_partitions", help: "Partitions of the topic.",
			from: conditionalMetric(shouldExportClusterMetrics, labeledBrokerMetric(emitPartitionCounts, "topic")),
		},
	}
}

func partitionMetrics() []*metricDefinition {
	const prefix = "kafka_cluster_partition_"
	return []*metricDefinition{
		{
			exporter: "kafka_topic_partition_current_offset", lagExporter: "kafka_partition_latest_offset", help: "High watermark.",
			from: perPartitionMetric(isLedByThisBroker, highWatermark),
		},
		{exporter: "kafka_topic_partition_oldest_offset", help: "Log start offset of the leader.", from: perPartitionMetric(isLedByThisBroker, logStartOffset)},
		{
			exporter: "kafka_topic_partition_leader", help: "Id of the leader, or -1.",
			from: perPartitionMetric(isPartitionExportedByThisBroker, func(p scrapedPartition) int32 { return p.Leader }),
		},
		{
			exporter: "kafka_topic_partition_leader_is_preferred", help: "1 if the preferred replica is the leader.",
			from: perPartitionMetric(isPartitionExportedByThisBroker, func(p scrapedPartition) int { return boolToInt(p.Leader == p.Replicas[0]) }),
		},
		{
			jmx: prefix + "replicascount", exporter: "kafka_topic_partition_replicas", help: "Assigned replicas.",
			from: perPartitionMetric(isPartitionExportedByThisBroker, func(p scrapedPartition) int { return len(p.Replicas) }),
		},
		{
			jmx: prefix + "insyncreplicascount", exporter: "kafka_topic_partition_in_sync_replica", help: "In-sync replicas.",
			from: perPartitionMetric(isPartitionExportedByThisBroker, func(p scrapedPartition) int { return len(p.ISR) }),
		},
		{
			jmx: prefix + "underreplicated", exporter: "kafka_topic_partition_under_replicated_partition", help: "1 if a replica is not in sync.",
			from: perPartitionMetric(isPartitionExportedByThisBroker, oneIfUnderReplicated),
		},
		{jmx: prefix + "underminisr", help: "1 if fewer replicas than min.insync.replicas are in sync.", from: perPartitionMetric(isLedByThisBroker, oneIfUnderMinISR)},
		{jmx: prefix + "atminisr", help: "1 if exactly min.insync.replicas replicas are in sync.", from: perPartitionMetric(isLedByThisBroker, oneIfAtMinISR)},
		{jmx: "kafka_log_log_size", help: "Bytes in the log of this replica.", from: perPartitionMetric(hasLocalReplica, logSizeBytes)},
		{jmx: "kafka_log_log_logstartoffset", help: "Log start offset of this replica.", from: perPartitionMetric(hasLocalReplica, logStartOffset)},
		{
			jmx: "kafka_log_log_logendoffset", help: "Log end offset of this replica.",
			from: perPartitionMetric(hasLocalReplica, func(p scrapedPartition) int64 { return p.replica.Log().EndOffset() }),
		},
	}
}

func replicationMetrics() []*metricDefinition {
	const prefix = "kafka_server_replicamanager_"
	return []*metricDefinition{
		{own: "moldau_replica_partitions", jmx: prefix + "partitioncount", help: "Replicas on this broker.", from: partitionCountMetric(hasLocalReplica)},
		{jmx: prefix + "leadercount", help: "Partitions that this broker leads.", from: partitionCountMetric(isLedByThisBroker)},
		{
			own: "moldau_replica_under_replicated_partitions", jmx: prefix + "underreplicatedpartitions",
			help: "Partitions led by this broker with a replica that is not in sync.",
			from: partitionSumMetric(isLedByThisBroker, oneIfUnderReplicated),
		},
		{
			own: "moldau_replica_under_min_isr_partitions", jmx: prefix + "underminisrpartitioncount",
			help: "Partitions led by this broker with fewer in-sync replicas than min.insync.replicas.",
			from: partitionSumMetric(isLedByThisBroker, oneIfUnderMinISR),
		},
		{
			jmx: prefix + "atminisrpartitioncount", help: "Partitions led by this broker with exactly min.insync.replicas in-sync replicas.",
			from: partitionSumMetric(isLedByThisBroker, oneIfAtMinISR),
		},
		{jmx: prefix + "offlinereplicacount", help: "Replicas whose log has failed.", from: metricFromRegistry("moldau_replica_offline")},
		{
			jmx: prefix + "isrshrinkspersec", help: "Times that a partition lost in-sync replicas.",
			from: metricFromRegistry("moldau_replica_isr_shrinks_total"),
		},
		{
			jmx: prefix + "isrexpandspersec", help: "Times that a partition gained in-sync replicas.",
			from: metricFromRegistry("moldau_replica_isr_expands_total"),
		},
		{
			own: "moldau_replica_max_follower_lag_records", help: "Largest lag, in committed records, of any follower on this broker.",
			from: unlabeledBrokerMetric(maxFollowerLag),
		},
		{
			jmx: "kafka_server_replicafetchermanager_maxlag", help: "Largest lag, in committed records, of any follower on this broker.",
			from: replicaFetcherMetric(maxFollowerLag),
		},
		{
			jmx: "kafka_server_replicafetchermanager_minfetchrate", help: "Recent fetches per second from the leader with the lowest fetch rate.",
			from: replicaFetcherMetric(func(s *scrapeState) float64 { return s.Broker.Fetchers.MinFetchRate(s.now) }),
		},
		{
			jmx: "kafka_log_logmanager_offlinelogdirectorycount", help: "Data directories that are offline; at least 1 if a log has failed.",
			from: unlabeledBrokerMetric(countOfflineDirs),
		},
		{own: "moldau_logstore_size_bytes", help: "Bytes in the logs of all replicas.", from: partitionSumMetric(hasLocalReplica, logSizeBytes)},
		{
			own: "moldau_logstore_disk_size_bytes", help: "Size of the volume of a data directory.",
			from: dirMetric(func(d *logdir.Dir) int64 { return d.Usage().TotalBytes }),
		},
		{
			own: "moldau_logstore_disk_free_bytes", help: "Usable space on the volume of a data directory.",
			from: dirMetric(func(d *logdir.Dir) int64 { return d.Usage().UsableBytes }),
		},
		{
			own: "moldau_logstore_disk_offline", help: "1 if a data directory has failed, hangs or was missing at startup.",
			from: dirMetric(func(d *logdir.Dir) int { return boolToInt(d.Err() != nil) }),
		},
		{
			own: "moldau_logstore_disk_full", help: "1 if a data directory has only its reserved space left, so that writes are rejected.",
			from: dirMetric(func(d *logdir.Dir) int { return boolToInt(d.Usage().Full) }),
		},
		{
			own: "moldau_logstore_disk_until_full_seconds", help: "Time until a data directory is full, at the rate of the last hour; absent if it does not fill.",
			from: dirMetric(func(d *logdir.Dir) float64 { return d.Usage().UntilFull.Seconds() }),
		},
		{own: "moldau_logstore_moves", help: "Replicas that are moving between data directories.", from: unlabeledBrokerMetric(countMoves)},
	}
}

func moveMetrics() []*metricDefinition {
	return []*metricDefinition{
		{
			own: "moldau_replica_reassigning_partitions", jmx: "kafka_server_replicamanager_reassigningpartitions",
			help: "Partitions led by this broker that are being reassigned.",
			from: partitionSumMetric(isLedByThisBroker, func(p scrapedPartition) int { return boolToInt(len(p.Adding)+len(p.Removing) > 0) }),
		},
		{
			own: "moldau_replica_slowed_followers", help: "Followers here that are throttled and not in sync.",
			from: partitionSumMetric(hasLocalReplica, func(p scrapedPartition) int { return boolToInt(p.replica.Throttle().IsSlowed()) }),
		},
		{
			own: "moldau_replica_throttle_bytes_per_second", help: "The replication throttle of the leaders or followers here; absent without one.",
			from: labeledBrokerMetric(emitThrottleRates, "side"),
		},
		{
			own: "moldau_replica_throttled_bytes_total", help: "Bytes that count towards a replication throttle. In-sync replicas are not slowed.",
			from: labeledBrokerMetric(emitThrottledBytes, "side", "replicas"),
		},
	}
}

func lagMetrics() []*metricDefinition {
	const prefix = "kafka_consumergroup_"
	return []*metricDefinition{
		{exporter: prefix + "current_offset", lagExporter: prefix + "group_offset", help: "Committed offset.", from: perGroupPartitionMetric(committedOffset)},
		{exporter: prefix + "lag", lagExporter: prefix + "group_lag", help: "High watermark minus committed offset.", from: perGroupPartitionMetric(lagInRecords)},
		{exporter: prefix + "uncommitted_offsets", help: "The same as kafka_consumergroup_lag, for Grafana's mixin.", from: perGroupPartitionMetric(lagInRecords)},
		{
			exporter: "kafka_consumer_lag_millis", lagExporter: prefix + "group_lag_seconds", kafkaUnit: millis,
			help: "Age of the first record that the group has not consumed.",
			from: perGroupPartitionMetric(lagInSeconds),
		},
		{exporter: prefix + "current_offset_sum", help: "Sum of the committed offsets in a topic.", from: sumByGroupAndTopicMetric(committedOffset)},
		{exporter: prefix + "lag_sum", help: "Records that the group has not consumed in a topic.", from: sumByGroupAndTopicMetric(lagInRecords)},
		{
			own: "moldau_group_lag_records", lagExporter: prefix + "group_sum_lag", help: "Records that the group has not consumed.",
			from: perGroupAggregateMetric(addFloats, lagInRecords),
		},
		{
			lagExporter: prefix + "group_max_lag", help: "Largest lag of the group in any partition, in records.",
			from: perGroupAggregateMetric(maxIgnoringNaN, lagInRecords),
		},
		{
			own: "moldau_group_lag_seconds", lagExporter: prefix + "group_max_lag_seconds",
			help: "Highest age of the first unconsumed record in any partition of the group.",
			from: perGroupAggregateMetric(maxIgnoringNaN, lagInSeconds),
		},
		{own: "moldau_group_members", exporter: prefix + "members", help: "Members of the group.", from: labeledBrokerMetric(emitGroupMemberCounts, "group")},
		{
			own: "moldau_group_ahead_offsets", help: "Committed offsets that are beyond the end of their partition.",
			from: unlabeledBrokerMetric(countOffsetsAhead),
		},
		{
			own: "moldau_group_unmeasured_offsets", help: "Committed offsets whose lag is unknown because no leader responded.",
			from: unlabeledBrokerMetric(countOffsetsWithUnknownLag),
		},
		{
			own: "moldau_group_omitted_groups", help: "Groups that have no series because there are too many.",
			from: unlabeledBrokerMetric(func(s *scrapeState) int { return s.lags().omitted }),
		},
	}
}

func groupMetrics() []*metricDefinition {
	const prefix = "kafka_coordinator_group_groupmetadatamanager_"
	return []*metricDefinition{
		{own: "moldau_group_groups", help: "Groups that this broker coordinates.", from: labeledBrokerMetric(emitGroupCountsByStateAndType, "state", "type")},
		{
			jmx: "kafka_server_group_coordinator_metrics_group_count", help: "Groups that this broker coordinates.",
			from: labeledBrokerMetric(emitGroupCountsByType, "protocol"),
		},
		{jmx: prefix + "numgroups", help: "Classic groups.", from: classicGroupCountMetric("")},
		{jmx: prefix + "numgroupsstable", help: "Stable classic groups.", from: classicGroupCountMetric("Stable")},
		{jmx: prefix + "numgroupsempty", help: "Classic groups without members.", from: classicGroupCountMetric("Empty")},
		{jmx: prefix + "numgroupspreparingrebalance", help: "Classic groups that wait for JoinGroup.", from: classicGroupCountMetric("PreparingRebalance")},
		{jmx: prefix + "numgroupscompletingrebalance", help: "Classic groups that wait for SyncGroup.", from: classicGroupCountMetric("CompletingRebalance")},
		{
			own: "moldau_coordinator_unavailable_partitions", help: "Partitions of a coordinator that did not respond to this scrape.",
			from: labeledBrokerMetric(emitUnavailableCoordinatorShards, "coordinator"),
		},
	}
}

func transactionMetrics() []*metricDefinition {
	const prefix = "kafka_server_transaction_coordinator_metrics_"
	return []*metricDefinition{
		{
			own: "moldau_txn_transactional_ids", jmx: prefix + "transactional_id_count", help: "Transactional ids that this broker coordinates.",
			from: transactionStatsMetric(addFloats, func(t txn.ShardStats) int { return t.TransactionalIDs }),
		},
		{
			own: "moldau_txn_open_transactions", help: "Open transactions.",
			from: transactionStatsMetric(addFloats, func(t txn.ShardStats) int { return t.Open }),
		},
		{
			own: "moldau_txn_oldest_open_seconds", jmx: prefix + "active_transaction_total_time_max", kafkaUnit: millis,
			help: "Age of the oldest open transaction.",
			from: transactionStatsMetric(maxIgnoringNaN, func(t txn.ShardStats) float64 { return t.OldestOpenAge.Seconds() }),
		},
		{
			jmx: prefix + "partitions_total_size", help: "Bytes in the partitions of __transaction_state that this broker leads.",
			from: partitionSumMetric(func(p scrapedPartition) bool { return isLedByThisBroker(p) && p.topic == "__transaction_state" }, logSizeBytes),
		},
		{
			jmx: prefix + "partition_load_time_avg", kafkaUnit: millis, help: "Recent mean time to load a partition.",
			from: unlabeledBrokerMetric(func(s *scrapeState) float64 { return s.Broker.TransactionLoadTime.Snapshot(s.now).MeanSeconds() }),
		},
		{
			jmx: prefix + "partition_load_time_max", kafkaUnit: millis, help: "Recent longest time to load a partition.",
			from: unlabeledBrokerMetric(func(s *scrapeState) float64 { return s.Broker.TransactionLoadTime.Snapshot(s.now).MaxSeconds() }),
		},
	}
}

func controllerMetrics() []*metricDefinition {
	const prefix = "kafka_controller_kafkacontroller_"
	return []*metricDefinition{
		{
			own: "moldau_controller_active", jmx: prefix + "activecontrollercount", help: "1 on the active controller.",
			from: unlabeledNodeMetric(func(s *scrapeState) int { return boolToInt(isActiveController(s)) }),
		},
		{
			own: "moldau_controller_unfenced_brokers", jmx: prefix + "activebrokercount", help: "Unfenced brokers.",
			from: activeControllerMetric(countBrokers(false)),
		},
		{
			own: "moldau_controller_fenced_brokers", jmx: prefix + "fencedbrokercount", help: "Fenced brokers.",
			from: activeControllerMetric(countBrokers(true)),
		},
		{exporter: "kafka_brokers", help: "Unfenced brokers.", from: conditionalMetric(shouldExportClusterMetrics, unlabeledBrokerMetric(countBrokers(false)))},
		{
			exporter: "kafka_broker_info", help: "1 for each unfenced broker.",
			from: conditionalMetric(shouldExportClusterMetrics, labeledBrokerMetric(emitBrokerAddresses, "address", "id")),
		},
		{
			own: "moldau_controller_topics", jmx: prefix + "globaltopiccount", help: "Topics in the cluster.",
			from: activeControllerMetric(func(s *scrapeState) int { return s.image.TopicCount() }),
		},
		{
			own: "moldau_controller_partitions", jmx: prefix + "globalpartitioncount", help: "Partitions in the cluster.",
			from: clusterPartitionCountMetric(func(*controller.Partition) bool { return true }),
		},
		{
			own: "moldau_controller_offline_partitions", jmx: prefix + "offlinepartitionscount", help: "Partitions without a leader.",
			from: clusterPartitionCountMetric(func(p *controller.Partition) bool { return p.Leader < 0 }),
		},
		{
			own: "moldau_controller_imbalanced_partitions", jmx: prefix + "preferredreplicaimbalancecount",
			help: "Partitions that are not led by their preferred replica.",
			from: clusterPartitionCountMetric(func(p *controller.Partition) bool { return p.Leader != p.Replicas[0] }),
		},
		{
			own: "moldau_controller_unclean_elections_total", jmx: "kafka_controller_controllerstats_uncleanleaderelectionspersec",
			help: "Elections by this controller of a leader that may lack committed records.",
			from: unlabeledNodeMetric(func(s *scrapeState) int64 { return s.Metadata.uncleanElections.Load() }),
		},
		{
			jmx: prefix + "metadataerrorcount", help: "Times that this controller dropped its state after an error.",
			from: unlabeledNodeMetric(func(s *scrapeState) float64 {
				return s.readValueFromRegistry("moldau_coordinator_partition_failures_total", "controller")
			}),
		},
		{
			jmx: prefix + "lastappliedrecordlagms", help: "Age of the newest metadata record when this node applied it.",
			from: unlabeledNodeMetric(func(s *scrapeState) int64 { return s.Metadata.applyDelayMs.Load() }),
		},
		{
			jmx: "kafka_controller_controllereventmanager_eventqueuetimems", kafkaUnit: millis,
			help: "Recent time that requests waited for the controller.",
			from: durationQuantilesMetric(func(s *scrapeState) *instrument.RollingHistogram { return &s.Metadata.QueueTime }),
		},
		{
			jmx: "kafka_controller_controllereventmanager_eventqueueprocessingtimems", kafkaUnit: millis,
			help: "Recent time that the controller worked on a request.",
			from: durationQuantilesMetric(func(s *scrapeState) *instrument.RollingHistogram { return &s.Metadata.ProcessingTime }),
		},
	}
}

func quorumMetrics() []*metricDefinition {
	const prefix = "kafka_server_raft_"
	return []*metricDefinition{
		{
			jmx: prefix + "metrics_current_state", help: "1 for the role of this node in the quorum.",
			from: labeledNodeMetric(emitQuorumRole, "current_state"),
		},
		{
			own: "moldau_quorum_leader", jmx: prefix + "metrics_current_leader", help: "Id of the quorum's leader, or -1.",
			from: unlabeledNodeMetric(func(s *scrapeState) int32 { return s.status.LeaderID }),
		},
		{
			own: "moldau_quorum_epoch", jmx: prefix + "metrics_current_epoch", help: "Epoch of the quorum.",
			from: unlabeledNodeMetric(func(s *scrapeState) int32 { return s.status.Epoch }),
		},
		{
			jmx: prefix + "metrics_current_vote", help: "Id of the node that got this node's vote, or -1.",
			from: unlabeledNodeMetric(func(s *scrapeState) int32 { return s.status.VotedFor }),
		},
		{
			own: "moldau_quorum_high_watermark", jmx: prefix + "metrics_high_watermark", help: "High watermark of the metadata log.",
			from: unlabeledNodeMetric(func(s *scrapeState) int64 { return s.status.Committed }),
		},
		{
			own: "moldau_quorum_log_corrupt", help: "1 while this node's metadata log is corrupt or has lost records.",
			from: unlabeledNodeMetric(func(s *scrapeState) int {
				if s.status.CatchingUp || s.Quorum.NeedsRepair() {
					return 1
				}
				return 0
			}),
		},
		{
			own: "moldau_quorum_log_repairs_total", help: "Repairs of this node's metadata log.",
			from: unlabeledNodeMetric(func(s *scrapeState) int64 { return s.Quorum.RaftMetrics().Repairs.Load() }),
		},
		{jmx: prefix + "metrics_log_end_offset", help: "End of the metadata log.", from: unlabeledNodeMetric(func(s *scrapeState) int64 { return s.status.End })},
		{
			jmx: prefix + "metrics_append_records_rate", help: "Recent metadata records per second appended as the leader.",
			from: unlabeledNodeMetric(func(s *scrapeState) float64 { return s.Quorum.RaftMetrics().AppendedRecords.PerSecond(s.now) }),
		},
		{
			jmx: prefix + "metrics_fetch_records_rate", help: "Recent metadata records per second copied from the leader.",
			from: unlabeledNodeMetric(func(s *scrapeState) float64 { return s.Quorum.RaftMetrics().FetchedRecords.PerSecond(s.now) }),
		},
		{
			jmx: prefix + "metrics_commit_latency_avg", kafkaUnit: millis, help: "Recent mean time to commit metadata.",
			from: unlabeledNodeMetric(func(s *scrapeState) float64 {
				return s.Quorum.RaftMetrics().CommitLatency.Snapshot(s.now).MeanSeconds()
			}),
		},
		{
			jmx: prefix + "metrics_election_latency_max", kafkaUnit: millis, help: "Recent longest election.",
			from: unlabeledNodeMetric(func(s *scrapeState) float64 {
				return s.Quorum.RaftMetrics().ElectionLatency.Snapshot(s.now).MaxSeconds()
			}),
		},
		{
			jmx: prefix + "channel_metrics_request_total", help: "Requests sent to controllers for the quorum.",
			from: unlabeledNodeMetric(func(s *scrapeState) int64 { return s.Quorum.RaftMetrics().Traffic.Requests.Load() }),
		},
		{
			jmx: prefix + "channel_metrics_outgoing_byte_total", help: "Bytes of the quorum's requests.",
			from: unlabeledNodeMetric(func(s *scrapeState) int64 { return s.Quorum.RaftMetrics().Traffic.RequestBytes.Load() }),
		},
		{
			jmx: prefix + "channel_metrics_response_total", help: "Responses to the quorum's requests.",
			from: unlabeledNodeMetric(func(s *scrapeState) int64 { return s.Quorum.RaftMetrics().Traffic.Responses.Load() }),
		},
		{
			jmx: prefix + "channel_metrics_incoming_byte_total", help: "Bytes of the responses to the quorum's requests.",
			from: unlabeledNodeMetric(func(s *scrapeState) int64 { return s.Quorum.RaftMetrics().Traffic.ResponseBytes.Load() }),
		},
	}
}

func requestMetrics() []*metricDefinition {
	const prefix = "kafka_network_requestmetrics_"
	return []*metricDefinition{
		{jmx: prefix + "requestspersec", help: "Finished requests.", from: labeledNodeMetric(emitRequestCounts, "request")},
		{
			own: "moldau_server_response_errors_total", jmx: prefix + "errorspersec", help: "Error codes in responses.",
			from: labeledNodeMetric(emitResponseErrorCounts, "error", "request"),
		},
		{
			jmx: prefix + "requestqueuetimems", kafkaUnit: millis, help: "Recent wait for earlier requests of the connection, and for memory.",
			from: requestPhaseLatencyMetric(instrument.RequestQueueTime),
		},
		{
			jmx: prefix + "localtimems", kafkaUnit: millis, help: "Recent processing time of a Produce or Fetch request.",
			from: requestPhaseLatencyMetric(instrument.LocalTime),
		},
		{
			jmx: prefix + "remotetimems", kafkaUnit: millis, help: "Recent wait of a Produce for replicas, or of a Fetch for records.",
			from: requestPhaseLatencyMetric(instrument.RemoteTime),
		},
		{
			jmx: prefix + "responsequeuetimems", kafkaUnit: millis, help: "Recent wait for earlier responses of the connection.",
			from: requestPhaseLatencyMetric(instrument.ResponseQueueTime),
		},
		{
			jmx: prefix + "responsesendtimems", kafkaUnit: millis, help: "Recent time to write a response.",
			from: requestPhaseLatencyMetric(instrument.ResponseSendTime),
		},
		{jmx: prefix + "totaltimems", kafkaUnit: millis, help: "Recent time from request to response.", from: requestPhaseLatencyMetric(instrument.TotalTime)},
		{
			jmx: "kafka_server_fetchsessioncache_numincrementalfetchsessions", help: "Fetch sessions.",
			from: unlabeledBrokerMetric(func(s *scrapeState) int { return s.Broker.FetchSessions().Sessions }),
		},
		{
			jmx: "kafka_server_fetchsessioncache_incrementalfetchsessionevictionspersec", help: "Fetch sessions that were evicted.",
			from: unlabeledBrokerMetric(func(s *scrapeState) int64 { return s.Broker.FetchSessions().Evictions }),
		},
	}
}

func connectionMetrics() []*metricDefinition {
	const prefix = "kafka_server_socket_server_metrics_"
	return []*metricDefinition{
		{jmx: prefix + "connection_count", help: "Open connections.", from: perListenerMetric(countConnections)},
		{
			jmx: prefix + "connections", help: "Open connections by client library.",
			from: labeledNodeMetric(emitClientSoftwareCounts, "client_software_name", "client_software_version", "listener"),
		},
		{
			jmx: prefix + "connection_creation_rate", help: "Recent new connections per second.",
			from: perListenerMetric(func(s *scrapeState, a *server.ListenerStats) float64 { return a.Opened.PerSecond(s.now) }),
		},
		{
			jmx: prefix + "connection_close_rate", help: "Recent closed connections per second.",
			from: perListenerMetric(func(s *scrapeState, a *server.ListenerStats) float64 { return a.Closed.PerSecond(s.now) }),
		},
		{
			own: "moldau_server_failed_authentications_total", jmx: prefix + "failed_authentication_total", help: "Failed TLS handshakes and SASL authentications.",
			from: perListenerMetric(func(_ *scrapeState, a *server.ListenerStats) int64 { return a.FailedLogins.Load() }),
		},
		{
			jmx: prefix + "failed_reauthentication_total", help: "Failed SASL re-authentications.",
			from: perListenerMetric(func(_ *scrapeState, a *server.ListenerStats) int64 { return a.FailedRelogins.Load() }),
		},
		{
			jmx: prefix + "expired_connections_killed_count", help: "Connections closed because their SASL session had ended.",
			from: perListenerMetric(func(_ *scrapeState, a *server.ListenerStats) int64 { return a.ExpiredSessions.Load() }),
		},
		{
			jmx: "kafka_network_acceptor_acceptorblockedpercent", help: "Total nanoseconds in which connection limits blocked the listener.",
			from: perListenerMetric(func(_ *scrapeState, a *server.ListenerStats) int64 { return a.BlockedNanos.Load() }),
		},
	}
}

func quotaMetrics() []*metricDefinition {
	const prefix = "kafka_server_"
	return []*metricDefinition{
		{jmx: prefix + "produce_byte_rate", help: "Usage of producer_byte_rate.", from: perQuotaEntityMetric(metadata.QuotaProducerBytes, quotaUsageRate)},
		{jmx: prefix + "fetch_byte_rate", help: "Usage of consumer_byte_rate.", from: perQuotaEntityMetric(metadata.QuotaConsumerBytes, quotaUsageRate)},
		{jmx: prefix + "request_request_time", help: "Usage of request_percentage.", from: perQuotaEntityMetric(metadata.QuotaRequestPercent, quotaUsageRate)},
		{
			jmx: prefix + "produce_throttle_time", kafkaUnit: millis, help: "Mean throttle time because of producer_byte_rate.",
			from: perQuotaEntityMetric(metadata.QuotaProducerBytes, meanThrottleSeconds),
		},
		{
			jmx: prefix + "fetch_throttle_time", kafkaUnit: millis, help: "Mean throttle time because of consumer_byte_rate.",
			from: perQuotaEntityMetric(metadata.QuotaConsumerBytes, meanThrottleSeconds),
		},
		{
			jmx: prefix + "request_throttle_time", kafkaUnit: millis, help: "Mean throttle time because of request_percentage.",
			from: perQuotaEntityMetric(metadata.QuotaRequestPercent, meanThrottleSeconds),
		},
	}
}

func processMetrics() []*metricDefinition {
	const prefix = "kafka_server_kafkaserver_"
	return []*metricDefinition{
		{
			own: "moldau_node_info", help: "1, with the ids of the cluster and the node.",
			from: labeledNodeMetric(func(s *scrapeState, emit emitFunc) { emit(1, labelValues{s.image.ClusterID, strconv.Itoa(int(s.ID))}) }, "cluster_id", "node_id"),
		},
		{
			own: "moldau_build_info", help: "Always 1. The label has the release of Moldau that this node runs.",
			from: labeledNodeMetric(func(s *scrapeState, emit emitFunc) { emit(1, labelValues{cmp.Or(s.Version, "unknown")}) }, "version"),
		},
		{
			own: "moldau_node_ready", help: "1 if /readyz reports that the node is ready.",
			from: unlabeledNodeMetric(func(s *scrapeState) int { return boolToInt(s.IsReady()) }),
		},
		{
			own:  "moldau_node_problems",
			help: "Current problems of this node, by kind: disk, full, fetch, metadata, fenced, uploads, clock or dead-letters. `moldau cluster` has the details.",
			from: labeledNodeMetric(emitTroubles, "kind"),
		},
		{
			jmx: prefix + "brokerstate", help: "3 while the broker runs, 6 while it stops.",
			from: unlabeledBrokerMetric(func(s *scrapeState) int { return s.Broker.State() }),
		},
		{
			own: "moldau_node_disk_read_bytes_total", jmx: prefix + "linux_disk_read_bytes",
			help: "Bytes that the process has read from disks (Linux).",
			from: metricFromProcFile("io", "read_bytes", 1),
		},
		{
			own: "moldau_node_disk_written_bytes_total", jmx: prefix + "linux_disk_write_bytes",
			help: "Bytes that the process has written to disks (Linux).",
			from: metricFromProcFile("io", "write_bytes", 1),
		},
		{
			own: "moldau_node_anonymous_memory_bytes", help: "Resident memory without mapped files (Linux).",
			from: metricFromProcFile("status", "RssAnon", 1024),
		},
		{jmx: "process_cpu_seconds_total", help: "CPU time of the process.", from: metricFromRegistry("process_cpu_seconds_total")},
		{jmx: "process_resident_memory_bytes", help: "Resident memory.", from: metricFromRegistry("process_resident_memory_bytes")},
		{jmx: "process_start_time_seconds", help: "Unix time at which the process started.", from: metricFromRegistry("process_start_time_seconds")},
		{jmx: "process_open_fds", help: "Open files and sockets.", from: metricFromRegistry("process_open_fds")},
		{jmx: "process_max_fds", help: "Limit of open files and sockets.", from: metricFromRegistry("process_max_fds")},
	}
}
