package kafkatools

import (
	"cmp"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/client"
)

var aclOptions = []optionSpec{
	bootstrapServer,
	{name: "bootstrap-controller", arity: argument, refused: "use --bootstrap-server"},
	adminConfig,
	{name: "add", help: "Add ACLs."},
	{name: "remove", help: "Remove ACLs; without a principal, all ACLs of the resources."},
	{name: "list", help: "Show the ACLs of the named resources, or of all."},
	{name: "topic", arity: argument, help: "A topic, or * for all."},
	{name: "group", arity: argument, help: "A group, or * for all."},
	{name: "transactional-id", arity: argument, help: "A transactional id, or * for all."},
	{name: "delegation-token", arity: argument, help: "The id of a delegation token, or * for all."},
	{name: "user-principal", arity: argument, help: "A user as the resource of CreateTokens and DescribeTokens."},
	{name: "cluster", help: "The cluster as a resource."},
	{name: "resource-pattern-type", arity: argument, help: "literal (default) or prefixed; with --list and --remove also any or match."},
	{name: "operation", arity: argument, help: "All (default), Read, Write, Create, Delete, Alter, Describe, DescribeConfigs and so on."},
	{name: "allow-principal", arity: argument, help: "A principal to allow, such as User:alice or User:*."},
	{name: "deny-principal", arity: argument, help: "A principal to deny, even if another ACL allows it."},
	{name: "allow-host", arity: argument, help: "An IP address for --allow-principal; the default is *."},
	{name: "deny-host", arity: argument, help: "An IP address for --deny-principal; the default is *."},
	{name: "principal", arity: optional, help: "With --list: only the ACLs of this principal."},
	{name: "producer", help: "Write, Describe and Create on the topics; Write and Describe on the transactional ids."},
	{name: "idempotent", help: "With --producer: also IdempotentWrite on the cluster."},
	{name: "consumer", help: "Read and Describe on the topics; Read on the groups."},
	{name: "force", help: "Do not ask before removing."},
}

// aclResources describes each ACL resource type: the kafka-acls option that selects the type, and the
// operations that the shorthand options --producer and --consumer expand to.
var aclResources = map[kmsg.ACLResourceType]struct {
	option             string
	producer, consumer []string
}{
	kmsg.ACLResourceTypeTopic: {
		option:   "topic",
		producer: []string{"WRITE", "DESCRIBE", "CREATE"}, consumer: []string{"READ", "DESCRIBE"},
	},
	kmsg.ACLResourceTypeGroup: {
		option: "group", consumer: []string{"READ"},
	},
	kmsg.ACLResourceTypeCluster: {
		option: "cluster",
	},
	kmsg.ACLResourceTypeTransactionalId: {
		option: "transactional-id", producer: []string{"WRITE", "DESCRIBE"},
	},
	kmsg.ACLResourceTypeDelegationToken: {option: "delegation-token"},
	kmsg.ACLResourceTypeUser:            {option: "user-principal"},
}

// parseACLArgs parses the command line and checks which options may be combined.
func parseACLArgs(e *Env, args []string) (*parsedOptions, error) {
	o, err := e.parseArgsOrShowUsage(aclOptions, args, "This tool helps to manage acls on kafka.")
	if err != nil {
		return nil, err
	}
	switch {
	case !o.has("bootstrap-server"):
		return nil, e.exitWithUsage(aclOptions, "One of --bootstrap-server or --bootstrap-controller must be specified")
	case o.countGivenOptions("list", "add", "remove") != 1:
		return nil, e.exitWithUsage(aclOptions, "Command must include exactly one action: --list, --add, --remove. ")
	}
	for _, rule := range [][]string{ // The first option excludes the others.
		{"list", "producer", "consumer", "allow-host", "allow-principal", "deny-host", "deny-principal"},
		{"producer", "operation", "deny-principal", "deny-host"},
		{"consumer", "operation", "deny-principal", "deny-host"},
	} {
		if err := e.checkExclusiveOptions(o, rule[0], rule[1:]...); err != nil {
			return nil, err
		}
	}
	switch {
	case o.has("principal") && !o.has("list"):
		return nil, e.exitWithUsage(aclOptions, "The --principal option is only available if --list is set")
	case o.has("producer") && !o.has("topic"):
		return nil, e.exitWithUsage(aclOptions, "With --producer you must specify a --topic")
	case o.has("idempotent") && !o.has("producer"):
		return nil, e.exitWithUsage(aclOptions, "The --idempotent option is only available if --producer is set")
	case o.has("consumer") && (o.countGivenOptions("topic", "group") < 2 || !o.has("producer") && o.countGivenOptions("cluster", "transactional-id") > 0):
		return nil, e.exitWithUsage(aclOptions,
			"With --consumer you must specify a --topic and a --group and no --cluster or --transactional-id option should be specified.")
	}
	return o, nil
}

