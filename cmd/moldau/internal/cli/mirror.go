package cli

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/operator"
	"github.com/moldau-broker/moldau/internal/tagged/mirrorstate"
	"github.com/moldau-broker/moldau/internal/units"
)

func mirrorCommand(a *app) *cobra.Command {
	c := newParentCommand("mirror", "Copy the topics of another Kafka cluster, with the same offsets",
		mirrorStartCommand(a), mirrorStatusCommand(a), mirrorVerifyCommand(a), mirrorPromoteCommand(a),
		a.newMirrorChange(&mirrorstate.Command{Action: mirrorstate.Pause}, "Stop copying; the topics stay read-only"),
		a.newMirrorChange(&mirrorstate.Command{Action: mirrorstate.Resume}, "Resume copying after a pause"),
		a.newMirrorChange(&mirrorstate.Command{Action: mirrorstate.Recopy}, "Delete mirrored topics and copy them again (default: all diverged or stale topics)"))
	c.Long = "Point -b at the target cluster, which holds the copies. SOURCE is a name from its setting\n" +
		"moldau.mirror.sources. The status needs DESCRIBE permission on the cluster, and the other commands need\n" +
		"ALTER. See\n" + DocsURL + "docs/guide/mirrors.md"
	return c
}

// askMirrors sends a command to the mirror coordinator, with a timeout of its own.
func (a *app) askMirrors(cmd *cobra.Command, cl *client.Client, c mirrorstate.Command) (mirrorstate.Reply, error) {
	ctx, cancel := context.WithTimeout(cmd.Context(), a.timeout+c.MaxTime())
	defer cancel()
	reply, err := cl.Mirror(ctx, c)
	switch refusal, isRefusal := errors.AsType[*client.MirrorError](err); {
	case isRefusal && refusal.NotFound:
		err = &NotFoundError{forTerminal(refusal.Text)}
	case isRefusal:
		err = errors.New(forTerminal(refusal.Text))
	case errors.Is(err, client.ErrNoMirrors):
		err = fmt.Errorf("%w; -b must point to the target Moldau cluster", err)
	}
	return reply, err
}

// newMirrorChange returns a subcommand that sends c, as a preview unless --apply is set. The caller may bind flags to c.
func (a *app) newMirrorChange(c *mirrorstate.Command, short string) *cobra.Command {
	var ok consent
	cmd := &cobra.Command{
		Use: string(c.Action) + " SOURCE [TOPIC...]", Short: short, Args: requireAtLeastOneArg("SOURCE"),
		RunE: a.withClient(func(_ context.Context, cmd *cobra.Command, cl *client.Client, args []string) error {
			c.Source, c.Topics, c.Apply = args[0], args[1:], ok.isGiven()
			reply, err := a.askMirrors(cmd, cl, *c)
			if err != nil && (len(reply.Changes) == 0 || c.Action != mirrorstate.Promote || !c.Apply) {
				for _, note := range reply.Notes {
					if c.Apply && strings.HasPrefix(note, "WARNING") { // The failed command may have made some of its changes.
						fmt.Fprintln(cmd.ErrOrStderr(), "note:", forTerminal(note))
					}
				}
				return err
			}
			if err = cmp.Or(a.printMirrorReply(cmd, reply, c.Apply), err); err != nil || c.Apply || len(reply.Changes) == 0 {
				return err
			}
			return ok.endPreview(a.bootstrap)
		}),
	}
	ok.registerFlags(cmd)
	return a.addFormatFlag(cmd)
}

func (a *app) printMirrorReply(cmd *cobra.Command, reply mirrorstate.Reply, applied bool) error {
	out := cmd.OutOrStdout()
	if a.format == "json" {
		fields := map[string]any{"changes": orEmpty(reply.Changes), "notes": orEmpty(reply.Notes), "applied": applied}
		for _, s := range reply.Sources {
			fields["last_sync"], fields["partitions"] = timeOrNil(s.LastRound), tabulateCopyEnds(s).objects()
			fields["sync_is_outdated"] = s.IsRoundOutdated
		}
		return writeJSON(out, fields)
	}
	for _, s := range reply.Sources {
		fmt.Fprintf(out, "The mirror ends at these offsets. Any later records in the source cluster were not copied.\n")
		if err := tabulateCopyEnds(s).writeText(out); err != nil {
			return err
		}
		fmt.Fprintf(out, "%s\n", describeLastRound(s))
	}
	var changes []change
	for _, c := range reply.Changes {
		changes = append(changes, change(c))
	}
	if len(changes) == 0 {
		fmt.Fprintln(out, "nothing to change")
	}
	err := a.printChanges(cmd, applied, changes...)
	for _, note := range reply.Notes {
		fmt.Fprintln(out, "note:", forTerminal(note))
	}
	return err
}

