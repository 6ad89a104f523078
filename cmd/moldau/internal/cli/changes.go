package cli

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/moldau-broker/moldau/internal/client"
)

// change is one thing that a command has done, or would do.
type change struct {
	Action string `json:"action"` // A verb, such as delete.
	Kind   string `json:"kind"`
	Name   string `json:"name"`
	What   string `json:"what,omitempty"`
}

// printChanges prints a line for each change, or one JSON object.
func (a *app) printChanges(cmd *cobra.Command, applied bool, changes ...change) error {
	if a.format == "json" {
		return writeJSON(cmd.OutOrStdout(), map[string]any{"changes": orEmpty(changes), "applied": applied})
	}
	for _, c := range changes {
		verb := "would " + c.Action
		if applied {
			verb = cmp.Or(map[string]string{"set": "set", "keep": "kept"}[c.Action], strings.TrimSuffix(c.Action, "e")+"ed")
		}
		if c.Kind == recordsKind {
			c.Kind += " of"
		}
		line := strings.TrimSuffix(fmt.Sprintf("%s %s %s: %s", verb, c.Kind, c.Name, c.What), ": ")
		if _, err := fmt.Fprintf(cmd.OutOrStdout(), "%s\n", forTerminal(line)); err != nil {
			return err
		}
	}
	return nil
}

// recordsKind is the kind of a change that deletes some records of a topic.
const recordsKind = "records"

// consent holds the flags of a command that deletes or resets something.
type consent struct{ apply, dryRun bool }

func (f *consent) registerFlags(c *cobra.Command) {
	c.Flags().BoolVar(&f.apply, "apply", false, "make the change; without this flag, the command shows a preview and exits with code 2")
	c.Flags().BoolVar(&f.dryRun, "dry-run", false, "show the preview and exit with code 0")
}

// registerFlagsForLoss is registerFlags for a command that needs --apply only if it deletes records.
func (f *consent) registerFlagsForLoss(c *cobra.Command) {
	f.registerFlags(c)
	c.Flags().Lookup("apply").Usage = "make the change even if it deletes records; without this flag, such a change shows a preview and exits with code 2"
}

func (f consent) isGiven() bool { return f.apply && !f.dryRun }

// endPreview fails unless the user has asked for a preview. Otherwise a script that lacks --apply would take the
// exit code 0 for a deletion.
func (f consent) endPreview(address string) error {
	if f.dryRun {
		return nil
	}
	return usageErrorf("nothing was changed at %s; add --apply to make the change", address)
}

// preview prints what a command would do at an address.
func (a *app) preview(cmd *cobra.Command, f consent, address string, changes ...change) error {
	if err := a.printChanges(cmd, false, changes...); err != nil || len(changes) == 0 {
		return err
	}
	return f.endPreview(address)
}

// applyOrPreview calls apply, which makes the changes at an address, and prints them. Without consent, it shows a preview instead.
func (a *app) applyOrPreview(cmd *cobra.Command, f consent, address string, apply func() error, changes ...change) error {
	if !f.isGiven() {
		return a.preview(cmd, f, address, changes...)
	}
	if err := apply(); err != nil {
		return err
	}
	return a.printChanges(cmd, true, changes...)
}

// alterUnlessLossy calls alter, which makes the changes. It shows a preview instead if the user asks for one, or if the
// settings delete records and the user has not added --apply.
func (a *app) alterUnlessLossy(ctx context.Context, cmd *cobra.Command, cl *client.Client, f consent, settings client.SettingChanges, changes []change, alter func() error) error {
	if !f.isGiven() {
		losses, err := cl.LossOfSettings(ctx, settings)
		if err != nil {
			return fmt.Errorf("%w; add --apply to make the change without a preview", err)
		}
		for _, l := range losses {
			changes = append(changes, change{"delete", recordsKind, l.Topic, l.String()})
		}
		f.apply = len(losses) == 0 // Only a loss needs --apply.
	}
	return a.applyOrPreview(cmd, f, a.bootstrap, alter, changes...)
}
