package kafkatools

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/moldau-broker/moldau/internal/client"
)

// fetchGroupDescriptions describes the named groups.
func (t *consumerGroupTool) fetchGroupDescriptions(ctx context.Context, names []string) ([]client.Group, error) {
	found, err := t.cl.DescribeClassicOrConsumerGroups(ctx, names...)
	if _, ok := errors.AsType[*client.BrokerError](err); ok {
		err = wrapBrokerError(err)
	}
	return found, err
}

func (t *consumerGroupTool) describe(ctx context.Context) error {
	names, err := t.selectedGroups(ctx)
	if err != nil || len(names) == 0 {
		return err
	}
	groups, err := t.fetchGroupDescriptions(ctx, names)
	if err != nil {
		return err
	}
	for _, g := range groups {
		switch {
		case t.o.has("members"):
			t.printMembers(g)
		case t.o.has("state"):
			t.printGroupState(g)
		default:
			err = t.printOffsets(ctx, g)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// shouldPrintGroupTable reports whether the group exists and its table has at least one row. It also
// prints a notice if the group does not exist, has no members or is rebalancing.
func (t *consumerGroupTool) shouldPrintGroupTable(g client.Group, rows int) bool {
	switch g.State {
	case "Dead":
		t.printError("Consumer group '%s' does not exist.", g.Name)
	case "Empty":
		fmt.Fprintf(t.e.Err, "\nConsumer group '%s' has no active members.\n", g.Name)
	case "PreparingRebalance", "CompletingRebalance", "Assigning", "Reconciling":
		fmt.Fprintf(t.e.Err, "\nWarning: Consumer group '%s' is rebalancing.\n", g.Name)
	}
	return g.State != "Dead" && rows > 0
}

func (t *consumerGroupTool) printGroupState(g client.Group) {
	if !t.shouldPrintGroupTable(g, 1) {
		return
	}
	coordinator := fmt.Sprintf("%s:%d  (%d)", g.Coordinator.Host, g.Coordinator.Port, g.Coordinator.NodeID)
	row := func(group, coordinator2, strategy, state, epoch, target, members string) {
		fmt.Fprintf(t.e.Out, "\n%-*s %-*s %-20s %-20s ", max(15, len(g.Name)), group, max(25, len(coordinator)), coordinator2, strategy, state)
		if t.o.has("verbose") {
			fmt.Fprintf(t.e.Out, "%-15s %-25s ", epoch, target)
		}
		fmt.Fprint(t.e.Out, members)
	}
	row("GROUP", "COORDINATOR (ID)", "ASSIGNMENT-STRATEGY", "STATE", "GROUP-EPOCH", "TARGET-ASSIGNMENT-EPOCH", "#MEMBERS")
	row(g.Name, coordinator, cmp.Or(g.Assignor, "-"), g.State, valueOrDash(g.Epoch), valueOrDash(g.TargetEpoch), strconv.Itoa(len(g.Members)))
	fmt.Fprintln(t.e.Out)
}

// valueOrDash formats a value, or returns "-" for nil.
func valueOrDash[T any](v *T) string {
	if v == nil {
		return "-"
	}
	return fmt.Sprint(*v)
}

func (t *consumerGroupTool) printMembers(g client.Group) {
	w := struct{ group, id, instance, host, client, current, target int }{15, 15, 17, 15, 15, 20, 20}
	instances, classic, modern := false, false, false
	if t.shouldPrintGroupTable(g, len(g.Members)) {
		for _, m := range g.Members {
			w.group, w.id, w.instance = max(w.group, len(g.Name)), max(w.id, len(m.ID)), max(w.instance, len(m.Instance))
			w.host, w.client = max(w.host, len(m.Host)), max(w.client, len(m.Client))
			w.current, w.target = max(w.current, len(formatAssignment(m.Assigned))), max(w.target, len(formatAssignment(m.Target)))
			instances = instances || m.Instance != ""
			classic, modern = classic || m.Upgraded != nil && !*m.Upgraded, modern || m.Upgraded != nil && *m.Upgraded
		}
	}
	row := func(group, id, instance, host, client, partitions string, more ...string) {
		fmt.Fprintf(t.e.Out, "%-*s %-*s ", w.group, group, w.id, id)
		if instances {
			fmt.Fprintf(t.e.Out, "%-*s ", w.instance, instance)
		}
		fmt.Fprintf(t.e.Out, "%-*s %-*s %-15s ", w.host, host, w.client, client, partitions)
		if t.o.has("verbose") {
			fmt.Fprintf(t.e.Out, "%-15s %-*s %-15s %-*s", more[0], w.current, more[1], more[2], w.target, more[3])
			if classic && modern {
				fmt.Fprint(t.e.Out, " ", more[4])
			}
		}
		fmt.Fprintln(t.e.Out)
	}
	fmt.Fprintln(t.e.Out)
	row("GROUP", "CONSUMER-ID", "GROUP-INSTANCE-ID", "HOST", "CLIENT-ID", "#PARTITIONS",
		"CURRENT-EPOCH", "CURRENT-ASSIGNMENT", "TARGET-EPOCH", "TARGET-ASSIGNMENT", "UPGRADED")
	for _, m := range g.Members {
		row(g.Name, m.ID, m.Instance, m.Host, m.Client, strconv.Itoa(len(m.Assigned)),
			valueOrDash(m.Epoch), formatAssignment(m.Assigned), valueOrDash(g.TargetEpoch), formatAssignment(m.Target), valueOrDash(m.Upgraded))
	}
}

// formatAssignment formats partitions as TOPIC:PARTITION,PARTITION;TOPIC:PARTITION.
func formatAssignment(partitions []client.TopicPartition) string {
	if len(partitions) == 0 {
		return "-"
	}
	var out []string
	for topic, numbers := range client.GroupByTopic(partitions) {
		out = append(out, topic+":"+joinIDsWithCommas(slices.Sorted(slices.Values(numbers))))
	}
	slices.Sort(out)
	return strings.Join(out, ";")
}

func (t *consumerGroupTool) printOffsets(ctx context.Context, g client.Group) error {
	rows, err := t.cl.GroupLag(ctx, g)
	if err != nil {
		return err
	}
	if !t.shouldPrintGroupTable(g, len(rows)) {
		return nil
	}
	w := struct{ group, topic, id, host int }{max(15, len(g.Name)), 15, 15, 15}
	for _, r := range rows {
		m := assignedMemberOrPlaceholder(r)
		w.topic, w.id, w.host = max(w.topic, len(r.Partition.Topic)), max(w.id, len(m.ID)), max(w.host, len(m.Host))
	}
	line := func(group, topic, partition, epoch, at, end, lag, id, host, client string) {
		fmt.Fprintf(t.e.Out, "\n%-*s %-*s %-10s ", w.group, group, w.topic, topic, partition)
		if t.o.has("verbose") {
			fmt.Fprintf(t.e.Out, "%-15s ", epoch)
		}
		fmt.Fprintf(t.e.Out, "%-15s %-15s %-15s %-*s %-*s %s", at, end, lag, w.id, id, w.host, host, client)
	}
	line("GROUP", "TOPIC", "PARTITION", "LEADER-EPOCH", "CURRENT-OFFSET", "LOG-END-OFFSET", "LAG", "CONSUMER-ID", "HOST", "CLIENT-ID")
	for _, r := range rows {
		p, m := r.Partition, assignedMemberOrPlaceholder(r)
		line(g.Name, p.Topic, strconv.Itoa(int(p.Partition)), valueOrDash(r.Epoch), valueOrDash(r.Committed), valueOrDash(r.End), valueOrDash(r.Lag), m.ID, m.Host, m.Client)
	}
	fmt.Fprintln(t.e.Out)
	return nil
}

// assignedMemberOrPlaceholder returns the member that a partition is assigned to. For an unassigned partition it
// returns a placeholder whose fields are "-".
func assignedMemberOrPlaceholder(p client.PartitionLag) client.GroupMember {
	if p.Member == nil {
		return client.GroupMember{ID: "-", Host: "-", Client: "-"}
	}
	return *p.Member
}
