package console

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	g "maragu.dev/gomponents"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/explain"
	"github.com/moldau-broker/moldau/internal/tagged/activity"
	"github.com/moldau-broker/moldau/plugin/console/internal/ui"
)

const clientsURL = ui.Root + "clients"

// clientsPage shows the likely mistakes of applications, the clients of all brokers, and their recent errors.
func clientsPage(v *userRequest) (ui.Page, error) {
	found, err := v.kafka.ReadActivityOfBrokers(v.ctx, v.brokers.answering, activity.Query{Clients: true, Errors: true, Rebalances: true})
	if err != nil {
		return ui.Page{}, err
	}
	hints, err := v.kafka.Diagnose(v.ctx, found)
	v.warnIfLoadFailed("Some topics or transactions", err)
	var problems g.Group
	for _, h := range hints {
		problems = append(problems, ui.NoticeBox(ui.Warning, "Hint: "+h.String(), g.If(h.Runbook != "", g.Group{g.Text(" "), ui.Link("Runbook", h.Runbook)})))
	}
	for _, warning := range found.Warnings() {
		problems = append(problems, ui.NoticeBox(ui.Warning, "This page is not complete: "+warning))
	}
	failures := found.Failures()
	all := slices.DeleteFunc(found.Clients, func(c activity.Client) bool { return c.IsInternal })
	all = filterAndSortByName(v, all, func(c activity.Client) string { return c.ClientID + " " + c.Principal + " " + c.Host })
	// The clients with errors come first, so that they are on the first page.
	slices.SortStableFunc(all, func(a, b activity.Client) int {
		return cmp.Compare(min(len(failures[b.Identity]), 1), min(len(failures[a.Identity]), 1))
	})
	shown, pageLinks := paginate(v, all)
	return ui.Page{Title: "Clients", Badges: renderCountBadge(len(all)), Content: g.Group{
		v.renderSearchBar("Client, principal or host"),
		ui.AutoRefreshRegion(problems, renderClientsTable(shown, failures), pageLinks, ui.Section("Recent errors", renderClientErrors(shown, failures))),
	}}, nil
}

func renderClientsTable(clients []activity.Client, failures map[activity.Identity][]activity.Event) g.Node {
	table := ui.NewTable("Clients", "No clients found.", "Client", "Principal", "Host", "Software", "Connections", "Requests", "Mostly", "Last request", "Errors")
	table.HideOnPhones("Principal", "Software", "Requests", "Mostly", "Last request")
	for _, c := range clients {
		var errorCount int64
		for _, e := range failures[c.Identity] {
			errorCount += e.Count
		}
		apis := slices.Sorted(maps.Keys(c.Requests))
		client.SortBy(apis, func(api string) int64 { return -c.Requests[api] })
		table.AddRow(c.ClientID, c.Principal, c.Host, strings.TrimSpace(c.Software+" "+c.Version), c.Connections, ui.FormatCount(c.TotalRequests()),
			strings.Join(apis[:min(len(apis), 2)], ", "), ui.Timestamp(c.LastRequest.UnixMilli()), ui.FormatCount(errorCount))
	}
	return table
}

// renderClientErrors lists the newest errors of the given clients.
func renderClientErrors(clients []activity.Client, failures map[activity.Identity][]activity.Event) g.Node {
	var events []activity.Event
	for _, c := range clients {
		events = append(events, failures[c.Identity]...)
	}
	slices.SortStableFunc(events, func(a, b activity.Event) int { return b.Last.Compare(a.Last) })
	table := ui.NewTable("Recent errors", "These clients have no recent errors.", "Last", "Count", "Client", "Host", "Error")
	table.HideOnPhones("Count", "Host")
	for _, e := range events[:min(len(events), rowsPerPage)] {
		table.AddRow(ui.Timestamp(e.Last.UnixMilli()), ui.FormatCount(e.Count), e.ClientID, e.Host, ui.SanitizedText(explain.Describe(e)))
	}
	return table
}

// renderRebalances lists the causes of a group's last rebalances, newest first.
func (v *userRequest) renderRebalances(group string) g.Node {
	found, err := v.kafka.ReadActivityOfBrokers(v.ctx, v.brokers.answering, activity.Query{Group: &group})
	v.warnIfLoadFailed("Rebalances", err)
	emptyText := "This group has not rebalanced since the brokers started."
	if err != nil || len(found.Silent) > 0 || !v.brokers.areAllUp() {
		emptyText = "The rebalances of this group are currently unavailable."
	}
	table := ui.NewTable("Rebalances", emptyText, "Time", "Reason", "Client", "Host", "Member id")
	table.HideOnPhones("Host", "Member id")
	for _, e := range slices.Backward(found.Events) {
		table.AddRow(ui.Timestamp(e.Last.UnixMilli()), ui.SanitizedText(e.Reason), e.ClientID, e.Host, ui.MonospaceText(e.Member))
	}
	return ui.Section("Rebalances", table)
}
