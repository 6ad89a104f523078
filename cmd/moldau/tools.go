package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/moldau-broker/moldau/cmd/moldau/internal/cli"
	"github.com/moldau-broker/moldau/cmd/moldau/internal/kafkahome"
	"github.com/moldau-broker/moldau/cmd/moldau/internal/kafkatools"
)

// kafkaToolCommand returns `moldau tool NAME`, which runs one of Kafka's command-line tools. It is an
// alternative to starting moldau through a symbolic link that has the tool's name.
func kafkaToolCommand() *cobra.Command {
	names := kafkatools.ToolNames()
	return &cobra.Command{
		Use:   "tool NAME [FLAGS]",
		Short: "Run one of Kafka's command-line tools, e.g. kafka-topics",
		Long: "Run one of Kafka's command-line tools, with its flags, its output and its exit codes. The binary does\n" +
			"the same if it is called by the name of the tool, with or without .sh, for example through a symbolic\n" +
			"link.\n\n" +
			"In place of --bootstrap-server, --profile NAME gives a tool the address, credentials and TLS settings of\n" +
			"a profile.\n\n" +
			"Tools: " + strings.Join(names, ", ") + ".",
		DisableFlagParsing: true,
		ValidArgs:          names,
		// The function run in main.go starts a known tool before cobra parses the arguments. So this
		// code handles only help requests and unknown tool names.
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) > 0 && args[0] != "--help" && args[0] != "-h" {
				return &cli.UsageError{Err: fmt.Errorf("moldau has no tool %q; see moldau tool --help", args[0])}
			}
			return cmd.Help()
		},
	}
}

// kafkaHomeCommand returns `moldau kafka-home DIR`.
func kafkaHomeCommand() *cobra.Command {
	return cli.ReportInJSON(&cobra.Command{
		Use:   "kafka-home DIR",
		Short: "Create a directory laid out like Kafka's distribution, for KAFKA_HOME",
		Long: "Write a folder with the scripts and settings files of Apache Kafka's distribution, such as\n" +
			"bin/kafka-server-start.sh and config/server.properties. The scripts run a copy of this binary.\n" +
			"Give the folder to test fixtures that start Kafka from KAFKA_HOME.\n\n" +
			"DIR must be new or empty. A second run updates the binary and the scripts, and keeps the settings.",
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			program, err := os.Executable()
			if err != nil {
				return err
			}
			if err := kafkahome.Write(args[0], program, kafkatools.ToolNames()); err != nil {
				return err
			}
			cli.AddFact(cmd.OutOrStdout(), "dir", args[0])
			_, err = fmt.Fprintf(cmd.OutOrStdout(), "Wrote %s; use it as KAFKA_HOME.\n", args[0])
			return err
		},
	})
}

// parseKafkaToolInvocation returns the name and arguments of a Kafka tool if the command line runs one.
func parseKafkaToolInvocation(argv []string) (name string, args []string, ok bool) {
	if name = kafkatools.ToolNameFromPath(argv[0]); name != "" {
		return name, argv[1:], true
	}
	if len(argv) > 2 && argv[1] == "tool" {
		if name = kafkatools.ToolNameFromPath(argv[2]); name != "" {
			return name, argv[3:], true
		}
	}
	return "", nil, false
}

// runKafkaTool runs one of Kafka's tools and returns its exit code.
func runKafkaTool(ctx context.Context, name string, args []string, out io.Writer) int {
	args, login, err := cli.ApplyProfileToTool(args)
	if err != nil {
		fmt.Fprintln(os.Stderr, "moldau:", err)
		return cli.ExitCode(err)
	}
	return kafkatools.Run(ctx, &kafkatools.Env{
		In: os.Stdin, Out: out, Err: os.Stderr, Login: login,
		Serve: func(ctx context.Context, file string, overrides map[string]string) error {
			f := serveFlags{configFile: file, logLevel: "info", logFormat: os.Getenv("MOLDAU_LOG_FORMAT")}
			f.testAPI.defineFlags() // Reads the environment variables.
			for key, value := range overrides {
				f.set = append(f.set, key+"="+value)
			}
			return serve(ctx, f)
		},
	}, name, args)
}
