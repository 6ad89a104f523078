package cli

import (
	"cmp"
	"context"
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
	principal, host       string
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
	flags.StringVar(&f.principal, "principal", "", "the `principal`, such as User:alice, or User:* for everybody")
	flags.StringSliceVar(&f.operations, "operation", nil, "the `operations`, such as read,write or all")
	for i, r := range aclResourceFlags {
		flags.StringArrayVar(&f.names[i], r.name, nil, "the `name` of a "+strings.ReplaceAll(r.name, "-", " ")+", or * (may be repeated)")
	}
	flags.BoolVar(&f.cluster, "cluster", false, "the resource is the cluster")
	flags.BoolVar(&f.prefix, "prefix", false, "the names are prefixes")
	flags.BoolVar(&f.deny, "deny", false, "the ACLs forbid the operations")
	flags.StringVar(&f.host, "host", "", "the client's IP `address`, or a range; default: all")
	// A variable of a script may be empty, and that must not allow or select more.
	c.PreRunE = func(*cobra.Command, []string) error {
		for _, name := range []string{"principal", "operation", "host"} {
			if value := flags.Lookup(name).Value.String(); flags.Changed(name) && (value == "" || value == "[]") {
				return usageErrorf("--%s is empty; give it a value, or leave it out", name)
			}
		}
		return nil
	}
}

// resources returns an ACL without an operation for each named resource.
func (f *aclFlags) resources() (acls []client.ACL) {
	a := client.ACL{Principal: f.principal, Host: cmp.Or(f.host, "*"), Deny: f.deny, Prefix: f.prefix}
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

// find returns the ACLs that fit all given flags. If wide is set, it also returns those that apply through *, a prefix
// or the operation ALL.
func (f *aclFlags) find(ctx context.Context, cl *client.Client, wide bool) ([]client.ACL, error) {
	if err := client.CheckPrincipal(f.principal); f.principal != "" && err != nil {
		return nil, &UsageError{err}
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
			return r.Resource == a.Resource && (r.Name == a.Name && r.Prefix == a.Prefix || wide && (a.Name == "*" || a.Prefix && strings.HasPrefix(r.Name, a.Name)))
		}
		fits := (f.principal == "" || a.Principal == f.principal || wide && a.Principal == "User:*") &&
			(resources == nil && (!f.prefix || a.Prefix) || slices.ContainsFunc(resources, isNamed)) &&
			(operations == nil || slices.Contains(operations, a.Operation) || wide && a.Operation == kmsg.ACLOperationAll) &&
			(f.host == "" || a.Host == f.host || wide && a.Host == "*") &&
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
		Example: "  moldau acls list --topic orders    # also those for *, and for a prefix of orders",
		RunE: func(cmd *cobra.Command, _ []string) error {
			return a.runWithClient(cmd, func(ctx context.Context, cl *client.Client) error {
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
			})
		},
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
			var acls []client.ACL
			for _, r := range f.resources() {
				more, err := r.WithOperations(f.operations)
				if err != nil {
					return usageErrorf("%w; see %s --help", err, cmd.CommandPath())
				}
				acls = append(acls, more...)
			}
			if acls == nil {
				return usageErrorf("name a resource, such as --topic orders or --cluster; see %s --help", cmd.CommandPath())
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
		Use: "delete", Short: "Delete the ACLs that fit all given flags", Args: requireArgs(),
		Long:    "Delete the ACLs that fit all given flags. Names must be equal. Without --deny, only ACLs that allow are deleted.",
		Example: "  moldau acls delete --principal User:shop --apply",
		RunE: func(cmd *cobra.Command, _ []string) error {
			if f.principal == "" && f.resources() == nil {
				return usageErrorf("name a principal or a resource; see %s --help", cmd.CommandPath())
			}
			return a.runWithClient(cmd, func(ctx context.Context, cl *client.Client) error {
				acls, err := f.find(ctx, cl, false)
				switch {
				case err != nil:
					return err
				case len(acls) == 0:
					return &NotFoundError{"no ACL fits; `moldau acls list` shows them all"}
				case !ok.isGiven():
					return a.preview(cmd, ok, a.bootstrap, aclChanges("delete", acls)...)
				}
				if err := cl.RemoveACLs(ctx, acls); err != nil {
					return err
				}
				return a.printChanges(cmd, true, aclChanges("delete", acls)...)
			})
		},
	}
	f.registerFlags(c)
	ok.registerFlags(c)
	return a.addFormatFlag(c)
}
