package faults

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/integration/cluster"
)

// moveWithThrottle takes the replicas of a node away, and gives them back under a throttle that lets almost
// nothing through. The clients must go on meanwhile. After a mishap the operator raises the rate, and the
// move must end under the throttle.
func (r *faultRun) moveWithThrottle(nodes []int) {
	id := int32(nodes[0] + 1)
	side := []string{"leader", "follower"}[r.random.IntN(2)]
	before := r.removeReplicasOf(id)
	r.logf("  the %s throttle is 1 byte/s", side)
	r.setThrottle(side, before, new("1"), new("*"))
	cluster.Retry(r.t, "the reassignment", func(ctx context.Context) error { return r.Reassign(ctx, 1, before) })
	r.load.AwaitProgress()
	<-time.After(*cluster.SessionTimeout)
	now := r.Partitions(r.t)
	if !slices.ContainsFunc(before, func(p cluster.PartitionState) bool { return !slices.Contains(p.In(now).ISR, id) }) {
		r.t.Fatalf("node %d has copied all its replicas in spite of the throttle", id)
	}
	r.injectMishap(nodes[0])
	r.setThrottle(side, before, new("2000000"), new("*"))
	r.MoveLeaders(r.t, before)
	r.setThrottle(side, before, nil, nil)
}

// setThrottle sets the rate of all brokers and the throttled replicas of the partitions' topics. Nil deletes a setting.
func (r *faultRun) setThrottle(side string, partitions []cluster.PartitionState, rate, replicas *string) {
	req := kmsg.NewPtrIncrementalAlterConfigsRequest()
	add := func(kind kmsg.ConfigResourceType, resource, name string, value *string) {
		change := kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: side + ".replication.throttled." + name, Value: value}
		if value == nil {
			change.Op = kmsg.IncrementalAlterConfigOpDelete
		}
		req.Resources = append(req.Resources, kmsg.IncrementalAlterConfigsRequestResource{
			ResourceType: kind, ResourceName: resource, Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{change},
		})
	}
	add(kmsg.ConfigResourceTypeBroker, "", "rate", rate)
	for n, p := range partitions {
		if n == 0 || partitions[n-1].Topic != p.Topic {
			add(kmsg.ConfigResourceTypeTopic, p.Topic, "replicas", replicas)
		}
	}
	cluster.Retry(r.t, "the change of the throttle", func(ctx context.Context) error {
		resp, err := req.RequestWith(ctx, r.Client.Broker(1))
		if err != nil {
			return err
		}
		for _, each := range resp.Resources {
			if err := kerr.ErrorForCode(each.ErrorCode); err != nil {
				return fmt.Errorf("%q: %w", each.ResourceName, err)
			}
		}
		return nil
	})
}
