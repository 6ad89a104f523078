package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/explain"
	"github.com/moldau-broker/moldau/internal/tagged/activity"
	"github.com/moldau-broker/moldau/internal/units"
)

func clientsCommand(a *app) *cobra.Command {
	var showsErrors, showsInternal bool
	c := &cobra.Command{
		Use:   "clients [CLIENT_ID...]",
		Short: "List the clients of the whole cluster, and what fails for them",
		Long: "List the clients that are connected to any broker or were connected recently, each with its last error.\n" +
			"The brokers keep this in memory, so a restart of a broker empties its part.",
		Example: "  moldau clients\n  moldau clients billing --errors    # all recent errors of one client id, with their reasons",
		RunE: a.withClient(func(ctx context.Context, cmd *cobra.Command, cl *client.Client, ids []string) error {
			found, err := readActivity(ctx, cmd, cl, activity.Query{Clients: true, Errors: true})
			if err != nil {
				return err
			}
			for _, id := range ids {
				if !slices.ContainsFunc(found.Clients, func(c activity.Client) bool { return c.ClientID == id }) {
					return &NotFoundError{fmt.Sprintf("no broker knows a client with the id %q; `moldau clients` lists the clients", id)}
				}
			}
			isHidden := func(c activity.Identity) bool {
				return !slices.Contains(ids, c.ClientID) && (len(ids) > 0 || c.IsInternal && !showsInternal)
			}
			found.Clients = slices.DeleteFunc(found.Clients, func(c activity.Client) bool { return isHidden(c.Identity) })
			found.Events = slices.DeleteFunc(found.Events, func(e activity.Event) bool { return isHidden(e.Identity) || !e.IsFailure() })
			if showsErrors {
				return a.printErrorsOfClients(cmd, found.Events)
			}
			return a.printClients(cmd, found)
		}),
	}
	c.Flags().BoolVar(&showsErrors, "errors", false, "show each recent error instead of the clients")
	c.Flags().BoolVar(&showsInternal, "internal", false, "also show the cluster's own clients, such as followers")
	return a.addFormatFlag(c)
}

// readActivity sends a query to all brokers, and warns if a part of the answer is missing.
func readActivity(ctx context.Context, cmd *cobra.Command, cl *client.Client, q activity.Query) (client.Activity, error) {
	found, err := cl.ReadActivity(ctx, q)
	for _, warning := range found.Warnings() {
		fmt.Fprintln(cmd.ErrOrStderr(), "warning:", warning)
	}
	return found, err
}

func (a *app) printClients(cmd *cobra.Command, found client.Activity) error {
	failures := found.Failures()
	if a.format == "json" {
		type clientWithErrors struct {
			activity.Client

			Errors []activity.Event `json:"errors"`
		}
		all := []clientWithErrors{}
		for _, c := range found.Clients {
			all = append(all, clientWithErrors{c, orEmpty(failures[c.Identity])})
		}
		return writeJSON(cmd.OutOrStdout(), all)
	}
	t := newTable("CLIENT", "PRINCIPAL", "HOST", "SOFTWARE", "CONNECTIONS", "REQUESTS", "LAST REQUEST", "LAST ERROR")
	for _, c := range found.Clients {
		lastError := ""
		if own := failures[c.Identity]; len(own) > 0 {
			lastError = formatAge(own[len(own)-1].Last) + ": " + explain.Describe(own[len(own)-1])
		}
		t.addRow(explain.Escape(c.ClientID), explain.Escape(c.Principal), explain.Escape(c.Host), explain.Escape(strings.TrimSpace(c.Software+" "+c.Version)),
			c.Connections, c.TotalRequests(), formatAge(c.LastRequest), lastError)
	}
	return t.writeText(cmd.OutOrStdout())
}

