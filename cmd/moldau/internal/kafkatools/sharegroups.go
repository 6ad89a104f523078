package kafkatools

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/moldau-broker/moldau/internal/client"
)

// shareGroupTool holds the state of one run of kafka-share-groups.
type shareGroupTool struct{ consumerGroupTool }

// excludeOptionSpecs returns a copy of options that omits the options with the given names.
func excludeOptionSpecs(options []optionSpec, names ...string) []optionSpec {
	return slices.DeleteFunc(slices.Clone(options), func(o optionSpec) bool { return slices.Contains(names, o.name) })
}

// runKafkaShareGroups implements kafka-share-groups. Like Kafka's tool, it exits with code 0 even if a
// request fails.
func runKafkaShareGroups(ctx context.Context, e *Env, args []string) error {
	known := excludeOptionSpecs(groupOptions, "by-duration", "shift-by", "type", "validate-regex")
	o, err := e.parseArgs(known, args, "This tool helps to list, describe, delete and manage the offsets of share groups.")
	if err != nil {
		return err
	}
	t := &shareGroupTool{consumerGroupTool{e: e, o: o}}
	if err := t.validateOptions(); err != nil {
		return err
	}
	return t.reportFailure("share", t.run(ctx))
}

func (t *shareGroupTool) validateOptions() error {
	e, o := t.e, t.o
	if err := e.checkRequiredOptions(o, "bootstrap-server"); err != nil {
		return err
	}
	groups, scopes := o.countGivenOptions("group", "all-groups"), o.countGivenOptions("topic", "all-topics", "from-file")
	for _, rule := range []struct {
		action  string
		broken  bool
		message string
	}{
		{"describe", groups == 0, "takes one of these options: [all-groups], [group]"},
		{"describe", o.countGivenOptions("members", "offsets", "state") > 1, "takes at most one of these options: [members], [offsets], [state]"},
		{"describe", o.stringValue("state") != "", "does not take a value for [state]"},
		{"delete", groups == 0, "takes the options [group] or [all-groups]."},
		{"delete", groups == 2, "takes either [group] or [all-groups], not both."},
		{"delete", scopes > 0, "does not take the options [topic] or [all-topics]."},
		{"delete-offsets", o.countGivenOptions("group", "topic") < 2, "takes the following options: [group], [topic]"},
		{"reset-offsets", o.countGivenOptions("dry-run", "execute") == 2, "only accepts one of [execute] and [dry-run]"},
		{"reset-offsets", o.countGivenOptions("dry-run", "execute") == 0, "takes the option: [execute] or [dry-run]"},
		{"reset-offsets", !o.has("group"), "takes the option: [group]"},
		{"reset-offsets", scopes != 1, "takes one of these options: [all-topics], [from-file], [topic]"},
		{
			"reset-offsets", o.countGivenOptions(resetScenarios...) != 1,
			"takes one of these options: [from-file], [to-current], [to-datetime], [to-earliest], [to-latest], [to-offset]",
		},
	} {
		if o.has(rule.action) && rule.broken {
			return e.exitWithUsage(o.known, "Option [%s] %s", rule.action, rule.message)
		}
	}
	if o.countGivenOptions(groupActions...) != 1 {
		return e.exitWithUsage(o.known, "Command must include exactly one action: --list, --describe, --delete, --reset-offsets, --delete-offsets.")
	}
	return t.validateResetOptions()
}

func (t *shareGroupTool) run(ctx context.Context) error {
	connection, err := t.readConnectionOptions(ctx)
	if err != nil {
		return err
	}
	if t.cl, err = t.e.connect(ctx, connection); err != nil {
		return err
	}
	defer t.cl.Close()
	switch {
	case t.o.has("list"):
		return t.list(ctx)
	case t.o.has("describe"):
		return t.describe(ctx)
	case t.o.has("delete"):
		return t.delete(ctx)
	}
	if err := t.o.validateValues("group"); err != nil {
		return err
	}
	if t.o.has("delete-offsets") {
		return t.deleteOffsets(ctx, t.o.stringValue("group"))
	}
	return t.resetOffsets(ctx, t.o.stringValue("group"))
}

