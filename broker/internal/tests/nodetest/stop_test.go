package nodetest

import (
	"context"
	"errors"
	"maps"
	"math/rand/v2"
	"net"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker"
	"github.com/moldau-broker/moldau/broker/internal/api"
	"github.com/moldau-broker/moldau/broker/internal/harness/memnet"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/internal/host"
	"github.com/moldau-broker/moldau/internal/retry"
	"github.com/moldau-broker/moldau/logstore/vfs"
)

// TestFailureWhileStopping checks that the shutdown returns an error if the metadata log fails after
// the shutdown has begun. The clean shutdown file must not be written.
func TestFailureWhileStopping(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := vfs.NewMemFS()
		fault := vfs.NewFaultFS(disk)
		var env *api.HandlerEnv
		// A service is the first to stop, so its loop ends when the node has decided on a clean shutdown.
		breakDisk := func(ctx context.Context) {
			<-ctx.Done()
			fault.AddRule(vfs.FaultRule{Op: vfs.OpSync, Path: metadataDir + "/*.log", Times: -1, Err: syscall.EIO})
			req := kmsg.NewPtrCreateTopicsRequest()
			req.Topics = []kmsg.CreateTopicsRequestTopic{{Topic: "lines", NumPartitions: 1, ReplicationFactor: 1}}
			if _, err := env.Controller.CallLocal(t.Context(), controller.ClientRequest{Body: req}); err == nil {
				t.Error("a topic was made on a disk that fails")
			}
		}
		b := newBroker(t, broker.Config{
			Dir: "/data", FS: fault, Listen: memAddr, ListenFunc: memnet.New().Listen,
			Plugins: []broker.Plugin{captureEnv(&env), pluginOf("fault", func(host.Node) host.Service { return host.Loop(breakDisk) })},
		})
		ctx, stop := context.WithCancel(t.Context())
		go func() { <-b.Ready(); stop() }()
		if err := b.Run(ctx); !errors.Is(err, syscall.EIO) {
			t.Errorf("the stop says %v, want the disk's %v", err, syscall.EIO)
		}
		if _, err := disk.Stat("/data/.kafka_cleanshutdown"); err == nil {
			t.Error("the directory is marked as cleanly stopped")
		}
	})
}

// TestStopBeforeTheStart checks that Run treats a context that is already canceled as a request to
// stop, and returns no error.
func TestStopBeforeTheStart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := vfs.NewMemFS()
		startBroker(t, disk, nil).shutdown()
		for name, ctx := range map[string]func() context.Context{
			"canceled": func() context.Context {
				ctx, stop := context.WithCancel(t.Context())
				stop()
				return ctx
			},
			"with a cause": func() context.Context {
				ctx, stop := context.WithCancelCause(t.Context())
				stop(errors.New("signal: terminated"))
				return ctx
			},
		} {
			b := newBroker(t, broker.Config{Dir: "/data", FS: disk, Listen: memAddr, ListenFunc: memnet.New().Listen})
			if err := b.Run(ctx()); err != nil {
				t.Errorf("%s: %v", name, err)
			}
		}
		startBroker(t, disk, nil).shutdown()
	})
}

// TestStopWhileRecovering checks that a stop during log recovery does not write the clean shutdown
// file, however many logs are open by then. The next start must recover all logs. This is case ST03
// of docs/evidence/cases.md.
func TestStopWhileRecovering(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := vfs.NewMemFS()
		w := startBroker(t, disk, withoutSync(nil)) // A replay would open all logs before their recovery.
		cl := w.client()
		for _, topic := range []string{"a", "b", "c"} {
			produce(t, cl, topic, 0, 20)
		}
		disk = disk.SimulateCrash(rand.New(rand.NewPCG(1, 2)), vfs.CrashKeepAll)
		cl.Close()
		w.shutdown()

		for opened := range 3 {
			fault := vfs.NewFaultFS(disk)
			ctx, stop := context.WithCancel(t.Context())
			logs := map[string]bool{}
			fault.SetBeforeCallHook(func(e vfs.FileSystemCall) {
				if dir := filepath.Dir(e.Path); len(dir) == len("/data/a-0") && strings.HasSuffix(e.Path, ".log") {
					if logs[dir] = true; len(logs) > opened {
						stop()
					}
				}
			})
			b := newBroker(t, broker.Config{
				Dir: "/data", FS: fault, Listen: memAddr, ListenFunc: memnet.New().Listen,
				Settings: map[string]string{"num.recovery.threads.per.data.dir": "1"},
			})
			if err := b.Run(ctx); err != nil {
				t.Errorf("stopped at log %d: %v", opened, err)
			}
			if len(logs) != opened+1 {
				t.Errorf("%d logs were opened, want the stop to come at the %dth", len(logs), opened+1)
			}
			if _, err := disk.Stat("/data/.kafka_cleanshutdown"); err == nil {
				t.Errorf("the directory is marked as cleanly stopped, at log %d of 3", opened)
			}
		}
		w = startBroker(t, disk, nil)
		for _, topic := range []string{"a", "b", "c"} {
			cl := w.client(kgo.ConsumeTopics(topic))
			consume(t, cl, 20)
			cl.Close()
		}
		w.shutdown()
	})
}