func (a *app) printErrorsOfClients(cmd *cobra.Command, events []activity.Event) error {
	if a.format == "json" {
		return writeJSON(cmd.OutOrStdout(), orEmpty(events))
	}
	t := newTable("LAST", "COUNT", "CLIENT", "HOST", "NODE", "ERROR")
	for _, e := range events {
		t.addRow(formatAge(e.Last), e.Count, explain.Escape(e.ClientID), explain.Escape(e.Host), e.Node, explain.Describe(e))
	}
	return t.writeText(cmd.OutOrStdout())
}

// formatAge returns a text such as "2m5s ago".
func formatAge(t time.Time) string { return max(0, time.Since(t)).Round(time.Second).String() + " ago" }

// printRebalances prints the causes of the last rebalances of groups, oldest first for each group.
func (a *app) printRebalances(ctx context.Context, cmd *cobra.Command, cl *client.Client, groups []string) error {
	var events []activity.Event
	for _, name := range groups {
		found, err := readActivity(ctx, cmd, cl, activity.Query{Group: &name})
		if err != nil {
			return err
		}
		events = append(events, found.Events...)
	}
	if a.format == "json" {
		return writeJSON(cmd.OutOrStdout(), orEmpty(events))
	}
	t := newTable("GROUP", "WHEN", "CLIENT", "HOST", "MEMBER", "REASON")
	for _, e := range events {
		t.addRow(explain.Escape(e.Group), formatAge(e.Last), explain.Escape(e.ClientID), explain.Escape(e.Host), explain.Escape(e.Member), explain.Escape(e.Reason))
	}
	return t.writeText(cmd.OutOrStdout())
}

// noteTimeout limits how long a note may hold up a command whose main work is done.
const noteTimeout = time.Second

// noteRecentRebalances says why each group last rebalanced, if that was recently.
func noteRecentRebalances(ctx context.Context, notes io.Writer, cl *client.Client, groups []string) {
	ctx, cancel := context.WithTimeout(ctx, noteTimeout)
	defer cancel()
	for _, group := range groups {
		found, _ := cl.ReadActivity(ctx, activity.Query{Group: &group}) // The cluster may be Apache Kafka.
		if len(found.Events) == 0 || time.Since(found.Events[len(found.Events)-1].Last) > client.RecentActivity {
			continue
		}
		e, member := found.Events[len(found.Events)-1], ""
		if e.Member != "" {
			member = fmt.Sprintf(" (client %q at %s)", e.ClientID, explain.Escape(e.Host))
		}
		fmt.Fprintf(notes, "note: %s, %s%s; --rebalances lists the earlier ones\n", formatAge(e.Last), explain.Describe(e), member)
	}
}

// printHintsForDoctor names the mistakes of applications that the brokers have seen recently.
func printHintsForDoctor(ctx context.Context, out io.Writer, cl *client.Client) {
	found, err := cl.ReadActivity(ctx, activity.Query{Errors: true, Rebalances: true})
	if errors.Is(err, client.ErrNoActivity) {
		return
	} else if err != nil {
		fmt.Fprintf(out, "clients: not checked: %v\n", err)
		return
	}
	hints, err := cl.Diagnose(ctx, found)
	warnings := found.Warnings()
	if err != nil {
		warnings = append(warnings, "the topics or the transactions could not be read: "+explain.Escape(err.Error()))
	}
	fmt.Fprintf(out, "clients: %s in the last %.0f minutes\n", units.Count(len(hints), "problem"), client.RecentActivity.Minutes())
	for _, h := range hints {
		when := ""
		if !h.Last.IsZero() {
			when = formatAge(h.Last) + ", "
		}
		if fmt.Fprintf(out, "  %s%s\n    %s\n", when, h.Problem, h.Advice); h.Runbook != "" {
			fmt.Fprintf(out, "    %s\n", h.Runbook)
		}
	}
	for _, warning := range warnings {
		fmt.Fprintf(out, "  warning: %s\n", warning)
	}
	AddFact(out, "client_problems", orEmpty(hints))
}
