package bench

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// brokerProcess is a broker that the benchmark runs as a child process.
type brokerProcess struct {
	name string
	addr string
	argv []string // Starts the broker, each time on the same data.
	log  string   // The file with its output.

	process *os.Process   // Nil if the broker is not running.
	exited  chan struct{} // Closed when the process has ended.
	began   time.Time     // When it was started.
	lost    error         // Why the broker was excluded, or nil.
}

// startLimit is how long a broker may take from its start to its first response. It is long because
// Apache Kafka with ten thousand partitions needs more than a minute on a busy two-core machine.
const startLimit = 4 * time.Minute

// start starts the process and returns the time until the first response.
func (p *brokerProcess) start(ctx context.Context) (time.Duration, error) {
	if err := p.startWithoutWaiting(); err != nil {
		return 0, err
	}
	return p.awaitFirstResponse(ctx)
}

// startWithoutWaiting starts the process and does not wait.
func (p *brokerProcess) startWithoutWaiting() error {
	out, err := os.OpenFile(p.log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	defer func() { _ = out.Close() }() // The process has its own handle.
	// exec.CommandContext would kill the broker instead of asking it to stop.
	cmd := exec.Command(p.argv[0], p.argv[1:]...) //nolint:noctx // See above.
	cmd.Stdout, cmd.Stderr = out, out
	p.began = time.Now()
	if err := cmd.Start(); err != nil {
		return fmt.Errorf("%s: %w", p.name, err)
	}
	p.process, p.exited = cmd.Process, make(chan struct{})
	go func(exited chan struct{}) {
		_ = cmd.Wait() // The broker's log has the exit reason.
		close(exited)
	}(p.exited)
	return nil
}

// awaitFirstResponse waits for the first response and returns the time since the start of the process.
func (p *brokerProcess) awaitFirstResponse(ctx context.Context) (time.Duration, error) {
	ctx, cancel := context.WithTimeout(ctx, startLimit)
	defer cancel()
	answered := make(chan error, 1)
	go func() { answered <- pollUntilResponding(ctx, p.addr) }()
	select {
	case <-p.exited:
		p.process = nil
		return 0, fmt.Errorf("%s ended while starting%s", p.name, p.logTail())
	case err := <-answered:
		took := time.Since(p.began)
		if err != nil {
			err = fmt.Errorf("%s does not answer on %s: %w%s", p.name, p.addr, err, p.logTail())
			return took, errors.Join(err, p.stop())
		}
		return took, nil
	}
}

// isRunning reports whether the process runs.
func (p *brokerProcess) isRunning() bool {
	if p.process == nil {
		return false
	}
	select {
	case <-p.exited:
		return false
	default:
		return true
	}
}

// contextCanceledOnExit returns a context that is canceled when the process exits or the time limit
// expires. This stops clients from retrying against a dead broker.
func (p *brokerProcess) contextCanceledOnExit(ctx context.Context, limit time.Duration) (context.Context, context.CancelFunc) {
	ctx, end := context.WithCancelCause(ctx)
	ctx, cancel := context.WithTimeoutCause(ctx, limit, fmt.Errorf("not done within %s", formatDuration(limit)))
	go func(exited <-chan struct{}) {
		select {
		case <-exited:
			end(fmt.Errorf("%s ended by itself%s", p.name, p.logTail()))
		case <-ctx.Done():
			end(nil)
		}
	}(p.exited)
	return ctx, cancel
}

// logTail returns the end of the process's log, for use in an error message.
func (p *brokerProcess) logTail() string {
	const most = 300
	text, err := os.ReadFile(p.log)
	if err != nil {
		return "; " + err.Error()
	}
	end := strings.TrimSpace(string(text[max(len(text)-most, 0):]))
	return "; its log ends: " + end
}

// pid returns the id of the process, or 0 if it does not run.
func (p *brokerProcess) pid() int {
	if p.process == nil {
		return 0
	}
	return p.process.Pid
}

// stopLimit is how long a broker may take to stop before it is killed. It is long because Apache
// Kafka closes its logs one at a time, and a benchmark may create ten thousand logs.
const stopLimit = 3 * time.Minute

// stop sends SIGTERM and waits for the process to exit. It fails if the process had already
// exited or had to be killed.
func (p *brokerProcess) stop() error {
	if p.process == nil {
		return nil
	}
	process, alive := p.process, p.isRunning()
	p.process = nil
	if !alive {
		return fmt.Errorf("%s ended by itself%s", p.name, p.logTail())
	}
	if err := process.Signal(syscall.SIGTERM); err != nil && !errors.Is(err, os.ErrProcessDone) {
		return fmt.Errorf("%s: %w", p.name, err)
	}
	kill := time.AfterFunc(stopLimit, func() { _ = process.Kill() })
	<-p.exited
	if !kill.Stop() {
		return fmt.Errorf("%s did not stop within %s and was killed", p.name, formatDuration(stopLimit))
	}
	return nil
}

// kill sends SIGKILL and waits for the process to exit.
func (p *brokerProcess) kill() error {
	if p.process == nil {
		return nil
	}
	err := p.process.Kill()
	<-p.exited
	p.process = nil
	return err
}

// pollUntilResponding sends ApiVersions until there is a response.
func pollUntilResponding(ctx context.Context, addr string) error {
	again := time.NewTicker(time.Millisecond)
	defer again.Stop()
	for {
		err := requestAPIVersions(ctx, addr)
		if err == nil {
			return nil
		}
		select {
		case <-again.C:
		case <-ctx.Done():
			return err
		}
	}
}

// requestAPIVersions sends one ApiVersions request, version 0, and waits for the response.
func requestAPIVersions(ctx context.Context, addr string) error {
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", addr)
	if err != nil {
		return err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	q := binary.BigEndian.AppendUint32(nil, 10)
	q = binary.BigEndian.AppendUint16(q, uint16(kmsg.ApiVersions))
	q = binary.BigEndian.AppendUint16(q, 0)      // Version.
	q = binary.BigEndian.AppendUint32(q, 1)      // Correlation id.
	q = binary.BigEndian.AppendUint16(q, 0xffff) // No client id.
	if _, err := conn.Write(q); err != nil {
		return err
	}
	_, err = io.ReadFull(conn, make([]byte, 8))
	return err
}

// freeAddr returns an unused address and its port.
func freeAddr() (addr, port string, err error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return "", "", err
	}
	defer l.Close()
	_, port, err = net.SplitHostPort(l.Addr().String())
	return l.Addr().String(), port, err
}

// freeAddrs returns n different unused addresses.
func freeAddrs(n int) ([]string, error) {
	var addrs []string
	for len(addrs) < n {
		addr, _, err := freeAddr()
		if err != nil {
			return nil, err
		}
		if !slices.Contains(addrs, addr) {
			addrs = append(addrs, addr)
		}
	}
	return addrs, nil
}

// newMoldauProcess returns a brokerProcess that runs the given Moldau executable with the given
// settings.
func newMoldauProcess(name, program, dir string, settings ...string) (*brokerProcess, error) {
	addr, _, err := freeAddr()
	if err != nil {
		return nil, err
	}
	home := filepath.Join(dir, strings.ReplaceAll(strings.ReplaceAll(name, ",", ""), " ", "-"))
	argv := []string{program, "serve", "--data-dir", home, "--listen", addr}
	for _, s := range settings {
		argv = append(argv, "--set", s)
	}
	return &brokerProcess{name: name, addr: addr, argv: argv, log: home + ".log"}, nil
}

// newMinimalServerProcess returns a brokerProcess that runs MinimalServer from the current executable.
func newMinimalServerProcess(dir string) (*brokerProcess, error) {
	addr, _, err := freeAddr()
	if err != nil {
		return nil, err
	}
	self, err := os.Executable()
	return &brokerProcess{
		name: nameMinimalServer, addr: addr, log: filepath.Join(dir, "floor.log"),
		argv: []string{self, "floor", "--listen", addr, "--dir", dir},
	}, err
}

// newKfakeProcess returns a brokerProcess that runs kfake, the fake broker of franz-go. The
// executable is built from compat/kfake.
func newKfakeProcess(dir, program string) (*brokerProcess, error) {
	addr, port, err := freeAddr()
	return &brokerProcess{name: nameKfake, addr: addr, argv: []string{program, port}, log: filepath.Join(dir, "kfake.log")}, err
}

// servingPID extracts Apache Kafka's address and process id from the output of its start script,
// compat/apache/control.
var servingPID = regexp.MustCompile(`serves on (\S+), pid (\d+)`)

// The ports on which the benchmark runs Apache Kafka. They are fixed, because Kafka's start script,
// compat/apache/control, keeps a separate directory for each port that was used.
const (
	apachePort       = "19392"
	apacheController = "19393"
)

// newApacheKafkaProcess returns a brokerProcess that runs Apache Kafka with its own port and data
// directory. The parameter control is the path of the script compat/apache/control, which fetches the
// jars, formats the directory and starts Kafka. The function runs this script once, saves Kafka's
// command line for later starts, and then stops Kafka.
func newApacheKafkaProcess(ctx context.Context, dir, control string) (*brokerProcess, error) {
	data := filepath.Join(dir, "apache")
	env := []string{"APACHE_PORT=" + apachePort, "APACHE_CONTROLLER_PORT=" + apacheController, "APACHE_DATA=" + data}
	script := func(ctx context.Context, arg string) (string, error) {
		cmd := exec.CommandContext(ctx, control, arg)
		cmd.Env = append(os.Environ(), env...)
		// Send the script's output to a file instead of a pipe. Kafka would inherit the pipe and keep
		// it open after the script ends, so cmd.Run would not return.
		out, err := os.CreateTemp(dir, "control-")
		if err != nil {
			return "", err
		}
		defer func() { _ = out.Close() }()
		cmd.Stdout, cmd.Stderr = out, out
		err = cmd.Run()
		text, readErr := os.ReadFile(out.Name())
		return string(text), errors.Join(err, readErr)
	}
	text, err := script(ctx, "start")
	if err != nil {
		return nil, fmt.Errorf("%s start: %w\n%s", control, err, text)
	}
	// Stop Kafka on return, even after an error.
	defer func() { _, _ = script(context.WithoutCancel(ctx), "stop") }()
	found := servingPID.FindStringSubmatch(text)
	if found == nil {
		return nil, fmt.Errorf("%s start does not say which process it started:\n%s", control, text)
	}
	line, err := os.ReadFile("/proc/" + found[2] + "/cmdline")
	if err != nil {
		return nil, err
	}
	argv := strings.Split(strings.TrimSuffix(string(line), "\x00"), "\x00")
	return &brokerProcess{name: nameApache, addr: found[1], argv: argv, log: filepath.Join(dir, "apache.log")}, nil
}
