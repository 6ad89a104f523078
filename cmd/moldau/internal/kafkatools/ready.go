package kafkatools

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/moldau-broker/moldau/cmd/moldau/internal/environment"
	"github.com/moldau-broker/moldau/cmd/moldau/internal/zookeeper"
	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/retry"
)

// runNetcat implements a minimal nc for health checks. It tests whether a port is open, and without -z it
// connects that port to standard input and output.
func runNetcat(ctx context.Context, e *Env, args []string) error {
	var rest []string
	zero, verbose := false, false
	wait := time.Minute
	for i := 0; i < len(args); i++ {
		arg := args[i]
		if !strings.HasPrefix(arg, "-") {
			rest = append(rest, arg)
			continue
		}
		for j, letter := range arg[1:] {
			switch letter {
			case 'z':
				zero = true
			case 'v':
				verbose = true
			case 'n', 'N', '4', '6', 't':
			case 'w', 'q', 'i':
				value := arg[j+2:]
				if value == "" && i+1 < len(args) {
					i++
					value = args[i]
				}
				seconds, err := strconv.Atoi(value)
				if err != nil {
					return exitWithMessage(e, "nc: -%c %q is not a number of seconds", letter, value)
				}
				if letter == 'w' && seconds > 0 {
					wait = time.Duration(seconds) * time.Second
				}
			default:
				return exitWithMessage(e, "nc: -%c is not supported: moldau's nc is only a client, nc [-z] [-v] [-w SECONDS] HOST PORT", letter)
			}
			if strings.ContainsRune("wqi", letter) {
				break
			}
		}
	}
	if len(rest) != 2 {
		return exitWithMessage(e, "nc: moldau's nc is only a client: nc [-z] [-v] [-w SECONDS] HOST PORT")
	}
	conn, err := (&net.Dialer{Timeout: wait}).DialContext(ctx, "tcp", net.JoinHostPort(rest[0], rest[1]))
	if err != nil {
		if verbose {
			fmt.Fprintf(e.Err, "nc: connect to %s port %s (tcp) failed: %v\n", rest[0], rest[1], err)
		}
		return &exitError{1}
	}
	defer conn.Close()
	if verbose {
		fmt.Fprintf(e.Err, "Connection to %s %s port [tcp/*] succeeded!\n", rest[0], rest[1])
	}
	if !zero {
		exchange(ctx, e, conn, wait)
	}
	return nil
}

// exchange sends standard input, and prints the answer until the server closes the connection or the time is over.
func exchange(ctx context.Context, e *Env, conn net.Conn, wait time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	context.AfterFunc(ctx, func() { _ = conn.Close() })
	go func() {
		// As in nc, an error only ends the exchange.
		_, _ = io.Copy(conn, e.In)
		_ = conn.(*net.TCPConn).CloseWrite()
	}()
	_, _ = io.Copy(e.Out, conn)
}

// runConfluentCubTool implements cub, a helper tool in Confluent's container images. It supports the commands that
// wait for brokers, ZooKeeper and the schema registry.
func runConfluentCubTool(ctx context.Context, e *Env, args []string) error {
	switch {
	case len(args) > 0 && args[0] == "kafka-ready":
		return runKafkaReadyCommand(ctx, e, "cub", args[1:])
	case len(args) == 3 && args[0] == "zk-ready":
		return awaitService(ctx, e, args[1], args[2], func(ctx context.Context) error { return zookeeper.Ping(ctx, args[1]) })
	case len(args) == 4 && args[0] == "sr-ready":
		address := net.JoinHostPort(args[1], args[2])
		return awaitService(ctx, e, address, args[3], func(ctx context.Context) error {
			ask := curlCall{url: "http://" + address + "/config", output: "-", fail: true}
			if failure := ask.run(ctx, &Env{Out: io.Discard}); failure != nil {
				return failure.error
			}
			return nil
		})
	}
	return exitWithMessage(e, "cub: moldau knows only cub kafka-ready [-b HOST:PORT] [-c FILE] BROKERS SECONDS, "+
		"cub zk-ready HOST:PORT SECONDS and cub sr-ready HOST PORT SECONDS")
}

// awaitService repeats ask until it succeeds, or until the seconds are over.
func awaitService(ctx context.Context, e *Env, address, seconds string, ask func(context.Context) error) error {
	wait, err := time.ParseDuration(seconds + "s")
	if err != nil {
		return exitWithMessage(e, "%q is not a number of seconds", seconds)
	}
	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	for {
		err := ask(ctx)
		if err == nil {
			return nil
		}
		if retry.Sleep(ctx, 100*time.Millisecond) != nil {
			return exitWithMessage(e, "%s is not ready after %s seconds: %v", address, seconds, err)
		}
	}
}

