// Program clients runs the same end-to-end test scripts with many Kafka clients, and prints a table
// of the results. It tests the given brokers one after the other.
//
//	clients [flags] moldau apache      bin/moldau of this repository, and Apache Kafka
//	clients [flags] HOST:PORT          a running broker
//
// README.md describes the scripts. The exit code is 1 if a script fails against the first broker but
// passes against the last broker. With a single broker, it is 1 if any script fails.
package main

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	red, err := run(ctx, os.Args[1:], os.Stdout, os.Stderr)
	if err != nil {
		fmt.Fprintln(os.Stderr, "clients:", err)
		os.Exit(2)
	}
	if red > 0 {
		fmt.Fprintf(os.Stderr, "clients: %d scripts fail against the first broker alone\n", red)
		os.Exit(1)
	}
}

// commandLineFlags holds the command-line flags.
type commandLineFlags struct {
	only, script   string
	corrupt        bool
	markdown, json string
}

func parseFlags(args []string) (commandLineFlags, []string, error) {
	var s commandLineFlags
	flags := flag.NewFlagSet("clients", flag.ContinueOnError)
	flags.StringVar(&s.only, "only", "", "the clients to run, by name and separated by commas; empty is all")
	flags.StringVar(&s.script, "script", "all", "the script to run")
	flags.BoolVar(&s.corrupt, "corrupt", false, "have every script compare with wrong values: all must fail")
	flags.StringVar(&s.markdown, "markdown", "", "a file to write the matrix into")
	flags.StringVar(&s.json, "json", "", "a file to write all results into")
	if err := flags.Parse(args); err != nil {
		return s, nil, err
	}
	if flags.NArg() == 0 {
		return s, nil, fmt.Errorf("name a broker: moldau, apache or HOST:PORT")
	}
	return s, flags.Args(), nil
}

func run(ctx context.Context, args []string, out, progress io.Writer) (red int, err error) {
	s, brokers, err := parseFlags(args)
	if err != nil {
		return 0, err
	}
	here, err := moduleDir()
	if err != nil {
		return 0, err
	}
	chosen, err := selectClients(allClients(here), s.only)
	if err != nil {
		return 0, err
	}
	report := ClientTestReport{Corrupt: s.corrupt}
	for _, c := range chosen {
		report.Clients = append(report.Clients, ClientResults{Name: c.name, Version: c.version, Kind: c.kind})
	}
	installClients(ctx, here, chosen, report.Clients, progress)

	for _, name := range brokers {
		if err := runClientsAgainstBroker(ctx, here, name, s, chosen, &report, progress); err != nil {
			return 0, err
		}
	}
	if err := report.writeFiles(s.markdown, s.json); err != nil {
		return 0, err
	}
	_, err = io.WriteString(out, report.Markdown())
	return report.CountUnexpectedFailures(), err
}

// runClientsAgainstBroker runs all clients against one broker.
func runClientsAgainstBroker(ctx context.Context, here, name string, s commandLineFlags, chosen []clientUnderTest, report *ClientTestReport, progress io.Writer) error {
	b, err := startBroker(ctx, here, name)
	if err != nil {
		return err
	}
	defer b.stop()
	report.Brokers = append(report.Brokers, TestedBroker{Name: b.name, Version: b.version})
	for i, c := range chosen {
		column := &report.Clients[i]
		if column.NotHad != "" {
			continue
		}
		fmt.Fprintf(progress, "%s: %s %s\n", b.name, c.name, c.version)
		results := c.runTestScripts(ctx, b.bootstrap, s, filepath.Join(here, ".work"))
		for _, r := range results {
			if r.Error != "" {
				fmt.Fprintf(progress, "    %s: %s\n", r.Script, r.Error)
			}
		}
		column.Results = append(column.Results, results)
		if ctx.Err() != nil {
			return ctx.Err()
		}
	}
	return nil
}

// selectClients returns the clients whose names are in the given comma-separated list, or all
// clients if the list is empty.
func selectClients(all []clientUnderTest, only string) ([]clientUnderTest, error) {
	if only == "" {
		return all, nil
	}
	var chosen []clientUnderTest
	for name := range strings.SplitSeq(only, ",") {
		i := slices.IndexFunc(all, func(c clientUnderTest) bool { return c.name == name })
		if i < 0 {
			var names []string
			for _, c := range all {
				names = append(names, c.name)
			}
			return nil, fmt.Errorf("there is no client %q; there are %s", name, strings.Join(names, ", "))
		}
		chosen = append(chosen, all[i])
	}
	return chosen, nil
}

// moduleDir returns the folder of this module. The program must be started there.
func moduleDir() (string, error) {
	here, err := os.Getwd()
	if err != nil {
		return "", err
	}
	if _, err := os.Stat(filepath.Join(here, "python", "requirements.txt")); err != nil {
		return "", fmt.Errorf("run this in compat/clients: %w", err)
	}
	return here, nil
}

// writeFiles writes the report to a Markdown file and a JSON file. It skips a file whose name is
// empty.
func (r ClientTestReport) writeFiles(markdown, list string) error {
	if markdown != "" {
		if err := os.WriteFile(markdown, []byte(r.Markdown()), 0o644); err != nil {
			return err
		}
	}
	if list == "" {
		return nil
	}
	text, err := json.MarshalIndent(r, "", "  ")
	if err != nil {
		return err
	}
	return os.WriteFile(list, append(text, '\n'), 0o644)
}
