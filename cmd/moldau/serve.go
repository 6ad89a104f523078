package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net"
	"os"
	"os/signal"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/moldau-broker/moldau/broker"
	"github.com/moldau-broker/moldau/cmd/moldau/internal/cli"
	"github.com/moldau-broker/moldau/cmd/moldau/internal/environment"
	"github.com/moldau-broker/moldau/cmd/moldau/internal/zookeeper"
	"github.com/moldau-broker/moldau/internal/retry"
	"github.com/moldau-broker/moldau/internal/runbook"
	"github.com/moldau-broker/moldau/internal/textfile"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/config"
)

// serveFlags holds the command-line flags of `moldau serve`.
type serveFlags struct {
	configFile      string
	fromEnvironment bool
	check           bool
	writeConfig     string
	dataDir         string
	listen          string
	set             []string
	portFile        string
	readyJSON       bool
	exitWithStdin   bool
	logLevel        string
	testAPI         testAPIFlags
	logFormat       string
	levelGiven      bool // The command line has --log-level.

	stderr      io.Writer // Gets the line of --ready-json.
	mountedFile string    // The settings file that a container has read.
	warnings    []string  // Warnings about the environment variables and the settings file.
	rootLevel   bool      // logLevel comes from the environment and is for the root logger.

	onReady func(context.Context, *slog.Logger) // Called when the broker is ready, unless it is nil.
}

func serveCommand() *cobra.Command {
	var f serveFlags
	cmd := &cobra.Command{
		Use:   "serve [server.properties]",
		Short: "Run a broker",
		Long: "Run a broker until SIGTERM, SIGINT or SIGHUP.\n\n" +
			"Without flags it listens on localhost:9092 and keeps its data in ./" + config.DefaultDataDir + ".\n" +
			"It formats an empty data directory as a cluster of one node. The other settings are\n" +
			"those of the files that Kafka ships; with a settings file they are Kafka's documented\n" +
			"defaults. `moldau settings` lists all settings.\n\n" +
			"Several nodes form a cluster if all have the same controller.quorum.voters, or the same\n" +
			"controller.quorum.bootstrap.servers; see\n" +
			cli.DocsURL + "docs/guide/cluster.md\nFor TLS, authentication and ACLs, see\n" + cli.DocsURL + "docs/guide/security.md\n\n" +
			"Metrics and health checks are disabled until you set an admin listener:\n" +
			"  moldau serve --set moldau.admin.listener=localhost:9464\n" +
			"serves the web console at /console, /metrics for Prometheus, /livez, /readyz and\n" +
			"/debug/pprof/ there. The schema registry also needs an address:\n" +
			"  moldau serve --set moldau.registry.listener=localhost:8081\n\n" +
			"--from-environment is for containers. It reads the variables of the images\n" +
			"apache/kafka, confluentinc/cp-kafka, bitnami/kafka and wurstmeister/kafka. They\n" +
			"override the server.properties that is mounted where those images expect it, or the\n" +
			"settings file. `moldau environment` prints the resulting settings. Moldau's own settings\n" +
			"are always read from variables too: moldau.admin.listener from MOLDAU_ADMIN_LISTENER.\n" +
			"With the variables of confluentinc/cp-schema-registry, it runs only a schema registry.",
		RunE: func(cmd *cobra.Command, _ []string) error {
			f.levelGiven = cmd.Flags().Changed("log-level")
			if f.check {
				return checkSettings(cmd.Context(), f, cmd.OutOrStdout())
			}
			ctx := cmd.Context()
			if f.exitWithStdin {
				ctx = cancelAtEOF(ctx, cmd.InOrStdin())
			}
			f.stderr = cmd.ErrOrStderr()
			err := serve(ctx, f)
			if err != nil && strings.EqualFold(f.logFormat, "json") {
				// Also log the error as JSON. main prints it as plain text, and log collectors often
				// drop lines that are not JSON.
				slog.New(slog.NewJSONHandler(os.Stdout, nil)).Error("the broker failed", slog.Any("err", err), runbook.NodeDown.Attr())
			}
			return err
		},
	}
	f.defineSettingFlags(cmd)
	flags := cmd.Flags()
	flags.BoolVar(&f.check, "check", false, "only validate the settings and the files they refer to, without opening ports or data directories")
	flags.StringVar(&f.writeConfig, "write-config", "", "write the settings to this `file`, for information only")
	flags.StringVar(&f.listen, "listen", "", "`HOST:PORT` to listen on and to advertise; port 0 chooses a free one (overrides listeners)")
	flags.StringVar(&f.portFile, "port-file", "", "write the port number to this `file` when the broker is ready")
	flags.BoolVar(&f.readyJSON, "ready-json", false,
		"when the broker is ready, print its addresses as one line of JSON to standard error")
	flags.BoolVar(&f.exitWithStdin, "exit-with-stdin", false,
		"stop when standard input is closed; with a pipe, the broker exits with its parent process")
	flags.StringVar(&f.logLevel, "log-level", "info", "debug, info, warn or error")
	flags.StringVar(&f.logFormat, "log-format", cmp.Or(os.Getenv("MOLDAU_LOG_FORMAT"), "kafka"), "text, json or kafka; MOLDAU_LOG_FORMAT sets the default")
	cli.AddFormatFlag(cmd, &f.logFormat, "the same as --log-format, because the log is the output of this command", "kafka", "text", "json")
	flags.AddGoFlagSet(f.testAPI.defineFlags())
	return cmd
}