// runKafkaReadyCommand implements the kafka-ready command of Confluent's container tools. It waits
// until the requested number of brokers is available, or until the timeout expires. args gives the
// number of brokers and the timeout in seconds.
func runKafkaReadyCommand(ctx context.Context, e *Env, tool string, args []string) error {
	servers, file, protocol := os.Getenv("KAFKA_BOOTSTRAP_SERVERS"), "", ""
	var rest []string
	for i := 0; i < len(args); i++ {
		name, value, has := strings.Cut(args[i], "=")
		take := func() string {
			if !has && i+1 < len(args) {
				i++
				return args[i]
			}
			return value
		}
		switch name {
		case "-b", "--bootstrap_broker_list", "--bootstrap-servers":
			servers = take()
		case "-c", "--config":
			file = take()
		case "-s", "--security", "--security-protocol":
			protocol = take()
		default:
			if strings.HasPrefix(name, "-") {
				return exitWithMessage(e, "%s kafka-ready: %s is not supported by moldau's tools", tool, name)
			}
			rest = append(rest, args[i])
		}
	}
	if servers == "" || len(rest) != 2 {
		return exitWithMessage(e, "%s kafka-ready needs the number of brokers, the seconds to wait, and -b HOST:PORT", tool)
	}
	brokers, err1 := strconv.Atoi(rest[0])
	seconds, err2 := strconv.Atoi(rest[1])
	if err1 != nil || err2 != nil {
		return exitWithMessage(e, "%s kafka-ready: %s brokers and %s seconds must be numbers", tool, rest[0], rest[1])
	}
	settings, err := loadProperties(file)
	if err != nil {
		return e.exitWithExceptionMessage(err)
	}
	settings["security.protocol"] = cmp.Or(settings["security.protocol"], protocol)
	return awaitBrokers(ctx, e, servers, settings, brokers, time.Duration(seconds)*time.Second)
}

func awaitBrokers(ctx context.Context, e *Env, servers string, settings properties, brokers int, wait time.Duration) error {
	settings["default.api.timeout.ms"] = strconv.FormatInt(wait.Milliseconds(), 10)
	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	seeds, err := e.parseBootstrapServers(ctx, servers)
	var cl *client.Client
	if err == nil {
		cl, err = e.connect(ctx, connectionConfig{seeds: seeds, settings: settings, clientID: "adminclient-1", call: "listNodes"})
	}
	if err != nil {
		return exitWithMessage(e, "Kafka is not ready at %s: %v", servers, err)
	}
	defer cl.Close()
	found := 0
	for {
		if nodes, err := cl.ListBrokers(ctx); err == nil {
			if found = len(nodes); found >= brokers {
				return nil
			}
		}
		if retry.Sleep(ctx, 100*time.Millisecond) != nil {
			return exitWithMessage(e, "Expected %d brokers but found only %d.", brokers, found)
		}
	}
}

// runConfluentUbTool implements ub, Confluent's newer tool for containers, and the older dub. It supports the commands that the
// startup scripts of Confluent's images use, except template rendering.
func runConfluentUbTool(ctx context.Context, e *Env, args []string) error {
	if len(args) == 0 {
		return exitWithMessage(e, "ub: name a command: kafka-ready, wait, ensure, ensure-atleast-one, path or listeners")
	}
	rest := args[1:]
	switch args[0] {
	case "kafka-ready":
		return runKafkaReadyCommand(ctx, e, "ub", rest)
	case "wait":
		if len(rest) != 3 {
			return exitWithMessage(e, "ub wait needs a host, a port and the seconds to wait")
		}
		address := net.JoinHostPort(rest[0], rest[1])
		return awaitService(ctx, e, address, rest[2], func(ctx context.Context) error {
			conn, err := new(net.Dialer).DialContext(ctx, "tcp", address)
			if err != nil {
				return err
			}
			return conn.Close()
		})
	case "ensure":
		for _, name := range rest {
			if _, ok := os.LookupEnv(name); !ok {
				return exitWithMessage(e, "environment variable %q is not set", name)
			}
		}
		return nil
	case "ensure-atleast-one":
		for _, name := range rest {
			if _, ok := os.LookupEnv(name); ok {
				return nil
			}
		}
		return exitWithMessage(e, "none of the environment variables %s is set", strings.Join(rest, ", "))
	case "path":
		return checkPathAccess(e, rest)
	case "listeners":
		if len(rest) != 1 || rest[0] == "" {
			return exitWithMessage(e, "ub listeners needs the advertised listeners")
		}
		fmt.Fprintln(e.Out, environment.SetListenerHostsToWildcard(rest[0]))
		return nil
	}
	return exitWithMessage(e, "ub: %s is not supported by moldau's tools", args[0])
}

// checkPathAccess implements the "path" command of ub, a helper tool in Confluent's container
// images. Depending on args[1], it checks that the path args[0] exists or is readable, writable or
// executable.
func checkPathAccess(e *Env, args []string) error {
	if len(args) != 2 {
		return exitWithMessage(e, "ub path needs a path and one of existence, readable, writable, executable")
	}
	path, way := args[0], args[1]
	st, err := os.Stat(path)
	if err == nil {
		switch way {
		case "existence":
		case "readable":
			var f *os.File
			if f, err = os.Open(path); err == nil {
				err = f.Close()
			}
		case "writable":
			err = checkWritable(path, st)
		case "executable":
			if st.Mode()&0o111 == 0 {
				err = os.ErrPermission
			}
		default:
			return exitWithMessage(e, "ub path: %q is none of existence, readable, writable, executable", way)
		}
	}
	if err != nil {
		return exitWithMessage(e, "path %s fails the check %q: %v", path, way, err)
	}
	return nil
}

func checkWritable(path string, st os.FileInfo) error {
	if st.IsDir() {
		f, err := os.CreateTemp(path, ".writable-*")
		if err != nil {
			return err
		}
		_ = f.Close()
		return os.Remove(f.Name())
	}
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_APPEND, 0)
	if err != nil {
		return err
	}
	return f.Close()
}
