// Package pod completes the settings of a node with what only Kubernetes knows: the rack of its
// machine, and the address at which clients outside of Kubernetes reach it. The Helm chart runs
// Command in an init container, so that the broker needs no access to Kubernetes' API.
//
// Start reading at prepare. api.go reads objects, address.go draws conclusions from them, and
// certificate.go makes a certificate for the address.
package pod

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/moldau-broker/moldau/protocol/config"
)

// externalListener is the chart's listener for clients outside of Kubernetes.
const externalListener = "EXTERNAL"

// retryPause is short beside the time that a cloud needs for a load balancer, and costs the API little.
const retryPause = 2 * time.Second

// options holds the flags of the command.
type options struct {
	from, to   string
	node       string
	rackLabel  string
	service    string
	host       string
	advertised string
	tlsDir     string
}

// Command returns `moldau prepare-pod`. It is hidden, because only the chart calls it.
func Command() *cobra.Command {
	var o options
	cmd := &cobra.Command{
		Use:    "prepare-pod",
		Short:  "Add the rack and the outside address of a pod to its settings",
		Hidden: true,
		Args:   cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			api, err := connectFromPod()
			if err != nil {
				return err
			}
			return o.prepare(cmd.Context(), api, cmd.OutOrStdout())
		},
	}
	flags := cmd.Flags()
	flags.StringVar(&o.from, "from", "", "the settings `file` that all pods share")
	flags.StringVar(&o.to, "to", "", "the `directory` that gets this pod's server.properties")
	flags.StringVar(&o.node, "node", "", "the `name` of the pod's Kubernetes node")
	flags.StringVar(&o.rackLabel, "rack-label", "", "the `label` of the node that becomes broker.rack")
	flags.StringVar(&o.service, "service", "", "the `name` of the Service that leads to the listener "+externalListener)
	flags.StringVar(&o.host, "host", "", "advertise this `host` instead of the address of the node or load balancer")
	flags.StringVar(&o.advertised, "advertised", "", "the other advertised `listeners`")
	flags.StringVar(&o.tlsDir, "tls", "", "the `directory` with tls.crt; with ca.key, the listener gets a certificate of its own")
	return cmd
}

// prepare writes the settings of the pod, and says on out what it has found.
func (o options) prepare(ctx context.Context, api *apiClient, out io.Writer) error {
	settings, err := config.ReadProperties(o.from)
	if err != nil {
		return err
	}
	if o.rackLabel != "" {
		machine, err := api.getNode(ctx, o.node)
		if err != nil {
			return err
		}
		if settings["broker.rack"], err = machine.rack(o.rackLabel); err != nil {
			return err
		}
		fmt.Fprintln(out, "the rack is", settings["broker.rack"])
	}
	if o.service != "" {
		host, port, err := o.awaitAddress(ctx, api, out)
		if err != nil {
			return err
		}
		address := net.JoinHostPort(host, port)
		settings["advertised.listeners"] = o.advertised + "," + externalListener + "://" + address
		fmt.Fprintln(out, "address for clients outside Kubernetes", address)
		if err := o.certify(host, settings, out); err != nil {
			return err
		}
	}
	return os.WriteFile(filepath.Join(o.to, "server.properties"), config.FormatProperties(settings), 0o600)
}

// awaitAddress waits without a limit, because Kubernetes would pause longer and longer after each failure.
func (o options) awaitAddress(ctx context.Context, api *apiClient, out io.Writer) (host, port string, err error) {
	for first := true; ; first = false {
		s, err := api.getService(ctx, o.service)
		if err != nil {
			return "", "", err
		}
		host, port, err = s.outsideAddress(o.host, func() (node, error) { return api.getNode(ctx, o.node) })
		if !errors.Is(err, errNoAddressYet) {
			return host, port, err
		}
		if first {
			fmt.Fprintf(out, "waiting until the load balancer has an address; see kubectl describe service %s\n", o.service)
		}
		select {
		case <-ctx.Done():
			return "", "", ctx.Err()
		case <-time.After(retryPause):
		}
	}
}

// certify gives the external listener a certificate for host, unless the shared one is valid for it.
func (o options) certify(host string, settings map[string]string, out io.Writer) error {
	setting := "listener.name." + strings.ToLower(externalListener) + ".ssl.keystore.location"
	if o.tlsDir == "" || settings[setting] != "" {
		return nil
	}
	keystore, err := certificateFor(host, o.tlsDir)
	switch {
	case errors.Is(err, errNoAuthorityKey):
		// Some clients do not check names, and the clients inside need this pod in any case.
		fmt.Fprintf(out, "warning: the certificate is not valid for %s, so clients that check the name will fail; add the name to it\n", host)
		return nil
	case err != nil || keystore == nil:
		return err
	}
	settings[setting] = filepath.Join(o.to, "external.pem")
	return os.WriteFile(settings[setting], keystore, 0o600)
}
