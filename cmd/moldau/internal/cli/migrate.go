package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/moldau-broker/moldau/broker/migration"
	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/units"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/config"
)

// NodeFlags reads the settings of a node as `moldau serve` does.
type NodeFlags interface {
	// Define defines the flags, and sets the command's Args to take the name of a settings file.
	Define(cmd *cobra.Command)
	// Load returns the node that the command line names, or nil if it names none. It adds the findings about the
	// environment to the report, and gives it the plug-ins of the program.
	Load(r *migration.Report) (*migration.Node, error)
}

// MigrateCommand returns `moldau migrate`.
func MigrateCommand(node NodeFlags) *cobra.Command { return migrateCommand(&app{}, node) }

func migrateCommand(a *app, node NodeFlags) *cobra.Command {
	c := newParentCommand("migrate", "Migrate a cluster from Apache Kafka to Moldau, or back", migrateCheckCommand(a, node), migrateStatusCommand(a))
	c.Long = "Check and monitor a migration from Apache Kafka to Moldau, or back. These commands change nothing. See\n" + DocsURL + "docs/guide/migrate.md\n" +
		"A cluster with ZooKeeper, or a hosted one, is migrated with `moldau mirror`."
	a.addConnectionFlags(c)
	return c
}

// addTargetFlag adds the flag --to, and returns the function that parses it.
func addTargetFlag(c *cobra.Command) func() (migration.Target, error) {
	text := c.Flags().String("to", "moldau", "the migration target: `moldau`, kafka, or a release such as kafka-3.9")
	return func() (migration.Target, error) {
		to, err := migration.ParseTarget(*text)
		if err != nil {
			err = usageErrorf("--to %s: %w", *text, err)
		}
		return to, err
	}
}

func isDir(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.IsDir()
}

func migrateCheckCommand(a *app, node NodeFlags) *cobra.Command {
	c := &cobra.Command{
		Use: "check [server.properties | DIRECTORY...]", Short: "List what blocks a migration, and what will behave differently",
		Long: "List what blocks a migration and what will behave differently afterwards, with advice for each finding.\n\n" +
			"  moldau migrate check -b HOST:PORT                    a running cluster\n" +
			"  moldau migrate check server.properties               a stopped node: settings, keystores, data\n" +
			"  moldau migrate check server.properties -b HOST:PORT  a running node, and its cluster\n" +
			"  moldau migrate check DIRECTORY...                    all data directories of one stopped node\n\n" +
			"Run it as the node's user and with the node's environment. In a container, use --from-environment.\n\n" +
			"The exit code is 0 if nothing blocks the migration, 5 if something does, and 1 if the check has failed.\n" +
			"With --strict it is 4 if something differs.",
	}
	node.Define(c)
	takeFile := c.Args
	c.Args = func(cmd *cobra.Command, args []string) error {
		if len(args) > 0 && !slices.ContainsFunc(args, func(path string) bool { return !isDir(path) }) {
			return nil
		}
		return takeFile(cmd, args)
	}
	target, strict := addTargetFlag(c), c.Flags().Bool("strict", false, "also fail if anything would behave differently")
	c.RunE = func(cmd *cobra.Command, args []string) (err error) {
		var r migration.Report
		if r.To, err = target(); err != nil {
			return err
		}
		if err := a.checkMove(cmd, &r, node, args); err != nil {
			return err
		}
		if err := a.printReport(cmd.OutOrStdout(), &r); err != nil {
			return err
		}
		switch {
		case r.Count(migration.Stops) > 0:
			return migration.ErrStopped
		case *strict && r.Count(migration.Differs) > 0:
			return errDiffers
		}
		return nil
	}
	return a.addFormatFlag(c)
}

// errDiffers is the error of a check with --strict that has found differences.
var errDiffers = errors.New("the cluster would behave differently")

func (a *app) checkMove(cmd *cobra.Command, r *migration.Report, flags NodeFlags, args []string) error {
	askCluster := cmd.Flags().Changed("bootstrap-server") || cmd.Flags().Changed("profile")
	node, err := flags.Load(r)
	switch dirs := len(args) > 0 && isDir(args[0]); {
	case err != nil:
		return err
	case dirs && node != nil:
		return usageErrorf("name either directories or settings; see %s --help", cmd.CommandPath())
	case dirs:
		r.CheckDirs(cmd.Context(), vfs.OS, args)
	case node != nil:
		node.SkipData = askCluster
		r.CheckNode(cmd.Context(), *node)
	case !askCluster:
		return usageErrorf("name a cluster with --bootstrap-server, a server.properties or data directories; see %s --help", cmd.CommandPath())
	}
	if !askCluster {
		return nil
	}
	return a.runWithClient(cmd, func(ctx context.Context, cl *client.Client) error {
		c, err := readCluster(ctx, cl, r)
		if err == nil {
			if c.StoreURL = os.Getenv("MOLDAU_REMOTE_URL"); node != nil && node.Settings[config.RemoteURL] != "" {
				c.StoreURL = node.Settings[config.RemoteURL]
			}
			r.CheckCluster(cmd.Context(), c) // The store has its own time limits.
		}
		return err
	})
}

func (a *app) printReport(w io.Writer, r *migration.Report) error {
	stops, differs := r.Count(migration.Stops), r.Count(migration.Differs)
	if a.format == "json" {
		return writeJSON(w, map[string]any{"to": r.To.String(), "stops": stops, "differs": differs, "findings": r.Findings()})
	}
	var text strings.Builder
	for _, f := range r.Findings() {
		fmt.Fprintf(&text, "%s [%s] %s\n    %s\n", strings.ToUpper(string(f.Level)), f.Kind, f.Places(), f.What)
		if f.Do != "" {
			fmt.Fprintf(&text, "    to do: %s\n", f.Do)
		}
		text.WriteString("\n")
	}
	if r.To == (migration.Target{}) {
		text.WriteString("A mirror lets you try Moldau first, or migrate without changing this cluster:\n" + DocsURL + "docs/guide/mirrors.md\n\n")
	}
	fmt.Fprintf(&text, "migration to %s: %s, %s\n", r.To, units.Count(stops, "blocker"), units.Count(differs, "difference"))
	_, err := w.Write(appendForTerminal(nil, []byte(text.String())))
	return err
}