// defineSettingFlags defines the argument and the flags from which loadConfig reads the settings of a
// node. The argument and --override are those of kafka-server-start.
func (f *serveFlags) defineSettingFlags(cmd *cobra.Command) {
	cmd.Args = func(cmd *cobra.Command, args []string) error {
		if len(args) > 1 || len(args) == 1 && f.configFile != "" {
			return &cli.UsageError{Err: fmt.Errorf("%s takes one settings file; see %[1]s --help", cmd.CommandPath())}
		}
		if len(args) == 1 {
			f.configFile = args[0]
		}
		// A script passes an empty path if its variable is not set. The defaults would then start a node
		// without the file's TLS and logins, in another data directory.
		if f.configFile == "" && (len(args) == 1 || cmd.Flags().Changed("config")) {
			return &cli.UsageError{Err: errors.New("the name of the settings file is empty; name a file or leave it out")}
		}
		if f.dataDir == "" && cmd.Flags().Changed("data-dir") {
			return &cli.UsageError{Err: errors.New("--data-dir is empty; name a directory or leave the flag out")}
		}
		return nil
	}
	flags := cmd.Flags()
	flags.StringVar(&f.configFile, "config", "", "a Kafka server.properties `file`, instead of the argument")
	flags.BoolVar(&f.fromEnvironment, "from-environment", false,
		"read settings from KAFKA_ variables, as Kafka's container images do (they override the file)")
	flags.StringVar(&f.dataDir, "data-dir", "", "the data `directory` (overrides log.dirs)")
	flags.StringArrayVar(&f.set, "set", nil, "a broker setting as `key=value` (overrides the file; may be repeated)")
	flags.Var(flags.Lookup("set").Value, "override", "the same as --set `key=value`")
}

func serve(ctx context.Context, f serveFlags) error {
	// Go ends a program that writes to a closed standard output. The reader of the log, such as tee,
	// often gets the same SIGHUP as the broker, and the broker must still finish its stop.
	signal.Ignore(syscall.SIGPIPE)
	limitMemory()
	relaxTimers()
	if err := f.testAPI.validate(); err != nil {
		return err
	}
	if f.fromEnvironment && environment.IsRegistryContainer(os.Environ()) {
		return serveRegistryAlone(ctx, f)
	}
	cfg, err := f.loadConfig()
	if err != nil {
		return err
	}
	if f.fromEnvironment {
		if warning := environment.AdvertisePublishedPort(ctx, os.Environ(), cfg.Settings); warning != "" {
			f.warnings = append(f.warnings, warning)
		}
	}
	cfg.LogLevel = new(slog.LevelVar)
	if cfg.Logger, err = f.newLogger(os.Stdout, cfg.LogLevel); err != nil {
		return err
	}
	f.logWarnings(cfg.Logger)
	if f.writeConfig != "" {
		if err := f.writeSettings(cfg.Settings); err != nil {
			cfg.Logger.Warn("the settings were not written", slog.String("path", f.writeConfig), slog.Any("err", err))
		}
	}

	if f.testAPI.enabled {
		return serveWithTestAPI(ctx, f, cfg)
	}
	if err := environment.CheckEmptyStart(cfg); err != nil {
		return err
	}
	discovery := cmp.Or(cfg.Settings[config.ZooKeeperDiscovery], strconv.FormatBool(f.fromEnvironment))
	if cfg.Settings["zookeeper.connect"] != "" && strings.EqualFold(strings.TrimSpace(discovery), "true") {
		return f.meetAndRun(ctx, cfg)
	}
	return f.run(ctx, cfg)
}

func (f *serveFlags) logWarnings(log *slog.Logger) {
	for _, w := range f.warnings {
		log.Warn(w) //nolint:sloglint // Each warning is a whole sentence.
	}
}

// meetAndRun runs a broker that may find its cluster through ZooKeeper.
func (f *serveFlags) meetAndRun(ctx context.Context, cfg broker.Config) error {
	meeting, err := zookeeper.Meet(ctx, &cfg)
	switch {
	case ctx.Err() != nil:
		return nil
	case err != nil:
		return err
	case meeting == nil:
		return f.run(ctx, cfg)
	}
	ctx, stop := context.WithCancel(ctx)
	var meets sync.WaitGroup
	defer meets.Wait()
	defer stop()
	meets.Go(func() { meeting.Run(ctx) })
	return f.run(ctx, cfg)
}

