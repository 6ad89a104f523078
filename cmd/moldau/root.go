package main

import (
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/moldau-broker/moldau/cmd/moldau/internal/cli"
	"github.com/moldau-broker/moldau/cmd/moldau/internal/pod"
)

// rootCommand returns the program with all its commands.
func rootCommand() *cobra.Command {
	return newRoot(slices.Concat([]*cobra.Command{
		serveCommand(), repairMetadataCommand(), printEnvSettingsCommand(), healthCommand(), containerInitCommand(), versionCommand(), kafkaToolCommand(),
		backupCommand(), remoteCommand(), restoreCommand(), kafkaHomeCommand(), pod.Command(), cli.MigrateCommand(new(nodeToCheck)),
	}, cli.Commands())...)
}

func newRoot(commands ...*cobra.Command) *cobra.Command {
	root := &cobra.Command{
		Use:           "moldau",
		Short:         "A Kafka broker in one binary",
		Version:       version,
		SilenceUsage:  true,
		SilenceErrors: true,
	}
	// Set no template on a command. With text/template the linker keeps all unused methods, which are 6 MB.
	root.SetFlagErrorFunc(func(cmd *cobra.Command, err error) error {
		return &cli.UsageError{Err: fmt.Errorf("%w; see %s --help", err, cmd.CommandPath())}
	})
	root.AddCommand(commands...)
	groupCommands(root)
	cli.ApplyGrammar(root)
	return root
}

// commandGroups arranges the output of `moldau --help` by task. Commands in no group, such as version and completion,
// are listed last.
var commandGroups = []struct {
	title    string
	commands []string
}{
	{"Run a broker:", []string{"serve", "test", "settings", "environment", "health", "kafka-home"}},
	{"Work with topics and records:", []string{"topics", "produce", "consume", "groups", "schemas", "tables", "export"}},
	{"Administer a cluster:", []string{"cluster", "configs", "users", "acls", "quotas", "apply", "audit", "profiles"}},
	{"Back up and restore:", []string{"backup", "restore", "remote"}},
	{"Move from Apache Kafka:", []string{"migrate", "mirror", "tool"}},
	{"Diagnose and repair:", []string{"doctor", "clients", "trace", "verify", "dump-log", "repair-metadata"}},
}

func groupCommands(root *cobra.Command) {
	for _, group := range commandGroups {
		root.AddGroup(&cobra.Group{ID: group.title, Title: group.title})
		for _, c := range root.Commands() {
			if slices.Contains(group.commands, c.Name()) {
				c.GroupID = group.title
			}
		}
	}
}