func mirrorStartCommand(a *app) *cobra.Command {
	c := &mirrorstate.Command{Action: mirrorstate.Start}
	cmd := a.newMirrorChange(c, "Start copying topics and group offsets, or change what is copied")
	cmd.Use, cmd.Args = "start SOURCE --topics PATTERN", requireArgs("SOURCE")
	cmd.Long = "A pattern is a regular expression that must match the whole name. Topics and partitions that are added\n" +
		"to the source later are copied too, as are changes to the topic settings that affect content. Run the\n" +
		"command again to change the patterns; existing mirrors stay mirrors."
	cmd.Example = "  moldau mirror start old --topics 'orders.*|_schemas' --groups '.*' -b new:9092 --apply\n" +
		"  moldau mirror start old --topics '.*' --exclude 'tmp-.*|audit' --groups '.*' -b new:9092 --apply"
	cmd.PreRunE = func(*cobra.Command, []string) error {
		if c.Choice.Topics == "" {
			return usageErrorf("specify the topics to copy, such as --topics '.*' for all")
		}
		for flag, text := range map[string]string{"topics": c.Choice.Topics, "exclude": c.Choice.Exclude, "groups": c.Choice.Groups} {
			if _, err := mirrorstate.NewPattern(text); err != nil {
				return usageErrorf("--%s is not a valid regular expression: %w; write .* for any text", flag, err)
			}
			if flag != "groups" && strings.Contains(text, ",") && !strings.Contains(text, "{") {
				return usageErrorf("--%s: topic names cannot contain commas; separate the names with |", flag)
			}
		}
		return nil
	}
	cmd.Flags().StringVar(&c.Choice.Topics, "topics", "", "copy the topics that match this `pattern`; never those that begin with two underscores")
	cmd.Flags().StringVar(&c.Choice.Exclude, "exclude", "", "do not copy the topics that match this `pattern`, even if --topics matches them")
	cmd.Flags().StringVar(&c.Choice.Groups, "groups", "", "copy the offsets of the groups that match this `pattern`")
	cmd.Flags().BoolVar(&c.Choice.ACLs, "acls", false, "also copy the ACLs of those topics and groups")
	cmd.Flags().BoolVar(&c.Existing, "existing", false, "also turn matching topics that this cluster already has into read-only mirrors")
	cmd.Flags().BoolVar(&c.DeleteOlder, "delete-older", false, "with --existing, allow deleting the records of those topics that precede the source's first offset")
	return cmd
}

func mirrorPromoteCommand(a *app) *cobra.Command {
	c := &mirrorstate.Command{Action: mirrorstate.Promote}
	cmd := a.newMirrorChange(c, "Fail over: turn mirrors into ordinary topics that accept writes")
	cmd.Long = "Stop the producers at the source first. This command fails over to this cluster without losing data, or\n" +
		"else fails: it waits until the copy is complete, verifies that the source receives no more writes, and\n" +
		"copies the final offsets of the groups. Without topics it promotes all of them and ends the mirror. If\n" +
		"it is interrupted, run it again."
	cmd.PreRunE = func(*cobra.Command, []string) error {
		if c.SourceIsLost && c.Reverse != "" {
			return usageErrorf("the mirror can be reversed only while the source is running; use either --reverse or --source-is-lost")
		}
		return nil
	}
	cmd.Flags().BoolVar(&c.SourceIsLost, "source-is-lost", false, "do not contact the source, and accept the loss of what has not been copied")
	cmd.Flags().BoolVar(&c.Loose, "allow-inconsistent", false, "use the newest group offsets even if some records that the groups wrote have not been copied, and turn the errors that mention this flag into warnings")
	cmd.Flags().StringVar(&c.Reverse, "reverse", "", "make the source a mirror of this cluster, which has this `name` among its sources; the source must run Moldau")
	return cmd
}

func mirrorVerifyCommand(a *app) *cobra.Command {
	return a.addFormatFlag(&cobra.Command{
		Use: "verify SOURCE [TOPIC...]", Short: "Compare the records of mirrors with those of the source", Args: requireAtLeastOneArg("SOURCE"),
		Long: "A broker reads all copied records from both clusters. The exit code is 4 if the records differ, and 1 if\n" +
			"some could not be read. In both cases, a planned promotion is rejected until a later comparison passes.",
		RunE: a.withClient(func(_ context.Context, cmd *cobra.Command, cl *client.Client, args []string) error {
			c, bar := mirrorstate.Command{Action: mirrorstate.Verify, Source: args[0], Topics: args[1:], Job: rand.Text()}, newProgressBar(cmd.ErrOrStderr())
			for {
				reply, err := a.askMirrors(cmd, cl, c)
				p := reply.Progress
				if err != nil || p == nil || p.Done {
					if bar.close(); err != nil || p == nil {
						return cmp.Or(err, errors.New("the broker has not responded to the command"))
					}
					return a.printMirrorFindings(cmd, p)
				}
				bar.draw(operator.Progress{Moves: p.Partitions, Done: p.DonePartitions, Copied: p.Bytes, Bytes: p.Bytes * int64(p.Partitions) / int64(max(p.DonePartitions, 1))}, "partitions")
			}
		}),
	})
}

func (a *app) printMirrorFindings(cmd *cobra.Command, p *mirrorstate.Progress) error {
	t, outcome := newTable("TOPIC", "PARTITION", "FIRST", "LAST", "FINDING"), error(nil)
	for _, f := range p.Findings {
		t.addRow(f.Topic, f.Partition, f.From, max(f.To-1, f.From), forTerminal(f.Text))
		if !f.Unchecked {
			outcome = atRiskError{errors.New("the mirror differs from its source; save the records that the source lacks; `moldau mirror recopy` then copies a topic again")}
		}
		outcome = cmp.Or(outcome, errors.New("some records could not be compared"))
	}
	return a.printVerdict(cmd, t, outcome, fmt.Sprintf("the mirror matches the source in %s; compared %s", units.Count(p.Partitions, "partition"), units.FormatBytes(p.Bytes)))
}