// run runs a broker until ctx is done or the broker fails. A running node outlasts a full disk, so a start waits for
// free space, too. Otherwise a restart in that time would need an operator once the supervisor has given up.
func (f *serveFlags) run(ctx context.Context, cfg broker.Config) error {
	go releaseMemoryWhenIdle(ctx)
	for pause := time.Second; ; pause = min(2*pause, 30*time.Second) {
		b, err := broker.New(cfg)
		if err != nil {
			return err
		}
		done := make(chan error, 1)
		go func() { done <- b.Run(ctx) }()
		ready, err := awaitReady(b, done, cfg.Logger)
		if ready {
			f.announceReadiness(ctx, cfg.Logger, fmt.Sprint(b.Addr()), describeAddresses(b))
			return <-done
		}
		if !vfs.IsNoSpace(err) {
			return err
		}
		cfg.Logger.Error("the node cannot start because a disk is full; startup continues when space is freed",
			slog.Any("err", err), slog.Duration("next_attempt_in", pause), runbook.DiskFull.Attr())
		if retry.Sleep(ctx, pause) != nil {
			return nil
		}
	}
}

// awaitReady waits until the broker is ready or has ended. A slow start says what it waits for.
func awaitReady(b *broker.Broker, done <-chan error, log *slog.Logger) (bool, error) {
	for pause := 15 * time.Second; ; pause = min(2*pause, 5*time.Minute) {
		select {
		case err := <-done:
			return false, err
		case <-b.Ready():
			return true, nil
		case <-time.After(pause):
			log.Info("the node is still starting", slog.String("waits_for", b.Waiting()))
		}
	}
}

// announceReadiness tells other programs that the broker is ready. It writes the broker's port to the
// port file and prints the ready line, if the flags ask for them, and it notifies systemd.
func (f *serveFlags) announceReadiness(ctx context.Context, log *slog.Logger, addr string, line readyLine) {
	if f.portFile != "" {
		if err := writePortFile(f.portFile, addr); err != nil {
			log.Error("the port file was not written", slog.String("path", f.portFile), slog.Any("err", err), runbook.WrongSetting.Attr())
		}
	}
	if f.readyJSON {
		_ = json.NewEncoder(f.stderr).Encode(line) // An error means that the parent is gone.
	}
	if f.onReady != nil {
		f.onReady(ctx, log)
	}
	notifySystemd(log, "READY=1")
	context.AfterFunc(ctx, func() { notifySystemd(log, "STOPPING=1") })
}

// loadConfig reads the settings. Flags override environment variables, which override the
// settings file.
func (f *serveFlags) loadConfig() (broker.Config, error) {
	cfg := broker.Config{Plugins: plugins(), Version: version}
	set := map[string]string{}
	for _, pair := range f.set {
		key, value, ok := strings.Cut(pair, "=")
		if !ok || key == "" {
			return cfg, &cli.UsageError{Err: fmt.Errorf("--set %s: use the form key=value", pair)}
		}
		set[strings.TrimSpace(key)] = value
	}
	var err error
	switch {
	case f.fromEnvironment:
		err = f.loadContainerConfig(&cfg)
	case f.configFile != "":
		var warnings []string
		cfg.Settings, warnings, err = environment.ReadPropertiesFile(f.configFile)
		f.warnings = append(f.warnings, warnings...)
	default:
		cfg.Settings = environment.QuickStartDefaults()
	}
	if err != nil {
		return cfg, err
	}
	cfg.Dir, cfg.Listen = f.dataDir, f.listen
	src := environment.ConfigSources{Environ: os.Environ(), ReadFile: textfile.ReadFile}
	if !f.fromEnvironment { // BuildStartupConfig has done this for a container.
		if err := environment.ApplyVariables(src, cfg.Settings); err != nil {
			return cfg, err
		}
	}
	maps.Copy(cfg.Settings, set)
	warnings, err := environment.ReviewVariables(src, f.fromEnvironment, cfg.Settings)
	if err != nil {
		return cfg, err
	}
	f.warnings = append(f.warnings, warnings...)
	if cfg.Dir == "" && cfg.Settings["log.dirs"] == "" && cfg.Settings["log.dir"] == "" {
		cfg.Dir = config.DefaultDataDir
	}
	return cfg, nil
}

// loadContainerConfig fills cfg from the container's environment variables and mounted files.
func (f *serveFlags) loadContainerConfig(cfg *broker.Config) error {
	src, err := environment.ReadContainerConfig(f.configFile)
	if err != nil {
		return err
	}
	start, err := environment.BuildStartupConfig(src)
	if err != nil {
		return err
	}
	cfg.Settings, cfg.Topics = start.Settings, start.Topics
	// As in Kafka's container images, the cluster id from the environment is ignored if the
	// data directory is already formatted.
	cfg.ClusterID, cfg.KeepClusterID = start.ClusterID, true
	if start.LogLevel != "" && !f.levelGiven {
		f.logLevel, f.rootLevel = start.LogLevel, true
	}
	f.warnings, f.mountedFile = start.Warnings, src.FilePath
	return nil
}

// writePortFile writes the port of addr as one line. The file appears complete or not at
// all.
func writePortFile(path, addr string) error {
	_, port, err := net.SplitHostPort(addr)
	if err != nil {
		return err
	}
	return vfs.WritePublicFile(vfs.OS, path, []byte(port+"\n"))
}
