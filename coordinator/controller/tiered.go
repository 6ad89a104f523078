package controller

import (
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/moldau-broker/moldau/protocol/config"
)

// A broker stops if it gets a tiered topic while the cluster has config.ApacheTieringTopic, because that topic's older
// records may be in a plugin's objects. Only a topic whose uploads are paused can be imported whole. The checks in this file keep a request from causing that.

// checkTieringAllowed refuses to switch tiered storage on where no broker could serve it.
func (s *Shard) checkTieringAllowed(r ConfigResource, before, after map[string]string) *APIError {
	if r.Kind != KindTopic || !config.IsTiered(after) {
		return nil
	}
	switch _, byApache := s.topics.Get(config.ApacheTieringTopic); {
	case byApache && config.IsTiered(before) && config.IsCopyDisabled(before) && !config.IsCopyDisabled(after):
		return newAPIError(kerr.InvalidConfig, "The uploads must stay paused while the cluster has the topic %s of Apache Kafka's tiered storage. "+
			"Run `moldau remote import --finish` when no node runs Apache Kafka any more.", config.ApacheTieringTopic)
	case config.IsTiered(before):
	case byApache || r.Name == config.ApacheTieringTopic:
		return newAPIError(kerr.InvalidConfig, "The cluster has the topic %s of Apache Kafka's tiered storage. Delete it when no node runs "+
			"Apache Kafka any more, and then switch tiered storage on.", config.ApacheTieringTopic)
	case config.IsCoordinatorTopic(r.Name):
		return newAPIError(kerr.InvalidConfig, "The topic %s cannot be tiered, because its coordinator must load it from the disk.", r.Name)
	}
	return nil
}

// checkNotApacheTiering refuses to create config.ApacheTieringTopic beside tiered topics.
func (s *Shard) checkNotApacheTiering(name string) (refusal *APIError) {
	if name != config.ApacheTieringTopic {
		return nil
	}
	s.configs.Scan(func(key string, set map[string]string) bool {
		if ConfigResourceType(key[0]) == KindTopic && config.IsTiered(set) {
			refusal = newAPIError(kerr.InvalidTopicException, "The name %s is reserved, because Moldau has tiered the topic %s.", name, key[1:])
		}
		return refusal == nil
	})
	return refusal
}
