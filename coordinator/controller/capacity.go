package controller

import (
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/moldau-broker/moldau/protocol/config"
)

// This file refuses partitions that a broker cannot hold. Brokers tell their limits in each heartbeat, so no record has
// them. A broker that has told none to this controller, such as one of Apache Kafka, takes any number.

// countReplicas adds n to the number of replicas of each of these brokers.
func (s *clusterState) countReplicas(brokers []int32, n int64) {
	for _, id := range brokers {
		if have, _ := s.replicaCounts.Get(id); have+n == 0 {
			s.replicaCounts.Delete(id)
		} else {
			s.replicaCounts.Set(id, have+n)
		}
	}
}

// reserveReplicas returns an error if new replicas do not fit on their brokers. Otherwise they count for the rest of
// the request. The topics of coordinators always fit, because groups and transactions cannot work without them.
// brokers has an entry for each new replica.
func (s *Shard) reserveReplicas(st *handlerContext, topic string, brokers []int32) *APIError {
	if refusal := s.checkDirectoryNames(st, topic, brokers); refusal != nil {
		return refusal
	}
	added := map[int32]int64{}
	for _, id := range brokers {
		added[id]++
	}
	for _, id := range slices.Sorted(maps.Keys(added)) {
		added[id] += st.newReplicas[id]
		ses := s.sessions[id]
		if ses == nil || ses.limit.Replicas <= 0 || config.IsCoordinatorTopic(topic) {
			continue
		}
		if have, _ := s.replicaCounts.Get(id); have+added[id] > ses.limit.Replicas {
			return newAPIError(kerr.PolicyViolation, "Broker %d would have %d replicas, but can hold only %d because of %s. "+
				"Give it fewer partitions, add brokers, or change %s on that broker.", id, have+added[id], ses.limit.Replicas, ses.limit.Cause, config.MaxReplicas)
		}
	}
	if st.newReplicas == nil {
		st.newReplicas = map[int32]int64{}
	}
	maps.Copy(st.newReplicas, added)
	return nil
}

func replicasOf(parts []*Partition) (brokers []int32) {
	for _, p := range parts {
		brokers = append(brokers, p.Replicas...)
	}
	return brokers
}
