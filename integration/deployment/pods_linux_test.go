package deployment

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"flag"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/scram"
	apps "k8s.io/api/apps/v1"
	batch "k8s.io/api/batch/v1"
	core "k8s.io/api/core/v1"

	"github.com/moldau-broker/moldau/integration/testbed"
)

var binaryDir = flag.String("binary-dir", "", "a directory with a static moldau binary; by default the test builds one")

const topic = "numbers"

// TestPods checks that every acknowledged record is stored exactly once, although the pods are
// updated and restarted while a producer writes.
func TestPods(t *testing.T) {
	if *binaryDir == "" {
		*binaryDir = t.TempDir()
		build := exec.Command("go", "build", "-C", "../..", "-trimpath", "-o", *binaryDir, "./cmd/moldau")
		build.Env, build.Stderr = append(os.Environ(), "CGO_ENABLED=0"), os.Stderr
		panicOnError(build.Run())
	}
	if !testbed.EnsureLinuxNamespaces(t, "-binary-dir", *binaryDir) {
		return
	}
	for name, r := range map[string]release{
		"plain file":          readPlainManifest(),
		"default values":      must(renderChart("", nil)),
		"TLS and SASL":        must(renderChart(valuesWithProtocol("SASL_SSL"), nil)),
		"client certificates": must(renderChart(valuesWithProtocol("SSL"), nil)),
		"one node":            must(renderChart("controller: {replicaCount: 1}", nil)),
	} {
		t.Run(name, func(t *testing.T) {
			k := newKubelet(t, r)
			k.startBeforeNamesResolve()
			client := k.newClient()
			must(kadm.NewClient(client).CreateTopic(t.Context(), 6, -1, nil, topic))
			stopProducer := startProducer(t, client)
			k.replacePodsOneAtATime()
			if len(k.pods) > 1 {
				k.replaceVolume(0)
			}
			if name == "TLS and SASL" {
				k.addAndRemoveBroker(valuesWithProtocol("SASL_SSL"))
			}
			k.killAndRestartAllPods()
			k.checkRecords(stopProducer())
		})
	}
}

func (k *kubelet) startBeforeNamesResolve() {
	for ordinal := range k.pods {
		k.startPod(ordinal)
	}
	k.awaitProbe(k.container.LivenessProbe, k.pods...)
	for _, p := range k.pods[1:] {
		retryUntilSuccess(k.t, func() error {
			if _, ok := k.dns.missed.Load(p.dnsName); !ok {
				return fmt.Errorf("no pod looks up %s", p.dnsName)
			}
			return nil
		})
		if k.runProbe(p, k.container.ReadinessProbe) == nil {
			k.t.Fatalf("%s is ready although it cannot have found the other nodes", p.name)
		}
	}
	for _, p := range k.pods {
		k.publishAddress(p)
	}
	k.awaitProbe(k.container.ReadinessProbe, k.pods...)
}

// replacePodsOneAtATime does a rolling update. Like Kubernetes, it waits only for the readiness probe.
func (k *kubelet) replacePodsOneAtATime() {
	for ordinal, old := range slices.Backward(k.pods) {
		k.deletePod(old, syscall.SIGTERM)
		k.restartPodAndCheckInSync(ordinal)
	}
}

func (k *kubelet) replaceVolume(ordinal int) {
	k.deletePod(k.pods[ordinal], syscall.SIGTERM)
	panicOnError(os.RemoveAll(filepath.Join(k.claims, k.pods[ordinal].name)))
	k.restartPodAndCheckInSync(ordinal)
}

func (k *kubelet) restartPodAndCheckInSync(ordinal int) {
	began, p := time.Now(), k.startPod(ordinal)
	k.awaitProbe(k.container.LivenessProbe, p) // Until now, the name has resolved to the old address.
	k.publishAddress(p)
	k.awaitProbe(k.container.ReadinessProbe, p)
	k.t.Logf("%s is ready at %s after %v", p.name, p.host.IP, time.Since(began).Round(time.Millisecond))
	seed := k.newClient(kgo.SeedBrokers(p.dnsName)).SeedBrokers()[0]
	for _, partition := range must(kmsg.NewPtrMetadataRequest().RequestWith(k.t.Context(), seed)).Topics[0].Partitions {
		if !slices.Contains(partition.ISR, int32(ordinal)) {
			k.t.Fatalf("%s is ready, but the in-sync replicas of partition %d are %v", p.name, partition.Partition, partition.ISR)
		}
	}
}

