package group

import (
	"strings"

	"github.com/moldau-broker/moldau/internal/tagged/activity"
)

// The reasons for a rebalance that several kinds of groups have.
const (
	ReasonJoined       = "a new member joined"
	ReasonLeft         = "a member left"
	ReasonExpired      = "a member's session expired"
	ReasonNotRevoked   = "a member did not give up its partitions within its rebalance timeout"
	ReasonSubscription = "a member changed its subscription"
	ReasonTopics       = "the subscribed topics or their partitions changed"
	reasonLate         = "a member did not join or sync within its rebalance timeout"
)

// Cause says why a group rebalances. A rebalance of a classic group has several causes if members join or leave
// while it runs.
type Cause struct {
	Group  string
	Kind   activity.Kind
	Reason string
	// These fields are empty if no member is the cause. ClientHost is as in ClientRequest.
	Member, ClientID, ClientHost string
}

// reportRebalance sends the cause to the broker, which gets it once the records of the current input are committed.
func (s *Shard) reportRebalance(c Cause) {
	if s.cfg.ReportsRebalances {
		s.eff.Sends = append(s.eff.Sends, activity.Event{
			Kind: c.Kind, Group: c.Group, Reason: c.Reason, Member: c.Member, ClientID: c.ClientID, Host: strings.TrimPrefix(c.ClientHost, "/"),
		})
	}
}

// ReportRebalance tells the broker why a group of the plugin rebalances.
func (c PluginContext) ReportRebalance(cause Cause) { c.s.reportRebalance(cause) }

// rebalanceAfterChange is startRebalanceOrCompleteJoin for a change that neither adds nor removes a member. It reports
// the change only if it starts a rebalance, because every member joins again during one. m may be nil.
func (s *Shard) rebalanceAfterChange(g *group, m *classicGroupMember, reason string) {
	if g.canStartRebalance() {
		s.reportRebalance(m.asCause(g.id, activity.GroupChanged, reason))
	}
	s.startRebalanceOrCompleteJoin(g, reason)
}

// asCause describes the member as the cause of a rebalance. If m is nil, the cause has no member.
func (m *classicGroupMember) asCause(group string, kind activity.Kind, reason string) Cause {
	if m == nil {
		return Cause{Group: group, Kind: kind, Reason: reason}
	}
	return Cause{Group: group, Kind: kind, Reason: reason, Member: m.id, ClientID: m.clientID, ClientHost: m.clientHost}
}

// asCause describes the member as the cause of a rebalance.
func (m *consumerMember) asCause(group string, kind activity.Kind, reason string) Cause {
	return Cause{Group: group, Kind: kind, Reason: reason, Member: m.id, ClientID: m.clientID, ClientHost: m.clientHost}
}
