package mirror

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/moldau-broker/moldau/internal/tagged/mirrorstate"
	"github.com/moldau-broker/moldau/internal/units"
	"github.com/moldau-broker/moldau/plugin/mirror/internal/plan"
)

// publish stores a snapshot of the runner's state, which status and the metrics read without waiting for the runner.
func (r *runner) publish() {
	w := r.world()
	s := &mirrorstate.Source{
		Name: r.name, Cluster: r.spec.Cluster, Choice: r.spec.Choice, Paused: r.spec.Paused, Ended: r.spec.Ended, LastRound: r.spec.LastRound, HeldBy: r.heldBy,
		HeldFor: r.heldFor, IsRoundOutdated: r.spec.IsRoundOutdated(), Groups: len(r.groups.ByName), MovedGroups: r.groups.Moved(),
	}
	for _, subject := range slices.Sorted(maps.Keys(r.problems)) {
		if r.hasOutlastedFailover(subject) {
			s.Problems = append(s.Problems, r.problems[subject])
		} else {
			s.Notes = append(s.Notes, "retrying: "+r.problems[subject])
		}
	}
	var unfinished []string
	for _, name := range slices.Sorted(maps.Keys(r.topics)) {
		p := r.topics[name].Promotion
		if p == nil {
			continue
		}
		if w.IsMirror(name) || p.Reverse != "" && !p.IsFollowed {
			unfinished = append(unfinished, name)
		}
		if !w.IsMirror(name) {
			s.Promoted = append(s.Promoted, name)
		}
		for _, i := range p.Shortened {
			s.Notes = append(s.Notes, fmt.Sprintf("%s-%d was promoted, and the source has lost records that were copied; if a producer has written there since, "+
				"its records may have lower offsets than the status names", name, i))
		}
		for _, i := range p.Beyond {
			from := int64(0)
			if int(i) < len(p.Stable) {
				from = max(p.Stable[i], 0)
			}
			text := fmt.Sprintf("%s-%d was promoted, and the source has records from offset %d on that are not here, or were aborted here; "+
				"stop their producer, and read them there with: moldau consume %[1]s --partition %[2]d --offset %[3]d --read-committed", name, i, from)
			if p.IsWatched(time.Now()) {
				s.Problems = append(s.Problems, text)
			} else {
				s.Notes = append(s.Notes, text)
			}
		}
	}
	if r.spec.Ended && len(r.leftBehind) > 0 && len(r.watchedTopics()) > 0 {
		s.Problems = append(s.Problems, "the source has the topics "+units.Abridge(r.leftBehind)+", which were never copied; stop their producers, and read them there")
	}
	if r.unwatched != nil && len(r.watchedTopics()) > 0 {
		s.Notes = append(s.Notes, fmt.Sprintf("this status cannot show whether a forgotten producer writes to the source: %v; "+
			"if the source runs, for example after a restore, see whether its topics still grow", r.unwatched))
	}
	s.Notes = appendIfAny(s.Notes, w.OnlyAtOldSide(), "the failover is complete, but %s still accept writes here, and the source does not have them")
	s.Problems = appendIfAny(s.Problems, unfinished, "the promotion of %s was interrupted; run the same command again")
	s.Problems = appendIfAny(s.Problems, w.HandedOver(w.Mirrors()), handedOverText)
	if paused := w.PausedByRestore(); !r.spec.Paused && len(paused) > 0 {
		s.Problems = append(s.Problems, fmt.Sprintf("a repair of the metadata or a restore has paused %s, so neither "+
			"their records nor the group offsets are copied; resume with moldau mirror resume %s, or confirm the pause "+
			"with moldau mirror pause %[2]s; both take the names of single topics, too", units.Abridge(paused), r.name))
	}
	if _, taken := w.Unmirrored(); len(taken) > 0 {
		s.Problems = append(s.Problems, r.describeTaken(taken))
	}
	unread := slices.DeleteFunc(w.Mirrors(), func(name string) bool { settings, isRead := r.settings[name]; return !isRead || settings != nil })
	s.Notes = appendIfAny(s.Notes, unread, unreadSettingsText)
	s.Notes = appendIfAny(s.Notes, w.Unverified(w.Mirrors()), unverifiedText, r.name)
	if newest := r.rounds.Newest; newest != nil && len(newest.Replaced()) > 0 && r.spec.Choice.Groups != "" {
		s.Notes = append(s.Notes, describeReplaced(newest))
	}
	if newest := r.rounds.Newest; newest != nil {
		s.Notes = appendIfAny(s.Notes, slices.Sorted(maps.Keys(newest.Share)), shareGroupsText)
	}
	s.Problems = appendIfAny(s.Problems, r.groups.Disputed(r.rounds.Newest), disputedText)
	s.Notes = appendIfAny(s.Notes, r.listBeyondEpoch(w.Mirrors(), plan.Here), beyondEpochText)
	if len(w.Mirrors()) > 0 {
		s.Notes = appendIfAny(s.Notes, r.warnings.Names(plan.Strayed, plan.AtSource), strayedText)
		s.Notes = appendIfAny(s.Notes, r.warnings.Names(plan.Orphan, plan.AtSource), orphansText)
	}
	s.Notes = appendIfAny(s.Notes, r.behindCleaner, behindCompactionText)
	s.Problems = appendIfAny(s.Problems, r.groups.Behind(refusalsForProblem), behindText)
	r.confirmed.Store(w.Confirmed(r.rounds.Newest))
	r.summary.Store(s)
}