// aclsFromOptions returns the ACLs that the command line describes. If the command line names no
// principal to allow or deny, the result has resource patterns without entries.
func (t *aclTool) aclsFromOptions() (aclsByResourcePattern, error) {
	if err := t.o.validatePrincipals("principal", "allow-principal", "deny-principal"); err != nil {
		return nil, err
	}
	patterns, err := t.resourcePatternsFromOptions()
	if err != nil {
		return nil, err
	}
	acls := aclsByResourcePattern{}
	for _, p := range patterns {
		operations := t.operationsFromOptions(p.resource)
		if len(operations) == 0 {
			continue // --producer and --consumer do not apply to this resource.
		}
		acls[p] = t.aclEntriesFromOptions(operations)
		if t.o.has("add") && len(acls[p]) == 0 {
			return nil, t.e.exitWithUsage(aclOptions, "You must specify one of: --allow-principal, --deny-principal when trying to add ACLs.")
		}
		for a := range acls[p] {
			if valid := client.ACLOperations(p.resource); !slices.Contains(valid, client.ACLOperationName(a.operation)) {
				return nil, t.e.exitWithUsage(aclOptions, "ResourceType %v only supports operations %s", p.resource, formatJavaList(valid))
			}
		}
	}
	return acls, nil
}

func (t *aclTool) resourcePatternsFromOptions() ([]aclResourcePattern, error) {
	given := cmp.Or(t.o.stringValue("resource-pattern-type"), "literal")
	patternType, err := kmsg.ParseACLResourcePatternType(given)
	if err != nil {
		return nil, newOptionException("OptionArgumentConversionException", "Cannot parse argument '%s' of option resource-pattern-type", given)
	}
	literal := patternType == kmsg.ACLResourcePatternTypeLiteral
	if t.o.has("add") && !literal && patternType != kmsg.ACLResourcePatternTypePrefixed {
		return nil, t.e.exitWithUsage(aclOptions, "A '--resource-pattern-type' value of '%v' is not valid when adding acls.", patternType)
	}
	var patterns []aclResourcePattern
	for _, resource := range keysSortedAsStrings(aclResources) {
		for _, name := range t.o.allValues(aclResources[resource].option) {
			if resource != kmsg.ACLResourceTypeTransactionalId {
				name = strings.TrimSpace(name)
			}
			patterns = append(patterns, aclResourcePattern{resource, name, patternType})
		}
	}
	switch {
	case literal && t.o.has("cluster"), t.o.has("idempotent"):
		return append(patterns, clusterResource), nil
	case len(patterns) > 0:
		return patterns, nil
	case t.o.has("list"):
		return []aclResourcePattern{everyResource}, nil
	}
	return nil, t.e.exitWithUsage(aclOptions,
		"You must provide at least one resource: --topic <topic> or --cluster or --group <group> or --delegation-token <Delegation Token ID>")
}

func (t *aclTool) operationsFromOptions(resource kmsg.ACLResourceType) []string {
	if t.o.countGivenOptions("operation", "producer", "consumer") == 0 {
		return []string{"ALL"}
	}
	operations := t.o.trimmedValues("operation")
	if t.o.has("producer") {
		operations = append(operations, aclResources[resource].producer...)
	}
	if t.o.has("consumer") {
		operations = append(operations, aclResources[resource].consumer...)
	}
	if t.o.has("idempotent") && resource == kmsg.ACLResourceTypeCluster {
		operations = append(operations, "IDEMPOTENT_WRITE")
	}
	return operations
}

// aclEntriesFromOptions returns an ACL entry for each combination of principal, host and operation on
// the command line.
func (t *aclTool) aclEntriesFromOptions(operations []string) aclEntries {
	entries := aclEntries{}
	for prefix, permission := range map[string]kmsg.ACLPermissionType{"allow": kmsg.ACLPermissionTypeAllow, "deny": kmsg.ACLPermissionTypeDeny} {
		hosts := t.o.trimmedValues(prefix + "-host")
		if len(hosts) == 0 {
			hosts = []string{"*"}
		}
		for _, principal := range t.o.trimmedValues(prefix + "-principal") {
			for _, host := range hosts {
				for _, op := range operations {
					entries[aclEntry{principal, host, client.ParseACLOperation(op), permission}] = true
				}
			}
		}
	}
	return entries
}
