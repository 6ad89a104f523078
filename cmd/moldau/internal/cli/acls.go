package cli

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/client"
)

func aclsCommand(a *app) *cobra.Command {
	return newParentCommand("acls", "List, create and delete ACLs", aclsListCommand(a), aclsCreateCommand(a), aclsDeleteCommand(a))
}

// aclFlags describe new ACLs, or select existing ones.
type aclFlags struct {
	principals, hosts     []string
	operations            []string
	names                 [len(aclResourceFlags)][]string
	cluster, prefix, deny bool
}

var aclResourceFlags = [...]struct {
	name     string
	resource kmsg.ACLResourceType
}{
	{"topic", kmsg.ACLResourceTypeTopic},
	{"group", kmsg.ACLResourceTypeGroup},
	{"transactional-id", kmsg.ACLResourceTypeTransactionalId},
	{"delegation-token", kmsg.ACLResourceTypeDelegationToken},
	{"user-principal", kmsg.ACLResourceTypeUser},
}

func (f *aclFlags) registerFlags(c *cobra.Command) {
	flags := c.Flags()
	flags.StringArrayVar(&f.principals, "principal", nil, "the `principal`, such as User:alice, or User:* for all users (may be repeated)")
	flags.StringSliceVar(&f.operations, "operation", nil, "the `operations`, such as read,write or all")
	for i, r := range aclResourceFlags {
		flags.StringArrayVar(&f.names[i], r.name, nil, "the `name` of a "+strings.ReplaceAll(r.name, "-", " ")+", or * (may be repeated)")
	}
	flags.BoolVar(&f.cluster, "cluster", false, "use the cluster as the resource")
	flags.BoolVar(&f.prefix, "prefix", false, "treat the resource names as prefixes")
	flags.BoolVar(&f.deny, "deny", false, "deny the operations instead of allowing them")
	flags.StringSliceVar(&f.hosts, "host", nil, "the IP `addresses` of the clients, or ranges; default: all")
}

// resources returns an ACL without a principal, a host and an operation for each named resource.
func (f *aclFlags) resources() (acls []client.ACL) {
	a := client.ACL{Deny: f.deny, Prefix: f.prefix}
	for i, r := range aclResourceFlags {
		for _, name := range f.names[i] {
			a.Resource, a.Name = r.resource, name
			acls = append(acls, a)
		}
	}
	if f.cluster {
		a.Resource, a.Name, a.Prefix = kmsg.ACLResourceTypeCluster, client.ClusterACLName, false
		acls = append(acls, a)
	}
	return acls
}

// newACLs returns an ACL for each combination of the flags.
func (f *aclFlags) newACLs() (acls []client.ACL, _ error) {
	hosts := f.hosts
	if hosts == nil {
		hosts = []string{"*"}
	}
	for _, a := range f.resources() {
		for _, a.Principal = range f.principals {
			for _, a.Host = range hosts {
				more, err := a.WithOperations(f.operations)
				if err != nil {
					return nil, err
				}
				acls = append(acls, more...)
			}
		}
	}
	if acls == nil {
		return nil, errors.New("specify a principal and a resource, such as --principal User:alice and --topic orders or --cluster")
	}
	return acls, nil
}

// fitsAny reports whether a flag has no values, or one that fits.
func fitsAny[T any](values []T, fits func(T) bool) bool {
	return len(values) == 0 || slices.ContainsFunc(values, fits)
}

