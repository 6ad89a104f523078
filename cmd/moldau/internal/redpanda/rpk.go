package redpanda

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/retry"
	"github.com/moldau-broker/moldau/internal/textfile"
	"github.com/moldau-broker/moldau/protocol/config"
)

// Host is what rpk needs from the program that it is part of.
type Host struct {
	// Serve runs a broker until ctx is done, and calls Node.Announce when it is ready.
	Serve func(ctx context.Context, n *Node) error
	// OwnBroker returns the address of the broker in this container, or "".
	OwnBroker func() string
}

// rpk holds the flags that all commands have.
type rpk struct {
	host           Host
	brokers, admin string
	options        []string // Of -X.
}

// requestTimeout limits a command that only asks or changes the cluster.
const requestTimeout = 30 * time.Second

// Command returns the command rpk.
func Command(host Host) *cobra.Command {
	r := &rpk{host: host}
	root := group("rpk", "The part of Redpanda's rpk that health checks and set-up scripts use",
		group("redpanda", "Run a node", r.startCommand()),
		group("cluster", "Inspect the cluster", r.healthCommand(), r.infoCommand()),
		group("topic", "Work with topics", r.createCommand(), r.deleteCommand(), r.listCommand(), r.describeCommand(), r.produceCommand(), r.consumeCommand()))
	root.SilenceUsage, root.SilenceErrors, root.CompletionOptions.DisableDefaultCmd = true, true, true
	root.PersistentPreRunE = func(*cobra.Command, []string) error { return r.applyOptions() }
	f := root.PersistentFlags()
	f.StringVar(&r.brokers, "brokers", cmp.Or(os.Getenv("RPK_BROKERS"), os.Getenv("REDPANDA_BROKERS")), "HOST:PORT,... of brokers")
	f.StringVar(&r.admin, "api-urls", os.Getenv("RPK_ADMIN_HOSTS"), "HOST:PORT of the admin API")
	f.StringArrayVarP(&r.options, "config-opt", "X", nil, "brokers=HOST:PORT,... or admin.hosts=HOST:PORT")
	return root
}

// group returns a command that has only subcommands. An unknown one fails, so that no script takes it for done.
func group(name, short string, commands ...*cobra.Command) *cobra.Command {
	cmd := &cobra.Command{
		Use: name, Short: short, Args: cobra.ArbitraryArgs, FParseErrWhitelist: cobra.FParseErrWhitelist{UnknownFlags: true},
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) == 0 {
				return cmd.Help()
			}
			return fmt.Errorf("this image has no command %q; see %s --help, and moldau --help", cmd.CommandPath()+" "+args[0], cmd.CommandPath())
		},
	}
	cmd.AddCommand(commands...)
	return cmd
}

func (r *rpk) applyOptions() error {
	for _, option := range r.options {
		switch name, value, _ := strings.Cut(option, "="); name {
		case "brokers":
			r.brokers = value
		case "admin.hosts":
			r.admin = value
		default:
			return fmt.Errorf("-X %s is not supported; only brokers and admin.hosts are", name)
		}
	}
	return nil
}

func (r *rpk) newClient(opts ...kgo.Opt) (*kgo.Client, error) {
	if r.brokers == "" {
		r.brokers = cmp.Or(r.host.OwnBroker(), "localhost")
	}
	return kgo.NewClient(append(opts, kgo.SeedBrokers(config.SplitList(r.brokers)...), kgo.ClientID("rpk"))...)
}

// withAdmin returns the function of a command that works with an admin client and prints a table.
func (r *rpk) withAdmin(run func(ctx context.Context, adm *client.Client, table io.Writer, args []string) error) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, args []string) error {
		cl, err := r.newClient()
		if err != nil {
			return err
		}
		defer cl.Close()
		ctx, cancel := context.WithTimeout(cmd.Context(), requestTimeout)
		defer cancel()
		table := newTable(cmd.OutOrStdout())
		return errors.Join(run(ctx, client.Wrap(cl, requestTimeout), table, args), table.Flush())
	}
}

func newTable(out io.Writer) *tabwriter.Writer { return tabwriter.NewWriter(out, 6, 4, 2, ' ', 0) }

