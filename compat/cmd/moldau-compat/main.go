// Command moldau-compat tests how closely a broker behaves like Apache Kafka.
//
//	moldau-compat --bootstrap HOST:PORT [--area AREA] [--case ID] [--against HOST:PORT] [--format table|json|junit|html] [--restart COMMAND]
//
// The command runs the scenarios of package compat against the broker. It prints the scenarios
// that did not pass, and the pass rate of each area. With --against it also runs them against
// a second broker and prints only the differences. The exit code is 1 if a scenario failed or
// differs, and 2 if the command line is invalid or a broker is unreachable.
//
// For a listener with TLS, give --ca-file. For a listener with SASL, give a super user with --user
// and its password in MOLDAU_PASSWORD. The scenarios of the area security need such a listener.
//
// If the broker is part of a cluster, all group and transaction coordinators are moved to that
// broker during the run, so use only a test cluster.
package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/moldau-broker/moldau/compat"
	"github.com/moldau-broker/moldau/compat/scenario"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	code := run(ctx, os.Args[1:], os.Stdout, os.Stderr)
	stop()
	os.Exit(code)
}

// errFailed signals that scenarios failed and that the details have already been printed.
var errFailed = errors.New("scenarios failed")

// commandLineFlags holds the command-line flags.
type commandLineFlags struct {
	bootstrap, against, format string
	name, againstName          string
	release                    string
	restart, againstRestart    string
	stop, againstStop          string
	caFile                     string
	security                   scenario.SecurityConfig
	areas, cases               []string
	parallel                   int
	strict, quick, list        bool
	failFast                   bool
}

func run(ctx context.Context, args []string, out, progress io.Writer) int {
	var o commandLineFlags
	cmd := &cobra.Command{
		Use:           "moldau-compat --bootstrap HOST:PORT",
		Short:         "Test how closely a broker behaves like Apache Kafka",
		Args:          cobra.NoArgs,
		SilenceUsage:  true,
		SilenceErrors: true,
		RunE:          func(cmd *cobra.Command, _ []string) error { return o.runScenarios(cmd.Context(), out, progress) },
	}
	f := cmd.Flags()
	f.StringVar(&o.bootstrap, "bootstrap", "", "the broker's HOST:PORT")
	f.StringVar(&o.against, "against", "", "the HOST:PORT of a second broker: print only the differences")
	f.StringVar(&o.name, "name", "", "the broker's `name` in the report; default: its address")
	f.StringVar(&o.againstName, "against-name", "", "the second broker's `name` in the report")
	f.StringVar(&o.format, "format", "table", "table, json, junit or html (one page for a browser)")
	f.StringSliceVar(&o.areas, "area", nil, "only scenarios of these areas")
	f.StringSliceVar(&o.cases, "case", nil, "only scenarios whose id is or begins with one of these")
	f.IntVar(&o.parallel, "parallel", 8, "how many scenarios run at once")
	f.BoolVar(&o.strict, "strict", false, "count deliberate differences as failures (for Apache Kafka)")
	f.StringVar(&o.release, "release", "", "compare with this Kafka `release`, such as 3.9: leave out newer behaviour")
	f.StringVar(&o.restart, "restart", "", "a shell `command` that stops the broker and starts it again with its data; enables the scenarios that need a restart")
	f.StringVar(&o.againstRestart, "against-restart", "", "the same `command` for the second broker")
	f.StringVar(&o.stop, "stop", "", "a shell `command` that stops the broker until --restart runs; enables the scenarios about a cluster with a stopped broker")
	f.StringVar(&o.againstStop, "against-stop", "", "the `command` of --stop for the second broker")
	f.StringVar(&o.caFile, "ca-file", "", "connect with TLS and trust the certificates in this PEM `file`")
	f.StringVar(&o.security.Admin.User, "user", "", "log in with SASL as this super `user`, whose password is in "+passwordVariable)
	f.StringVar(&o.security.Admin.Mechanism, "mechanism", "SCRAM-SHA-512", "the SASL `mechanism` of --user: PLAIN, SCRAM-SHA-256 or SCRAM-SHA-512")
	f.BoolVar(&o.quick, "quick", false, "leave out slow scenarios")
	f.BoolVar(&o.failFast, "fail-fast", false, "start no further scenario after one has failed")
	f.BoolVar(&o.list, "list", false, "print the scenarios and exit")
	cmd.AddCommand(newFuzzCommand(out), newSummaryCommand(out))
	cmd.SetArgs(args)
	cmd.SetOut(out)
	cmd.SetErr(progress)
	switch err := cmd.ExecuteContext(ctx); {
	case err == nil:
		return 0
	case errors.Is(err, errFailed):
		return 1
	default:
		fmt.Fprintln(progress, "moldau-compat:", err)
		return 2
	}
}

