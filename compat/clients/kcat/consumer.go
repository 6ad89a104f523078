package main

import (
	"bufio"
	"fmt"
	"io"
	"os/exec"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/moldau-broker/moldau/compat/clients/script"
)

// format is the output format passed to kcat. It prints the key and value lengths before their
// bytes; a length of -1 means null.
const format = `%t %p %o %T %K %S %h\n%k%s`

// consumer reads records from the output of a kcat process.
type consumer struct {
	*script.RecordQueue

	cmd     *exec.Cmd
	closing chan struct{} // Once this channel is closed, further records are ignored.
	ended   chan struct{} // Closed at the end of the output.
	once    sync.Once
}

func (c *client) startConsumer(args ...string) (*consumer, error) {
	args = append([]string{"-b", c.bootstrap, "-u", "-f", format, "-X", "fetch.wait.max.ms=100", "-X", "fetch.message.max.bytes=8388608"}, args...)
	out := &consumer{
		RecordQueue: script.NewRecordQueue(), cmd: exec.Command(*program, args...),
		closing: make(chan struct{}), ended: make(chan struct{}),
	}
	stdout, err := out.cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	stderr, err := out.cmd.StderrPipe()
	if err != nil {
		return nil, err
	}
	if err := out.cmd.Start(); err != nil {
		return nil, err
	}
	go out.readRecords(bufio.NewReader(stdout))
	go out.trackAssignment(bufio.NewScanner(stderr))
	return out, nil
}

// readRecords reads records until the output of kcat ends.
func (c *consumer) readRecords(in *bufio.Reader) {
	defer close(c.ended)
	for {
		topic, r, err := readRecord(in)
		if err != nil {
			c.SetError(fmt.Errorf("kcat ended: %w", err))
			return
		}
		c.Put(c.closing, topic, r)
	}
}

func readRecord(in *bufio.Reader) (topic string, r script.Record, err error) {
	line, err := in.ReadString('\n')
	if err != nil {
		return "", r, err
	}
	var key, value int
	if _, err := fmt.Sscan(line, &topic, &r.Partition, &r.Offset, &r.Timestamp, &key, &value); err != nil {
		return "", r, fmt.Errorf("%q: %w", line, err)
	}
	// Parse the comma-separated headers. This does not support header values that contain a comma or a
	// newline.
	if fields := strings.SplitN(strings.TrimSuffix(line, "\n"), " ", 7); fields[6] != "" {
		for _, h := range strings.Split(fields[6], ",") {
			name, text, _ := strings.Cut(h, "=")
			r.Headers = append(r.Headers, script.Header{Key: name, Value: []byte(text)})
		}
	}
	if r.Key, err = readNullableBytes(in, key); err == nil {
		r.Value, err = readNullableBytes(in, value)
	}
	return topic, r, err
}

func readNullableBytes(in io.Reader, size int) ([]byte, error) {
	if size < 0 {
		return nil, nil
	}
	b := make([]byte, size)
	_, err := io.ReadFull(in, b)
	return b, err
}

var (
	assigned = regexp.MustCompile(`rebalanced \(memberid [^)]*\): (assigned|revoked): (.*)`)
	part     = regexp.MustCompile(`(\S+) \[(\d+)\]`)
)

// trackAssignment parses kcat's log messages to track the partitions assigned to this group member.
func (c *consumer) trackAssignment(lines *bufio.Scanner) {
	for lines.Scan() {
		m := assigned.FindStringSubmatch(lines.Text())
		if m == nil {
			continue
		}
		var held []string
		for _, p := range part.FindAllStringSubmatch(m[2], -1) {
			held = append(held, p[1]+"/"+p[2])
		}
		if m[1] == "revoked" {
			held = nil
		}
		c.SetAssignedPartitions(held)
	}
}

func (c *client) NewStandaloneConsumer(topic string, partitions int, committed bool, start int64) (script.Consumer, error) {
	level := "read_uncommitted"
	if committed {
		level = "read_committed"
	}
	args := []string{"-C", "-t", topic, "-o", strconv.FormatInt(start, 10), "-X", "isolation.level=" + level}
	if partitions == 1 {
		args = append(args, "-p", "0")
	}
	return c.startConsumer(args...)
}

// NewGroupConsumer starts kcat as a group member. The member commits its offsets automatically, once
// a second and when it leaves the group, because kcat cannot commit on request.
func (c *client) NewGroupConsumer(group string, topics []string, _ string) (script.Consumer, error) {
	return c.startConsumer(append([]string{
		"-X", "auto.offset.reset=earliest", "-X", "session.timeout.ms=10000", "-X", "heartbeat.interval.ms=500",
		"-X", "auto.commit.interval.ms=1000", "-G", group,
	}, topics...)...)
}

func (c *consumer) Commit() error { return nil }

func (c *consumer) CommitOffset(string, int, int64) error {
	return script.NewNotApplicableError("kcat commits what it has read, not an offset that is named")
}

// Close sends SIGINT to kcat, like Ctrl-C, so that kcat commits its offsets and leaves the group.
func (c *consumer) Close() error {
	var err error
	c.once.Do(func() {
		_ = c.cmd.Process.Signal(syscall.SIGINT)
		timer := time.AfterFunc(wait, func() { _ = c.cmd.Process.Kill() })
		close(c.closing)
		<-c.ended // Read all output before Wait.
		err = c.cmd.Wait()
		timer.Stop()
	})
	return err
}
