package cli

import (
	"context"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/spf13/cobra"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/client/schemas"
)

// completionTimeout is how long a shell waits after TAB for a cluster that does not answer.
const completionTimeout = 2 * time.Second

// addCompletion lets shells complete topics, groups and subjects in c and its subcommands. It finds them by the words
// TOPIC, GROUP and SUBJECT in a command's usage, and by the names of flags. address is as for addProfileFlag.
func (a *app) addCompletion(c *cobra.Command, address string) {
	complete := func(kind string, cmd *cobra.Command, typed string) ([]string, cobra.ShellCompDirective) {
		if applyProfile(cmd, address) != nil {
			return nil, cobra.ShellCompDirectiveNoFileComp
		}
		a.timeout = min(a.timeout, completionTimeout)
		names, _ := a.listNames(cmd, kind) // A shell has no place for an error.
		// Clients choose the names of groups, and a shell takes control characters as its own.
		names = slices.DeleteFunc(names, func(name string) bool {
			return !strings.HasPrefix(name, typed) || strings.ContainsFunc(name, unicode.IsControl)
		})
		return slices.Sorted(slices.Values(names)), cobra.ShellCompDirectiveNoFileComp
	}
	c.ValidArgsFunction = func(cmd *cobra.Command, args []string, typed string) ([]string, cobra.ShellCompDirective) {
		words, kind := strings.Fields(cmd.Use)[1:], ""
		if len(args) < len(words) || strings.HasSuffix(cmd.Use, "...") {
			kind = strings.Trim(words[min(len(args), len(words)-1)], "[].")
		}
		switch {
		case slices.Contains([]string{"TOPIC", "GROUP", "SUBJECT"}, kind) && cmd.Name() != "create":
			return complete(kind, cmd, typed)
		case strings.Contains(cmd.Use, "FILE") || strings.Contains(cmd.Use, "DIR"):
			return nil, cobra.ShellCompDirectiveDefault
		}
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	for flag, kind := range map[string]string{"topic": "TOPIC", "group": "GROUP", "key-subject": "SUBJECT", "value-subject": "SUBJECT"} {
		if c.Flags().Lookup(flag) != nil {
			_ = c.RegisterFlagCompletionFunc(flag, func(cmd *cobra.Command, _ []string, typed string) ([]string, cobra.ShellCompDirective) {
				return complete(kind, cmd, typed)
			})
		}
	}
	for _, sub := range c.Commands() {
		a.addCompletion(sub, address)
	}
}

func (a *app) listNames(cmd *cobra.Command, kind string) (names []string, err error) {
	if kind == "SUBJECT" {
		err = a.runWithRegistry(cmd, func(ctx context.Context, registry *schemas.Client) (err error) {
			names, err = registry.Subjects(ctx, false)
			return err
		})
		return names, err
	}
	err = a.runWithClient(cmd, func(ctx context.Context, cl *client.Client) error {
		if kind == "GROUP" {
			groups, err := cl.ListGroups(ctx)
			names = groups.Groups()
			return err
		}
		topics, err := cl.ListTopics(ctx)
		names = topics.Names()
		return err
	})
	return names, err
}

func completeProfiles(*cobra.Command, []string, string) ([]string, cobra.ShellCompDirective) {
	return findProfileDir().names(), cobra.ShellCompDirectiveNoFileComp
}