// find returns the ACLs that fit all given flags. If wide is set, it also returns those that apply through *, a prefix,
// a range of addresses or an operation that includes another.
func (f *aclFlags) find(ctx context.Context, cl *client.Client, wide bool) ([]client.ACL, error) {
	for _, principal := range f.principals {
		if err := client.CheckPrincipal(principal); err != nil {
			return nil, &UsageError{err}
		}
	}
	for _, host := range f.hosts {
		if err := client.CheckACLHost(host); wide && err != nil { // A deletion may name the host of an ACL that never applies.
			return nil, &UsageError{err}
		}
	}
	var operations []kmsg.ACLOperation
	for _, name := range f.operations {
		if operations = append(operations, client.ParseACLOperation(name)); operations[len(operations)-1] < kmsg.ACLOperationAll {
			return nil, usageErrorf("--operation %s: use a name such as read, write, describe or all", name)
		}
	}
	resources := f.resources()
	all, err := cl.ListACLs(ctx)
	return slices.DeleteFunc(all, func(a client.ACL) bool {
		isNamed := func(r client.ACL) bool {
			overlaps := a.Name == "*" || a.Prefix && strings.HasPrefix(r.Name, a.Name) || r.Prefix && strings.HasPrefix(a.Name, r.Name)
			return r.Resource == a.Resource && (r.Name == a.Name && r.Prefix == a.Prefix || wide && overlaps)
		}
		fits := fitsAny(f.principals, func(p string) bool { return a.Principal == p || wide && a.Principal == "User:*" }) &&
			(resources == nil && (!f.prefix || a.Prefix) || slices.ContainsFunc(resources, isNamed)) &&
			fitsAny(operations, func(op kmsg.ACLOperation) bool { return a.Operation == op || wide && a.Decides(op) }) &&
			fitsAny(f.hosts, func(host string) bool { return a.HasHost(host) || wide && a.OverlapsHost(host) }) &&
			// To delete a prohibition gives a right, so a deletion takes those only if the user says so.
			(a.Deny == f.deny || wide && !f.deny)
		return !fits
	}), err
}

func aclChanges(action string, acls []client.ACL) (changes []change) {
	for _, acl := range acls {
		changes = append(changes, change{action, "acl", acl.Principal, acl.Right()})
	}
	return changes
}

func aclsListCommand(a *app) *cobra.Command {
	var f aclFlags
	c := &cobra.Command{
		Use: "list", Short: "List all ACLs, or those that apply to a principal or a resource", Args: requireArgs(),
		Example: "  moldau acls list --topic orders    # includes matching wildcard and prefixed ACLs",
		RunE: a.withClient(func(ctx context.Context, cmd *cobra.Command, cl *client.Client, _ []string) error {
			acls, err := f.find(ctx, cl, true)
			if err != nil {
				return err
			}
			t := newTable("PRINCIPAL", "PERMISSION", "OPERATION", "RESOURCE", "NAME", "PREFIX", "HOST")
			for _, acl := range acls {
				permission, operation, resource := acl.Words()
				t.addRow(acl.Principal, permission, operation, resource, acl.Name, acl.Prefix, acl.Host)
			}
			return a.printTable(cmd, t)
		}),
	}
	f.registerFlags(c)
	return a.addFormatFlag(c)
}

func aclsCreateCommand(a *app) *cobra.Command {
	var f aclFlags
	c := &cobra.Command{
		Use: "create", Short: "Allow or deny operations", Args: requireArgs(),
		Example: "  moldau acls create --principal User:shop --topic orders --operation write\n" +
			"  moldau acls create --principal User:billing --topic orders --group billing --operation read",
		RunE: func(cmd *cobra.Command, _ []string) error {
			acls, err := f.newACLs()
			if err != nil {
				return usageErrorf("%w; see %s --help", err, cmd.CommandPath())
			}
			return a.runWithClient(cmd, func(ctx context.Context, cl *client.Client) error {
				if err := cl.AddACLs(ctx, acls); err != nil {
					return err
				}
				return a.printChanges(cmd, true, aclChanges("create", acls)...)
			})
		},
	}
	f.registerFlags(c)
	return a.addFormatFlag(c)
}

func aclsDeleteCommand(a *app) *cobra.Command {
	var f aclFlags
	var ok consent
	c := &cobra.Command{
		Use: "delete", Short: "Delete the ACLs that match all given flags", Args: requireArgs(),
		Long:    "Delete the ACLs that match all given flags. Names must match exactly. Without --deny, only ALLOW ACLs are deleted.",
		Example: "  moldau acls delete --principal User:shop --apply",
		RunE: func(cmd *cobra.Command, _ []string) error {
			if f.principals == nil && f.resources() == nil {
				return usageErrorf("specify a principal or a resource; see %s --help", cmd.CommandPath())
			}
			return a.runWithClient(cmd, func(ctx context.Context, cl *client.Client) error {
				acls, err := f.find(ctx, cl, false)
				switch {
				case err != nil:
					return err
				case len(acls) == 0:
					return &NotFoundError{"no ACL matches; `moldau acls list` shows them all"}
				}
				return a.applyOrPreview(cmd, ok, a.bootstrap, func() error { return cl.RemoveACLs(ctx, acls) }, aclChanges("delete", acls)...)
			})
		},
	}
	f.registerFlags(c)
	ok.registerFlags(c)
	return a.addFormatFlag(c)
}
