package group

import (
	"fmt"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/internal/tagged/activity"
	"github.com/moldau-broker/moldau/internal/testkit/coordtest"
)

func TestCausesOfRebalances(t *testing.T) {
	join := func(reason string) *kmsg.JoinGroupRequest {
		return &kmsg.JoinGroupRequest{
			Version: 8, Group: "g", InstanceID: new(reason), SessionTimeoutMillis: 10_000, RebalanceTimeoutMillis: 60_000, Reason: &reason,
			ProtocolType: "other", Protocols: []kmsg.JoinGroupRequestProtocol{{Name: "range"}},
		}
	}
	beat := func(member string, epoch int32, topics ...string) *kmsg.ConsumerGroupHeartbeatRequest {
		return &kmsg.ConsumerGroupHeartbeatRequest{
			Version: 1, Group: "g", MemberID: member, MemberEpoch: epoch, RebalanceTimeoutMillis: 60_000,
			SubscribedTopicNames: topics, Topics: []kmsg.ConsumerGroupHeartbeatRequestTopic{},
		}
	}
	type step struct {
		client string
		req    kmsg.Request
	}
	for name, tc := range map[string]struct {
		steps []step
		want  []string
	}{
		"classic": {
			[]step{{"a", join("first")}, {"b", join("second")}, {"admin", &kmsg.LeaveGroupRequest{
				Version: 5, Group: "g", Members: []kmsg.LeaveGroupRequestMember{{InstanceID: new("second"), Reason: new("too slow")}},
			}}},
			[]string{
				"member-joined a: a new member joined; client: first", "member-joined b: a new member joined; client: second",
				"member-removed b: a member left; client: too slow", "member-removed a: a member's session expired",
			},
		},
		"consumer": {
			[]step{{"a", beat("m1", 0, "x")}, {"a", beat("m1", 0, "x")}, {"a", beat("m1", 0, "y")}, {"b", beat("m2", 0, "y")}, {"b", beat("m2", -1)}},
			[]string{
				"member-joined a: a new member joined", "group-changed a: a member changed its subscription", "member-joined b: a new member joined",
				"member-removed b: a member left", "member-removed a: a member's session expired",
			},
		},
	} {
		t.Run(name, func(t *testing.T) {
			cfg := DefaultConfig()
			cfg.ReportsRebalances = true
			m := coordtest.NewShardSimulator(func() coordinator.Shard { return New(cfg) }, 1)
			var got []string
			m.OnEvent = func(event coordtest.SimulationEvent) {
				if e, ok := event.Send.(activity.Event); ok {
					if got = append(got, fmt.Sprintf("%s %s: %s", e.Kind, e.ClientID, e.Reason)); e.Group != "g" || e.Member == "" || e.Host != "10.0.0.1" {
						t.Errorf("the event is incomplete: %+v", e)
					}
				}
			}
			for _, s := range tc.steps {
				m.SubmitInput(ClientRequest{ClientID: s.client, ClientHost: "/10.0.0.1", Body: s.req})
			}
			m.AdvanceClock(2 * time.Minute)
			if diff := cmp.Diff(tc.want, got); diff != "" {
				t.Errorf("causes (-want +got):\n%s", diff)
			}
		})
	}
}
