package kafkatools

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
)

var allGroupsOptions = []optionSpec{
	bootstrapServer,
	adminConfig,
	{name: "list", help: "List groups of all types."},
	{name: "group-type", arity: argument, help: "Only groups of this type: classic, consumer, share or streams."},
	{name: "protocol", arity: argument, help: "Only groups with this protocol type."},
	{name: "consumer", help: "Only consumer groups, including classic ones."},
	{name: "share", help: "Only share groups."},
	{name: "streams", help: "Only streams groups."},
}

// runKafkaGroups implements kafka-groups.
func runKafkaGroups(ctx context.Context, e *Env, args []string) error {
	o, err := e.parseArgsOrShowUsage(allGroupsOptions, args, "This tool helps to list groups of all types.")
	if err != nil {
		return err
	}
	switch {
	case !o.has("bootstrap-server"):
		return e.exitWithUsage(allGroupsOptions, "Missing required option(s) [bootstrap-server]")
	case !o.has("list"):
		return e.exitWithUsage(allGroupsOptions, "Command must include exactly one action: --list.")
	case o.has("group-type") && !slices.Contains([]string{"classic", "consumer", "share", "streams"}, strings.ToLower(o.stringValue("group-type"))):
		return e.exitWithExceptionMessage(newIllegalArgumentException("--group-type must be a valid group type."))
	}
	filters := []string{"consumer", "share", "streams", "group-type", "protocol"}
	for i, filter := range filters[:3] {
		if err := e.checkExclusiveOptions(o, filter, filters[i+1:]...); err != nil {
			return err
		}
	}
	if err := listAllGroups(ctx, e, o); err != nil {
		return e.exitWithOutput("Error while executing groups command : %s", toJavaException(err).message)
	}
	return nil
}

func listAllGroups(ctx context.Context, e *Env, o *parsedOptions) error {
	cl, err := e.connectAdmin(ctx, o, "listGroups")
	if err != nil {
		return err
	}
	defer cl.Close()
	all, err := cl.ListGroups(ctx)
	if err != nil {
		return err
	}
	groups := slices.DeleteFunc(all.Sorted(), func(g kadm.ListedGroup) bool {
		return o.has("group-type") && !strings.EqualFold(g.GroupType, o.stringValue("group-type")) ||
			o.has("protocol") && g.ProtocolType != o.stringValue("protocol") ||
			o.has("consumer") && g.ProtocolType != "consumer" && g.ProtocolType != "" ||
			o.has("share") && g.GroupType != "share" || o.has("streams") && g.GroupType != "streams"
	})
	width := 20
	for _, g := range groups {
		width = max(width, len(g.Group), len(g.ProtocolType))
	}
	fmt.Fprintf(e.Out, "%-*s %-*s %-*s\n", width, "GROUP", width, "TYPE", width, "PROTOCOL")
	for _, g := range groups {
		fmt.Fprintf(e.Out, "%-*s %-*s %-*s \n", width, g.Group, width, formatGroupType(g.GroupType), width, g.ProtocolType)
	}
	return nil
}
