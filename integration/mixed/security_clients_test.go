//go:build mixed

package mixed

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/IBM/sarama"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
)

// clientValues are the record values that each client produces: the first without a transaction, and
// the second in a transaction. The client then consumes both as a group member.
var clientValues = []string{"plain", "committed"}

// clientCertificate is used in place of a SASL mechanism name when a client authenticates with a TLS
// certificate.
const clientCertificate = "certificate"

// clientCase is one test case for a client library: it names the node, the listener and the
// authentication mechanism.
type clientCase struct {
	*nodePair
	side                int
	listener, mechanism string
	name                string // Used as the topic name, the group id and the transactional id.
}

func (r clientCase) addr() string { return r.addrs[r.side][r.listener] }

func (r clientCase) protocol() string {
	if r.listener == shortSessionSSL {
		return saslSSL
	}
	return r.listener
}

// tlsConfig returns the client's TLS configuration, or nil if the listener has no TLS.
func (r clientCase) tlsConfig() *tls.Config {
	config := r.tlsFor(r.listener).Clone()
	if r.mechanism == clientCertificate {
		config.Certificates = []tls.Certificate{*r.aliceCertificate}
	}
	return config
}

// runClients checks that each client library can produce and consume on both nodes. The clients log
// in as the user alice, who has only the ACLs that they need.
func runClients(c *comparison) {
	c.admin.changeMetadata(kmsg.CreateACLs, fields{"Creations": parseACLs(c.T, "alice",
		"allow write topic app-", "allow read topic app-", "allow read group app-", "allow write transactionalId app-")})
	// Load the coordinators first. Otherwise the clients would lose time in their retry backoff.
	c.admin.mustSend(kmsg.FindCoordinator, fields{"CoordinatorKeys": "app-first"})
	c.admin.mustSend(kmsg.FindCoordinator, fields{"CoordinatorKeys": "app-first", "CoordinatorType": 1})
	c.admin.mustSend(kmsg.InitProducerID, fields{"TransactionalID": "app-first", "TransactionTimeoutMillis": 60_000})

	c.Run("franz-go", func(t *testing.T) { runInParallel(t, c.prepareClientCases(t, "franz"), runFranz) })
	c.Run("sarama", func(t *testing.T) { runInParallel(t, c.prepareClientCases(t, "sarama"), runSarama) })
	c.Run("kcat", func(t *testing.T) {
		if _, err := exec.LookPath("kcat"); err != nil {
			t.Skipf("SKIP kcat: %v", err)
		}
		// Skip OAUTHBEARER, because kcat has no option for a signed token. Skip SCRAM on Apache
		// Kafka, because it rejects the SCRAM messages of an older librdkafka
		// (deviations.md#scram-repeated-nonce).
		runInParallel(t, slices.DeleteFunc(c.prepareClientCases(t, "kcat"), func(r clientCase) bool {
			return r.mechanism == oauthBearer || strings.HasPrefix(r.mechanism, "SCRAM") && pairProducts[r.side] == apache
		}), runKcat)
	})
	c.Run("java", func(t *testing.T) { c.runProgram(t, "java", c.javaProgram()) })
	c.Run("kafkajs", func(t *testing.T) { c.runProgram(t, "kafkajs", installKafkaJSProgram(t)) })
	for _, library := range []string{"confluent-kafka", "kafka-python"} { // confluent-kafka contains librdkafka.
		c.Run(library, func(t *testing.T) { c.runProgram(t, library, installPythonProgram(t, library)) })
	}
}

func (p *nodePair) casesForBothNodes(listener, mechanism, name string) []clientCase {
	return []clientCase{{p, 0, listener, mechanism, name}, {p, 1, listener, mechanism, name}}
}

// prepareClientCases returns the test cases for a client library, one for each node, listener and mechanism.
// It also creates their topics.
func (p *nodePair) prepareClientCases(t *testing.T, library string) (runs []clientCase) {
	var topics []string
	add := func(listener, mechanism string) {
		name := fmt.Sprintf("app-%s-%s-%s", library, listener, mechanism)
		topics, runs = append(topics, name), append(runs, p.casesForBothNodes(listener, mechanism, name)...)
	}
	add(ssl, clientCertificate)
	for _, mechanism := range mechanisms {
		add(saslPlaintext, mechanism)
		add(saslSSL, mechanism)
	}
	newComparison(t, p).admin.changeMetadata(kmsg.CreateTopics, createTopicsFields(topics...))
	return runs
}

