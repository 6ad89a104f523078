package config

// The replication of a cluster with at least SafeReplicas brokers, unless the user has chosen another. The controller applies it.
const (
	SafeReplicas = 3
	SafeMinISR   = 2
)

// ReplicationFactors are the broker settings with the replication factors of new topics. The default of each is the number
// of brokers, up to SafeReplicas.
var ReplicationFactors = []string{
	"default.replication.factor", "offsets.topic.replication.factor", "transaction.state.log.replication.factor",
	"share.coordinator.state.topic.replication.factor",
}

// safeReplicasDoc ends the documentation of each setting in ReplicationFactors.
const safeReplicasDoc = " Unless it is set, it is the number of brokers, up to 3."
