package cli

import (
	"cmp"
	"context"
	"errors"
	"io"
	"os"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/textfile"
)

func usersCommand(a *app) *cobra.Command {
	return newParentCommand("users", "List, create and delete users, and change passwords", usersListCommand(a), usersSetPasswordCommand(a), usersDeleteCommand(a))
}

func usersListCommand(a *app) *cobra.Command {
	return a.addFormatFlag(&cobra.Command{
		Use: "list", Short: "List the users and their SCRAM mechanisms", Args: requireArgs(),
		RunE: a.withClient(func(ctx context.Context, cmd *cobra.Command, cl *client.Client, _ []string) error {
			users, err := cl.DescribeUserSCRAMs(ctx)
			if err := errors.Join(err, users.Error()); err != nil {
				return err
			}
			t := newTable("USER", "MECHANISM", "ITERATIONS")
			for _, u := range users.Sorted() {
				for _, c := range u.CredInfos {
					t.addRow(u.User, c.Mechanism.String(), c.Iterations)
				}
			}
			return a.printTable(cmd, t)
		}),
	})
}

func usersSetPasswordCommand(a *app) *cobra.Command {
	return a.addFormatFlag(&cobra.Command{
		Use: "set NAME", Short: "Create a user or change a password", Args: requireArgs("NAME"),
		Long: "Create a user or change a password, for SCRAM-SHA-256 and SCRAM-SHA-512. The password\n" +
			"is the first line of standard input.",
		Example: "  moldau users set alice <password.txt",
		RunE: func(cmd *cobra.Command, args []string) error {
			password, err := readPassword(cmd.InOrStdin())
			if err != nil {
				return err
			}
			return a.runWithClient(cmd, func(ctx context.Context, cl *client.Client) error {
				done := change{"set", "user", args[0], "a new password"}
				if users, err := cl.DescribeUserSCRAMs(ctx, args[0]); errors.Is(cmp.Or(err, users.Error()), kerr.ResourceNotFound) {
					done = change{"create", "user", args[0], ""} // So a typing mistake in the name shows.
				}
				if err := cl.SetUserPassword(ctx, args[0], password); err != nil {
					return err
				}
				return a.printChanges(cmd, true, done)
			})
		},
	})
}

func readPassword(in io.Reader) (string, error) {
	if f, ok := in.(*os.File); ok && isTerminal(f) {
		return "", usageErrorf("a terminal would show the password; pass it to standard input from a pipe or a file")
	}
	password, err := textfile.ReadPassword(in, "standard input")
	if err == nil && password == "" {
		return "", usageErrorf("standard input is empty; write the password there")
	}
	return password, err
}

func usersDeleteCommand(a *app) *cobra.Command {
	var ok consent
	c := &cobra.Command{
		Use: "delete NAME", Short: "Delete a user and its delegation tokens; its ACLs and quotas remain", Args: requireArgs("NAME"),
		RunE: a.withClient(func(ctx context.Context, cmd *cobra.Command, cl *client.Client, args []string) error {
			deletion, missing := change{"delete", "user", args[0], ""}, &NotFoundError{"user " + args[0] + " does not exist"}
			if !ok.isGiven() {
				users, err := cl.DescribeUserSCRAMs(ctx, args[0])
				if err = cmp.Or(err, users.Error()); errors.Is(err, kerr.ResourceNotFound) {
					return missing
				} else if err != nil {
					return err
				}
				deletion.What = "its passwords, its delegation tokens and its connections"
				return a.preview(cmd, ok, a.bootstrap, deletion)
			}
			if found, err := cl.DeleteUser(ctx, args[0]); err != nil {
				return err
			} else if !found {
				return missing
			}
			return a.printChanges(cmd, true, deletion)
		}),
	}
	ok.registerFlags(c)
	return a.addFormatFlag(c)
}