// runInParallel calls run for all cases in parallel, because the clients spend most of their time
// waiting. run returns the consumed values, which must equal clientValues.
func runInParallel(t *testing.T, runs []clientCase, run func(context.Context, clientCase) ([]string, error)) {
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

func franzOptions(r clientCase) []kgo.Opt {
	options := []kgo.Opt{kgo.SeedBrokers(r.addr()), kgo.DialTLSConfig(r.tlsConfig()), kgo.DefaultProduceTopic(r.name)}
	switch r.mechanism {
	case clientCertificate:
		return options
	case oauthBearer:
		return append(options, kgo.SASL(oauth.Oauth(func(ctx context.Context) (oauth.Auth, error) {
			token, err := r.provider.fetchToken(ctx)
			return oauth.Auth{Token: token}, err
		})))
	}
	return append(options, kgo.SASL(r.aliceLogin(r.mechanism)))
}

func runFranz(ctx context.Context, r clientCase) (got []string, err error) {
	common := franzOptions(r)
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

func runSarama(ctx context.Context, r clientCase) ([]string, error) {
	for i, id := range []string{"", r.name} {
		if err := produceWithSarama(r, id, clientValues[i]); err != nil {
			return nil, err
		}
	}
	group, err := sarama.NewConsumerGroup([]string{r.addr()}, r.name, saramaConfig(r))
	if err != nil {
		return nil, err
	}
	var member saramaGroupHandler
	err = errors.Join(group.Consume(ctx, []string{r.name}, &member), group.Close())
	return member.got, err
}

func produceWithSarama(r clientCase, transactionalID, value string) error {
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

func saramaConfig(r clientCase) *sarama.Config {
	c := sarama.NewConfig()
	c.Version, c.Net.MaxOpenRequests = sarama.V3_6_0_0, 1
	c.Producer.Idempotent, c.Producer.RequiredAcks, c.Producer.Return.Successes = true, sarama.WaitForAll, true
	c.Consumer.Offsets.Initial, c.Consumer.IsolationLevel, c.Consumer.Return.Errors = sarama.OffsetOldest, sarama.ReadCommitted, true
	c.Net.TLS.Enable, c.Net.TLS.Config = r.listener != saslPlaintext, r.tlsConfig()
	s := &c.Net.SASL
	s.Enable, s.Mechanism, s.User, s.Password = r.listener != ssl, sarama.SASLMechanism(r.mechanism), "alice", password
	s.TokenProvider = r.provider
	s.SCRAMClientGeneratorFunc = func() sarama.SCRAMClient { return &saramaSCRAM{mechanism: r.aliceLogin(r.mechanism)} }
	return c
}

// Token implements sarama.AccessTokenProvider.
func (p *identityProvider) Token() (*sarama.AccessToken, error) {
	token, err := p.fetchToken(context.Background())
	return &sarama.AccessToken{Token: token}, err
}

// saramaSCRAM adapts franz-go's SCRAM client to sarama, which has no SCRAM implementation.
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

// saramaGroupHandler is a sarama consumer group handler. It ends its session when it has consumed as many
// records as clientValues has.
type saramaGroupHandler struct{ got []string }

func (*saramaGroupHandler) Setup(sarama.ConsumerGroupSession) error   { return nil }
func (*saramaGroupHandler) Cleanup(sarama.ConsumerGroupSession) error { return nil }

func (m *saramaGroupHandler) ConsumeClaim(session sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	for message := range claim.Messages() {
		session.MarkMessage(message, "")
		if m.got = append(m.got, string(message.Value)); len(m.got) == len(clientValues) {
			break
		}
	}
	return nil
}

func runKcat(ctx context.Context, r clientCase) ([]string, error) {
	login := []string{"-X", "sasl.mechanism=" + r.mechanism, "-X", "sasl.username=alice", "-X", "sasl.password=" + password}
	if r.mechanism == clientCertificate {
		login = []string{"-X", "ssl.key.location=" + r.aliceCertificateFile, "-X", "ssl.certificate.location=" + r.aliceCertificateFile}
	}
	var out strings.Builder
	for _, step := range []struct{ input, args string }{
		{clientValues[0], "-P -t NAME"},
		{clientValues[1], "-P -t NAME -X transactional.id=NAME"},
		{"", "-X auto.offset.reset=earliest -X isolation.level=read_committed -c 2 -G NAME NAME"},
	} {
		cmd := exec.CommandContext(ctx, "kcat", "-b", r.addr(), "-m", "60", "-X", "security.protocol="+r.listener, "-X", "ssl.ca.location="+r.certificateFile)
		cmd.Args = slices.Concat(cmd.Args, login, strings.Fields(strings.ReplaceAll(step.args, "NAME", r.name)))
		var complaints strings.Builder
		cmd.Stdin, cmd.Stdout, cmd.Stderr = strings.NewReader(step.input+"\n"), &out, &complaints
		if err := cmd.Run(); err != nil {
			return nil, fmt.Errorf("kcat %s: %w\n%.600s", step.args, err, complaints.String())
		}
	}
	return strings.Fields(out.String()), nil
}
