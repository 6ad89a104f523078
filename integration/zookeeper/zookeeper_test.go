// Package zookeeper tests brokers that meet in a real ZooKeeper, as processes. integration/containers has the compose files.
package zookeeper

import (
	"bytes"
	"context"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/moldau-broker/moldau/integration"
	"github.com/moldau-broker/moldau/integration/cluster"
)

var enabled = flag.Bool("zookeeper", false, "run the tests, which need Java and Debian's libzookeeper-java")

const jar = "/usr/share/java/zookeeper.jar"

// server is a ZooKeeper that begins each start without data, as a container without a volume does.
type server struct {
	*testing.T
	addr    string
	process *integration.Process
}

func startServer(t *testing.T) *server {
	if !*enabled {
		t.Skip("it needs Java and ZooKeeper; run make check WHAT=processes/zookeeper")
	}
	if _, err := os.Stat(jar); err != nil {
		t.Skipf("SKIP ZooKeeper: %v", err)
	}
	t.Parallel()
	s := &server{T: t, addr: integration.FindFreeAddr(t)}
	s.start()
	return s
}

func (s *server) must(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

func (s *server) start() {
	dir := s.TempDir()
	host, port, _ := net.SplitHostPort(s.addr)
	file := filepath.Join(dir, "zoo.cfg")
	s.must(os.WriteFile(file, fmt.Appendf(nil, "clientPortAddress=%s\nclientPort=%s\ndataDir=%s\nadmin.enableServer=false\n", host, port, dir), 0o600))
	cmd := exec.Command("java", "-Xmx64m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-Dzookeeper.preAllocSize=64", "-cp", jar,
		"org.apache.zookeeper.server.ZooKeeperServerMain", file)
	s.process = integration.StartProcess(s.T, cmd)
	s.process.AwaitStartup(s.T, func() bool {
		c, err := net.Dial("tcp", s.addr)
		if err != nil {
			return false
		}
		defer c.Close()
		c.SetDeadline(time.Now().Add(time.Second))
		io.WriteString(c, "srvr")
		answer, _ := io.ReadAll(c)
		return bytes.Contains(answer, []byte("standalone"))
	})
}

func (s *server) newBroker(variables ...string) *integration.MoldauBroker {
	b := integration.NewMoldauBroker(s.T)
	b.Address = integration.FindFreeAddr(s.T)
	b.Env = append([]string{"KAFKA_ZOOKEEPER_CONNECT=" + s.addr + "/kafka", "KAFKA_LISTENERS=PLAINTEXT://" + b.Address, "KAFKA_LOG_DIRS=" + b.DataDir}, variables...)
	return b
}

func (s *server) launch(brokers ...*integration.MoldauBroker) {
	for _, b := range brokers {
		b.StartProcess(s.T, []string{"serve", "--from-environment"})
	}
}

// awaitCluster waits until the brokers are all up and voters, and returns the id of their cluster.
func (s *server) awaitCluster(brokers ...*integration.MoldauBroker) (id string) {
	s.Helper()
	for _, b := range brokers {
		cluster.Retry(s.T, "a healthy cluster", func(context.Context) error {
			out, err := exec.Command(b.Bin, "cluster", "-b", b.Address, "--timeout", "5s").CombinedOutput()
			if b.HasCrashed() {
				s.Fatal("a broker has ended")
			}
			if voters := bytes.Count(out, []byte(" voter\n")) + bytes.Count(out, []byte(" leader\n")); err != nil || voters != len(brokers) ||
				bytes.Count(out, []byte(" up ")) != len(brokers) {
				return fmt.Errorf("%v: %s", err, out)
			}
			id = strings.Trim(strings.Fields(string(out))[1], ":")
			return nil
		})
	}
	return id
}

func (s *server) wantRefusal(b *integration.MoldauBroker, text string) {
	s.Helper()
	s.launch(b)
	integration.WaitUntil(s.T, cluster.HealIn, "the refusal", b.HasCrashed)
	if b.Kill(s.T); !strings.Contains(b.LogOutput(), text) {
		s.Errorf("the log lacks %q", text)
	}
}

func (s *server) wantRecord(b *integration.MoldauBroker) {
	s.Helper()
	if out, err := exec.Command(b.Bin, "consume", "kept", "-b", b.Address).CombinedOutput(); string(out) != "record\n" {
		s.Fatalf("the topic has %q: %v", out, err)
	}
}

func (s *server) killAll(brokers ...*integration.MoldauBroker) {
	for _, b := range brokers {
		b.Kill(s.T)
	}
}

// TestOneClusterThroughRestarts grows a cluster of brokers without ids, and takes ZooKeeper's data and a disk away.
func TestOneClusterThroughRestarts(t *testing.T) {
	s := startServer(t)
	open := []string{"KAFKA_AUTHORIZER_CLASS_NAME=kafka.security.authorizer.AclAuthorizer", "KAFKA_ALLOW_EVERYONE_IF_NO_ACL_FOUND=true"}
	a, b, c := s.newBroker(open...), s.newBroker(open...), s.newBroker(open...)
	s.launch(a, b)
	id := s.awaitCluster(a, b)
	wantSame := func(step string) {
		t.Helper()
		if now := s.awaitCluster(a, b, c); now != id {
			t.Fatalf("%s: the cluster is %s, not %s", step, now, id)
		}
	}
	s.process.Kill()
	s.start()
	s.launch(c)
	wantSame("a new broker and an empty ZooKeeper")
	adm := integration.NewAdminClient(t, a.Address)
	if list, err := adm.ListBrokers(t.Context()); !slices.Equal(list.NodeIDs(), []int32{1001, 1002, 1003}) {
		t.Fatalf("the brokers are %v: %v", list, err)
	}
	s.writeRecord(adm, a)

	s.killAll(a, b, c)
	s.process.Kill()
	s.launch(a, b, c)
	wantSame("a restart without ZooKeeper")
	earlier := len(a.LogOutput())
	s.start()
	integration.WaitUntil(s.T, cluster.HealIn, "the roster", func() bool { // The kills may have come before a read that b or c has joined.
		remembered, _ := os.ReadFile(filepath.Join(a.DataDir, ".moldau_zookeeper"))
		return strings.Contains(a.LogOutput()[earlier:], "ZooKeeper is reachable again") &&
			bytes.Contains(remembered, []byte(`"1002"`)) && bytes.Contains(remembered, []byte(`"1003"`))
	})

	a.Stop(t) // If all crashed and the last leader lost its disk, the partition would wait for an operator.
	s.killAll(b, c)
	files, _ := filepath.Glob(filepath.Join(a.DataDir, "[^.]*")) // As rm -r DIR/* does.
	for _, f := range files {
		s.must(os.RemoveAll(f))
	}
	s.launch(a)
	integration.WaitUntil(s.T, cluster.HealIn, "the broker without data to wait", func() bool {
		return strings.Contains(a.LogOutput(), "start one of [1001 1002 1003]")
	})
	s.launch(b, c)
	wantSame("a new disk that starts first")
	s.wantRecord(a)

	s.killAll(a, b, c)
	s.process.Kill()
	s.start()
	stranger := s.newBroker()
	s.launch(stranger)
	s.awaitCluster(stranger)
	s.wantRefusal(a, "there are two clusters")
	s.killAll(stranger)
	s.process.Kill()
	s.start()
	s.launch(a, b, c)
	wantSame("the advice of the refusal")
	s.wantRecord(b)

	d := s.newBroker(open...)
	s.launch(d)
	s.awaitCluster(a, b, c, d)
	remove := func(context.Context) error {
		if out, err := exec.Command(a.Bin, "cluster", "remove", "1004", "-b", a.Address, "--apply").CombinedOutput(); err != nil {
			return fmt.Errorf("%w: %s", err, out)
		}
		return nil
	}
	cluster.Retry(t, "the removal of the vote", remove)
	d.Stop(t)
	cluster.Retry(t, "the removal of the broker", remove)
	wantSame("scaling down")

	_, err := s.connect().Set("/kafka/moldau/roster", []byte(`{"cluster":"other"}`), -1)
	s.must(err)
	integration.WaitUntil(s.T, cluster.HealIn, "a running broker to restore the roster", func() bool {
		return strings.Contains(a.LogOutput()+b.LogOutput()+c.LogOutput(), "has restored the roster")
	})
	wantSame("an anonymous write")
}

func TestThreeBrokersSurviveEachDiskByDefault(t *testing.T) {
	s := startServer(t)
	all := []*integration.MoldauBroker{s.newBroker("KAFKA_BROKER_ID=1"), s.newBroker("KAFKA_BROKER_ID=2"), s.newBroker("KAFKA_BROKER_ID=3")}
	cluster.DestroyEachDisk(t, all, func(b *integration.MoldauBroker) { s.launch(b) })
}

// TestDataWithoutHiddenFiles starts all brokers on what `cp -r DIR/*` copies, with and without a ZooKeeper that knows them.
func TestDataWithoutHiddenFiles(t *testing.T) {
	s := startServer(t)
	all := []*integration.MoldauBroker{s.newBroker(), s.newBroker(), s.newBroker()}
	s.launch(all...)
	id := s.awaitCluster(all...)
	s.writeRecord(integration.NewAdminClient(t, all[0].Address), all[0])
	for _, emptied := range []bool{false, true} {
		s.killAll(all...)
		if emptied {
			s.process.Kill()
			s.start()
		}
		for _, b := range all {
			s.must(os.Remove(filepath.Join(b.DataDir, ".moldau_zookeeper")))
			hidden, _ := filepath.Glob(filepath.Join(b.DataDir, ".*"))
			for _, f := range hidden {
				s.must(os.RemoveAll(f))
			}
		}
		s.launch(all...)
		if now := s.awaitCluster(all...); now != id {
			t.Fatalf("the cluster is %s, not %s", now, id)
		}
		s.wantRecord(all[0])
	}
}

func (s *server) connect() *zk.Conn {
	conn, _, err := zk.Connect([]string{s.addr}, time.Minute, zk.WithLogger(slog.NewLogLogger(slog.DiscardHandler, 0)))
	s.must(err)
	s.Cleanup(conn.Close)
	return conn
}

func (s *server) writeRecord(adm *kadm.Client, b *integration.MoldauBroker) {
	_, err := adm.CreateTopic(s.Context(), 1, 3, nil, "kept")
	s.must(err)
	cl, err := kgo.NewClient(kgo.SeedBrokers(b.Address), kgo.UnknownTopicRetries(-1), kgo.MetadataMinAge(50*time.Millisecond))
	s.must(err)
	defer cl.Close()
	s.must(cl.ProduceSync(s.Context(), &kgo.Record{Topic: "kept", Value: []byte("record")}).FirstErr())
}

func TestBrokersWithIDs(t *testing.T) {
	s := startServer(t)
	secured := func(id string) *integration.MoldauBroker {
		inner := integration.FindFreeAddr(t)
		b := s.newBroker("KAFKA_BROKER_ID="+id, "KAFKA_INTER_BROKER_LISTENER_NAME=INNER", "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=INNER:SASL_PLAINTEXT,OUTER:PLAINTEXT",
			"KAFKA_SASL_MECHANISM_INTER_BROKER_PROTOCOL=PLAIN", "KAFKA_LISTENER_NAME_INNER_SASL_ENABLED_MECHANISMS=PLAIN",
			`KAFKA_LISTENER_NAME_INNER_PLAIN_SASL_JAAS_CONFIG=org.apache.kafka.common.security.plain.PlainLoginModule required username=a password=b user_a=b;`)
		b.Env = append(b.Env, "KAFKA_LISTENERS=OUTER://"+b.Address+",INNER://"+inner)
		return b
	}
	a, b := secured("0"), secured("7")
	s.launch(a, b)
	old := s.awaitCluster(a, b)
	_, port, _ := strings.Cut(a.LogOutput(), "quorum_port=")
	if out, err := exec.Command(a.Bin, "topics", "list", "-b", "127.0.0.1:"+port[:5], "--timeout", "2s").CombinedOutput(); err == nil {
		t.Errorf("the port of the quorum needs no login: %s", out)
	}
	integration.WaitUntil(s.T, cluster.HealIn, "the refused client", func() bool {
		return strings.Contains(a.LogOutput(), "listener=QUORUM")
	})
	s.wantRefusal(secured("7"), "give each broker its own id")

	s.killAll(a, b)
	a, b = secured("0"), secured("7")
	s.launch(a, b)
	if s.awaitCluster(a, b) == old || !strings.Contains(a.LogOutput()+b.LogOutput(), "all brokers have lost their data") {
		t.Error("the brokers with new disks did not say that they form a new cluster")
	}
}

// TestKafkaIsLeftAlone checks the refusals of a ZooKeeper and of a directory that Apache Kafka has used.
func TestKafkaIsLeftAlone(t *testing.T) {
	s := startServer(t)
	conn := s.connect()
	for _, path := range []string{"/kafka", "/kafka/brokers", "/kafka/brokers/ids"} {
		_, err := conn.Create(path, nil, 0, zk.WorldACL(zk.PermAll))
		s.must(err)
	}
	b := s.newBroker("KAFKA_BROKER_ID=1")
	s.wantRefusal(b, "a cluster of Apache Kafka")
	if _, err := os.Stat(b.DataDir); err == nil {
		t.Error("the data directory was created")
	}

	old := filepath.Join(b.DataDir, "orders-0", "00000000000000000000.log")
	s.must(os.MkdirAll(filepath.Dir(old), 0o700))
	s.must(os.WriteFile(old, nil, 0o600))
	s.must(os.WriteFile(filepath.Join(b.DataDir, "meta.properties"), []byte("version=0\nbroker.id=1\ncluster.id=4L6g3nShT-eMCtK--X86sw\n"), 0o600))
	s.wantRefusal(b, "keeps its metadata in ZooKeeper")
	if files, _ := filepath.Glob(filepath.Join(b.DataDir, "*")); len(files) != 2 {
		t.Errorf("the data directory has %v", files)
	}
	if children, _, err := conn.Children("/kafka"); len(children) != 1 {
		t.Errorf("ZooKeeper has %v: %v", children, err)
	}
}
