package mirrorspeed

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/integration"
)

var adminListener = flag.String("mirror.admin", "", "HOST:PORT of the admin listener of a mirror with one node, for profiles")

const mib, gib = 1 << 20, 1 << 30

func must(b *testing.B, err error) {
	b.Helper()
	if err != nil {
		b.Fatal(err)
	}
}

func waitUntil(b *testing.B, what string, ok func() bool) {
	b.Helper()
	must(b, integration.Poll(5*time.Minute, 45*time.Millisecond, integration.Condition(what, ok)))
}

func report(b *testing.B, figures map[string]float64) {
	b.ReportMetric(0, "ns/op") // This leaves it out.
	for unit, value := range figures {
		b.ReportMetric(value, unit)
	}
}

// cpuSeconds returns the user and system time of a process so far, in steps of 10 ms.
func cpuSeconds(b *testing.B, p *integration.Process) float64 {
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", p.Pid))
	must(b, err)
	const userField, ticksPerSecond = 13, 100 // The names of our processes have no space.
	var user, system float64
	_, err = fmt.Sscan(strings.Join(strings.Fields(string(stat))[userField:], " "), &user, &system)
	must(b, err)
	return (user + system) / ticksPerSecond
}

// site is a running cluster. The node with the index i has the id i+1.
type site struct {
	nodes []*integration.MoldauBroker
	addrs string
	admin *kadm.Client
}

// startSite takes settings as NAME=VALUE, in which $LISTENER is the node's listener for clients and $CONTROLLER its other one.
func startSite(b *testing.B, nodes int, settings ...string) *site {
	var addrs, controllers, voters []string
	for i := range nodes {
		addrs, controllers = append(addrs, integration.FindFreeAddr(b)), append(controllers, integration.FindFreeAddr(b))
		voters = append(voters, fmt.Sprint(i+1, "@", controllers[i]))
	}
	s := &site{addrs: strings.Join(addrs, ",")}
	for i := range nodes {
		n, own := integration.NewMoldauBroker(b), strings.NewReplacer("$LISTENER", "PLAINTEXT://"+addrs[i], "$CONTROLLER", "CONTROLLER://"+controllers[i])
		n.Args = []string{"serve", "--data-dir", n.DataDir}
		for _, setting := range append([]string{
			fmt.Sprint("node.id=", i+1), "process.roles=broker,controller", "controller.quorum.voters=" + strings.Join(voters, ","),
			"listeners=$LISTENER,$CONTROLLER", "auto.create.topics.enable=false", fmt.Sprint("default.replication.factor=", nodes),
		}, settings...) {
			n.Args = append(n.Args, "--set", own.Replace(setting))
		}
		n.StartProcess(b, n.Args)
		s.nodes = append(s.nodes, n)
	}
	cl := s.connect(b)
	waitUntil(b, "the brokers", func() bool {
		m, err := kmsg.NewPtrMetadataRequest().RequestWith(b.Context(), cl) // kadm would keep its first answer.
		return err == nil && len(m.Brokers) == nodes
	})
	s.admin = kadm.NewClient(cl)
	return s
}

// startMirrorSite starts a cluster that has the source "old" at the addresses.
func startMirrorSite(b *testing.B, nodes int, source string, settings ...string) *site {
	file := filepath.Join(b.TempDir(), "old.properties")
	must(b, os.WriteFile(file, []byte("bootstrap.servers="+source), 0o600))
	if nodes == 1 {
		settings = append(settings, "moldau.admin.listener="+*adminListener)
	}
	return startSite(b, nodes, append(settings, "moldau.mirror.sources=old:"+file)...)
}

