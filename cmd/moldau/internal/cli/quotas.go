package cli

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/moldau-broker/moldau/internal/client"
)

func quotasCommand(a *app) *cobra.Command {
	return newParentCommand("quotas", "List, set and delete the quotas of users, client ids and addresses", quotasListCommand(a), quotasSetCommand(a), quotasDeleteCommand(a))
}

const entityHelp = "ENTITY is user=NAME, client-id=NAME, both of them, or ip=ADDRESS. The name '<default>' applies to\n" +
	"all entities without a quota of their own."

func parseQuotaEntity(args []string) (e client.QuotaEntity, _ error) {
	for _, arg := range args {
		kind, name, _ := strings.Cut(arg, "=")
		part := map[string]*string{"user": &e.User, "client-id": &e.ClientID, "ip": &e.IP}[kind]
		if part == nil || *part != "" || name == "" {
			return e, usageErrorf("%s: write user=NAME, client-id=NAME, both of them, or ip=ADDRESS; limits follow --set", arg)
		}
		*part = name
	}
	return e, nil
}

func quotaChanges(action string, quotas []client.Quota) (changes []change) {
	for _, q := range quotas {
		changes = append(changes, change{action, "quota", q.Entity.String(), q.Name + "=" + q.FormatValue()})
	}
	return changes
}

func quotasListCommand(a *app) *cobra.Command {
	return a.addFormatFlag(&cobra.Command{
		Use: "list", Short: "List the quotas", Args: requireArgs(),
		RunE: a.withClient(func(ctx context.Context, cmd *cobra.Command, cl *client.Client, _ []string) error {
			quotas, err := cl.ListQuotas(ctx)
			if err != nil {
				return err
			}
			t := newTable("USER", "CLIENT ID", "IP", "QUOTA", "LIMIT")
			for _, q := range quotas {
				var limit any = q.FormatValue()
				if a.format == "json" {
					limit = q.Value
				}
				t.addRow(q.Entity.User, q.Entity.ClientID, q.Entity.IP, q.Name, limit)
			}
			return a.printTable(cmd, t)
		}),
	})
}

func quotasSetCommand(a *app) *cobra.Command {
	var set []string
	c := &cobra.Command{
		Use: "set ENTITY...", Short: "Set limits", Args: requireAtLeastOneArg("ENTITY"),
		Long: "Set limits, which each broker enforces separately: producer_byte_rate, consumer_byte_rate,\n" +
			"request_percentage and controller_mutation_rate, or connection_creation_rate for an address.\n\n" + entityHelp,
		Example: "  moldau quotas set user=shop --set producer_byte_rate=10MiB",
		RunE: func(cmd *cobra.Command, args []string) error {
			entity, err := parseQuotaEntity(args)
			if err != nil {
				return err
			}
			limits, err := parseKeyValuePairs("--set", set)
			if err != nil {
				return err
			}
			var quotas []client.Quota
			for _, name := range slices.Sorted(maps.Keys(limits)) {
				q, err := client.ParseQuota(entity, name, limits[name])
				if err != nil {
					return &UsageError{err}
				}
				quotas = append(quotas, q)
			}
			if quotas == nil {
				return usageErrorf("nothing to change: use --set with one of %s", strings.Join(entity.QuotaNames(), ", "))
			}
			return a.runWithClient(cmd, func(ctx context.Context, cl *client.Client) error {
				if err := cl.ChangeQuotas(ctx, quotas, false); err != nil {
					return err
				}
				return a.printChanges(cmd, true, quotaChanges("set", quotas)...)
			})
		},
	}
	addSetFlag(c, &set, "producer_byte_rate=10MiB")
	return a.addFormatFlag(c)
}

func quotasDeleteCommand(a *app) *cobra.Command {
	var names []string
	var ok consent
	c := &cobra.Command{
		Use: "delete ENTITY...", Short: "Delete limits", Args: requireAtLeastOneArg("ENTITY"),
		Long: "Delete the limits of an entity.\n\n" + entityHelp,
		RunE: func(cmd *cobra.Command, args []string) error {
			entity, err := parseQuotaEntity(args)
			if err != nil {
				return err
			}
			for _, name := range names {
				if err := entity.CheckQuotaName(name); err != nil {
					return &UsageError{err}
				}
			}
			return a.runWithClient(cmd, func(ctx context.Context, cl *client.Client) error {
				quotas, err := cl.ListQuotas(ctx)
				quotas = slices.DeleteFunc(quotas, func(q client.Quota) bool {
					return q.Entity != entity || names != nil && !slices.Contains(names, q.Name)
				})
				changes := quotaChanges("delete", quotas)
				switch {
				case err != nil:
					return err
				case len(quotas) == 0:
					return &NotFoundError{fmt.Sprintf("%v has no such quota; `moldau quotas list` shows them all", entity)}
				}
				for i := range quotas {
					quotas[i].Value = 0
				}
				return a.applyOrPreview(cmd, ok, a.bootstrap, func() error { return cl.ChangeQuotas(ctx, quotas, false) }, changes...)
			})
		},
	}
	c.Flags().StringArrayVar(&names, "quota", nil, "delete only the limit with this `name` (may be repeated)")
	ok.registerFlags(c)
	return a.addFormatFlag(c)
}
