package bench

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/moldau-broker/moldau/internal/retry"
)

// featureSettings is the server.properties template for both brokers. Only the timers differ from the defaults, so that no row measures them.
const featureSettings = `process.roles=broker,controller
node.id=1
listeners=PLAINTEXT://%[1]s,SSL://%[2]s,SASL_PLAINTEXT://%[3]s,CONTROLLER://%[4]s
listener.security.protocol.map=PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT
controller.listener.names=CONTROLLER
controller.quorum.voters=1@%[4]s
ssl.keystore.type=PEM
ssl.keystore.location=%[5]s
sasl.enabled.mechanisms=SCRAM-SHA-256
listener.name.sasl_plaintext.scram-sha-256.sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required;
authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
super.users=User:ANONYMOUS
offsets.topic.replication.factor=1
transaction.state.log.replication.factor=1
transaction.state.log.min.isr=1
group.initial.rebalance.delay.ms=0
log.cleaner.backoff.ms=200
log.initial.task.delay.ms=0
log.segment.delete.delay.ms=0
`

const moldauFeatureSettings = `moldau.admin.listener=%s
moldau.registry.listener=%s
moldau.tables.listener=%s
moldau.tables.url=file://%[4]s/tables
moldau.console.listener=PLAINTEXT
moldau.mirror.sources=apache:%[4]s/source.properties
`

// notBackedUp is the prefix of the topics that the backup leaves out.
const notBackedUp = "excluded-"

const moldauBucketSettings = `moldau.remote.url=file://%s/bucket
moldau.backup.exclude.topics=` + notBackedUp + `.*
moldau.backup.enable=true
moldau.backup.interval.ms=1000
log.retention.check.interval.ms=1000
`

const apacheBucketSettings = `remote.log.storage.system.enable=true
remote.log.manager.task.interval.ms=1000
remote.log.storage.manager.class.name=org.apache.kafka.server.log.remote.storage.LocalTieredStorage
remote.log.storage.manager.class.path=%s
remote.log.metadata.manager.listener.name=PLAINTEXT
rsm.config.dir=%s/apache-bucket
rlmm.config.remote.log.metadata.topic.replication.factor=1
rlmm.config.remote.log.metadata.topic.min.isr=1
log.retention.check.interval.ms=1000
`

// The SCRAM user of the SASL listener.
const benchUser, benchPassword = "bench", "a password for one run"

// featureNode is a running broker with a client.
type featureNode struct {
	*brokerProcess

	tlsAddr, saslAddr string
	admin             *kadm.Client
}

// featureNodes are the brokers that run at the same time, and share the directory dir.
type featureNodes struct {
	moldau, apache, floor *featureNode
	dir                   string
	hasBucket             bool
	console, registry     string // The URLs of Moldau's.
	tls                   *tls.Config
}

// ensureNodes starts new brokers, unless those that run suit the feature.
func (b *featureBench) ensureNodes(ctx context.Context, f feature) error {
	if n := b.nodes; n != nil && n.hasBucket == f.usesBucket && n.moldau.isRunning() && n.apache.isRunning() {
		return nil
	}
	b.nodes.kill()
	b.nodes = &featureNodes{dir: filepath.Join(b.dir, "nodes"), hasBucket: f.usesBucket}
	err := b.nodes.start(ctx, b)
	if err != nil {
		b.nodes.kill()
		b.nodes = nil
	}
	return err
}

