package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/moldau-broker/moldau/internal/runbook"
	"github.com/moldau-broker/moldau/internal/tagged/mirrorstate"
	"github.com/moldau-broker/moldau/internal/units"
	"github.com/moldau-broker/moldau/protocol/config"
)

// MirrorSummary describes the mirrors of one source in short phrases for the operator.
type MirrorSummary struct {
	Source  string `json:"source"`
	Summary string `json:"summary"`
	Trouble string `json:"problem,omitempty"` // The worst problem, if the mirror needs attention.
}

// SummarizeMirrors returns a summary of each source that has mirrors or problems. It needs Describe on the cluster.
func (cl *Client) SummarizeMirrors(ctx context.Context) (summaries []MirrorSummary, _ error) {
	reply, err := cl.Mirror(ctx, mirrorstate.Command{Action: mirrorstate.Status})
	for _, s := range reply.Sources {
		if len(s.Partitions) > 0 || s.IsAtRisk() {
			summaries = append(summaries, summarizeMirror(s))
		}
	}
	return summaries, err
}

func summarizeMirror(s mirrorstate.Source) MirrorSummary {
	topics, lag := s.Topics(), ", whose lag is not known"
	m := MirrorSummary{Source: s.Name, Summary: "no topics"}
	var worst mirrorstate.Topic
	if len(topics) > 0 {
		if !slices.ContainsFunc(topics, func(t mirrorstate.Topic) bool { return t.SyncedAgo == mirrorstate.Unknown }) {
			oldest := slices.MaxFunc(topics, func(a, b mirrorstate.Topic) int { return cmp.Compare(a.SyncedAgo, b.SyncedAgo) })
			lag = fmt.Sprintf(", %v behind", oldest.SyncedAgo.Round(time.Second))
		}
		m.Summary = units.Count(len(topics), "read-only topic") + lag
		worst = slices.MaxFunc(topics, func(a, b mirrorstate.Topic) int {
			return slices.Index(mirrorstate.Reasons, a.Reason) - slices.Index(mirrorstate.Reasons, b.Reason)
		})
	}
	if s.Paused {
		m.Summary += ", paused"
	}
	switch {
	case !s.IsAtRisk():
	case slices.Index(mirrorstate.Reasons, worst.Reason) >= slices.Index(mirrorstate.Reasons, mirrorstate.NoLeader):
		m.Trouble = fmt.Sprintf("the topic %s has the state %s (%s)", worst.Name, worst.Reason, cmp.Or(worst.Detail, "no detail"))
	case slices.ContainsFunc(s.Partitions, func(p mirrorstate.Partition) bool { return p.WaitsForBucket }):
		m.Trouble = "a partition cannot read its last batch from the bucket"
	case len(s.Problems) > 0:
		m.Trouble = s.Problems[0]
	default:
		m.Trouble = "group offsets are waiting for " + s.HeldBy
	}
	m.Trouble = strings.Map(func(r rune) rune { // Replace control characters, because part of the text comes from the source.
		if !unicode.IsPrint(r) {
			return unicode.ReplacementChar
		}
		return r
	}, m.Trouble)
	return m
}

// judgeMirrors adds the problems of mirrors to h. It sends no request if the cluster has never had a mirror.
func (cl *Client) judgeMirrors(ctx context.Context, h *Health) {
	if h.NoQuorum || !slices.ContainsFunc(h.topics, func(t topicSummary) bool { return t.name == config.MirrorsTopic }) {
		return
	}
	const advice = "run `moldau mirror status`"
	var err error
	h.Mirrors, err = cl.SummarizeMirrors(ctx)
	if _, isRefused := errors.AsType[*MirrorError](err); err != nil && !isRefused {
		h.addWithSteps(Warning, runbook.MirrorStopped, "the mirror coordinator does not respond", advice)
	}
	for _, m := range h.Mirrors {
		if m.Trouble != "" {
			h.addWithSteps(Warning, runbook.MirrorStopped, fmt.Sprintf("the mirror of %s needs attention: %s", m.Source, m.Trouble), advice)
		}
	}
}
