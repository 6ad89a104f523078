package cli

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/client/serde"
	"github.com/moldau-broker/moldau/internal/tagged/quarantinestate"
	"github.com/moldau-broker/moldau/internal/units"
)

func quarantineCommand(a *app) *cobra.Command {
	var r quarantinestate.Request
	c := a.addFormatFlag(newParentCommand("quarantine", "List, print, copy or discard records that replicas have truncated",
		quarantinePrintCommand(a), quarantineCopyCommand(a), quarantineDiscardCommand(a)))
	c.Long = "After an unclean election, a replica truncates the records that the new leader does not have. Its broker\n" +
		"keeps them in quarantine for moldau.quarantine.retention.ms. Without a subcommand, this lists the\n" +
		"quarantined records, which requires DESCRIBE permission on the cluster. The subcommands require ALTER;\n" +
		"print and copy also require READ on the topic. See\n" + DocsURL + "docs/guide/runbook.md#records-were-truncated"
	c.RunE = a.withClient(func(ctx context.Context, cmd *cobra.Command, cl *client.Client, _ []string) error {
		tails, incomplete, err := cl.Tails(ctx, r)
		switch {
		case err != nil:
			return err
		case len(tails) > 0 || a.format == "json":
			err = a.printTable(cmd, tabulateTails(tails))
		case incomplete == nil:
			fmt.Fprintln(cmd.OutOrStdout(), "no records are in quarantine")
		}
		return errors.Join(err, incomplete)
	})
	c.Flags().StringVar(&r.Topic, "topic", "", "list only the records of this `topic`")
	return c
}

func tabulateTails(tails []client.Tail) *table {
	t := newTable("ID", "TOPIC", "PARTITION", "BROKER", "FIRST", "LAST", "HIGH-WATERMARK", "BYTES", "TRUNCATED-AT", "KEPT-UNTIL", "NOTE")
	for _, tail := range tails {
		var notes []string
		if tail.MissingOffsets > 0 {
			notes = append(notes, units.Count(tail.MissingOffsets, "offset")+" not quarantined")
		}
		if tail.Unfinished {
			notes = append(notes, "incomplete: the replica may still have some of the records")
		}
		if tail.TopicDeleted {
			notes = append(notes, "the topic was deleted")
		}
		t.addRow(tail.ID, tail.Topic, tail.Partition, tail.Broker, tail.First, tail.Last, tail.HighWatermark, tail.Bytes,
			tail.TruncatedAt.UTC().Format(time.RFC3339), tail.Until.UTC().Format(time.RFC3339), strings.Join(notes, "; "))
	}
	return t
}

// withTail finds a tail, and calls do without a time limit.
func (a *app) withTail(cmd *cobra.Command, id string, do func(*client.Client, client.Tail) error) error {
	if id == "" { // It would select all.
		return usageErrorf("the ID is empty; `moldau cluster quarantine` lists them")
	}
	return a.runWithClient(cmd, func(ctx context.Context, cl *client.Client) error {
		switch tails, incomplete, err := cl.Tails(ctx, quarantinestate.Request{ID: id}); {
		case err != nil:
			return err
		case len(tails) > 0:
			return do(cl, tails[0])
		case incomplete != nil:
			return fmt.Errorf("%s was not found: %w", id, incomplete)
		}
		return &NotFoundError{fmt.Sprintf("no broker has quarantined records with the id %s; `moldau cluster quarantine` lists them", id)}
	})
}

func quarantineDiscardCommand(a *app) *cobra.Command {
	var ok consent
	c := &cobra.Command{
		Use: "discard ID...", Short: "Delete quarantined records", Args: requireAtLeastOneArg("ID"),
		RunE: func(cmd *cobra.Command, ids []string) (err error) {
			var changes []change
			for _, id := range ids {
				err = a.withTail(cmd, id, func(cl *client.Client, t client.Tail) error {
					if ok.isGiven() {
						ctx, cancel := context.WithTimeout(cmd.Context(), a.timeout)
						defer cancel()
						if err := cl.DiscardTail(ctx, t); err != nil {
							return err
						}
					}
					changes = append(changes, change{"discard", "records", id, fmt.Sprintf("offsets %d to %d of %s-%d", t.First, t.Last, t.Topic, t.Partition)})
					return nil
				})
				if err != nil {
					break
				}
			}
			if !ok.isGiven() {
				return cmp.Or(err, a.preview(cmd, ok, a.bootstrap, changes...))
			}
			return cmp.Or(err, a.printChanges(cmd, true, changes...))
		},
	}
	ok.registerFlags(c)
	return a.addFormatFlag(c)
}

// tailSelection has the flags that choose the records of a tail.
type tailSelection struct {
	from          int64
	aborted, open bool
}

func (s *tailSelection) registerFlags(c *cobra.Command) {
	c.Flags().Int64Var(&s.from, "from", 0, "begin at this `offset` of the old log")
	c.Flags().BoolVar(&s.aborted, "aborted", false, "include the records of aborted transactions")
	c.Flags().BoolVar(&s.open, "open", false, "include the records of transactions whose outcome is not in the quarantined records")
}

// readTail calls visit for each selected record, and then warns about the others.
func (a *app) readTail(cmd *cobra.Command, cl *client.Client, t client.Tail, s tailSelection, visit func(*kgo.Record) error) error {
	r := tailReader{from: max(s.from, t.First), include: map[txnOutcome]bool{txnAborted: s.aborted, txnOpen: s.open}}
	r.fetch = func(at quarantinestate.Position) (quarantinestate.Result, error) {
		ctx, cancel := context.WithTimeout(cmd.Context(), a.timeout)
		defer cancel()
		return cl.ReadTail(ctx, t, at)
	}
	if err := r.forEachRecord(visit); err != nil {
		return err
	}
	for _, outcome := range []txnOutcome{txnAborted, txnOpen} {
		if n := r.leftOut[outcome]; n > 0 {
			fmt.Fprintf(cmd.ErrOrStderr(), "skipped %s of %s transactions; add --%[2]s to include them\n", units.Count(n, "record"), outcome)
		}
	}
	if r.hasGaps {
		fmt.Fprintf(cmd.ErrOrStderr(), "WARNING: some of the offsets %d to %d are missing, because they were not kept or are corrupt\n", t.First, t.Last)
	}
	return nil
}

func quarantinePrintCommand(a *app) *cobra.Command {
	var s tailSelection
	var output recordFormatFlags
	c := &cobra.Command{
		Use: "print ID", Short: "Print quarantined records", Args: requireArgs("ID"),
		Long: "Print quarantined records with their original offsets. `moldau consume --help` explains the format.",
		RunE: func(cmd *cobra.Command, args []string) error {
			layout, err := output.newFormatter(cmd)
			if err != nil {
				return err
			}
			return a.withTail(cmd, args[0], func(cl *client.Client, t client.Tail) error {
				out, escapes := bufio.NewWriter(cmd.OutOrStdout()), isTerminal(cmd.OutOrStdout())
				err := a.readTail(cmd, cl, t, s, func(r *kgo.Record) error {
					r.Topic, r.Partition = t.Topic, t.Partition
					text := layout(out.AvailableBuffer(), r, [2]serde.Decoded{})
					if escapes {
						text = appendForTerminal(nil, text)
					}
					_, err := out.Write(text)
					return err
				})
				return cmp.Or(err, out.Flush())
			})
		},
	}
	s.registerFlags(c)
	output.registerFlags(c, `%o\t%k\t%v\n`)
	return c
}
