package main

import (
	"errors"
	"net"

	"github.com/spf13/cobra"

	"github.com/moldau-broker/moldau/broker/migration"
	"github.com/moldau-broker/moldau/cmd/moldau/internal/cli"
	"github.com/moldau-broker/moldau/internal/host"
	"github.com/moldau-broker/moldau/logstore/vfs"
)

// nodeToCheck implements cli.NodeFlags with the flags of `moldau serve`, so that the check sees what a start sees.
type nodeToCheck struct{ serveFlags }

// Define implements cli.NodeFlags.
func (f *nodeToCheck) Define(cmd *cobra.Command) { f.defineSettingFlags(cmd) }

// Load implements cli.NodeFlags.
func (f *nodeToCheck) Load(r *migration.Report) (*migration.Node, error) {
	for _, p := range plugins() {
		r.Plugins = append(r.Plugins, host.Unseal(p))
	}
	if f.configFile == "" && !f.fromEnvironment && f.dataDir == "" && len(f.set) == 0 {
		return nil, nil
	}
	cfg, err := f.loadConfig()
	if _, usage := errors.AsType[*cli.UsageError](err); usage || cfg.Settings == nil {
		return nil, err
	}
	const where = "the environment"
	if toMoldau := r.To.Kafka == 0; toMoldau {
		if err != nil {
			r.Add(migration.Stops, migration.KindEnvironment, where, err.Error(), "")
		}
		for _, w := range f.warnings {
			r.Add(migration.Differs, migration.KindEnvironment, where, w, "")
		}
	}
	return &migration.Node{Settings: cfg.Settings, Dir: cfg.Dir, FS: vfs.OS, Dial: new(net.Dialer).DialContext}, nil
}
