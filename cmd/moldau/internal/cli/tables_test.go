package cli

import (
	"context"
	"io"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/brokertest"
	"github.com/moldau-broker/moldau/protocol/config"
)

// The cluster has no tables, so each flush fails.
func TestNoTopicIsDeletedThatMayHaveATable(t *testing.T) {
	type described = kmsg.DescribeConfigsResponseResource
	denied := described{ErrorCode: kerr.TopicAuthorizationFailed.Code}
	withTable := described{Configs: []kmsg.DescribeConfigsResponseResourceConfig{{Name: config.Table, Value: new("raw")}}}
	for name, tc := range map[string]struct {
		answers   map[string]described
		delay     time.Duration
		isDeleted bool
	}{
		"no topic has a table":                {answers: map[string]described{"a": {}, "b": {}}, isDeleted: true},
		"the user may not read the settings":  {answers: map[string]described{"a": denied, "b": denied}, isDeleted: true},
		"the user may read those of only one": {answers: map[string]described{"a": denied, "b": withTable}},
		"the answer comes too late":           {answers: map[string]described{"a": {}, "b": withTable}, delay: 4 * time.Second},
		"the answer has an error":             {answers: map[string]described{"a": {}, "b": {ErrorCode: kerr.UnknownServerError.Code}}},
		"the answer lacks a topic":            {answers: map[string]described{"a": {}}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := brokertest.Start(t, brokertest.Topic("a", 1), brokertest.Topic("b", 1))
				hook := c.On(kmsg.DescribeConfigs).Handle(func(ctx context.Context, req *brokertest.Request) (kmsg.Response, error) {
					select {
					case <-time.After(tc.delay):
					case <-ctx.Done():
					}
					resp := req.Body.ResponseKind().(*kmsg.DescribeConfigsResponse)
					for _, asked := range req.Body.(*kmsg.DescribeConfigsRequest).Resources {
						if r, ok := tc.answers[asked.ResourceName]; ok {
							r.ResourceType, r.ResourceName = asked.ResourceType, asked.ResourceName
							resp.Resources = append(resp.Resources, r)
						}
					}
					return resp, nil
				})
				cmd := topicsDeleteCommand(&app{bootstrap: c.Addr(), timeout: 3 * time.Second, dial: c.Dial})
				cmd.SetArgs([]string{"a", "b", "--apply"})
				cmd.SetOut(io.Discard)
				cmd.SetErr(io.Discard)
				err := cmd.ExecuteContext(t.Context())
				time.Sleep(10 * time.Second)
				if (err == nil) != tc.isDeleted || slices.Contains(c.Topics(), "b") == tc.isDeleted || hook.Count() == 0 {
					t.Errorf("after %d questions the command returns %v, and the topics are %v", hook.Count(), err, c.Topics())
				}
			})
		})
	}
}
