package kafkatools

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/client"
)

// quotaEntityTypes maps the values of --entity-type that have quotas to their names in requests.
var quotaEntityTypes = map[string]string{"users": "user", "clients": "client-id", "ips": "ip"}

// hasQuotaEntity reports whether the command line is about users, clients or IP addresses.
func (t *configTool) hasQuotaEntity() bool { return quotaEntityTypes[t.types[0]] != "" }

func isClientQuotaKey(name string) bool {
	return slices.Contains([]string{"producer_byte_rate", "consumer_byte_rate", "request_percentage", "controller_mutation_rate"}, name)
}

// alterQuotasOrCredentials changes either quotas or SCRAM credentials.
func (t *configTool) alterQuotasOrCredentials(ctx context.Context, set properties, remove []string) error {
	added := slices.Sorted(maps.Keys(set))
	if err := t.validateQuotaConfigNames(added, remove); err != nil {
		return err
	}
	switch names := slices.Concat(added, remove); {
	case !slices.ContainsFunc(names, isSCRAMMechanism):
		return t.alterQuotas(ctx, set, remove)
	case t.names[0] == "":
		return newIllegalArgumentException("The use of --entity-default or --user-defaults is not allowed with User SCRAM Credentials using --bootstrap-server.")
	case slices.ContainsFunc(names, isClientQuotaKey):
		return newIllegalArgumentException("Cannot alter both quota and SCRAM credential configs simultaneously for 'users' using --bootstrap-server.")
	}
	return t.alterSCRAMCredentials(ctx, set, remove)
}

// validateQuotaConfigNames returns an error if any added or removed setting is not valid for the
// entity type.
func (t *configTool) validateQuotaConfigNames(added, removed []string) error {
	const message = "Only %s configs can be %s for '%s' using --bootstrap-server. Unexpected config names: %s"
	if t.types[0] == "ips" {
		unknown := slices.DeleteFunc(slices.Concat(added, removed), func(name string) bool { return name == "connection_creation_rate" })
		if len(unknown) > 0 {
			return newIllegalArgumentException(fmt.Sprintf(message, "connection quota", "added", "ips", strings.Join(unknown, ",")))
		}
		return nil
	}
	kind, allowed := "users", "quota and SCRAM credential"
	if slices.Contains(t.types, "clients") {
		kind, allowed = "clients", "quota"
	}
	isKnown := func(name string) bool { return isClientQuotaKey(name) || kind == "users" && isSCRAMMechanism(name) }
	if unknown := slices.DeleteFunc(slices.Clone(added), isKnown); len(unknown) > 0 {
		return newIllegalArgumentException(fmt.Sprintf(message, allowed, "added", kind, strings.Join(unknown, ",")))
	}
	if unknown := slices.DeleteFunc(slices.Clone(removed), isKnown); len(unknown) > 0 {
		return newIllegalArgumentException(fmt.Sprintf(message, allowed, "deleted", kind, strings.Join(unknown, ",")))
	}
	return nil
}

func (t *configTool) alterQuotas(ctx context.Context, set properties, remove []string) error {
	existing, err := t.listQuotas(ctx)
	if err != nil {
		return err
	}
	if err := t.checkConfigsToDeleteExist(func(key string) bool {
		return len(existing) > 0 && slices.ContainsFunc(existing[0].Values, func(v kmsg.DescribeClientQuotasResponseEntryValue) bool { return v.Key == key })
	}); err != nil {
		return err
	}
	var entry kmsg.AlterClientQuotasRequestEntry
	for _, c := range t.quotaFilter() {
		entry.Entity = append(entry.Entity, kmsg.AlterClientQuotasRequestEntryEntity{Type: c.EntityType, Name: c.Match})
	}
	for _, key := range slices.Sorted(maps.Keys(set)) {
		value, err := strconv.ParseFloat(strings.TrimSpace(set[key]), 64)
		if err != nil {
			return newIllegalArgumentException(fmt.Sprintf("Cannot parse quota configuration value for %s: %s", key, set[key]))
		}
		entry.Ops = append(entry.Ops, kmsg.AlterClientQuotasRequestEntryOp{Key: key, Value: value})
	}
	for _, key := range remove {
		entry.Ops = append(entry.Ops, kmsg.AlterClientQuotasRequestEntryOp{Key: key, Remove: true})
	}
	req := &kmsg.AlterClientQuotasRequest{Entries: []kmsg.AlterClientQuotasRequestEntry{entry}}
	resp, err := client.SendRequest[*kmsg.AlterClientQuotasResponse](ctx, t.cl, req)
	if err != nil {
		return err
	}
	for _, r := range resp.Entries {
		if err := client.ErrorFromCode(r.ErrorCode, r.ErrorMessage); err != nil {
			return wrapBrokerError(err)
		}
	}
	return nil
}

// quotaFilter returns a filter for the entities that the command line names. An entity type without
// a name matches all entities of that type.
func (t *configTool) quotaFilter() []kmsg.DescribeClientQuotasRequestComponent {
	filter := make([]kmsg.DescribeClientQuotasRequestComponent, len(t.types))
	for i, kind := range t.types {
		filter[i].EntityType = quotaEntityTypes[kind]
		switch {
		case i >= len(t.names):
			filter[i].MatchType = kmsg.QuotasMatchTypeAny
		case t.names[i] == "":
			filter[i].MatchType = kmsg.QuotasMatchTypeDefault
		default:
			filter[i].MatchType, filter[i].Match = kmsg.QuotasMatchTypeExact, &t.names[i]
		}
	}
	return filter
}

func (t *configTool) listQuotas(ctx context.Context) ([]kmsg.DescribeClientQuotasResponseEntry, error) {
	req := &kmsg.DescribeClientQuotasRequest{Components: t.quotaFilter(), Strict: true}
	resp, err := client.SendRequest[*kmsg.DescribeClientQuotasResponse](ctx, t.cl, req)
	if err != nil {
		return nil, err
	}
	return resp.Entries, wrapBrokerError(client.ErrorFromCode(resp.ErrorCode, resp.ErrorMessage))
}

// describeQuotaEntities shows quotas and, for users, also SCRAM credentials.
func (t *configTool) describeQuotaEntities(ctx context.Context) error {
	if len(t.names) > len(t.types) {
		return newIllegalArgumentException("More entity names specified than entity types")
	}
	entries, err := t.listQuotas(ctx)
	if err != nil {
		return err
	}
	var lines []string
	for _, entry := range entries {
		var values []string
		for _, v := range entry.Values {
			values = append(values, v.Key+"="+formatJavaFloat(v.Value, 64))
		}
		slices.Sort(values)
		lines = append(lines, fmt.Sprintf("Quota configs for %s are %s\n", formatQuotaEntity(entry.Entity), strings.Join(values, ", ")))
	}
	slices.Sort(lines)
	fmt.Fprint(t.e.Out, strings.Join(lines, ""))
	if slices.Equal(t.types, []string{"users"}) && !slices.Contains(t.names, "") {
		return t.describeSCRAMCredentials(ctx)
	}
	return nil
}

func formatQuotaEntity(entity []kmsg.DescribeClientQuotasResponseEntryEntity) string {
	var parts []string
	for _, e := range entity {
		label, position := e.Type, len(parts)
		if e.Type == "user" {
			label, position = "user-principal", 0
		}
		part := "the default " + label
		if e.Name != nil {
			part = label + " '" + *e.Name + "'"
		}
		parts = slices.Insert(parts, position, part)
	}
	return strings.Join(parts, ", ")
}