// addAndRemoveBroker checks that the hook of an upgrade fails until the broker that it removes is empty.
func (k *kubelet) addAndRemoveBroker(values string) {
	grown, brokers := must(renderChart(values+"broker: {replicaCount: 1}", k.release)), *k
	brokers.set, brokers.pods = findObject[*apps.StatefulSet](k.t, grown, "moldau-broker"), make([]*pod, 1)
	brokers.container = brokers.set.Spec.Template.Spec.Containers[0]
	added := brokers.startPod(0)
	k.publishAddress(added)
	k.awaitProbe(brokers.container.ReadinessProbe, added)

	// The job's pod has the volumes and the password of a node.
	hook := findObject[*batch.Job](k.t, must(renderChart(values, grown)), "moldau-scale-down").Spec.Template.Spec.Containers[0].Command
	connect := hook[slices.Index(hook, "100")+1:]
	for _, step := range []struct{ command, hookSays string }{{"balance", "would lose a replica"}, {"drain 100", "node 100 may stop"}} {
		if out, err := k.pods[0].exec(slices.Concat(strings.Fields("moldau cluster "+step.command+" --apply"), connect)...); err != nil {
			k.t.Fatalf("%s: %v\n%s", step.command, err, out)
		}
		if out, err := k.pods[0].exec(hook...); !strings.Contains(out, step.hookSays) || (err == nil) != (step.command != "balance") {
			k.t.Fatalf("after %s, the hook says: %v\n%s", step.command, err, out)
		}
	}
	brokers.deletePod(added, syscall.SIGTERM)
}

func (k *kubelet) killAndRestartAllPods() {
	for _, p := range k.pods {
		k.deletePod(p, syscall.SIGKILL)
	}
	for ordinal := range k.pods {
		k.publishAddress(k.startPod(ordinal))
	}
	k.awaitProbe(k.container.ReadinessProbe, k.pods...)
}

// newClient returns a client that uses the password and the certificate authority of the release, if it has them.
func (k *kubelet) newClient(extra ...kgo.Opt) *kgo.Client {
	dialer := &net.Dialer{Resolver: clusterResolver, Timeout: 5 * time.Second}
	options := []kgo.Opt{kgo.SeedBrokers(k.pods[0].dnsName), kgo.Dialer(dialer.DialContext), kgo.AlwaysRetryEOF(), kgo.MetadataMinAge(100 * time.Millisecond)}
	for _, object := range k.release {
		if secret, ok := object.(*core.Secret); ok && secret.Type == core.SecretTypeTLS {
			trusted := x509.NewCertPool()
			trusted.AppendCertsFromPEM(secret.Data["ca.crt"])
			options = append(options, kgo.Dialer((&tls.Dialer{NetDialer: dialer, Config: &tls.Config{RootCAs: trusted}}).DialContext))
		} else if ok {
			options = append(options, kgo.SASL(scram.Auth{User: "user1", Pass: readClientPasswords(k.t, k.release)[0]}.AsSha512Mechanism()))
		}
	}
	client := must(kgo.NewClient(append(options, extra...)...))
	k.t.Cleanup(client.Close)
	return client
}

// startProducer writes records with the keys 0, 1, 2 and so on in the background. The returned
// function stops the producer, waits until all records are acknowledged, and returns their number.
func startProducer(t *testing.T, client *kgo.Client) (stop func() int) {
	running, cancel := context.WithCancel(t.Context())
	var producer sync.WaitGroup
	count, failures := 0, kgo.AbortingFirstErrPromise(client)
	producer.Go(func() {
		for tick := time.Tick(5 * time.Millisecond); running.Err() == nil; count++ {
			client.Produce(t.Context(), &kgo.Record{Topic: topic, Key: []byte(strconv.Itoa(count)), Value: []byte(strings.Repeat("v", 1000))}, failures.Promise())
			<-tick
		}
	})
	return func() int {
		cancel()
		producer.Wait()
		if err := failures.Err(); err != nil {
			t.Fatal(err)
		}
		return count
	}
}

func (k *kubelet) checkRecords(count int) {
	ctx, cancel := context.WithTimeout(k.t.Context(), 2*time.Minute)
	defer cancel()
	consumer, seen := k.newClient(kgo.ConsumeTopics(topic), kgo.ConsumerGroup("readers")), map[string]bool{}
	for len(seen) < count {
		if ctx.Err() != nil {
			k.t.Fatalf("read %d of %d acknowledged records", len(seen), count)
		}
		for r := range consumer.PollFetches(ctx).RecordsAll() {
			if seen[string(r.Key)] {
				k.t.Fatalf("record %s was written twice", r.Key)
			}
			seen[string(r.Key)] = true
		}
	}
	k.t.Logf("read all %d acknowledged records", count)
}
