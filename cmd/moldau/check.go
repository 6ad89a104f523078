package main

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"os"

	"github.com/moldau-broker/moldau/broker"
	"github.com/moldau-broker/moldau/cmd/moldau/internal/cli"
	"github.com/moldau-broker/moldau/cmd/moldau/internal/environment"
)

// checkSettings is `moldau serve --check`. It writes the warnings of a start and its verdict to out.
func checkSettings(ctx context.Context, f serveFlags, out io.Writer) error {
	if f.fromEnvironment && environment.IsRegistryContainer(os.Environ()) {
		return &cli.UsageError{Err: errors.New("--check is for a node, but the variables are those of a schema registry alone")}
	}
	cfg, err := f.loadConfig()
	if err != nil {
		return err
	}
	if cfg.Logger, err = f.newLogger(out, new(slog.LevelVar)); err != nil {
		return err
	}
	f.logWarnings(cfg.Logger)
	if err := broker.CheckConfig(ctx, cfg); err != nil {
		return err
	}
	cfg.Logger.Info("the settings are valid")
	return nil
}
