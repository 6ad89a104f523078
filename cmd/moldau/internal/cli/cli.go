// Package cli has the commands of moldau that work with any Kafka cluster: topics,
// records, groups, settings, users, and finding connection problems. `moldau dump-log` and
// `moldau verify` read files and need no cluster.
//
// There is one file per command. Each command queries the cluster through package client, and
// prints a table or JSON (output.go). Start reading at cli.go, then topics.go.
//
// Exit codes: 0 success, 1 failure, 2 wrong command line, 3 a named topic, group, user or
// setting does not exist, 4 a cluster or a directory works but is at risk, 5 something stops a move from or to Apache Kafka,
// 6 verify has found corrupt records.
//
// Running a broker is in package main, and Kafka's own command-line tools are in package
// kafkatools.
package cli

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/moldau-broker/moldau/broker/migration"
	"github.com/moldau-broker/moldau/internal/auth/oauthlogin"
	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/operator"
	"github.com/moldau-broker/moldau/plugin/tables/command"
)

// Exit codes.
const (
	ExitFailed   = 1
	ExitUsage    = 2
	ExitNotThere = 3
	ExitAtRisk   = 4
	ExitStopped  = 5
	ExitCorrupt  = 6
)

// UsageError means that the command line is wrong.
type UsageError struct{ Err error }

func (e *UsageError) Error() string { return e.Err.Error() }

// Unwrap returns the cause.
func (e *UsageError) Unwrap() error { return e.Err }

func usageErrorf(format string, args ...any) error { return &UsageError{fmt.Errorf(format, args...)} }

// NotFoundError means that something named in the command line does not exist.
type NotFoundError struct{ What string }

func (e *NotFoundError) Error() string { return e.What }

// atRiskError gives an error the code ExitAtRisk.
type atRiskError struct{ error }

// ExitCode returns the exit code for an error.
func ExitCode(err error) int {
	switch {
	case err == nil:
		return 0
	case hasType[*UsageError](err):
		return ExitUsage
	case hasType[*NotFoundError](err), hasType[*operator.NotFoundError](err), hasType[*command.NotFoundError](err):
		return ExitNotThere
	case hasType[atRiskError](err), errors.Is(err, errDiffers), errors.Is(err, errFaulty):
		return ExitAtRisk
	case errors.Is(err, errCorrupt):
		return ExitCorrupt
	case errors.Is(err, migration.ErrStopped):
		return ExitStopped
	}
	return ExitFailed
}

func hasType[E error](err error) bool {
	_, ok := errors.AsType[E](err)
	return ok
}

// app holds the flags that all commands share.
type app struct {
	bootstrap string
	format    string
	timeout   time.Duration
	security  securityFlags
	registry  registryFlags
	dial      func(ctx context.Context, network, addr string) (net.Conn, error) // If nil, the client's default dialer is used.
	reached   reachedHook
}

const defaultBootstrap = "localhost:9092"

// reachedHook notes that a client has connected to some broker.
type reachedHook struct{ atomic.Bool }

// OnBrokerConnect implements kgo.HookBrokerConnect.
func (h *reachedHook) OnBrokerConnect(_ kgo.BrokerMetadata, _ time.Duration, _ net.Conn, err error) {
	if err == nil {
		h.Store(true)
	}
}

// Commands returns all commands of this package.
func Commands() []*cobra.Command {
	a := &app{}
	cmds := []*cobra.Command{
		topicsCommand(a), produceCommand(a), consumeCommand(a), exportCommand(a), groupsCommand(a),
		configsCommand(a), usersCommand(a), aclsCommand(a), quotasCommand(a), applyCommand(a), clusterCommand(a), mirrorCommand(a), doctorCommand(a), tablesCommand(a),
		clientsCommand(a), traceCommand(a), auditCommand(a),
	}
	for _, c := range cmds {
		a.addConnectionFlags(c)
	}
	return append(cmds, schemasCommand(), profilesCommand(a), listSettingsCommand(a), dumpLogCommand(), verifyCommand(), testAPICommand())
}

// addConnectionFlags adds the flags that say how c and its subcommands reach a cluster.
func (a *app) addConnectionFlags(c *cobra.Command) {
	flags := c.PersistentFlags()
	flags.StringVarP(&a.bootstrap, "bootstrap-server", "b", defaultBootstrap, "bootstrap brokers as `HOST:PORT[,...]`")
	flags.DurationVar(&a.timeout, "timeout", 30*time.Second, "fail if the cluster does not respond within this time")
	a.security.registerFlags(c)
	acceptKafkaFlags(c)
	addProfileFlag(c, "bootstrap-server")
	a.addCompletion(c, "bootstrap-server")
}

