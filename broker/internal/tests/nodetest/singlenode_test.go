package nodetest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"math/rand/v2"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker"
	"github.com/moldau-broker/moldau/broker/internal/api"
	"github.com/moldau-broker/moldau/broker/internal/control/quorum"
	"github.com/moldau-broker/moldau/broker/internal/harness/memnet"
	"github.com/moldau-broker/moldau/broker/internal/harness/testcluster"
	"github.com/moldau-broker/moldau/broker/internal/server"
	"github.com/moldau-broker/moldau/broker/internal/tests/wiretest"
	"github.com/moldau-broker/moldau/internal/testkit"
	"github.com/moldau-broker/moldau/logstore/vfs"
)

// testBroker is a broker whose network and disk are in memory. It runs in a synctest bubble.
type testBroker struct {
	*testcluster.Broker
	t   *testing.T
	net *memnet.Network
	log *testkit.LogBuffer

	isShutDown bool // The test has checked how the broker stopped.
}

const (
	memAddr = "127.0.0.1:9092"

	offsetsTopic      = "__consumer_offsets"
	transactionsTopic = "__transaction_state"
	shareStateTopic   = "__share_group_state"
	metadataDir       = "__cluster_metadata-0"
)

// captureEnv returns hooks that store the handlers' dependencies in env, before the broker is ready.
func captureEnv(env **api.HandlerEnv) broker.Plugin {
	return &testcluster.Hooks{Wrap: func(h server.Handler) server.Handler {
		*env = h.(*api.HandlerEnv)
		return h
	}}
}

// memConfig configures a single node that keeps its data in fsys, and whose groups form at once.
func memConfig(fsys vfs.FS, settings map[string]string) broker.Config {
	all := map[string]string{"offsets.topic.num.partitions": "3", "group.initial.rebalance.delay.ms": "0"}
	maps.Copy(all, settings)
	return broker.Config{Listen: memAddr, FS: fsys, Settings: all}
}

// startBroker starts a single node on a network of its own, and waits until it serves.
func startBroker(t *testing.T, fsys vfs.FS, settings map[string]string) *testBroker {
	t.Helper()
	return startOnNetwork(t, memnet.New(), memConfig(fsys, settings))
}

// tryStartBroker is startBroker for a start that may fail.
func tryStartBroker(t *testing.T, fsys vfs.FS, settings map[string]string) (*testBroker, error) {
	t.Helper()
	w := launchBroker(t, memnet.New(), memConfig(fsys, settings))
	return w, w.awaitReady()
}

// startOnNetwork starts a node with any configuration, and waits until it serves. Clients of an
// earlier node on the same network reach the new one.
func startOnNetwork(t *testing.T, net *memnet.Network, c broker.Config) *testBroker {
	t.Helper()
	w := launchBroker(t, net, c)
	mustSucceed(t, w.awaitReady())
	return w
}

// launchBroker runs a node and does not wait for it. The node uses /data and listens on net, unless c has
// log.dirs or a ListenFunc.
func launchBroker(t *testing.T, net *memnet.Network, c broker.Config) *testBroker {
	t.Helper()
	w := &testBroker{t: t, net: net, log: &testkit.LogBuffer{}}
	c.Logger = slog.New(slog.NewTextHandler(w.log, nil))
	if c.Settings["log.dirs"] == "" {
		c.Dir = "/data"
	}
	if c.ListenFunc == nil {
		c.ListenFunc = net.Listen
	}
	var err error
	w.Broker, err = testcluster.StartBroker(c)
	mustSucceed(t, err)
	return w
}

func newBroker(t *testing.T, c broker.Config) *broker.Broker {
	t.Helper()
	b, err := broker.New(c)
	mustSucceed(t, err)
	return b
}

// awaitReady waits until the broker serves, and then lets the end of the test stop it. After an
// error the broker has ended.
func (w *testBroker) awaitReady() error {
	if err := w.AwaitReady(time.Minute); err != nil {
		if !w.HasStopped() {
			err = fmt.Errorf("%w:\n%s", err, w.log)
		}
		w.Stop(nil)
		return err
	}
	w.t.Cleanup(w.shutdown)
	return nil
}

// shutdown stops the broker cleanly.
func (w *testBroker) shutdown() {
	if err := w.Stop(nil); err != nil && !w.isShutDown {
		w.t.Errorf("the broker ended: %v", err)
	}
	w.isShutDown = true
}

