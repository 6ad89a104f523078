package group

import (
	"fmt"
	"strconv"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/testkit/slow"
)

func TestMemoryOfAGroupIsBounded(t *testing.T) {
	slow.Test(t)
	join := func(version int16, size int) func(int) kmsg.Request {
		return func(int) kmsg.Request {
			return &kmsg.JoinGroupRequest{
				Version: version, Group: "g", SessionTimeoutMillis: 30_000, RebalanceTimeoutMillis: 30_000, ProtocolType: "a",
				Protocols: []kmsg.JoinGroupRequestProtocol{{Name: "a", Metadata: make([]byte, size)}},
			}
		}
	}
	var topics []string
	for i := range 25 {
		topics = append(topics, fmt.Sprint(i, strings.Repeat("t", 30_000)))
	}
	for name, tc := range map[string]struct {
		request func(int) kmsg.Request
		fit     int
	}{
		"large classic members":    {join(3, 1<<20), 63},
		"ids that no member takes": {join(4, 0), maxMembers},
		"large subscriptions": {func(i int) kmsg.Request {
			return &kmsg.ConsumerGroupHeartbeatRequest{
				Version: 1, Group: "g", MemberID: strconv.Itoa(i), RebalanceTimeoutMillis: 30_000,
				SubscribedTopicNames: topics, Topics: []kmsg.ConsumerGroupHeartbeatRequestTopic{},
			}
		}, 89},
	} {
		cfg := DefaultConfig()
		b := newTestShard(t, &cfg)
		for i := range tc.fit + 1 {
			var code int16
			switch reply, _ := b.SubmitAndGetReply(ClientRequest{Body: tc.request(i)}); resp := reply.Body.(type) {
			case *kmsg.JoinGroupResponse:
				code = resp.ErrorCode
			case *kmsg.ConsumerGroupHeartbeatResponse:
				code = resp.ErrorCode
			}
			if full := code == kerr.GroupMaxSizeReached.Code; full != (i == tc.fit) {
				t.Fatalf("%s: member %d gets the code %d, but %d members fit", name, i+1, code, tc.fit)
			}
		}
	}
}