// newClient returns a client for the cluster. If TLS or SASL is configured, newClient also tries to
// log in, and returns an error if a broker refuses the login.
func (a *app) newClient(ctx context.Context, opts ...kgo.Opt) (*client.Client, error) {
	security, err := a.security.clientOptions()
	if err != nil {
		return nil, err
	}
	seeds := strings.Split(a.bootstrap, ",")
	if a.dial != nil {
		opts = append(opts, kgo.Dialer(a.dial))
	}
	cl, err := client.NewClient(a.timeout, slices.Concat([]kgo.Opt{
		kgo.SeedBrokers(seeds...), kgo.ClientID("moldau-cli"), kgo.RequestRetries(3), kgo.WithHooks(&a.reached),
	}, opts, security)...)
	if err != nil {
		return nil, usageErrorf("--bootstrap-server %s: %w", a.bootstrap, err)
	}
	if len(security) > 0 {
		ctx, cancel := context.WithTimeout(ctx, a.timeout)
		defer cancel()
		if err := client.CheckLogin(ctx, cl.Raw); err != nil {
			cl.Close()
			return nil, a.addErrorHint(err)
		}
	}
	return cl, nil
}

// runWithClient creates a cluster client and calls f with it. The context passed to f expires after
// the command's timeout.
func (a *app) runWithClient(cmd *cobra.Command, f func(context.Context, *client.Client) error) error {
	cl, err := a.newClient(cmd.Context())
	if err != nil {
		return err
	}
	defer cl.Close()
	ctx, cancel := context.WithTimeout(cmd.Context(), a.timeout)
	defer cancel()
	return a.addErrorHint(f(ctx, cl))
}

// withClient returns the RunE of a command that does all its work inside runWithClient.
func (a *app) withClient(f func(context.Context, *cobra.Command, *client.Client, []string) error) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, args []string) error {
		return a.runWithClient(cmd, func(ctx context.Context, cl *client.Client) error { return f(ctx, cmd, cl, args) })
	}
}

// addErrorHint adds a troubleshooting hint for the user to err.
func (a *app) addErrorHint(err error) error {
	switch {
	case err == nil:
	case client.IsTLSError(err):
		return fmt.Errorf("%w; check --ca-file, or the ssl settings of --command-config", err)
	case errors.Is(err, oauthlogin.ErrNoToken):
		return err
	case client.IsLoginError(err):
		return fmt.Errorf("authentication to %s failed: %w; check --user, --mechanism, and --password-file or $%s", a.bootstrap, err, passwordVariable)
	case errors.Is(err, context.DeadlineExceeded) && !strings.Contains(err.Error(), "unable to dial"): // A dial has a shorter limit, and names its address.
		return fmt.Errorf("no response from %s within %v; `moldau doctor -b %[1]s` can diagnose the problem", a.bootstrap, a.timeout)
	case !strings.Contains(err.Error(), "unable to dial"):
	case a.reached.Load():
		return fmt.Errorf("a broker that this command needs is not responding: %w; `moldau cluster` shows which nodes are down, and `moldau doctor` checks their addresses", err)
	case a.bootstrap == defaultBootstrap:
		return fmt.Errorf("cannot reach a broker at %s: %w; choose another with -b, or start one with `moldau serve`", a.bootstrap, err)
	default:
		return fmt.Errorf("cannot reach a broker at %s: %w; check the address, and that the nodes are running", a.bootstrap, err)
	}
	return err
}

// requireArgs returns a validator that requires exactly the named positional arguments.
func requireArgs(names ...string) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		if len(args) != len(names) {
			return usageErrorf("%s takes %s; see %[1]s --help", cmd.CommandPath(), strings.Join(names, " "))
		}
		return nil
	}
}

// requireAtLeastOneArg requires one argument or more.
func requireAtLeastOneArg(name string) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		if len(args) == 0 {
			return usageErrorf("%s takes at least one %s; see %[1]s --help", cmd.CommandPath(), name)
		}
		return nil
	}
}

// newParentCommand returns a command that only has subcommands.
func newParentCommand(use, short string, subs ...*cobra.Command) *cobra.Command {
	c := &cobra.Command{Use: use, Short: short}
	refuseUnknownCommands(c)
	c.AddCommand(subs...)
	return c
}

func refuseUnknownCommands(c *cobra.Command) {
	c.RunE = func(cmd *cobra.Command, _ []string) error { return cmd.Help() }
	c.Args = func(cmd *cobra.Command, args []string) error {
		if len(args) > 0 {
			return usageErrorf("%s has no command %q; see %[1]s --help", cmd.CommandPath(), args[0])
		}
		return nil
	}
}
