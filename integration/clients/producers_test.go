package clients

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"sync"
	"testing"
	"time"

	"github.com/IBM/sarama"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/moldau-broker/moldau/integration"
)

// producerClient is a client that writes each line of a text into a topic as one record.
type producerClient struct {
	name string
	// start returns the function that produces the lines. start skips the test if the client is not
	// installed.
	start func(t *testing.T, addr, topic string) func(ctx context.Context, lines io.Reader) error
}

// producers lists the producer clients under test. All are idempotent, use acks=all and retry
// during a restart, so each acknowledged line must be in the log exactly once.
var producers = []producerClient{
	{"kcat", newKcatProducer},
	{"console", newConsoleProducer},
	{"franz-go", newFranzProducer},
	{"sarama", newSaramaProducer},
}

func newKcatProducer(t *testing.T, addr, topic string) func(context.Context, io.Reader) error {
	path := integration.KcatPath(t)
	return func(ctx context.Context, lines io.Reader) error {
		// With -E kcat keeps running while its only broker is down.
		return runClientCommand(exec.CommandContext(ctx, path, "-P", "-E", "-b", addr, "-t", topic,
			"-X", "enable.idempotence=true", "-X", "acks=all", "-X", "message.timeout.ms=120000",
			"-X", "reconnect.backoff.max.ms=500"), lines, nil)
	}
}

func newConsoleProducer(t *testing.T, addr, topic string) func(context.Context, io.Reader) error {
	path := integration.ApacheToolPath(t, "kafka-console-producer")
	return func(ctx context.Context, lines io.Reader) error {
		return runClientCommand(exec.CommandContext(ctx, path, "--bootstrap-server", addr, "--topic", topic,
			"--message-send-max-retries", "2147483647", "--timeout", "20",
			"--command-property", "enable.idempotence=true", "--command-property", "acks=all",
			"--command-property", "reconnect.backoff.max.ms=500"), lines, nil)
	}
}

// runClientCommand runs a command-line Kafka client with the given standard input and output. It
// returns an error if the client fails or reports an undelivered record on standard error. The exit
// code is not enough, because the console producer exits with 0 after a failed delivery.
func runClientCommand(cmd *exec.Cmd, lines io.Reader, out io.Writer) error {
	var stderr bytes.Buffer
	cmd.Stdin, cmd.Stdout, cmd.Stderr = lines, out, &stderr
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("%s: %w\n%s", cmd, err, stderr.String())
	}
	if s := stderr.Bytes(); bytes.Contains(s, []byte("ERROR Error when sending")) || bytes.Contains(s, []byte("Delivery failed")) {
		return fmt.Errorf("%s complained:\n%s", cmd, stderr.String())
	}
	return nil
}

func newFranzProducer(_ *testing.T, addr, topic string) func(context.Context, io.Reader) error {
	return func(ctx context.Context, lines io.Reader) error {
		client, err := kgo.NewClient(kgo.SeedBrokers(addr), kgo.AlwaysRetryEOF(), kgo.DefaultProduceTopic(topic),
			kgo.RecordPartitioner(kgo.UniformBytesPartitioner(64<<10, true, true, nil)),
			kgo.RetryBackoffFn(func(int) time.Duration { return 50 * time.Millisecond }))
		if err != nil {
			return err
		}
		defer client.Close()
		var failed integration.FirstError
		in := bufio.NewScanner(lines)
		for in.Scan() {
			client.Produce(ctx, &kgo.Record{Value: bytes.Clone(in.Bytes())}, func(_ *kgo.Record, err error) { failed.Add(err) })
		}
		return errors.Join(in.Err(), client.Flush(ctx), failed.Err())
	}
}

func newSaramaProducer(_ *testing.T, addr, topic string) func(context.Context, io.Reader) error {
	return func(_ context.Context, lines io.Reader) error {
		config := newSaramaConfig()
		config.Producer.Idempotent = true
		config.Producer.RequiredAcks = sarama.WaitForAll
		config.Net.MaxOpenRequests = 1 // Required for idempotence.
		config.Producer.Partitioner = sarama.NewRoundRobinPartitioner
		config.Producer.Retry.Max = 1000
		config.Producer.Retry.Backoff = 50 * time.Millisecond
		config.Producer.Flush.Frequency = 5 * time.Millisecond
		config.Producer.Return.Successes = true
		p, err := sarama.NewAsyncProducer([]string{addr}, config)
		if err != nil {
			return err
		}
		var failed integration.FirstError
		var answered, drained sync.WaitGroup
		drained.Go(func() {
			for e := range p.Errors() {
				failed.Add(e)
				answered.Done()
			}
		})
		drained.Go(func() {
			for range p.Successes() {
				answered.Done()
			}
		})
		in := bufio.NewScanner(lines)
		for in.Scan() {
			answered.Add(1)
			p.Input() <- &sarama.ProducerMessage{Topic: topic, Value: sarama.ByteEncoder(bytes.Clone(in.Bytes()))}
		}
		answered.Wait() // A closed sarama producer gives up its retries, so wait for the responses first.
		p.AsyncClose()
		drained.Wait()
		return errors.Join(in.Err(), failed.Err())
	}
}

func newSaramaConfig() *sarama.Config {
	config := sarama.NewConfig()
	config.Version = sarama.MaxVersion
	config.ClientID = "integration"
	config.Metadata.Retry.Max = 1000
	config.Metadata.Retry.Backoff = 50 * time.Millisecond
	return config
}
