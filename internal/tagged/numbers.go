package tagged

// The numbers of all our tagged fields. They are far above Kafka's own, which begin at 0. Two fields may have the same
// number only if no message has both. A number never changes, because nodes of different releases talk to each other.
const (
	PeerCluster       = 0x4d43 // ApiVersions; a node tells the id of its cluster when it connects to another.
	Backup            = 0x4d42 // DescribeCluster and WriteTxnMarkers; package backupstate.
	NodeState         = 0x4d48 // DescribeCluster; package nodestate.
	NodeVersions      = 0x4d56 // DescribeCluster; package nodestate.
	Traffic           = 0x4d54 // DescribeCluster; package traffic.
	Tables            = 0x4d49 // DescribeCluster; package tablestate.
	Activity          = 0x4d41 // DescribeCluster; package activity.
	MirrorReport      = 0x4d52 // DescribeCluster; package mirrorstate.
	MirrorCommand     = 0x4d4d // DescribeCluster; package mirrorstate.
	MirrorOrigin      = 0x4d4f // The messages of MirrorCondition, OffsetFetch, DescribeCluster and the record of an offset; the same packages.
	MirrorCondition   = 0x4d4d // IncrementalAlterConfigs, CreatePartitions, CreateTopics, OffsetCommit and AlterShareGroupOffsets; packages mirrorstate and offsetcopy.
	AuditQuery        = 0x4d4c // DescribeCluster; package auditlog.
	AuditCopy         = 0x4d4b // DescribeCluster; package auditlog.
	AuditRecorded     = 0x4d41 // Envelope; package auditlog.
	NodeDirectory     = 10_000 // DescribeCluster; a node tells the id of its directory while a cluster forms.
	HasMetadataLog    = 10_001 // DescribeCluster; a node tells that its metadata log is not empty.
	DirState          = 0x4d44 // DescribeLogDirs; package dirstate.
	Scrub             = 0x4d53 // DescribeLogDirs; package scrubstate.
	Quarantine        = 0x4d41 // DescribeLogDirs; package quarantinestate.
	LogReport         = 0x4d4c // AssignReplicasToDirs, ListPartitionReassignments and ElectLeaders; package logreport.
	DefaultReplicas   = 0x4d44 // A topic in CreateTopics; without a value. The controller chooses the replication factor, as if none were set.
	Capacity          = 0x4d43 // BrokerHeartbeat; package capacity.
	Clocks            = 0x4d54 // BrokerHeartbeat; package clocks.
	StopPermit        = 0x4d50 // AlterPartitionReassignments and ListPartitionReassignments; package stoppermit.
	NodeUsers         = 0x4d55 // DescribeUserScramCredentials and AlterUserScramCredentials; package nodeusers.
	UserEdits         = 0x4d45 // AlterUserScramCredentials; package nodeusers.
	Login             = 0x4d4c // Envelope; package login.
	HiddenTopics      = 0x4d48 // Metadata; package hiddentopics.
	RecordTimestamps  = 0x4d4c // ListOffsets; brokers measure the lag of groups in seconds.
	WantLosses        = 0x4d43 // Fetch; without a value. It asks for Losses and Compacted.
	NoColdWait        = 0x4d57 // Fetch; without a value. The broker begins to load tiered records, but waits no longer than the request says.
	Losses            = 0x4d4c // A partition in the response to WantLosses; pairs of int64. Offsets without a batch in these ranges are lost.
	Compacted         = 0x4d4b // As Losses. The cleaner of this replica has compacted these ranges.
	LeaderEpochs      = 0x4d45 // A partition in the Fetch response to a follower; pairs of a leader epoch (int32) and its first offset (int64).
	CompactionHorizon = 0x4d48 // As LeaderEpochs; the three fields of compact.Horizon (int64).
	WriteAge          = 0x4d57 // As LeaderEpochs; how many milliseconds ago the leader wrote the records, at least (int64).
	EarlierHistory    = 0x4d4f // Fetch of the metadata log; package quorum. The sender names its oldest committed batch.
	RepairSource      = 0x4d5a // A partition in the Fetch response to a repair; the four offsets of repair.SourceState (int64).
	LossReport        = 0x4d47 // AssignReplicasToDirs; package logreport.
	RestartRequest    = 0x4d52 // AssignReplicasToDirs; package logreport.
	CleanEpochs       = 0x4d43 // PartitionRecord of the metadata log.
	Lossless          = 0x4d4c // PartitionRecord and PartitionChangeRecord of the metadata log.
	LossEpoch         = 0x4d45 // A partition of AlterPartition, and the same two records; package logreport.
	Truncations       = 0x4d58 // As LossEpoch, and a partition in the response to a Fetch that has this tag without a value; metadata.Truncations.
	MarkerAttempt     = 0x4d41 // A topic of a marker in WriteTxnMarkers; package marker.
	ShareInitOffset   = 0x4d49 // A partition of ReadShareGroupState and WriteShareGroupState, and the snapshot of its state.
	UsedStore         = 0x4d55 // DescribeCluster; a broker asks whether another one already uses its object store.
	TxnInquiry        = 0x4d54 // ListTransactions; a leader asks the coordinators about open transactions.
)
