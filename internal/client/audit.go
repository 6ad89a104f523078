package client

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/tagged/auditlog"
)

// ReadAuditLog returns the newest entries that match a query, from all brokers and voters that answer. It fails if no
// node's log can be read.
func (cl *Client) ReadAuditLog(ctx context.Context, q auditlog.Query) (merged auditlog.Reply, _ error) {
	if q.Principal = strings.TrimSpace(q.Principal); q.Principal != "" && !strings.Contains(q.Principal, ":") {
		q.Principal = "User:" + q.Principal
	}
	m, err := sendToAnyBroker[*kmsg.MetadataResponse](ctx, cl, &kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{}})
	if err != nil {
		return merged, err
	}
	var brokers []int32
	for _, b := range m.Brokers {
		brokers = append(brokers, b.NodeID)
	}
	replies, failures := AskBrokers(brokers, func(id int32) (*auditlog.Reply, error) { return cl.askAuditLog(ctx, id, q) })
	maps.DeleteFunc(replies, func(_ int32, r *auditlog.Reply) bool { return r == nil })
	answered := slices.Sorted(maps.Keys(replies))
	switch {
	case len(answered) == 0 && len(failures) > 0:
		return merged, failures[slices.Min(slices.Collect(maps.Keys(failures)))]
	case len(answered) == 0:
		return merged, errors.New("this cluster has no audit log; Apache Kafka and Moldau up to 0.3 keep none")
	}
	for _, reply := range replies {
		merged.Merge(*reply, q)
	}
	for id, err := range failures {
		merged.MarkUnread(id, err.Error())
	}
	q.WithVoters, q.Skip = true, brokers
	reply, err := cl.askAuditLog(ctx, answered[0], q)
	if err != nil {
		return merged, err
	}
	if reply != nil {
		merged.Merge(*reply, q)
	}
	if isRead := func(id int32) bool { return merged.Unread[id] == "" }; len(merged.Entries) == 0 && !slices.ContainsFunc(answered, isRead) {
		return merged, fmt.Errorf("the audit log of node %d cannot be read: %s", answered[0], merged.Unread[answered[0]])
	}
	return merged, nil
}

// askAuditLog returns nil for a broker that has no audit log.
func (cl *Client) askAuditLog(ctx context.Context, broker int32, q auditlog.Query) (*auditlog.Reply, error) {
	req := kmsg.NewPtrDescribeClusterRequest()
	auditlog.Ask.Put(&req.UnknownTags, q)
	resp, err := SendToBroker[*kmsg.DescribeClusterResponse](ctx, cl, broker, req)
	if IsUnsupportedAPIError(err) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	switch reply, ok := auditlog.Answer.Get(&resp.UnknownTags); {
	case !ok:
		return nil, nil
	case reply.IsDenied:
		return nil, &BrokerError{kerr.ClusterAuthorizationFailed, "reading the audit log requires the permission Alter on the cluster"}
	default:
		return &reply, nil
	}
}

// AuditWarnings returns a sentence for each node whose audit log could not be read.
func AuditWarnings(r auditlog.Reply) (warnings []string) {
	for _, id := range slices.Sorted(maps.Keys(r.Unread)) {
		warnings = append(warnings, fmt.Sprintf("entries may be missing, because the audit log of node %d could not be read: %s", id, r.Unread[id]))
	}
	return warnings
}