// TestUnsupportedProtectionStopsTheStart checks that the broker refuses to start if it cannot provide
// a security feature that its settings ask for.
func TestUnsupportedProtectionStopsTheStart(t *testing.T) {
	for wantErr, given := range map[string]map[string]string{
		"org.example.Opa":       {"authorizer.class.name": "org.example.Opa", "allow.everyone.if.no.acl.found": "true"},
		"GSSAPI":                {"listeners": "SASL_PLAINTEXT://:9092", "sasl.enabled.mechanisms": "GSSAPI"},
		"ssl.keystore.location": {"listeners": "SSL://:9092"},
	} {
		b, err := broker.New(broker.Config{Dir: "/data", FS: vfs.NewMemFS(), ListenFunc: listenIdle, Settings: given})
		if err == nil {
			ctx, cancel := context.WithCancel(t.Context())
			cancel()
			err = b.Run(ctx)
		}
		if err == nil || !strings.Contains(err.Error(), wantErr) {
			t.Errorf("error %v, want one about %q", err, wantErr)
		}
	}
}

// TestCleanStopIsNotLoggedAsADeath stops one broker after the other, and then checks that the last one comes back.
func TestCleanStopIsNotLoggedAsADeath(t *testing.T) {
	for name, tc := range map[string]struct {
		roles   map[int]string
		brokers []int
	}{
		"separate controllers":          {map[int]string{1: "controller", 2: "controller", 3: "controller", 7: "broker", 8: "broker"}, []int{8, 7}},
		"the only broker is a voter":    {map[int]string{1: "controller", 2: "controller", 3: "broker,controller"}, []int{3}},
		"the last broker has no quorum": {map[int]string{1: "broker,controller", 2: "broker,controller", 3: "broker,controller"}, []int{1, 2, 3}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := newTestCluster(t)
				launch := func(ids ...int) {
					for _, id := range ids {
						n.launch(id, tc.roles[id])
					}
					n.awaitReady(ids...)
				}
				launch(slices.Collect(maps.Keys(tc.roles))...)
				nodes, last := maps.Clone(n.all), tc.brokers[len(tc.brokers)-1]
				n.createTopic(last, "orders", 1, int16(len(tc.brokers)))
				produce(t, n.client(last), "orders", 0, 10)
				for _, id := range tc.brokers {
					began := time.Now()
					if n.stopNode(id); time.Since(began) >= 5*time.Second {
						t.Errorf("node %d has waited %v for a controller", id, time.Since(began))
					}
				}
				time.Sleep(20 * time.Second)
				for id, m := range nodes {
					if log := m.log.String(); strings.Contains(log, "a broker was fenced") || strings.Contains(log, "broken peer") {
						t.Errorf("node %d has logged:\n%s", id, log)
					}
				}
				launch(tc.brokers...)
				produce(t, n.client(last), "orders", 10, 20)
			})
		})
	}
}

// TestStopDelayRedirectsClients stops a leader whose address then stays silent, as that of a pod does.
func TestStopDelayRedirectsClients(t *testing.T) {
	const dialTimeout = 10 * time.Second
	for delay, waitsForTimeout := range map[string]bool{"0": true, "2000": false} {
		t.Run(delay, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := newTestCluster(t)
				n.extra["moldau.shutdown.delay.ms"] = delay
				n.launchThreeNodes("broker,controller")
				n.createTopicOn("orders", 1, 2, 3)
				var gone atomic.Bool
				cl, err := kgo.NewClient(kgo.SeedBrokers("node-2:9092"), kgo.MetadataMinAge(100*time.Millisecond),
					kgo.Dialer(func(ctx context.Context, network, address string) (net.Conn, error) {
						if address == "node-1:9092" && gone.Load() {
							_ = retry.Sleep(t.Context(), dialTimeout)
						}
						return n.net.Dial(ctx, network, address)
					}))
				mustSucceed(t, err)
				defer cl.Close()
				produce(t, cl, "orders", 0, 1)
				go func() {
					n.stopNode(1)
					gone.Store(true)
				}()
				var longest time.Duration
				for i := 1; i < 5; i++ {
					time.Sleep(time.Second)
					began := time.Now()
					produce(t, cl, "orders", i, i+1)
					longest = max(longest, time.Since(began))
				}
				if !gone.Load() || (longest >= dialTimeout) != waitsForTimeout {
					t.Errorf("the longest wait was %v; the node has stopped: %v", longest, gone.Load())
				}
			})
		})
	}
}
