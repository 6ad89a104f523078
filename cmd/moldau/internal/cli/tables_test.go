package cli

import (
	"context"
	"io"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/brokertest"
	"github.com/moldau-broker/moldau/internal/checkedread/position"
	"github.com/moldau-broker/moldau/internal/tagged/tablestate"
	"github.com/moldau-broker/moldau/plugin/tables/plan"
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

// The broker always answers with the same stopped table.
func TestTableCommandsClaimNoFalseSuccess(t *testing.T) {
	stoppedAt := func(fork position.End) tablestate.Table {
		h := plan.Head{Format: 1, ID: strings.Repeat("0", 36), Name: "a", Topic: "a", Ends: map[int32]position.End{}, Diverged: map[int32]position.End{0: fork}}
		return tablestate.Table{ID: h.ID, Topic: "a", Cause: "diverged", Head: h.Encode()}
	}
	for _, tc := range []struct {
		line, want string
		table      tablestate.Table
		isSent     bool
	}{
		{"resume a --apply", "still stopped", stoppedAt(position.End{Offset: 3}), true},
		{"resume a --apply", "add --from-start", stoppedAt(position.End{Denied: new(position.End)}), false},
		{"resume a --apply --from-start", "still stopped", stoppedAt(position.End{Denied: new(position.End)}), true},
		{"drop a --apply", "--unset moldau.table", tablestate.Table{Topic: "a", Mode: "raw"}, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			c := brokertest.Start(t, brokertest.Topic("a", 1))
			var isSent atomic.Bool
			c.On(kmsg.DescribeCluster).Handle(func(_ context.Context, req *brokertest.Request) (kmsg.Response, error) {
				if q, _ := tablestate.RequestField.Get(&req.Body.(*kmsg.DescribeClusterRequest).UnknownTags); q.TableID != "" {
					isSent.Store(true)
				}
				resp := req.Body.ResponseKind().(*kmsg.DescribeClusterResponse)
				tablestate.ReplyField.Put(&resp.UnknownTags, tablestate.Reply{Tables: []tablestate.Table{tc.table}})
				return resp, nil
			})
			cmd := tablesCommand(&app{bootstrap: c.Addr(), timeout: 3 * time.Second, dial: c.Dial})
			cmd.SetArgs(strings.Fields(tc.line))
			cmd.SetOut(io.Discard)
			cmd.SetErr(io.Discard)
			if err := cmd.ExecuteContext(t.Context()); err == nil || !strings.Contains(err.Error(), tc.want) || isSent.Load() != tc.isSent {
				t.Errorf("%s returns %v; it has sent the change: %t", tc.line, err, isSent.Load())
			}
		})
	}
}