// client returns a new franz-go client of the broker.
func (w *testBroker) client(opts ...kgo.Opt) *kgo.Client {
	w.t.Helper()
	cl, err := kgo.NewClient(append([]kgo.Opt{
		kgo.SeedBrokers(memAddr),
		kgo.Dialer(w.net.Dial),
		kgo.AllowAutoTopicCreation(), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()),
	}, opts...)...)
	mustSucceed(w.t, err)
	return cl
}

// groupClient returns a client that consumes a topic as a member of a group.
func (w *testBroker) groupClient(topic, group string) *kgo.Client {
	// Auto-commit is disabled because it blocks on a mutex while the client joins the group. The fake
	// clock of synctest does not advance while a goroutine waits for a mutex.
	return w.client(kgo.ConsumeTopics(topic), kgo.ConsumerGroup(group), kgo.DisableAutoCommit())
}

func produce(t *testing.T, cl *kgo.Client, topic string, from, to int) {
	t.Helper()
	for i := from; i < to; i++ {
		produceValue(t, cl, topic, fmt.Sprint(i))
	}
}

func produceValue(t *testing.T, cl *kgo.Client, topic, value string) {
	t.Helper()
	if err := cl.ProduceSync(t.Context(), &kgo.Record{Topic: topic, Value: []byte(value)}).FirstErr(); err != nil {
		t.Fatalf("record %q: %v", value, err)
	}
}

// consume reads n records and checks that their values are 0, 1, 2 and so on.
func consume(t *testing.T, cl *kgo.Client, n int) {
	t.Helper()
	for i := 0; i < n; {
		fs := cl.PollFetches(t.Context())
		mustSucceed(t, fs.Err0())
		fs.EachRecord(func(r *kgo.Record) {
			if string(r.Value) != fmt.Sprint(i) {
				t.Fatalf("record %d holds %q", i, r.Value)
			}
			i++
		})
	}
}

func TestProduceAndConsumeByGroup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := startBroker(t, vfs.NewMemFS(), nil)
		p := w.client()
		produce(t, p, "lines", 0, 50)
		p.Close()
		c := w.groupClient("lines", "g")
		consume(t, c, 50)
		if err := c.CommitUncommittedOffsets(t.Context()); err != nil {
			t.Error(err)
		}
		c.Close()
		// A new member of the group continues at the committed offset.
		p = w.client()
		produce(t, p, "lines", 50, 51)
		p.Close()
		c = w.groupClient("lines", "g")
		r := c.PollFetches(t.Context()).Records()
		if len(r) != 1 || string(r[0].Value) != "50" {
			t.Errorf("a second member of the group read %v", r)
		}
		c.Close()
		w.shutdown()
	})
}

// TestStartWaitsForNoTimer checks that a broker starts without sleeping or waiting for a timer.
func TestStartWaitsForNoTimer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		w := startBroker(t, vfs.NewMemFS(), nil)
		if took := time.Since(began); took > 0 {
			t.Errorf("the start waited for %v", took)
		}
		w.shutdown()
	})
}

// TestRestart checks that topics, their settings, acknowledged records and committed offsets survive a
// clean stop, a kill and a power failure.
func TestRestart(t *testing.T) {
	for name, tc := range map[string]struct {
		settings map[string]string
		crash    vfs.CrashMode
		clean    bool
	}{
		"clean stop":                            {clean: true},
		"kill -9":                               {crash: vfs.CrashKeepAll},
		"power cut":                             {crash: vfs.CrashLoseAll},
		"power cut with flush.messages=1 alone": {crash: vfs.CrashLoseAll, settings: withoutSync(map[string]string{"log.flush.interval.messages": "1"})},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				disk := vfs.NewMemFS()
				w := startBroker(t, disk, tc.settings)
				cl := w.client()
				createTopicWithConfigs(t, cl, "lines", map[string]string{"retention.ms": "123456789"})
				cl.Close()
				cl = w.groupClient("lines", "g")
				produce(t, cl, "lines", 0, 20)
				consume(t, cl, 20)
				mustSucceed(t, cl.CommitUncommittedOffsets(t.Context()))
				if !tc.clean {
					disk = disk.SimulateCrash(rand.New(rand.NewPCG(1, 2)), tc.crash)
				}
				cl.Close()
				w.shutdown()

				w = startBroker(t, disk, tc.settings)
				cl = w.client(kgo.ConsumeTopics("lines"))
				consume(t, cl, 20)
				if got := describeTopicSetting(t, cl, "lines", "retention.ms"); got != "123456789" {
					t.Errorf("retention.ms is %q after the restart, want 123456789", got)
				}
				produce(t, cl, "lines", 20, 21)
				cl.Close()
				cl = w.groupClient("lines", "g")
				r := cl.PollFetches(t.Context()).Records()
				if len(r) != 1 || r[0].Offset != 20 {
					t.Errorf("the group went on with %v, want the record at 20", r)
				}
				cl.Close()
				w.shutdown()
			})
		})
	}
}

