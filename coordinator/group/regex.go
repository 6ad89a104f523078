package group

import (
	"errors"
	"regexp"
	"regexp/syntax"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/protocol/pattern"
)

// regexPause is the minimum time between two lookups of the topics that match a group's
// subscription regexes.
const regexPause = 10 * time.Second

// ResolveRegexRequest asks the broker for the topics that match a group's regular expressions. The shard
// sends it through coordinator.Effects.Sends, because matching all topics itself would block
// the shard for too long. The broker passes the result to the same shard as a ResolveRegexResult input.
// If no result arrives, the shard asks again.
type ResolveRegexRequest struct {
	Group string
	// Regexes lists the subscription regexes of all group members, sorted.
	Regexes []string
	// Cluster is the metadata snapshot whose topics are searched.
	Cluster ClusterMetadata
	// Visible reports whether the member that caused the lookup may see a topic. Nil
	// allows all topics.
	Visible func(topic string) bool
}

// ResolveRegexResult carries the result of a ResolveRegexRequest back to the shard. The shard
// acknowledges it with a nil reply.
type ResolveRegexResult struct {
	Group string
	// Version is the version of the ClusterMetadata that was searched.
	Version int64
	// Topics holds the sorted names of the topics that match each pattern.
	Topics map[string][]string
}

// MatchTopics matches the regular expressions against the cluster's topic names and returns the
// result.
func (r ResolveRegexRequest) MatchTopics() ResolveRegexResult {
	out := ResolveRegexResult{Group: r.Group, Version: r.Cluster.Version(), Topics: make(map[string][]string, len(r.Regexes))}
	compiled := make(map[string]*regexp.Regexp, len(r.Regexes))
	for _, expr := range r.Regexes {
		out.Topics[expr] = nil
		if re, err := pattern.Compile(expr); err == nil { // Another release may have accepted an invalid pattern.
			compiled[expr] = re
		}
	}
	for name := range r.Cluster.TopicNames() {
		visible := r.Visible == nil
		for expr, re := range compiled {
			if !re.MatchString(name) {
				continue
			}
			if !visible && !r.Visible(name) {
				break
			}
			visible = true
			out.Topics[expr] = append(out.Topics[expr], name)
		}
	}
	for _, list := range out.Topics {
		slices.Sort(list)
	}
	return out
}

// validateRegex returns an error if a pattern is invalid.
func validateRegex(expr string) *apiError {
	_, err := pattern.Compile(expr)
	if err == nil {
		return nil
	}
	why := err.Error()
	if bad, ok := errors.AsType[*syntax.Error](err); ok {
		why = bad.Code.String()
	}
	return newAPIError(kerr.InvalidRegularExpression, "SubscribedTopicRegex `%s` is not a valid regular expression: %s.", expr, why)
}

// regexResolutionState is the in-memory state of resolving a group's regular expressions to topics.
// The log may hold newer results, written by another coordinator.
type regexResolutionState struct {
	since   time.Time // When the lookup started; zero if none is in progress.
	version int64     // The ClusterMetadata.Version of the last result, even if that result changed nothing.
	atMs    int64
}

// changeSubscribedRegex is called before a member changes its subscription regex. The result "matched"
// reports whether the member's subscribed topics have changed. It is false for a regex that is
// new to the group, because the matching topics are not known yet.
func (ch *consumerGroupUpdate) changeSubscribedRegex(was, is string) (matched bool, err *apiError) {
	if was == is {
		return false, nil
	}
	if was != "" && ch.now.patterns[was] == 1 {
		ch.deleteResolvedRegex(was)
	}
	if is == "" {
		return true, nil
	}
	if ch.now.patterns[is] == 0 {
		return false, validateRegex(is)
	}
	_, matched = ch.now.regexes[is]
	return matched, nil
}

// dropRegexIfUnused deletes the resolved topics of a regex if no member subscribes to that regex.
func (ch *consumerGroupUpdate) dropRegexIfUnused(regex string) {
	if regex != "" && ch.now.patterns[regex] == 0 {
		ch.deleteResolvedRegex(regex)
	}
}

func (ch *consumerGroupUpdate) deleteResolvedRegex(regex string) {
	if _, ok := ch.now.regexes[regex]; !ok {
		return
	}
	delete(ch.mutableState().regexes, regex)
	ch.addRecords(consumerTombstone(keyRegex, ch.g.id, regex))
}

// refreshRegexes asks the broker to match the group's subscription regexes against the topics. It
// does so if a result is missing or too old, or if the cluster metadata has changed.
func (ch *consumerGroupUpdate) refreshRegexes(rq Request) {
	used := ch.now.patterns
	if len(used) == 0 {
		return
	}
	now, soft := ch.s.nowMs(), ch.g.memory.regexes
	if !soft.since.IsZero() && ch.s.now.Sub(soft.since) <= regexPause {
		return
	}
	version, atMs, missing := soft.version, soft.atMs, false
	for regex := range used {
		r, ok := ch.now.regexes[regex]
		missing = missing || !ok
		version, atMs = max(version, r.version), max(atMs, r.atMs)
	}
	if now <= atMs+regexPause.Milliseconds() {
		return
	}
	if missing || version < ch.s.cluster.Version() || now > atMs+ch.s.cfg.Consumer.RegexRefresh.Milliseconds() {
		ch.sends = append(ch.sends, ResolveRegexRequest{
			Group: ch.g.id, Regexes: sortedKeys(used), Cluster: ch.s.cluster, Visible: rq.Visible,
		})
	}
}

// storeResolvedRegexes stores the topics that were found to match a group's regular expressions.
func (s *Shard) storeResolvedRegexes(t coordinator.RequestID, in ResolveRegexResult) {
	defer s.queueReply(t, nil)
	g := s.groups[in.Group]
	if g == nil || g.consumers == nil {
		return
	}
	now := s.nowMs()
	g.memory.regexes = regexResolutionState{version: in.Version, atMs: now}
	ch, differs := s.newGroupUpdate(g), false
	for _, regex := range sortedKeys(in.Topics) {
		if ch.now.patterns[regex] == 0 {
			continue
		}
		old, known := ch.now.regexes[regex]
		same := slices.Equal(old.topics, in.Topics[regex])
		if known && same && now <= old.atMs+s.cfg.Consumer.RegexRefresh.Milliseconds() {
			continue
		}
		differs = differs || !same
		r := resolvedRegex{topics: in.Topics[regex], version: in.Version, atMs: now}
		ch.mutableState().regexes[regex] = r
		ch.addRecords(regexRecord(g.id, regex, r))
	}
	// Force maybeBumpGroupEpoch to recompute the hash of the subscribed topics, because the topics that
	// match a new regex were not known until now.
	ch.hashedAt = 0
	ch.maybeBumpGroupEpoch(differs)
	ch.apply()
}