func (s *site) connect(b *testing.B, opts ...kgo.Opt) *kgo.Client {
	cl, err := kgo.NewClient(append([]kgo.Opt{
		kgo.SeedBrokers(strings.Split(s.addrs, ",")...), kgo.ProducerLinger(0), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.DisableClientMetrics(),
		kgo.MetadataMinAge(10 * time.Millisecond), kgo.RetryBackoffFn(func(int) time.Duration { return 10 * time.Millisecond }), kgo.UnknownTopicRetries(-1), kgo.AlwaysRetryEOF(),
	}, opts...)...)
	must(b, err)
	b.Cleanup(sync.OnceFunc(cl.Close))
	return cl
}

func (s *site) cpuSeconds(b *testing.B, node int) float64 {
	return cpuSeconds(b, s.nodes[node].Process)
}

// mirror runs `moldau mirror`.
func (s *site) mirror(b *testing.B, args string) (string, error) {
	out, err := exec.CommandContext(b.Context(), integration.BinaryPath(b), strings.Fields("mirror "+args+" -b "+s.addrs)...).CombinedOutput()
	if err != nil {
		err = fmt.Errorf("moldau mirror %s: %w\n%s", args, err, out)
	}
	return string(out), err
}

// startCopying returns when all partitions of the mirror copy.
func (s *site) startCopying(b *testing.B, topics string) {
	_, err := s.mirror(b, "start old --groups .* --apply --topics "+topics)
	must(b, err)
	waitUntil(b, "the mirror", func() bool {
		<-time.After(time.Second)
		out, err := s.mirror(b, "status")
		return err == nil && strings.Contains(out, "copying") && !strings.Contains(out, "starting") && !strings.Contains(out, "waiting")
	})
}

// records returns the sum of the high watermarks of a topic, or less after an error.
func (s *site) records(b *testing.B, topic string) (sum int64) {
	ends, _ := s.admin.ListEndOffsets(b.Context(), topic)
	ends.Each(func(o kadm.ListedOffset) { sum += max(o.Offset, 0) })
	return sum
}

// mirrorMaker is a process of MirrorMaker 2, with the Moldau to which it writes.
type mirrorMaker struct {
	*site
	process *integration.Process
}

// startMirrorMaker copies all topics that the source has now. It returns nil without Java.
func startMirrorMaker(b *testing.B, source *site) *mirrorMaker {
	install := exec.Command(integration.RepoPath("compat/apache/control"), "mirror")
	install.Env = append(os.Environ(), "APACHE_HOME="+integration.ApacheHome())
	if out, err := install.CombinedOutput(); err != nil {
		b.Logf("SKIP MirrorMaker 2: %s", out)
		return nil
	}
	m, file := &mirrorMaker{site: startSite(b, 1)}, filepath.Join(b.TempDir(), "mm2.properties")
	must(b, os.WriteFile(file, []byte(strings.Join([]string{
		"clusters=old,new", "old.bootstrap.servers=" + source.addrs, "new.bootstrap.servers=" + m.addrs, "old->new.enabled=true",
		"replication.policy.class=org.apache.kafka.connect.mirror.IdentityReplicationPolicy", "sync.topic.acls.enabled=false", "emit.heartbeats.enabled=false",
		"replication.factor=1", "heartbeats.topic.replication.factor=1", "checkpoints.topic.replication.factor=1", "offset-syncs.topic.replication.factor=1",
		"offset.storage.replication.factor=1", "status.storage.replication.factor=1", "config.storage.replication.factor=1",
		// With its default of 16 KiB, it needs more CPU time.
		"new.producer.batch.size=262144",
	}, "\n")), 0o600))
	// The script of control has no optimizing compiler, which would not be fair here.
	cmd := exec.Command("java", "-Xms1g", "-Xmx1g", "-XX:+UseG1GC", "-Dlog4j2.configurationFile="+integration.RepoPath("compat/apache/log4j2-tools.properties"),
		"-cp", filepath.Join(integration.ApacheHome(), "mirror", "*"), "org.apache.kafka.connect.mirror.MirrorMaker", file, "--clusters", "new")
	m.process = integration.StartProcess(b, cmd)
	return m
}
