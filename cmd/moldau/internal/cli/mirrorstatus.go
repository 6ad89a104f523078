package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/tagged/mirrorstate"
	"github.com/moldau-broker/moldau/internal/units"
)

func mirrorStatusCommand(a *app) *cobra.Command {
	var partitions bool
	c := &cobra.Command{
		Use: "status [SOURCE]", Short: "Show the lag of mirrors, and why they have stopped", Args: cobra.MaximumNArgs(1),
		Long: "LAG counts offsets. SECONDS is the time since the mirror was last caught up with the source. The exit\n" +
			"code is 4 if a partition has stopped or cannot reach the source, or if group offsets are held back. A\n" +
			"change of leaders at the source is reported only after 30 s, and a pause only if a restore has caused\n" +
			"it.",
		RunE: a.withClient(func(_ context.Context, cmd *cobra.Command, cl *client.Client, args []string) error {
			reply, err := a.askMirrors(cmd, cl, mirrorstate.Command{Action: mirrorstate.Status, Source: append(args, "")[0]})
			if err != nil {
				return err
			}
			if err = a.printMirrorStatus(cmd.OutOrStdout(), reply.Sources, partitions); err == nil && slices.ContainsFunc(reply.Sources, mirrorstate.Source.IsAtRisk) {
				err = atRiskError{errors.New("a mirror needs attention; see " + DocsURL + "docs/guide/runbook.md#a-mirror-has-stopped")}
			}
			return err
		}),
	}
	c.Flags().BoolVar(&partitions, "by-partition", false, "show a row for each partition")
	return a.addFormatFlag(c)
}

func (a *app) printMirrorStatus(out io.Writer, sources []mirrorstate.Source, byPartition bool) error {
	if a.format == "json" {
		all := []map[string]any{}
		for _, s := range sources {
			all = append(all, map[string]any{
				"source": s.Name, "cluster": s.Cluster, "choice": s.Choice, "paused": s.Paused, "ended": s.Ended, "last_sync": timeOrNil(s.LastRound), "held_by": s.HeldBy,
				"sync_is_outdated": s.IsRoundOutdated,
				"groups":           s.Groups, "moved_groups": orEmpty(s.MovedGroups), "promoted": orEmpty(s.Promoted), "problems": orEmpty(s.Problems), "notes": orEmpty(s.Notes),
				"topics": tabulateMirrors(s).objects(), "partitions": tabulateMirrorPartitions(s).objects(),
			})
		}
		return writeJSON(out, all)
	}
	if len(sources) == 0 {
		fmt.Fprintln(out, "no mirror sources are configured; set moldau.mirror.sources on the brokers")
	}
	for i, s := range sources {
		if i > 0 {
			fmt.Fprintln(out)
		}
		if err := printMirrorSource(out, s, byPartition); err != nil {
			return err
		}
	}
	return nil
}

func printMirrorSource(out io.Writer, s mirrorstate.Source, byPartition bool) (err error) {
	switch {
	case s.Cluster == "" && len(s.Partitions) == 0:
		fmt.Fprintf(out, "source %s: not started\n", s.Name)
	case s.Ended:
		fmt.Fprintf(out, "source %s (cluster %s): ended; new topics are no longer mirrored\n", s.Name, s.Cluster)
	case s.Paused:
		fmt.Fprintf(out, "source %s (cluster %s): paused\n", s.Name, s.Cluster)
	default:
		fmt.Fprintf(out, "source %s (cluster %s): topics %s, groups %q\n", s.Name, s.Cluster, s.Choice.DescribeTopics(), s.Choice.Groups)
	}
	if len(s.Partitions) > 0 {
		t := tabulateMirrors(s)
		if byPartition {
			t = tabulateMirrorPartitions(s)
		}
		if err = t.writeText(out); s.Choice.Groups != "" {
			fmt.Fprintln(out, describeLastRound(s))
		}
	}
	printEach := func(prefix string, texts ...string) {
		for _, text := range texts {
			fmt.Fprintln(out, forTerminal(prefix+text))
		}
	}
	if s.HeldBy != "" && s.Choice.Groups != "" {
		printEach("group offsets are waiting for ", s.HeldBy)
	}
	if len(s.MovedGroups) > 0 {
		printEach("groups that have failed over to this cluster: ", units.Abridge(s.MovedGroups))
	}
	if len(s.Promoted) > 0 {
		printEach("promoted: ", units.Abridge(s.Promoted))
	}
	printEach("PROBLEM: ", s.Problems...)
	printEach("note: ", s.Notes...)
	return err
}

func describeLastRound(s mirrorstate.Source) string {
	if s.IsRoundOutdated {
		return fmt.Sprintf("No sync cycle has completed since groups or topics were added or recopied. The last complete one started at %s.", s.LastRound.Format(time.RFC3339))
	}
	if s.LastRound.IsZero() {
		return "No group offsets have been copied."
	}
	return fmt.Sprintf("Copied the offsets of %s as of %s (%v ago).", units.Count(s.Groups, "group"), s.LastRound.Format(time.RFC3339), time.Since(s.LastRound).Round(time.Second))
}

func tabulateMirrors(s mirrorstate.Source) *table {
	t := newTable("TOPIC", "PARTITIONS", "LAG", "SECONDS", "STATE", "DETAIL")
	for _, topic := range s.Topics() {
		t.addRow(topic.Name, topic.Partitions, offsetOrNil(topic.Lag), secondsOrNil(topic.SyncedAgo), stateOf(topic.Reason), forTerminal(topic.Detail))
	}
	return t
}

func tabulateMirrorPartitions(s mirrorstate.Source) *table {
	t := newTable("TOPIC", "PARTITION", "BROKER", "START", "END", "SOURCE END", "LAG", "SECONDS", "STATE", "DETAIL")
	for _, p := range s.Partitions {
		t.addRow(p.Topic, p.Index, offsetOrNil(int64(p.Broker)), offsetOrNil(p.Start), offsetOrNil(p.End), offsetOrNil(p.SourceEnd), offsetOrNil(p.Lag()),
			secondsOrNil(p.SyncedAgo), stateOf(p.Reason), forTerminal(p.Describe()))
	}
	return t
}

func tabulateCopyEnds(s mirrorstate.Source) *table {
	t := newTable("TOPIC", "PARTITION", "END", "LAST RECORD", "COMPLETE UNTIL", "KNOWN MISSING", "OPEN SINCE", "SAVE FROM")
	for _, p := range s.Partitions {
		var last, complete time.Time
		var open any
		if p.LastTimestampMs > 0 {
			last = time.UnixMilli(p.LastTimestampMs)
		}
		if p.SyncedAgo >= 0 {
			complete = time.Now().Add(-p.SyncedAgo)
		}
		if p.Stable < p.Committed {
			open = p.Stable
		}
		var saveFrom int64
		if p.IsComplete {
			saveFrom = p.Stable
		}
		t.addRow(p.Topic, p.Index, offsetOrNil(p.End), timeOrNil(last), timeOrNil(complete), offsetOrNil(p.Lag()), open, saveFrom)
	}
	return t
}

func stateOf(r mirrorstate.Reason) string { return cmp.Or(string(r), "copying") }

func offsetOrNil(n int64) any {
	if n == mirrorstate.Unknown {
		return nil
	}
	return n
}

func secondsOrNil(d time.Duration) any {
	if d == mirrorstate.Unknown {
		return nil
	}
	return int64(d.Seconds())
}

func timeOrNil(t time.Time) any {
	if t.IsZero() {
		return nil
	}
	return t.UTC().Format(time.RFC3339)
}