func (t *shareGroupTool) list(ctx context.Context) error {
	states := strings.Fields(strings.ToLower(strings.ReplaceAll(t.o.stringValue("state"), ",", " ")))
	if slices.ContainsFunc(states, func(s string) bool { return s != "stable" && s != "dead" && s != "empty" }) {
		return newIllegalArgumentException("Invalid state list '" + t.o.stringValue("state") + "'. Valid states are: Stable, Dead, Empty")
	}
	groups, err := t.cl.ListGroupsByType(ctx, []string{"share"}, states...)
	if err != nil {
		return err
	}
	var rows [][]any
	for _, g := range groups.Sorted() {
		if rows = append(rows, []any{g.Group, g.State}); !t.o.has("state") {
			fmt.Fprintln(t.e.Out, g.Group)
		}
	}
	if t.o.has("state") {
		fmt.Fprint(t.e.Out, t.formatTable(rows, "GROUP", "STATE"))
	}
	return nil
}

// groupColumnLayout returns the minimum width of the table column with the given title. verbose
// is true if the column is shown only with --verbose.
func groupColumnLayout(title string) (width int, verbose bool) {
	switch title {
	case "PARTITION", "START-OFFSET", "#PARTITIONS":
		return len(title) + 1, false
	case "LEADER-EPOCH", "GROUP-EPOCH", "ASSIGNMENT-EPOCH", "MEMBER-EPOCH":
		return len(title) + 1, true
	case "COORDINATOR (ID)":
		return 25, false
	}
	return 15, false
}

// formatTable formats rows as a text table with the given column titles. It pads every column except
// the last with spaces.
func (t *consumerGroupTool) formatTable(rows [][]any, titles ...string) string {
	lines := make([]string, 1+len(rows))
	for column, title := range titles {
		width, verbose := groupColumnLayout(title)
		if verbose && !t.o.has("verbose") {
			continue
		}
		cells := []string{title}
		for _, row := range rows {
			cell := fmt.Sprint(row[column])
			cells, width = append(cells, cell), max(width, len(cell))
		}
		for i, cell := range cells {
			if column < len(titles)-1 {
				cell = fmt.Sprintf("%-*s ", width, cell)
			}
			lines[i] += cell
		}
	}
	return strings.Join(lines, "\n") + "\n"
}

func (t *consumerGroupTool) printTable(rows [][]any, titles ...string) {
	fmt.Fprint(t.e.Out, "\n", t.formatTable(rows, titles...))
}

// selectedGroups returns the group names selected by --group or --all-groups. Its second result
// lists all share groups of the cluster.
func (t *shareGroupTool) selectedGroups(ctx context.Context) (names []string, all kadm.ListedGroups, err error) {
	if all, err = t.cl.ListGroupsByType(ctx, []string{"share"}); t.o.has("all-groups") {
		return all.Groups(), all, err
	}
	return slices.Compact(slices.Sorted(slices.Values(t.o.allValues("group")))), all, err
}

func (t *shareGroupTool) describe(ctx context.Context) error {
	names, _, err := t.selectedGroups(ctx)
	if err != nil {
		return err
	}
	for _, name := range names {
		g, err := t.cl.DescribeShareGroupMembers(ctx, name)
		if err != nil {
			return wrapBrokerError(err)
		}
		if t.o.countGivenOptions("members", "state") > 0 {
			t.printStateOrMembers(g)
		} else if err := t.printOffsets(ctx, name); err != nil {
			return err
		}
	}
	return nil
}

func (t *shareGroupTool) printStateOrMembers(g client.Group) {
	if len(g.Members) == 0 {
		fmt.Fprintf(t.e.Err, "\nShare group '%s' has no active members.\n", g.Name)
	}
	if t.o.has("state") {
		coordinator := fmt.Sprintf("%s:%d  (%d)", g.Coordinator.Host, g.Coordinator.Port, g.Coordinator.NodeID)
		t.printTable([][]any{{g.Name, coordinator, g.State, *g.Epoch, *g.TargetEpoch, len(g.Members)}},
			"GROUP", "COORDINATOR (ID)", "STATE", "GROUP-EPOCH", "ASSIGNMENT-EPOCH", "#MEMBERS")
		return
	}
	var rows [][]any
	client.SortBy(g.Members, func(x client.GroupMember) string { return x.ID })
	for _, m := range g.Members {
		rows = append(rows, []any{g.Name, m.ID, m.Host, m.Client, len(m.Assigned), *m.Epoch, formatAssignment(m.Assigned)})
	}
	if len(rows) > 0 {
		t.printTable(rows, "GROUP", "CONSUMER-ID", "HOST", "CLIENT-ID", "#PARTITIONS", "MEMBER-EPOCH", "ASSIGNMENT")
	}
}