func printHeading(w io.Writer, title string) {
	fmt.Fprintf(w, "%s\n%s\n", title, strings.Repeat("=", len(title)))
}

func (r *rpk) startCommand() *cobra.Command {
	return &cobra.Command{
		Use: "start", Short: "Run a broker with Redpanda's flags", DisableFlagParsing: true,
		RunE: func(cmd *cobra.Command, args []string) error {
			n, err := ParseStart(args, os.Getenv, textfile.ReadFile)
			if err != nil {
				return err
			}
			return r.host.Serve(cmd.Context(), n)
		},
	}
}

func (r *rpk) healthCommand() *cobra.Command {
	var watch, untilHealthy bool
	cmd := &cobra.Command{
		Use: "health", Short: "Say whether all seeds run and all replicas are in sync", Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			for printed := ""; ; {
				h, err := r.askHealth(cmd.Context())
				if text := h.String(); err == nil && text != printed {
					printed = text
					fmt.Fprint(cmd.OutOrStdout(), text)
				}
				if err == nil && !h.IsHealthy {
					err = errors.New("the cluster is not healthy")
				}
				if !watch && !untilHealthy || untilHealthy && err == nil || retry.Sleep(cmd.Context(), 200*time.Millisecond) != nil {
					return err
				}
			}
		},
	}
	cmd.Flags().BoolVarP(&watch, "watch", "w", false, "print each change")
	cmd.Flags().BoolVarP(&untilHealthy, "exit-when-healthy", "e", false, "wait until the cluster is healthy")
	return cmd
}

func (h health) String() string {
	var text strings.Builder
	printHeading(&text, "CLUSTER HEALTH OVERVIEW")
	table := newTable(&text)
	fmt.Fprintf(table, "Healthy:\t%v\nController ID:\t%d\nAll nodes:\t%v\nLeaderless partitions:\t%d\nUnder-replicated partitions:\t%d\n",
		h.IsHealthy, h.ControllerID, h.AllNodes, h.Leaderless, h.UnderReplicated)
	_ = table.Flush() // A strings.Builder does not fail.
	return text.String()
}

func (r *rpk) askHealth(ctx context.Context) (h health, _ error) {
	address, _, _ := strings.Cut(strings.TrimPrefix(cmp.Or(r.admin, "localhost"), "http://"), ",")
	if _, _, err := net.SplitHostPort(address); err != nil {
		address = net.JoinHostPort(address, adminPort)
	}
	ctx, cancel := context.WithTimeout(ctx, 2*answerTimeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+address+healthPath, nil)
	if err != nil {
		return h, err
	}
	resp, err := (&http.Transport{DisableKeepAlives: true}).RoundTrip(req)
	if err != nil {
		return h, fmt.Errorf("no node of `redpanda start` is ready at %s: %w", address, err)
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return h, fmt.Errorf("%s responded with %s", address, resp.Status)
	}
	err = json.NewDecoder(resp.Body).Decode(&h)
	return h, err
}

func (r *rpk) infoCommand() *cobra.Command {
	return &cobra.Command{
		Use: "info", Aliases: []string{"metadata", "status"}, Short: "Print the brokers and the topics", Args: cobra.NoArgs,
		RunE: r.withAdmin(func(ctx context.Context, adm *client.Client, table io.Writer, _ []string) error {
			m, err := adm.Metadata(ctx)
			if err != nil {
				return err
			}
			printHeading(table, "CLUSTER")
			fmt.Fprintf(table, "%s\n\n", m.Cluster)
			printHeading(table, "BROKERS")
			fmt.Fprintln(table, "ID\tHOST\tPORT")
			for _, b := range m.Brokers {
				fmt.Fprintf(table, "%d%s\t%s\t%d\n", b.NodeID, map[bool]string{true: "*"}[b.NodeID == m.Controller], b.Host, b.Port)
			}
			if len(m.Topics) > 0 {
				fmt.Fprintln(table)
				printHeading(table, "TOPICS")
				printTopics(table, m.Topics)
			}
			return nil
		}),
	}
}
