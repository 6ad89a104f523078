package main

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/protocol/config"
)

// healthCommand checks that the broker in this container responds to a request. The container
// engine runs it every few seconds.
func healthCommand() *cobra.Command {
	f := serveFlags{}
	cmd := &cobra.Command{
		Use:   "health",
		Short: "Check that the broker in this container answers",
		Long: "Send a request to the first client listener in the settings of the broker. The exit\n" +
			"code is 0 if the broker answers. Without --config the settings are those of\n" +
			"`moldau serve --from-environment`. A node that is only a controller is asked at its\n" +
			"controller listener.",
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			f.fromEnvironment = f.configFile == ""
			cfg, err := f.loadConfig()
			if err != nil {
				return err
			}
			addr, err := localListenerAddress(cfg.Settings)
			if err != nil {
				return err
			}
			return ping(cmd.Context(), addr)
		},
	}
	cmd.Flags().StringVar(&f.configFile, "config", "", "the settings `file` of the broker")
	return cmd
}

// localListenerAddress returns the address at which a process on the same machine reaches the first
// client listener in the settings. For a controller-only node, which has no client listeners,
// it uses the first controller listener.
func localListenerAddress(settings map[string]string) (string, error) {
	controllers := config.SplitList(settings["controller.listener.names"])
	onlyController := strings.TrimSpace(settings["process.roles"]) == "controller"
	for _, text := range config.SplitList(settings["listeners"]) {
		name, address, _ := strings.Cut(text, "://")
		ofController := slices.Contains(controllers, name) || name == "CONTROLLER" && len(controllers) == 0
		if name == "" || ofController != onlyController {
			continue
		}
		host, port, err := net.SplitHostPort(address)
		if err != nil {
			return "", fmt.Errorf("listeners: %s is not NAME://HOST:PORT: %w", text, err)
		}
		if ip := net.ParseIP(host); host == "" || ip != nil && ip.IsUnspecified() {
			host = "localhost"
		}
		return net.JoinHostPort(host, port), nil
	}
	return "", fmt.Errorf("listeners: %q has no listener for clients", settings["listeners"])
}

// pingTimeout is how long the health check waits for the broker. It is shorter than the container
// image's health check timeout of 3 s.
const pingTimeout = 2 * time.Second

func ping(ctx context.Context, addr string) error {
	ctx, cancel := context.WithTimeout(ctx, pingTimeout)
	defer cancel()
	cl, err := kgo.NewClient(kgo.SeedBrokers(addr))
	if err != nil {
		return err
	}
	defer cl.Close()
	// Brokers and controllers both serve ApiVersions.
	req := kmsg.NewPtrApiVersionsRequest()
	req.ClientSoftwareName, req.ClientSoftwareVersion = "moldau-health", "1"
	if _, err := cl.SeedBrokers()[0].Request(ctx, req); err != nil {
		return fmt.Errorf("%s does not answer: %w", addr, err)
	}
	return nil
}