// refusalsForProblem is after how many rejected offset commits in a row the status shows a problem. A group that has just moved here causes a few.
const refusalsForProblem = 3

// These texts appear in the status and in the replies of commands. The first %s stands for the names of some groups or topics.
const (
	behindText  = "these groups have members in this cluster, so they cannot get their newer offsets of the source: %s; stop those members for one sync cycle"
	strayedText = "these groups have gone on at the source in topics that are no mirrors of it: %s" +
		"; such offsets are not copied, so set them with moldau groups reset-offsets before the groups move here"
	handedOverText = "a failover has not completed, and this cluster may have the only copy of some records of %s" +
		"; run that promotion again. If the other cluster was promoted with --source-is-lost, follow it with moldau mirror start --existing"
	disputedText = "these groups have offsets of their own here, which do not continue those of the source: %s" +
		"; to get the source's offsets, stop them here and delete them here; if they have moved here for good, delete them at the source or leave them out of --groups, " +
		"which does not help if a new copy has replaced records that were written here"
	behindCompactionText = "these groups lag in records that are compacted here, and may miss the tombstones of values, or other records, that they have read at the source: %s" +
		"; let them catch up there before they move, or let them build their state again here"
	beyondEpochText = "the source may have lost records that these groups had read, so here they would skip the records that have replaced them: %s" +
		"; set those offsets with moldau groups reset-offsets: to that offset, or to their present values if the source has lost nothing. " +
		"The change applies once a sync cycle has copied them. If such a group has committed here, also stop it, and delete it here"
	shareGroupsText = "only the start offsets of share groups are copied: %s; they may get records again, and need their settings here, such as share.isolation.level"
	unverifiedText  = "%s may lack tombstones or records, for example after compaction " +
		"at the source, a failover or a restore; when LAG is near 0, run: moldau mirror verify %s; if that finds " +
		"differences, save the records that the source lacks, and use moldau mirror recopy"
	orphansText        = "these groups keep old offsets that the source lacks, or that --groups leaves out: %s; if they must start anew, delete them here, too"
	unreadSettingsText = "the mirror's user at the source lacks DescribeConfigs on %s" +
		", or only some of their leaders compact; they keep all records here, so set their retention and cleanup.policy after the promotion"
)

// appendIfAny appends a line to lines unless names is empty. The first verb in format stands for the first few names, and args follow.
func appendIfAny(lines, names []string, format string, args ...any) []string {
	if len(names) == 0 {
		return lines
	}
	return append(lines, fmt.Sprintf(format, append([]any{units.Abridge(names)}, args...)...))
}

func describeReplaced(round *plan.Round) string {
	text := "the source has deleted " + units.Abridge(round.Replaced()) + " and made them again, and their new records are not copied until moldau mirror recopy; " +
		"the offsets of groups do not wait for those records, so after a disaster a group that writes to these topics may be ahead of its results"
	if held := round.GroupsOfReplaced(); len(held) > 0 {
		text += "; these groups read them, and get no newer offsets in any topic until then: " + units.Abridge(held)
	}
	return text
}

func (r *runner) describeTaken(topics []string) string {
	if former := slices.DeleteFunc(slices.Clone(topics), func(name string) bool { return !r.unclearReverseMirrors[name] }); len(former) > 0 {
		return "the source's topics " + units.Abridge(former) + " mirror this cluster as it was before its restore, and may have records that it lacks; " +
			"stop the original cluster, and run at the source: moldau mirror start --existing"
	}
	return "not mirrored, because this cluster has other topics of these names: " + units.Abridge(topics) +
		"; delete them, leave them out with --exclude, or start the mirror with --existing. If the source's are copies of these, leave them out, or grant the mirror's user DescribeConfigs"
}

// status returns the state that publish last stored, with fresh reports from the partition leaders. The caller need not hold r.turn.
func (r *runner) status(ctx context.Context, timestamps bool) mirrorstate.Source {
	s, w := *r.summary.Load(), plan.World{Name: r.name, Local: r.localTopics()}
	s.Partitions = []mirrorstate.Partition{}
	if len(w.Mirrors()) == 0 {
		return s
	}
	if s.Cluster == "" {
		s.Problems = append(slices.Clone(s.Problems), "the cluster has mirrors of this source, but does not know what else to copy; run moldau mirror start")
	}
	var stalled []string
	for _, p := range w.Reported(r.askLeaders(ctx, timestamps), w.Mirrors()...) {
		r.confirmed.Load().CorrectLag(time.Now(), 3*r.interval, &p)
		s.Partitions = append(s.Partitions, p)
		if p.Reason == "" && p.Lag() == 0 && p.Stable < min(p.Committed, r.confirmed.Load().Start(p.Topic, p.Index)) {
			stalled = append(stalled, fmt.Sprintf("%s-%d", p.Topic, p.Index))
		}
	}
	s.Notes = appendIfAny(slices.Clone(s.Notes), stalled, "read_committed readers of %s wait at an open transaction whose first records the source has deleted; "+
		"if that outlasts the transaction's timeout, the source may have forgotten it, so use moldau mirror recopy")
	return s
}
