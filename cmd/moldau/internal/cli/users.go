package cli

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/spf13/cobra"

	"github.com/moldau-broker/moldau/internal/client"
)

func usersCommand(a *app) *cobra.Command {
	return newParentCommand("users", "List, create and delete users, and change passwords", usersListCommand(a), usersSetPasswordCommand(a), usersDeleteCommand(a))
}

func usersListCommand(a *app) *cobra.Command {
	return a.addFormatFlag(&cobra.Command{
		Use: "list", Short: "List the users and their SCRAM mechanisms", Args: requireArgs(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			return a.runWithClient(cmd, func(ctx context.Context, cl *client.Client) error {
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
			})
		},
	})
}

func usersSetPasswordCommand(a *app) *cobra.Command {
	return &cobra.Command{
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
				if err := cl.SetUserPassword(ctx, args[0], password); err != nil {
					return err
				}
				fmt.Fprintf(cmd.OutOrStdout(), "set the password of %s\n", args[0])
				return nil
			})
		},
	}
}

func readPassword(in io.Reader) (string, error) {
	if f, ok := in.(*os.File); ok && isTerminal(f) {
		return "", usageErrorf("a terminal would show the password; pass it to standard input from a pipe or a file")
	}
	lines := bufio.NewScanner(in)
	lines.Scan()
	if lines.Err() == nil && lines.Text() == "" {
		return "", usageErrorf("the first line of standard input is empty; write the password there")
	}
	return lines.Text(), lines.Err()
}

func usersDeleteCommand(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "delete NAME", Short: "Delete a user and its delegation tokens; its ACLs and quotas remain", Args: requireArgs("NAME"),
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.runWithClient(cmd, func(ctx context.Context, cl *client.Client) error {
				found, err := cl.DeleteUser(ctx, args[0])
				if err != nil {
					return err
				}
				if !found {
					return &NotFoundError{"user " + args[0] + " does not exist"}
				}
				fmt.Fprintf(cmd.OutOrStdout(), "deleted %s\n", args[0])
				return nil
			})
		},
	}
}
