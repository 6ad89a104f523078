package kafkatools

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/moldau-broker/moldau/cmd/moldau/internal/environment"
)

var serverOptions = []optionSpec{{name: "override", arity: argument, help: "property=value, overrides the file; may be repeated."}}

// runKafkaServerStart implements kafka-server-start. It runs a broker with the settings from a
// server.properties file.
func runKafkaServerStart(ctx context.Context, e *Env, args []string) error {
	if len(args) == 0 {
		return e.exitWithOutput("USAGE: kafka-server-start [-daemon] server.properties [--override property=value]*")
	}
	if args[0] == "-daemon" {
		return startDaemon("kafka-server-start", "kafkaServer.out", args[1:])
	}
	if slices.Contains(args, "--help") {
		return e.exitWithUsage(serverOptions, "USAGE: kafka-server-start [-daemon] server.properties [--override property=value]*")
	}
	if slices.Contains(args, "--version") {
		fmt.Fprintln(e.Out, kafkaVersion)
		return nil
	}
	o, err := parseOptions(serverOptions, args[1:])
	if err != nil {
		return e.exitWithExceptionMessage(err)
	}
	if words := positionalArgs(args[1:]); len(words) > 0 {
		return e.exitWithUsage(serverOptions, "Found non argument parameters: %s", strings.Join(words, ","))
	}
	settings, err := loadProperties(args[0])
	if err != nil {
		return e.exitWithExceptionMessage(err)
	}
	overrides := properties{}.withOverrides(o.allValues("override"))
	merged := settings.withOverrides(o.allValues("override"))
	if merged["log.dirs"] == "" && merged["log.dir"] == "" {
		overrides["log.dir"] = environment.DefaultToolDir()
	}
	if err := e.Serve(ctx, args[0], overrides); err != nil {
		return exitWithMessage(e, "moldau: %v", err)
	}
	return nil
}

// positionalArgs returns the words that are neither options nor their arguments.
func positionalArgs(words []string) []string {
	var out []string
	for i := 0; i < len(words); i++ {
		switch {
		case strings.TrimLeft(words[i], "-") == "override":
			i++
		case !strings.HasPrefix(words[i], "-"):
			out = append(out, words[i])
		}
	}
	return out
}

// startDaemon starts a tool as a background process. As in Kafka's scripts, the output goes to
// a file in LOG_DIR, which defaults to ../logs relative to the program's directory.
func startDaemon(tool, output string, args []string) error {
	dir := os.Getenv("LOG_DIR")
	if dir == "" {
		dir = filepath.Join(filepath.Dir(os.Args[0]), "..", "logs")
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	out, err := os.OpenFile(filepath.Join(dir, output), os.O_CREATE|os.O_WRONLY|os.O_TRUNC, 0o644)
	if err != nil {
		return err
	}
	defer func() { _ = out.Close() }() // The child process has its own copy of the file descriptor.
	self, err := os.Executable()
	if err != nil {
		return err
	}
	// Ignore SIGHUP. The child process inherits this setting, so it keeps running when the
	// terminal closes.
	signal.Ignore(syscall.SIGHUP)
	cmd := exec.Command(self, slices.Concat([]string{"tool"}, CommandLine(tool), args)...)
	cmd.Stdout, cmd.Stderr = out, out
	return cmd.Start()
}

// runKafkaServerStop implements kafka-server-stop. It sends SIGTERM to every broker on this machine.
// With --node-id or --process-role, it stops only the brokers whose settings match.
func runKafkaServerStop(_ context.Context, e *Env, args []string) error {
	var nodeID, role string
	for _, arg := range args {
		name, value, _ := strings.Cut(arg, "=")
		switch name {
		case "--node-id":
			nodeID = value
		case "--process-role":
			role = value
		default:
			return exitWithMessage(e, "kafka-server-stop: unknown option %s; use --node-id=ID or --process-role=ROLE", arg)
		}
	}
	if nodeID != "" && role != "" {
		fmt.Fprintln(e.Out, "When both node-id and process-role are provided, the value for node-id will take precedence")
	}
	servers, err := findBrokerProcesses("/proc")
	if err != nil {
		return exitWithMessage(e, "kafka-server-stop needs /proc, which this system lacks: %v; end the process by its id", err)
	}
	if len(servers) == 0 {
		return e.exitWithOutput("No kafka server to stop")
	}
	for _, s := range servers {
		if nodeID != "" && s.settings["node.id"] != nodeID || nodeID == "" && role != "" && s.settings["process.roles"] != role {
			continue
		}
		p, err := os.FindProcess(s.pid)
		if err == nil {
			err = p.Signal(syscall.SIGTERM)
		}
		if err != nil {
			fmt.Fprintf(e.Err, "cannot send SIGTERM to process %d: %v\n", s.pid, err)
		}
	}
	return nil
}