func (t *shareGroupTool) printOffsets(ctx context.Context, group string) error {
	offsets, err := t.cl.FetchShareOffsets(ctx, group)
	if err != nil {
		return err
	}
	if len(offsets) == 0 {
		fmt.Fprintf(t.e.Out, "\nShare group '%s' has no offset information.\n", group)
		return nil
	}
	var rows [][]any
	for _, o := range offsets {
		orDash := func(n int64) any {
			if n < 0 || o.Start < 0 {
				return "-"
			}
			return n
		}
		rows = append(rows, []any{group, o.Partition.Topic, o.Partition.Partition, orDash(int64(o.LeaderEpoch)), orDash(o.Start), orDash(o.Lag)})
	}
	t.printTable(rows, "GROUP", "TOPIC", "PARTITION", "LEADER-EPOCH", "START-OFFSET", "LAG")
	return nil
}

// delete deletes the selected share groups. It first checks that each group is a share group, because
// a DeleteGroups request would delete a group of any type.
func (t *shareGroupTool) delete(ctx context.Context) error {
	names, all, err := t.selectedGroups(ctx)
	if err != nil {
		return err
	}
	failed := map[string]error{}
	for _, name := range names {
		if g, ok := all[name]; !ok {
			failed[name] = exceptionForErrorCode(kerr.GroupIDNotFound, "Group '"+name+"' is not a share group.")
		} else if g.State != "Empty" {
			failed[name] = exceptionForErrorCode(kerr.NonEmptyGroup, "Share group '"+name+"' is not EMPTY.")
		}
	}
	return t.deleteGroupsAndPrintResults(ctx, "share", slices.DeleteFunc(names, func(name string) bool { return failed[name] != nil }), failed)
}

func (t *shareGroupTool) deleteOffsets(ctx context.Context, group string) error {
	topics := slices.Compact(slices.Sorted(slices.Values(t.o.allValues("topic"))))
	failed, err := t.cl.DeleteShareOffsets(ctx, group, topics)
	if _, ok := errors.AsType[*client.BrokerError](err); ok {
		t.printError("%s", toJavaException(err).message)
	} else if err != nil {
		return err
	}
	var rows [][]any
	for _, topic := range topics {
		status := "Successful"
		if err := cmp.Or(err, failed[topic]); err != nil {
			status = "Error: " + toJavaException(err).message
		}
		rows = append(rows, []any{topic, status})
	}
	t.printTable(rows, "TOPIC", "STATUS")
	return nil
}

func (t *shareGroupTool) resetOffsets(ctx context.Context, group string) error {
	switch g, err := t.cl.DescribeShareGroupMembers(ctx, group); {
	case err != nil && !errors.Is(err, kerr.GroupIDNotFound):
		return exitWithMessage(t.e, "%s", toJavaException(err).message)
	case len(g.Members) > 0:
		return exitWithMessage(t.e, "Share group '%s' is not empty.", group)
	}
	offsets, err := t.computeResetOffsets(ctx, group, t.cl.ShareStartOffsets)
	if err == nil && t.o.has("execute") {
		err = t.cl.AlterShareOffsets(ctx, group, offsets)
	}
	switch {
	case err != nil:
		return err
	case t.o.has("export") || len(offsets) == 0: // If there are no offsets, print only an empty line, as the CSV export does.
		return t.exportOffsetsAsCSV([]offsetResetPlan{{group, offsets}})
	}
	t.printNewOffsets([]offsetResetPlan{{group, offsets}})
	return nil
}
