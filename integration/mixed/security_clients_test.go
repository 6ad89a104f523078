//go:build mixed

package mixed

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/IBM/sarama"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl"
)

// A client writes the first value without a transaction and the second in one. Then it reads both in a group.
var clientValues = []string{"plain", "committed"}

// clientRun is one library with one mechanism on one listener of one node.
type clientRun struct {
	*nodePair
	side                int
	listener, mechanism string
	name                string // Of the topic, the group and the transactional id.
}

func (r clientRun) addr() string { return r.addrs[r.side][r.listener] }

// runClients runs client libraries as alice, who has only the rights that they need.
func runClients(c *comparison) {
	c.admin.change(kmsg.CreateACLs, fields{"Creations": parseACLs(c.T, "alice",
		"allow write topic app-", "allow read topic app-", "allow read group app-", "allow write transactionalId app-")})
	// Clients would back off while the coordinators load.
	c.admin.require(kmsg.FindCoordinator, fields{"CoordinatorKeys": "app-first"})
	c.admin.require(kmsg.FindCoordinator, fields{"CoordinatorKeys": "app-first", "CoordinatorType": 1})
	c.admin.require(kmsg.InitProducerID, fields{"TransactionalID": "app-first", "TransactionTimeoutMillis": 60_000})

	c.Run("franz-go", func(t *testing.T) { runTogether(t, c.prepareRuns(t, "franz"), runFranz) })
	rotateSigningKey(c)
	c.Run("sarama", func(t *testing.T) { runTogether(t, c.prepareRuns(t, "sarama"), runSarama) })
	c.Run("kcat", func(t *testing.T) {
		if _, err := exec.LookPath("kcat"); err != nil {
			t.Skipf("SKIP kcat: %v", err)
		}
		// kcat has no option for a signed token. Apache Kafka rejects the SCRAM of an older librdkafka:
		// deviations.md#scram-repeated-nonce.
		runTogether(t, slices.DeleteFunc(c.prepareRuns(t, "kcat"), func(r clientRun) bool {
			return r.mechanism == oauthBearer || r.mechanism != plainMechanism && pairProducts[r.side] == apache
		}), runKcat)
	})
	c.Run("java", func(t *testing.T) { runJava(t, c.nodePair, c.prepareRuns(t, "java")) })
}

// rotateSigningKey replaces the provider's key, and waits until the nodes accept only the new one.
func rotateSigningKey(c *comparison) {
	old := c.aliceLogin(oauthBearer)
	c.provider.key.Store(newSigningKey(c.T, "second"))
	for _, listener := range []string{saslPlaintext, saslSSL} {
		for side, p := range pairProducts {
			eventually(c.T, func() error { // Apache Kafka fetches the keys only after it has rejected a token.
				if got := c.play(side, listener, logIn(c.aliceLogin(oauthBearer))); !strings.Contains(got, "PrincipalName=alice") {
					return fmt.Errorf("%s of %s rejects the new key: %s", listener, p, got)
				}
				return nil
			})
		}
		c.compareScripts(listener, map[string]script{"a JWT of the old key on " + listener: logIn(old)})
	}
}

// prepareRuns returns all runs of a library, and creates their topics.
func (p *nodePair) prepareRuns(t *testing.T, library string) (runs []clientRun) {
	var topics []string
	for _, listener := range []string{saslPlaintext, saslSSL} {
		for _, mechanism := range mechanisms {
			name := fmt.Sprintf("app-%s-%s-%s", library, listener, mechanism)
			topics = append(topics, name)
			runs = append(runs, clientRun{p, 0, listener, mechanism, name}, clientRun{p, 1, listener, mechanism, name})
		}
	}
	newComparison(t, p).admin.change(kmsg.CreateTopics, newTopics(topics...))
	return runs
}