func (o commandLineFlags) runScenarios(ctx context.Context, out, progress io.Writer) error {
	scenarios := o.selectScenarios(compat.Scenarios())
	switch {
	case len(scenarios) == 0:
		return errors.New("no scenario matches --area and --case; --list prints all")
	case o.list:
		return listScenarios(out, scenarios)
	case o.bootstrap == "":
		return errors.New("--bootstrap HOST:PORT is required")
	case o.release != "" && !scenario.IsValidKafkaRelease(o.release):
		return fmt.Errorf("--release %s: want a release of Kafka, such as 3.9", o.release)
	case !slices.Contains([]string{"table", "json", "junit", "html"}, o.format):
		return fmt.Errorf("--format %s: want table, json, junit or html", o.format)
	}
	if err := loadPasswordAndCACerts(&o.security, o.caFile); err != nil {
		return err
	}
	report, err := o.newRunner(o.name, o.bootstrap, o.restart, o.stop, progress).Run(ctx, scenarios)
	if err != nil {
		if report != nil { // The results so far may explain the error.
			err = errors.Join(err, report.WriteTable(progress))
		}
		return err
	}
	if o.against != "" {
		other, err := o.newRunner(o.againstName, o.against, o.againstRestart, o.againstStop, progress).Run(ctx, scenarios)
		if err != nil {
			return err
		}
		return o.printReportDifferences(out, report, other)
	}
	write := map[string]func(io.Writer) error{"table": report.WriteTable, "json": report.WriteJSON, "junit": report.WriteJUnit, "html": func(w io.Writer) error { return report.WriteHTML(w, nil) }}[o.format]
	if err := write(out); err != nil {
		return err
	}
	if report.HasFailures() {
		return errFailed
	}
	return nil
}

// selectScenarios returns the scenarios that match the flags.
func (o commandLineFlags) selectScenarios(all []scenario.Scenario) []scenario.Scenario {
	return slices.DeleteFunc(all, func(s scenario.Scenario) bool {
		named := slices.ContainsFunc(o.cases, func(id string) bool { return s.ID == id || strings.HasPrefix(s.ID, id+".") })
		return len(o.areas) > 0 && !slices.Contains(o.areas, s.FeatureArea()) || len(o.cases) > 0 && !named
	})
}

func listScenarios(out io.Writer, scenarios []scenario.Scenario) error {
	for _, s := range scenarios {
		if _, err := fmt.Fprintf(out, "%s\n    %s%s\n", s.ID, s.Says, formatMinKafkaRelease(s)); err != nil {
			return err
		}
	}
	return nil
}

// formatMinKafkaRelease formats the note "(since Kafka X)", where X is the first release with the
// behavior that the scenario expects.
func formatMinKafkaRelease(s scenario.Scenario) string {
	if s.Since == "" {
		return ""
	}
	return " (since Kafka " + s.Since + ")"
}

func (o commandLineFlags) newRunner(name, addr, restart, stop string, progress io.Writer) compat.Runner {
	r := compat.Runner{Name: name, Bootstrap: addr, Security: o.security, Parallel: o.parallel, Strict: o.strict, Quick: o.quick, FailFast: o.failFast, Release: o.release}
	if restart != "" {
		r.Restart = func(ctx context.Context) error { return runShellCommand(ctx, restart) }
	}
	if stop != "" {
		r.Stop = func(ctx context.Context) error { return runShellCommand(ctx, stop) }
	}
	if f, ok := progress.(*os.File); ok {
		if info, err := f.Stat(); err == nil && info.Mode()&os.ModeCharDevice != 0 {
			r.Progress = func(done, all int, res compat.Result) {
				fmt.Fprintf(f, "\r\033[K%d of %d  %s", done, all, res.ID)
				if done == all {
					fmt.Fprint(f, "\r\033[K")
				}
			}
		}
	}
	return r
}

// runShellCommand runs a shell command. The error contains the command's output.
func runShellCommand(ctx context.Context, command string) error {
	cmd := exec.CommandContext(ctx, "sh", "-c", command)
	var printed bytes.Buffer
	cmd.Stdout, cmd.Stderr = &printed, &printed
	cmd.WaitDelay = time.Second // Processes that the command starts, such as a broker, may keep its output open.
	if err := cmd.Run(); err != nil && !errors.Is(err, exec.ErrWaitDelay) {
		return fmt.Errorf("%s: %w\n%s", command, err, printed.Bytes())
	}
	return nil
}

func (o commandLineFlags) printReportDifferences(out io.Writer, here, there *compat.Report) error {
	ds := here.DiffResults(there)
	var err error
	switch o.format {
	case "json":
		e := json.NewEncoder(out)
		e.SetIndent("", "  ")
		err = e.Encode(ds)
	case "html":
		err = here.WriteHTML(out, there)
	default:
		_, err = io.WriteString(out, formatDifferencesTable(here, there, ds))
	}
	if err == nil && len(ds) > 0 {
		return errFailed
	}
	return err
}

func formatDifferencesTable(here, there *compat.Report, ds []compat.ResultDifference) string {
	var b strings.Builder
	for _, d := range ds {
		fmt.Fprintf(&b, "%s\n    %s: %s %s\n    %s: %s %s\n", d.ID, here.BrokerName(), d.Here, d.HereWhy, there.BrokerName(), d.There, d.ThereWhy)
	}
	fmt.Fprintf(&b, "%d of %d scenarios end differently\n", len(ds), len(here.Results))
	return b.String()
}