// TestLogIsShort checks that a clean start and stop log fewer than 15 lines. The log must include the
// lines that test harnesses for Kafka wait for.
func TestLogIsShort(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := startBroker(t, vfs.NewMemFS(), nil)
		cl := w.client()
		produce(t, cl, "lines", 0, 1)
		cl.Close()
		w.shutdown()
		log := w.log.String()
		if n := strings.Count(log, "\n"); n >= 15 {
			t.Errorf("%d lines:\n%s", n, log)
		}
		for _, line := range []string{
			"[BrokerLifecycleManager id=1] The broker has been unfenced. Transitioning from RECOVERY to RUNNING.",
			"[KafkaRaftServer nodeId=1] Kafka Server started",
		} {
			if strings.Count(log, line) != 1 {
				t.Errorf("%q is not there once:\n%s", line, log)
			}
		}
	})
}

func TestDirectoryOfAnother(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := vfs.NewMemFS()
		startBroker(t, disk, nil).shutdown()
		run := func(c broker.Config) error {
			c.Dir, c.FS, c.Listen, c.ListenFunc = "/data", disk, memAddr, memnet.New().Listen
			b, err := broker.New(c)
			if err != nil {
				return err
			}
			return b.Run(t.Context())
		}
		err := run(broker.Config{ClusterID: "anotherClustersId00000"})
		if e, ok := errors.AsType[*broker.ForeignDirectoryError](err); !ok || e.What != "cluster id" || len(e.There) != 22 ||
			!strings.Contains(err.Error(), e.There) || !strings.Contains(err.Error(), "anotherClustersId00000") {
			t.Errorf("another cluster's directory, case O15: %v", err)
		}
		err = run(broker.Config{Settings: map[string]string{"node.id": "2"}})
		if e, ok := errors.AsType[*broker.ForeignDirectoryError](err); !ok || e.What != "node id" {
			t.Errorf("another node's directory: %v", err)
		}
		if err := vfs.WriteFileAtomic(disk, "/other/thesis.tex", []byte("x")); err == nil {
			t.Fatal("a file was written into a directory that is not there")
		}
		mustSucceed(t, disk.MkdirAll("/other", 0o755), vfs.WriteFileAtomic(disk, "/other/thesis.tex", []byte("x")))
		b := newBroker(t, broker.Config{Dir: "/other", FS: disk, Listen: memAddr, ListenFunc: memnet.New().Listen})
		if _, ok := errors.AsType[*broker.NotEmptyError](b.Run(t.Context())); !ok {
			t.Error("a directory of other things was formatted")
		}
	})
}

// TestCorruptMetaProperties checks that the broker names the file if it has no node id, and that it
// starts after the user has done what the error says.
func TestCorruptMetaProperties(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := vfs.NewMemFS()
		startBroker(t, disk, nil).shutdown()
		const path = "/data/meta.properties"
		whole, err := vfs.ReadFile(disk, path)
		mustSucceed(t, err)
		for name, harm := range map[string]func() error{
			"emptied": func() error { return vfs.WriteFileAtomic(disk, path, nil) },
			"garbage": func() error { return vfs.WriteFileAtomic(disk, path, []byte("\xab\xab\xab")) },
			"deleted": func() error { return disk.Remove(path) },
		} {
			mustSucceed(t, harm())
			_, err := tryStartBroker(t, disk, nil)
			if _, ok := errors.AsType[*broker.MetaPropertiesError](err); !ok {
				t.Errorf("%s: %v, want a *MetaPropertiesError", name, err)
			}
		}
		state, err := vfs.ReadFile(disk, "/data/"+metadataDir+"/quorum-state")
		mustSucceed(t, err)
		_, directory, _ := strings.Cut(string(state), `"votedDirectoryId":"`)
		directory, _, _ = strings.Cut(directory, `"`)
		if !strings.Contains(string(whole), directory) {
			t.Errorf("quorum-state names the directory %q, meta.properties had\n%s", directory, whole)
		}
		text := "version=1\nnode.id=1\ncluster.id=AB2pbwjbT6e3SUZO-7FlNA\ndirectory.id="
		mustSucceed(t, vfs.WriteFileAtomic(disk, path, []byte(text+"K4ffiM4zQ6OmJ7ZXLiWIZQ\n")))
		_, err = tryStartBroker(t, disk, nil)
		if _, ok := errors.AsType[*quorum.LogOwnerMismatchError](err); !ok {
			t.Errorf("another directory id: %v, want a *quorum.LogOwnerMismatchError", err)
		}
		text += directory + "\n"
		mustSucceed(t, vfs.WriteFileAtomic(disk, path, []byte(text)))
		startBroker(t, disk, nil).shutdown()
	})
}