// runTogether starts all runs at once, because clients mostly wait. run returns the consumed values.
func runTogether(t *testing.T, runs []clientRun, run func(context.Context, clientRun) ([]string, error)) {
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	var running sync.WaitGroup
	for _, r := range runs {
		running.Go(func() {
			if got, err := run(ctx, r); err != nil || !slices.Equal(got, clientValues) {
				t.Errorf("%s on %s consumed %q, want %q: %v", r.name, pairProducts[r.side], got, clientValues, err)
			}
		})
	}
	running.Wait()
}

func runFranz(ctx context.Context, r clientRun) (got []string, err error) {
	common := []kgo.Opt{kgo.SeedBrokers(r.addr()), kgo.SASL(r.aliceLogin(r.mechanism)), kgo.DefaultProduceTopic(r.name)}
	if config := r.tlsFor(r.listener); config != nil {
		common = append(common, kgo.DialTLSConfig(config))
	}
	member, err := kgo.NewClient(append([]kgo.Opt{
		kgo.ConsumerGroup(r.name), kgo.ConsumeTopics(r.name), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()), kgo.FetchIsolationLevel(kgo.ReadCommitted()),
	}, common...)...)
	if err != nil {
		return nil, err
	}
	defer member.Close()
	writer, err := kgo.NewClient(append(common, kgo.TransactionalID(r.name))...)
	if err != nil {
		return nil, err
	}
	defer writer.Close()
	err = errors.Join(member.ProduceSync(ctx, kgo.StringRecord(clientValues[0])).FirstErr(),
		writer.BeginTransaction(), writer.ProduceSync(ctx, kgo.StringRecord(clientValues[1])).FirstErr(), writer.EndTransaction(ctx, kgo.TryCommit))
	for err == nil && len(got) < len(clientValues) {
		fetches := member.PollFetches(ctx)
		fetches.EachRecord(func(record *kgo.Record) { got = append(got, string(record.Value)) })
		err = fetches.Err()
	}
	return got, errors.Join(err, member.CommitUncommittedOffsets(ctx))
}

func runSarama(ctx context.Context, r clientRun) ([]string, error) {
	for i, id := range []string{"", r.name} {
		if err := produceWithSarama(r, id, clientValues[i]); err != nil {
			return nil, err
		}
	}
	group, err := sarama.NewConsumerGroup([]string{r.addr()}, r.name, saramaConfig(r))
	if err != nil {
		return nil, err
	}
	var member saramaMember
	err = errors.Join(group.Consume(ctx, []string{r.name}, &member), group.Close())
	return member.got, err
}

func produceWithSarama(r clientRun, transactionalID, value string) error {
	config := saramaConfig(r)
	config.Producer.Transaction.ID = transactionalID
	producer, err := sarama.NewSyncProducer([]string{r.addr()}, config)
	if err != nil {
		return err
	}
	messages := []*sarama.ProducerMessage{{Topic: r.name, Value: sarama.StringEncoder(value)}}
	if transactionalID == "" {
		return errors.Join(producer.SendMessages(messages), producer.Close())
	}
	return errors.Join(producer.BeginTxn(), producer.SendMessages(messages), producer.CommitTxn(), producer.Close())
}

func saramaConfig(r clientRun) *sarama.Config {
	c := sarama.NewConfig()
	c.Version, c.Net.MaxOpenRequests = sarama.V3_6_0_0, 1
	c.Producer.Idempotent, c.Producer.RequiredAcks, c.Producer.Return.Successes = true, sarama.WaitForAll, true
	c.Consumer.Offsets.Initial, c.Consumer.IsolationLevel, c.Consumer.Return.Errors = sarama.OffsetOldest, sarama.ReadCommitted, true
	c.Net.TLS.Enable, c.Net.TLS.Config = r.listener == saslSSL, r.tlsFor(r.listener)
	s := &c.Net.SASL
	s.Enable, s.Mechanism, s.User, s.Password = true, sarama.SASLMechanism(r.mechanism), "alice", password
	s.TokenProvider = r.provider
	s.SCRAMClientGeneratorFunc = func() sarama.SCRAMClient { return &saramaSCRAM{mechanism: r.aliceLogin(r.mechanism)} }
	return c
}

