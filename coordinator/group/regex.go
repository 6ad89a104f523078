package group

import (
	"errors"
	"regexp"
	"regexp/syntax"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/internal/pattern"
	"github.com/moldau-broker/moldau/internal/tagged/activity"
)

// regexPause is the minimum time between two lookups of the topics that match a group's
// subscription regexes.
const regexPause = 10 * time.Second

// ResolveRegexRequest is a message from the group coordinator that asks the broker for the topics
// that match a group's regular expressions. Matching all topics inside the coordinator would block
// it for too long. The broker answers with a ResolveRegexResult. If no answer arrives, the
// coordinator asks again.
type ResolveRegexRequest struct {
	Group string
	// Regexes lists the subscription regexes of all group members, sorted.
	Regexes []string
	// Cluster is the metadata snapshot whose topics are searched.
	Cluster ClusterMetadata
	// Visible reports whether a topic may be included in the result. It checks the permissions of the
	// group member whose request started the regex matching. Nil allows all topics.
	Visible func(topic string) bool
}

// ResolveRegexResult tells the group coordinator which topics match the regular expressions of a
// ResolveRegexRequest. The coordinator acknowledges it with a nil reply.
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
		if re, err := pattern.CompileFullMatchRegexp(expr); err == nil { // Another release may have accepted an invalid pattern.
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
func validateRegex(expr string) *APIError {
	_, err := pattern.CompileFullMatchRegexp(expr)
	if err == nil {
		return nil
	}
	why := err.Error()
	if bad, ok := errors.AsType[*syntax.Error](err); ok {
		why = bad.Code.String()
	}
	return NewAPIError(kerr.InvalidRegularExpression, "SubscribedTopicRegex `%s` is not a valid regular expression: %s.", expr, why)
}

// regexResolutionState tracks this coordinator's latest search for the topics that match a group's
// subscription regexes. It is kept only in memory. The log may hold newer matches that another
// coordinator wrote.
type regexResolutionState struct {
	since   time.Time // When the lookup started; zero if none is in progress.
	version int64     // The ClusterMetadata.Version of the last result, even if that result changed nothing.
	atMs    int64
}

// changeSubscribedRegex prepares the group for a member that changes its subscription regex from
// "was" to "is". It returns true if the change takes effect immediately. It returns false if the
// regex is unchanged, or if the topics that match the new regex are not known yet.
func (ch *consumerGroupUpdate) changeSubscribedRegex(was, is string) (matched bool, err *APIError) {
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
	delete(ch.mutableGroupState().regexes, regex)
	ch.addRecords(coordinator.Tombstone(keyRegex, ch.g.id, regex))
}

// maybeRequestRegexResolution asks the broker to match the group's subscription regexes against the topics. It
// does so if a result is missing or too old, or if the cluster metadata has changed.
func (ch *consumerGroupUpdate) maybeRequestRegexResolution(rq ClientRequest) {
	used := ch.now.patterns
	if len(used) == 0 {
		return
	}
	now, soft := ch.s.nowMs(), ch.g.memory.regexes
	if !soft.since.IsZero() && ch.s.now.Sub(soft.since) <= regexPause {
		return
	}
	if ch.g.consumers == nil || len(ch.g.consumers.regexes) == 0 {
		soft.atMs = 0 // As in Kafka, a group without any result does not wait, even after a recent lookup.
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
	ch, differs := s.newConsumerGroupUpdate(g), false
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
		ch.mutableGroupState().regexes[regex] = r
		ch.addRecords(resolvedRegexRecord(g.id, regex, r))
	}
	// Force maybeBumpGroupEpoch to recompute the hash of the subscribed topics, because the topics that
	// match a new regex were not known until now.
	ch.hashedAt = 0
	epoch := ch.now.epoch
	if ch.maybeBumpGroupEpoch(differs); ch.now.epoch != epoch {
		ch.causes = append(ch.causes, Cause{Group: g.id, Kind: activity.GroupChanged, Reason: "the topics that match a subscribed pattern changed"})
	}
	ch.queueRecordsRepliesAndTimers()
}