// TestEmptyRequests sends a request with default values for every advertised API and version. It
// checks that each response has the version of its request and contains no UNKNOWN_SERVER_ERROR.
func TestEmptyRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := startBroker(t, vfs.NewMemFS(), nil)
		served := sendAndValidate(t, w, &kmsg.ApiVersionsRequest{Version: 3, ClientSoftwareName: "test", ClientSoftwareVersion: "1"})
		keys := served.(*kmsg.ApiVersionsResponse).ApiKeys
		if len(keys) < 40 {
			t.Fatalf("only %d APIs are served: %v", len(keys), keys)
		}
		for _, k := range keys {
			for v := k.MinVersion; v <= k.MaxVersion; v++ {
				req := kmsg.RequestForKey(k.ApiKey)
				req.SetVersion(v)
				if p, ok := req.(*kmsg.ProduceRequest); ok {
					p.Acks = -1 // With the default, acks=0, there is no response.
					if v < 3 {
						// Like Kafka, the broker advertises Produce versions 0 to 2 for old clients,
						// but does not serve them.
						if _, _, err := rawRoundTrip(t.Context(), w, req); !errors.Is(err, io.EOF) {
							t.Errorf("Produce version %d: %v, want a connection that is closed", v, err)
						}
						continue
					}
				}
				if filter, ok := req.(*kmsg.DescribeACLsRequest); ok { // With the default, UNKNOWN, the request is malformed.
					filter.ResourceType, filter.Operation = kmsg.ACLResourceTypeAny, kmsg.ACLOperationAny
					filter.ResourcePatternType, filter.PermissionType = kmsg.ACLResourcePatternTypeAny, kmsg.ACLPermissionTypeAny
				}
				sendAndValidate(t, w, req)
			}
		}
		w.shutdown()
	})
}

// sendAndValidate sends req over a new connection, in exactly the version that req has. A normal client would
// choose the version itself. The test fails if the response is not valid in that version or contains
// UNKNOWN_SERVER_ERROR.
func sendAndValidate(t *testing.T, w *testBroker, req kmsg.Request) kmsg.Response {
	t.Helper()
	name := fmt.Sprintf("%s version %d", kmsg.NameForKey(req.Key()), req.GetVersion())
	resp, wire, err := rawRoundTrip(t.Context(), w, req)
	if err != nil {
		t.Errorf("%s: %v", name, err)
		return resp
	}
	if again := resp.AppendTo(nil); !bytes.Equal(wire, again) {
		t.Errorf("%s: the answer is %x, of which the version has %x", name, wire, again)
	}
	if wiretest.UnexpectedServerErrors(req, resp) > 0 {
		t.Errorf("%s: UNKNOWN_SERVER_ERROR in %+v", name, resp)
	}
	return resp
}

// rawRoundTrip sends a request over a new connection and reads the response. wire is the encoded response
// without its header.
func rawRoundTrip(ctx context.Context, w *testBroker, req kmsg.Request) (resp kmsg.Response, wire []byte, err error) {
	resp = req.ResponseKind()
	conn, err := w.net.Dial(ctx, "tcp", memAddr)
	if err != nil {
		return resp, nil, err
	}
	defer conn.Close()
	if err := conn.SetReadDeadline(time.Now().Add(time.Minute)); err != nil {
		return resp, nil, err
	}
	return testkit.RoundTrip(conn, req)
}