// Token implements sarama.AccessTokenProvider.
func (p *identityProvider) Token() (*sarama.AccessToken, error) {
	return &sarama.AccessToken{Token: p.key.Load().aliceToken}, nil
}

// saramaSCRAM gives franz-go's SCRAM to sarama, which has none of its own.
type saramaSCRAM struct {
	mechanism sasl.Mechanism
	session   sasl.Session
	done      bool
}

func (*saramaSCRAM) Begin(_, _, _ string) error { return nil }
func (s *saramaSCRAM) Done() bool               { return s.done }

func (s *saramaSCRAM) Step(challenge string) (_ string, err error) {
	var message []byte
	if s.session == nil {
		s.session, message, err = s.mechanism.Authenticate(context.Background(), "")
	} else {
		s.done, message, err = s.session.Challenge([]byte(challenge))
	}
	return string(message), err
}

// saramaMember ends its session when it has all values.
type saramaMember struct{ got []string }

func (*saramaMember) Setup(sarama.ConsumerGroupSession) error   { return nil }
func (*saramaMember) Cleanup(sarama.ConsumerGroupSession) error { return nil }

func (m *saramaMember) ConsumeClaim(session sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	for message := range claim.Messages() {
		session.MarkMessage(message, "")
		if m.got = append(m.got, string(message.Value)); len(m.got) == len(clientValues) {
			break
		}
	}
	return nil
}

func runKcat(ctx context.Context, r clientRun) ([]string, error) {
	var out strings.Builder
	for _, step := range []struct{ input, args string }{
		{clientValues[0], "-P -t NAME"},
		{clientValues[1], "-P -t NAME -X transactional.id=NAME"},
		{"", "-X auto.offset.reset=earliest -X isolation.level=read_committed -c 2 -G NAME NAME"},
	} {
		cmd := exec.CommandContext(ctx, "kcat", "-b", r.addr(), "-m", "60", "-X", "security.protocol="+r.listener, "-X", "ssl.ca.location="+r.certificateFile,
			"-X", "sasl.mechanism="+r.mechanism, "-X", "sasl.username=alice", "-X", "sasl.password="+password)
		cmd.Args = append(cmd.Args, strings.Fields(strings.ReplaceAll(step.args, "NAME", r.name))...)
		var complaints strings.Builder
		cmd.Stdin, cmd.Stdout, cmd.Stderr = strings.NewReader(step.input+"\n"), &out, &complaints
		if err := cmd.Run(); err != nil {
			return nil, fmt.Errorf("kcat %s: %w\n%.600s", step.args, err, complaints.String())
		}
	}
	return strings.Fields(out.String()), nil
}

// runJava does all runs in one JVM.
func runJava(t *testing.T, p *nodePair, runs []clientRun) {
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	cmd := exec.CommandContext(ctx, "java", "-Xmx256m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", allowedURLs+p.provider.tokenURL,
		"-Dlog4j2.configurationFile="+filepath.Join(apache.home(), "bin", "log4j2-tools.properties"),
		"-cp", filepath.Join(apache.home(), "libs", "*"), "testdata/SecureClient.java", p.certificateFile, p.provider.tokenURL, password)
	for _, r := range runs {
		cmd.Args = append(cmd.Args, strings.Join([]string{r.addr(), r.listener, r.mechanism, r.name}, " "))
	}
	var complaints strings.Builder
	cmd.Stderr = &complaints
	out, err := cmd.Output()
	lines := strings.Split(strings.TrimSpace(string(out)), "\n")
	if err != nil || len(lines) != len(runs) {
		t.Fatalf("java: %v\n%s%.3000s", err, out, complaints.String())
	}
	for i, r := range runs {
		if !slices.Equal(strings.Fields(lines[i]), clientValues) {
			t.Errorf("%s on %s: %s, want %q", r.name, pairProducts[r.side], lines[i], clientValues)
		}
	}
}