func (n *featureNodes) start(ctx context.Context, b *featureBench) error {
	addrs, err := freeAddrs(11)
	if err = errors.Join(err, os.RemoveAll(n.dir), os.MkdirAll(filepath.Join(n.dir, "tables"), 0o700), os.Mkdir(filepath.Join(n.dir, "bucket"), 0o700)); err != nil {
		return err
	}
	keyFile, err := n.createCertificate(ctx)
	if err != nil {
		return err
	}
	newNode := func(name string, addrs []string) (*featureNode, string) {
		return &featureNode{brokerProcess: &brokerProcess{name: name, addr: addrs[0]}, tlsAddr: addrs[1], saslAddr: addrs[2]},
			fmt.Sprintf(featureSettings, addrs[0], addrs[1], addrs[2], addrs[3], keyFile)
	}
	var ours, theirs string
	n.moldau, ours = newNode("Moldau", addrs[:4])
	n.apache, theirs = newNode(nameApache, addrs[4:8])
	n.console, n.registry = "http://"+addrs[8]+"/console", "http://"+addrs[9]
	ours += fmt.Sprintf(moldauFeatureSettings, addrs[8], addrs[9], addrs[10], n.dir)
	if n.hasBucket {
		ours, theirs = ours+fmt.Sprintf(moldauBucketSettings, n.dir), theirs+fmt.Sprintf(apacheBucketSettings, b.tiering, n.dir)
	}
	floor, err := newMinimalServerProcess(n.dir)
	if err != nil {
		return err
	}
	n.floor = &featureNode{brokerProcess: floor}
	if err := errors.Join(
		os.WriteFile(filepath.Join(n.dir, "source.properties"), []byte("bootstrap.servers="+n.apache.addr+"\n"), 0o600),
		n.apache.startWithSettings(ctx, n.dir, theirs, newKafkaCommandBuilder(b.apache)),
		n.moldau.startWithSettings(ctx, n.dir, ours, newMoldauCommandBuilder(b.moldau)),
		n.floor.startWithoutWaiting(),
	); err != nil {
		return err
	}
	for _, node := range n.all() {
		if err := node.connect(ctx); err != nil {
			return err
		}
	}
	return errors.Join(n.moldau.createUser(ctx), n.apache.createUser(ctx))
}

func (n *featureNodes) all() []*featureNode { return []*featureNode{n.moldau, n.apache, n.floor} }

func (n *featureNodes) kill() {
	if n == nil {
		return
	}
	for _, node := range n.all() {
		if node == nil {
			continue
		}
		if node.admin != nil {
			node.admin.Close()
		}
		_ = node.kill() // The process may have ended already.
	}
}

// createCertificate returns the path of a file with a new key and its certificate, which n.tls trusts.
func (n *featureNodes) createCertificate(ctx context.Context) (string, error) {
	pem, err := exec.CommandContext(ctx, "openssl", "req", "-x509", "-newkey", "rsa:2048", "-noenc", "-keyout", "-",
		"-subj", "/CN=moldau-bench", "-addext", "subjectAltName=IP:127.0.0.1").Output()
	if err != nil {
		return "", fmt.Errorf("openssl: %w", err)
	}
	// Both brokers get the same key exchange, although they prefer different ones.
	n.tls = &tls.Config{RootCAs: x509.NewCertPool(), ServerName: "127.0.0.1", CurvePreferences: []tls.CurveID{tls.X25519}}
	n.tls.RootCAs.AppendCertsFromPEM(pem)
	path := filepath.Join(n.dir, "key.pem")
	return path, os.WriteFile(path, pem, 0o600)
}

func (n *featureNode) connect(ctx context.Context) error {
	if _, err := n.awaitFirstResponse(ctx); err != nil {
		return err
	}
	cl, err := n.newClient()
	if err != nil {
		return err
	}
	n.admin = kadm.NewClient(cl)
	n.admin.SetTimeoutMillis(int32(rowLimit.Milliseconds()))
	return nil
}

// newClient returns a client that retries soon, so that no row measures its pauses.
func (n *featureNode) newClient(opts ...kgo.Opt) (*kgo.Client, error) {
	const pause = 20 * time.Millisecond
	return n.asTargetBroker().newClient(append(opts, kgo.MetadataMinAge(pause), kgo.DisableClientMetrics(),
		kgo.RetryBackoffFn(func(int) time.Duration { return pause }))...)
}

func (n *featureNode) createUser(ctx context.Context) error {
	user := kadm.UpsertSCRAM{User: benchUser, Password: benchPassword, Mechanism: kadm.ScramSha256, Iterations: 4096}
	altered, err := n.admin.AlterUserSCRAMs(ctx, nil, []kadm.UpsertSCRAM{user})
	return errors.Join(err, altered.Error())
}

// awaitIdle waits until the broker uses less than a tenth of a core, or for five seconds, and returns its CPU time.
func (n *featureNode) awaitIdle(ctx context.Context) (time.Duration, error) {
	const interval = 50 * time.Millisecond
	cpu, err := readCPUTime(n.pid())
	for range 5 * time.Second / interval {
		before := cpu
		if err = errors.Join(err, retry.Sleep(ctx, interval)); err != nil {
			break
		}
		if cpu, err = readCPUTime(n.pid()); cpu-before < interval/10 {
			break
		}
	}
	return cpu, err
}
