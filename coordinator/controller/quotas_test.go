package controller

import (
	"fmt"
	"math"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/protocol/config"
)

// quotaChange returns a request entry that sets one quota. entity has the form "user=a,client-id",
// where a type without a name means the default entity of that type.
func quotaChange(entity, key string, value float64) kmsg.AlterClientQuotasRequestEntry {
	e := kmsg.AlterClientQuotasRequestEntry{Ops: []kmsg.AlterClientQuotasRequestEntryOp{{Key: key, Value: value}}}
	for _, part := range config.SplitList(entity) {
		kind, name, named := strings.Cut(part, "=")
		e.Entity = append(e.Entity, kmsg.AlterClientQuotasRequestEntryEntity{Type: kind})
		if named {
			e.Entity[len(e.Entity)-1].Name = &name
		}
	}
	return e
}

func TestAlterClientQuotas(t *testing.T) {
	const produce, connect = "producer_byte_rate", "connection_creation_rate"
	followedBy := func(key string) kmsg.AlterClientQuotasRequestEntry {
		e := quotaChange("user", produce, 1)
		e.Ops = append(e.Ops, kmsg.AlterClientQuotasRequestEntryOp{Key: key, Value: 2})
		return e
	}
	removal := func(entity string) kmsg.AlterClientQuotasRequestEntry {
		e := quotaChange(entity, produce, 5)
		e.Ops[0].Remove = true
		return e
	}
	invalid := kerr.InvalidRequest.Code
	for name, tc := range map[string]struct {
		change   kmsg.AlterClientQuotasRequestEntry
		code     int16
		records  int64
		entities int
	}{
		"the same value in another order": {quotaChange("client-id,user=a", produce, 5), 0, 0, 1},
		"a new value":                     {quotaChange("client-id,user=a", produce, 6), 0, 1, 1},
		"a removal":                       {removal("user=a,client-id"), 0, 1, 0},
		"a removal of a missing quota":    {removal("user=a"), 0, 0, 1},
		"two quotas of one entity":        {followedBy("consumer_byte_rate"), 0, 2, 2},
		"a fraction of a percent":         {quotaChange("user=a", "request_percentage", 0.5), 0, 1, 2},
		"the highest connection rate":     {quotaChange("ip=::1", connect, math.MaxInt32), 0, 1, 2},
		"a higher connection rate":        {quotaChange("ip", connect, math.MaxInt32+1), invalid, 0, 1},
		"a fraction of a byte":            {quotaChange("user", produce, 1.5), invalid, 0, 1},
		"zero":                            {quotaChange("user", produce, 0), invalid, 0, 1},
		"not a number":                    {quotaChange("user", "request_percentage", math.NaN()), invalid, 0, 1},
		"an unknown second quota":         {followedBy("other"), invalid, 0, 1},
		"the same quota twice":            {followedBy(produce), invalid, 0, 1},
		"bytes of an address":             {quotaChange("ip", produce, 1), invalid, 0, 1},
		"connections of a user":           {quotaChange("user", connect, 1), invalid, 0, 1},
		"an address with a user":          {quotaChange("user,ip", produce, 1), invalid, 0, 1},
		"a host name":                     {quotaChange("ip=localhost", connect, 1), invalid, 0, 1},
		"no entity":                       {quotaChange("", produce, 1), invalid, 0, 1},
		"an empty name":                   {quotaChange("user=", produce, 1), invalid, 0, 1},
		"an unknown entity type":          {quotaChange("group=g", produce, 1), invalid, 0, 1},
	} {
		c := newCluster(t, 0)
		alter := func(e kmsg.AlterClientQuotasRequestEntry, validateOnly bool) (code int16, records int64) {
			end, req := c.Log.LogEndOffset(), &kmsg.AlterClientQuotasRequest{Entries: []kmsg.AlterClientQuotasRequestEntry{e}, ValidateOnly: validateOnly}
			return mustSend[*kmsg.AlterClientQuotasResponse](c, req).Entries[0].ErrorCode, c.Log.LogEndOffset() - end
		}
		alter(quotaChange("user=a,client-id", produce, 5), false)
		if code, records := alter(tc.change, true); code != tc.code || records != 0 {
			t.Errorf("%s, only validated: code %d and %d records, want %d and none", name, code, records, tc.code)
		}
		code, records := alter(tc.change, false)
		if n := len(c.image().QuotasByEntity()); code != tc.code || records != tc.records || n != tc.entities {
			t.Errorf("%s: code %d, %d records, %d entities; want %d, %d, %d", name, code, records, n, tc.code, tc.records, tc.entities)
		}
	}
}

func TestMutationQuota(t *testing.T) {
	for name, tc := range map[string]struct {
		body kmsg.Request
		want int // The topic that fails for another reason is not charged.
	}{
		"CreateTopics":     {createTopicsRequest(newTopic("t", 9, 1), newTopic("u", 2, 1)), 2},
		"DeleteTopics":     {&kmsg.DeleteTopicsRequest{Version: 5, TopicNames: []string{"none", "t"}}, 3},
		"CreatePartitions": {&kmsg.CreatePartitionsRequest{Version: 3, Topics: []kmsg.CreatePartitionsRequestTopic{{Topic: "none", Count: 9}, {Topic: "t", Count: 7}}}, 4},
	} {
		c := newCluster(t, 1)
		c.createTopics(newTopic("t", 3, 1))
		for _, allowed := range []bool{false, true} {
			end, charged := c.Log.LogEndOffset(), 0
			resp := mustSendClientRequest[kmsg.Response](c, ClientRequest{Body: tc.body, AllowMutations: func(n int) bool {
				charged += n
				return allowed
			}})
			throttled := strings.Contains(fmt.Sprintf("%+v", resp), fmt.Sprintf("ErrorCode:%d ", kerr.ThrottlingQuotaExceeded.Code))
			if charged != tc.want || throttled == allowed || (c.Log.LogEndOffset() > end) != allowed {
				t.Errorf("%s, allowed %v: charged %d, want %d; %d records; %+v", name, allowed, charged, tc.want, c.Log.LogEndOffset()-end, resp)
			}
		}
	}
}
