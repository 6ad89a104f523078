package main

import (
	"context"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/moldau-broker/moldau/cmd/moldau/internal/redpanda"
	"github.com/moldau-broker/moldau/protocol/config"
)

// imageSettingsFile is where the image's health check and tools find the settings of the running broker.
const imageSettingsFile = "/opt/kafka/config/server.properties"

// commandForProgram returns the command of a program's name, and its arguments. In Redpanda's image,
// the entry point makes `redpanda start` mean `rpk redpanda start`.
func commandForProgram(argv []string) (*cobra.Command, []string) {
	host := redpanda.Host{Serve: serveAsRedpanda, OwnBroker: ownBrokerAddress}
	switch filepath.Base(argv[0]) {
	case "rpk":
		return redpanda.Command(host), argv[1:]
	case "redpanda":
		return redpanda.Command(host), append([]string{"redpanda"}, argv[1:]...)
	}
	if len(argv) > 1 && argv[1] == "serve" { // A node would hold the memory of the other commands for as long as it runs.
		return newRoot(serveCommand()), argv[1:]
	}
	return rootCommand(), argv[1:]
}

func serveAsRedpanda(ctx context.Context, n *redpanda.Node) error {
	f := serveFlags{logLevel: n.LogLevel, rootLevel: true, logFormat: os.Getenv("MOLDAU_LOG_FORMAT"), warnings: n.Warnings, onReady: n.Announce}
	f.testAPI.defineFlags() // Reads the environment variables.
	if os.Getenv("MOLDAU_IN_CONTAINER") == "true" {
		f.writeConfig = imageSettingsFile
	}
	for name, value := range n.Settings {
		f.set = append(f.set, name+"="+value)
	}
	return serve(ctx, f)
}

func ownBrokerAddress() string {
	settings, _ := config.ReadProperties(imageSettingsFile) // Without the file there is no listener.
	_, address, _ := findHealthCheckListener(settings)
	return address
}
