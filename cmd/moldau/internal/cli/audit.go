package cli

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/tagged/auditlog"
	"github.com/moldau-broker/moldau/internal/units"
)

func auditCommand(a *app) *cobra.Command {
	var q auditlog.Query
	var since, until string
	c := &cobra.Command{
		Use: "audit", Short: "Show who changed the cluster, and who was refused", Args: requireArgs(),
		Long: "Show the newest entries of the audit log: administrative changes, failed logins and denied requests.\n" +
			"This needs the permission Alter on the cluster.",
		Example: "  moldau audit --topic orders\n  moldau audit --kind failure --since 1h",
		RunE: func(cmd *cobra.Command, _ []string) (err error) {
			if q.Kind != "" && !slices.Contains(auditlog.Kinds, q.Kind) {
				return usageErrorf("--kind %s: write deletion, change or failure", q.Kind)
			}
			if q.Limit < 1 || q.Limit > auditlog.MaxLimit {
				return usageErrorf("--limit %d: write a number from 1 to %d", q.Limit, auditlog.MaxLimit)
			}
			if q.Since, err = parseAuditTime("--since", since); err != nil {
				return err
			}
			if q.Until, err = parseAuditTime("--until", until); err != nil {
				return err
			}
			return a.runWithClient(cmd, func(ctx context.Context, cl *client.Client) error {
				reply, err := cl.ReadAuditLog(ctx, q)
				if err != nil {
					return err
				}
				return a.printAuditLog(cmd, reply)
			})
		},
	}
	flags := c.Flags()
	flags.StringVar(&q.Topic, "topic", "", "show only the entries about the topic with this `name`")
	flags.StringVar(&q.Group, "group", "", "show only the entries about the group with this `id`")
	flags.StringVar(&q.Principal, "principal", "", "show only what this `principal` did, such as User:alice")
	flags.StringVar((*string)(&q.Kind), "kind", "", "show only one `kind` of entries: deletion, change or failure")
	flags.StringVar(&since, "since", "", "leave out the entries before this `time` or age")
	flags.StringVar(&until, "until", "", "show only the entries before this `time` or age")
	flags.IntVar(&q.Limit, "limit", 100, "show at most this `number` of entries")
	return a.addFormatFlag(c)
}

func parseAuditTime(flag, text string) (time.Time, error) {
	at, ok := units.ParseMoment(text, time.Now())
	if text != "" && !ok {
		return at, usageErrorf("%s %s: write %s", flag, text, units.MomentExamples)
	}
	return at, nil
}

// printAuditLog prints the oldest entry first, like a log file.
func (a *app) printAuditLog(cmd *cobra.Command, reply auditlog.Reply) error {
	for _, warning := range client.AuditWarnings(reply) {
		fmt.Fprintln(cmd.ErrOrStderr(), "warning:", forTerminal(warning))
	}
	entries := append([]auditlog.Entry{}, reply.Entries...)
	slices.Reverse(entries)
	if reply.HasMore {
		fmt.Fprintf(cmd.ErrOrStderr(), "There are older entries; raise --limit, or add --until %s\n", entries[0].Time.Format(time.RFC3339Nano))
	}
	if a.format == "json" {
		return writeJSON(cmd.OutOrStdout(), entries)
	}
	// A client chooses most of these texts, and must not be able to add a row or a column.
	escape := strings.NewReplacer("\n", `\n`, "\t", `\t`)
	cell := func(text string) string { return escape.Replace(forTerminal(text)) }
	t := newTable("TIME", "PRINCIPAL", "ADDRESS", "CLIENT", "ACTION", "RESOURCE", "DETAILS")
	for _, e := range entries {
		t.addRow(e.Time.Format(time.RFC3339), cell(e.Principal), cell(e.Address), cell(e.Client), cell(e.FullAction()), cell(e.Resource()), cell(e.Details()))
	}
	return t.writeText(cmd.OutOrStdout())
}
