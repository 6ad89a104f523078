package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/units"
)

// dialTimeout limits one attempt to connect.
const dialTimeout = 3 * time.Second

func doctorCommand(a *app) *cobra.Command {
	return ReportInJSON(&cobra.Command{
		Use:   "doctor",
		Short: "Diagnose why clients cannot connect or fail",
		Long: "Ask a broker for the addresses that it advertises, connect to each of them from here,\n" +
			"and suggest a fix if a connection fails. Then name the mistakes of applications that the brokers have\n" +
			"seen: rejected records, denied requests, misspelt topics, flapping members and blocking transactions.\n" +
			"Only a failed connection changes the exit code.",
		Args: requireArgs(),
		RunE: func(cmd *cobra.Command, _ []string) error { return a.diagnoseConnectivity(cmd) },
	})
}

// errUnreachable is returned by `moldau doctor` after it has found and printed a connection
// problem.
var errUnreachable = errors.New("clients on this machine cannot reach every broker")

func (a *app) diagnoseConnectivity(cmd *cobra.Command) error {
	out := cmd.OutOrStdout()
	dialer := &net.Dialer{Timeout: dialTimeout}
	reached := false
	for _, seed := range strings.Split(a.bootstrap, ",") {
		c, err := dialer.DialContext(cmd.Context(), "tcp", seed)
		if err != nil {
			fmt.Fprintf(out, "bootstrap %s: %v\n  %s\n", seed, err, dialErrorHint(err, seed))
			continue
		}
		fmt.Fprintf(out, "bootstrap %s: connected to %s\n", seed, c.RemoteAddr())
		reached = true
		_ = c.Close()
	}
	if !reached {
		return errors.New("no bootstrap address can be reached")
	}
	unwell := false
	err := a.runWithClient(cmd, func(ctx context.Context, adm *client.Client) error {
		m, err := adm.BrokerMetadata(ctx)
		if err != nil {
			fmt.Fprintf(out, "metadata: %v\n"+
				"  the address accepts connections, but does not respond to Kafka requests: does the listener need TLS "+
				"(--tls, --ca-file) or SASL (--user), or is it another program?\n", err)
			return err
		}
		fmt.Fprintf(out, "cluster %s responded with %s\n", m.Cluster, units.Count(len(m.Brokers), "broker"))
		var brokers []map[string]any
		for _, b := range m.Brokers {
			ok := a.checkBrokerReachable(ctx, out, dialer, b.NodeID, b.Host, b.Port)
			brokers, unwell = append(brokers, map[string]any{"id": b.NodeID, "host": b.Host, "port": b.Port, "reachable": ok}), unwell || !ok
		}
		AddFact(out, "cluster_id", m.Cluster)
		AddFact(out, "brokers", orEmpty(brokers))
		if !unwell {
			printMirrorsForDoctor(ctx, out, adm)
			printHintsForDoctor(ctx, out, adm)
		}
		return nil
	})
	if err == nil && unwell {
		return errUnreachable
	}
	return err
}

// printMirrorsForDoctor explains why a producer that connects may still be refused, and whether the brokers reach their sources.
func printMirrorsForDoctor(ctx context.Context, out io.Writer, cl *client.Client) {
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	mirrors, _ := cl.SummarizeMirrors(ctx) // The login may lack the right, or the cluster may be Apache Kafka.
	for _, m := range mirrors {
		if fmt.Fprintf(out, "mirror of %s: %s\n", m.Source, m.Summary); m.Trouble != "" {
			fmt.Fprintf(out, "  %s; see `moldau mirror status`\n", m.Trouble)
		}
	}
	if len(mirrors) > 0 {
		AddFact(out, "mirrors", mirrors)
	}
}

// checkBrokerReachable connects to one advertised address and prints the result.
func (a *app) checkBrokerReachable(ctx context.Context, out io.Writer, dialer *net.Dialer, id int32, host string, port int32) bool {
	addr := net.JoinHostPort(host, strconv.Itoa(int(port)))
	c, err := dialer.DialContext(ctx, "tcp", addr)
	if err == nil {
		fmt.Fprintf(out, "  broker %d advertises %s: reached at %s\n", id, addr, c.RemoteAddr())
		_ = c.Close()
		return true
	}
	fmt.Fprintf(out, "  broker %d advertises %s: %v\n", id, addr, err)
	seedHost, seedPort, _ := net.SplitHostPort(strings.Split(a.bootstrap, ",")[0])
	fmt.Fprintf(out, "    clients connect to this address after the first response; set one that they can reach:\n"+
		"    advertised.listeners=PLAINTEXT://%s:%s      (in server.properties)\n"+
		"    --set advertised.listeners=PLAINTEXT://%[1]s:%[2]s      (moldau serve)\n"+
		"    KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://%[1]s:%[2]s      (in the environment of Apache Kafka's container image)\n", seedHost, seedPort)
	return false
}

// dialErrorHint returns a hint for the user about the likely cause of a dial error.
func dialErrorHint(err error, addr string) string {
	var dns *net.DNSError
	switch {
	case errors.As(err, &dns):
		return "this machine cannot resolve the name; use another name or an IP address"
	case strings.Contains(err.Error(), "refused"):
		return "nothing is listening there; is the broker running, and is the port published? `moldau serve --listen " + addr + "` starts a broker"
	case errors.Is(err, context.DeadlineExceeded), strings.Contains(err.Error(), "timeout"):
		return "no response; a firewall may be blocking the port, or this machine is on another network"
	}
	return "check the address"
}
