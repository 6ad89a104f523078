package config

// The internal topics in which the group, transaction and share coordinators keep their state.
const (
	OffsetsTopic      = "__consumer_offsets"
	TransactionsTopic = "__transaction_state"
	ShareStateTopic   = "__share_group_state"
)

// IsCoordinatorTopic reports whether a coordinator keeps its state in the topic. Clients may read such a topic, but
// only Kafka's admin client may produce to it.
func IsCoordinatorTopic(topic string) bool {
	return topic == OffsetsTopic || topic == TransactionsTopic || topic == ShareStateTopic
}
