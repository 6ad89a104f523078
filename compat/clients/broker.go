package main

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"
)

// runningBroker is the broker that the client tests connect to.
type runningBroker struct {
	name, version, bootstrap string

	stop func()
}

// startBroker starts bin/moldau if name is "moldau", or Apache Kafka if name is "apache". Any other
// name is the HOST:PORT of a running broker.
func startBroker(ctx context.Context, here, name string) (*runningBroker, error) {
	root := filepath.Dir(filepath.Dir(here))
	switch name {
	case "moldau":
		return startMoldau(ctx, root)
	case "apache":
		return startApacheKafka(ctx, root)
	}
	if _, _, err := net.SplitHostPort(name); err != nil {
		return nil, fmt.Errorf("%q is no broker: want moldau, apache or HOST:PORT", name)
	}
	return &runningBroker{name: name, bootstrap: name, stop: func() {}}, nil
}

func startMoldau(ctx context.Context, root string) (*runningBroker, error) {
	work, err := os.MkdirTemp("", "clients-moldau")
	if err != nil {
		return nil, err
	}
	log, err := os.Create(filepath.Join(work, "log"))
	if err != nil {
		return nil, err
	}
	portFile := filepath.Join(work, "port")
	// Disable the initial rebalance delay, to match the configuration of Apache Kafka in these
	// tests.
	cmd := exec.Command(filepath.Join(root, "bin", "moldau"), "serve", "--data-dir", filepath.Join(work, "data"),
		"--listen", "127.0.0.1:0", "--port-file", portFile, "--set", "group.initial.rebalance.delay.ms=0")
	cmd.Stdout, cmd.Stderr = log, log
	if err := cmd.Start(); err != nil {
		return nil, fmt.Errorf("the broker cannot be started; make build makes it: %w", err)
	}
	b := &runningBroker{name: "Moldau", stop: func() {
		_ = cmd.Process.Signal(syscall.SIGTERM)
		_ = cmd.Wait()
		_ = log.Close()
		_ = os.RemoveAll(work)
	}}
	for end := time.Now().Add(20 * time.Second); ; time.Sleep(50 * time.Millisecond) {
		if port, err := os.ReadFile(portFile); err == nil && len(port) > 0 {
			b.bootstrap = "127.0.0.1:" + strings.TrimSpace(string(port))
			return b, nil
		}
		if ctx.Err() != nil || time.Now().After(end) {
			said, _ := os.ReadFile(log.Name())
			b.stop()
			return nil, fmt.Errorf("the broker does not serve: %s", bytes.TrimSpace(said))
		}
	}
}

func startApacheKafka(ctx context.Context, root string) (*runningBroker, error) {
	port := cmp.Or(os.Getenv("APACHE_PORT"), "19692")
	data, err := os.MkdirTemp("", "clients-apache")
	if err != nil {
		return nil, err
	}
	control := func(ctx context.Context, verb string) ([]byte, error) {
		cmd := exec.CommandContext(ctx, filepath.Join(root, "compat", "apache", "control"), verb)
		cmd.Env = append(os.Environ(), "APACHE_PORT="+port, "APACHE_DATA="+filepath.Join(data, "data"))
		return cmd.CombinedOutput()
	}
	b := &runningBroker{name: "Apache Kafka", bootstrap: "127.0.0.1:" + port, stop: func() {
		_, _ = control(context.Background(), "stop")
		_ = os.RemoveAll(data)
	}}
	b.version = readXMLElement(filepath.Join(root, "compat", "apache", "pom.xml"), "kafka.version")
	if out, err := control(ctx, "start"); err != nil {
		b.stop()
		return nil, fmt.Errorf("the control cannot be started: %w: %s", err, bytes.TrimSpace(out))
	}
	return b, nil
}

// readXMLElement returns the text of an element in an XML file.
func readXMLElement(file, element string) string {
	text, err := os.ReadFile(file)
	if err != nil {
		return "?"
	}
	_, after, _ := strings.Cut(string(text), "<"+element+">")
	version, _, _ := strings.Cut(after, "<")
	return version
}
