package api

import (
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// TestOnlyBrokersGetRecordTimes checks the tagged field that package lag adds to ListOffsets. Only a
// well-formed query with the CLUSTER_ACTION permission may get record timestamps.
func TestOnlyBrokersGetRecordTimes(t *testing.T) {
	const tag, queryBytes = 0x4d4c, 28
	for name, tc := range map[string]struct {
		right               string
		fieldBytes          int
		wantOffset, wantTag bool
	}{
		"a broker":          {"CLUSTER_ACTION", queryBytes, true, true},
		"a consumer":        {"DESCRIBE", queryBytes, true, false},
		"a stranger":        {"nothing", queryBytes, false, false},
		"a malformed field": {"CLUSTER_ACTION", queryBytes + 1, false, false},
		"too many queries":  {"CLUSTER_ACTION", queryBytes * 2001, false, false},
	} {
		t.Run(name, func(t *testing.T) {
			a := &recordingAuthorizer{grants: func(right string) bool { return strings.HasPrefix(right, tc.right) }, asked: map[string]bool{}}
			env := newStubbedEnv(t)
			env.Authorizer = authorizeFunc(a.authorize)
			req := &kmsg.ListOffsetsRequest{Version: 6, ReplicaID: -1, Topics: []kmsg.ListOffsetsRequestTopic{{
				Topic: "t", Partitions: []kmsg.ListOffsetsRequestTopicPartition{{CurrentLeaderEpoch: -1, Timestamp: -1}},
			}}}
			req.UnknownTags.Set(tag, make([]byte, tc.fieldBytes))
			resp := serveAndDecode(t, env, rawRequestOf(req)).(*kmsg.ListOffsetsResponse)
			if (resp.Topics[0].Partitions[0].ErrorCode == 0) != tc.wantOffset || (resp.UnknownTags.Len() > 0) != tc.wantTag {
				t.Errorf("got %+v, want an offset: %v, and timestamps: %v", resp, tc.wantOffset, tc.wantTag)
			}
		})
	}
}
