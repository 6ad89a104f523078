package faults

import (
	"bytes"
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/moldau-broker/moldau/integration"
	"github.com/moldau-broker/moldau/integration/cluster"
	"github.com/moldau-broker/moldau/integration/testbed"
)

var (
	registryFaultsTime = flag.Duration("registry-faults", 0, "how long TestRegistryFaults causes faults; 0 skips the test")
	registryInterval   = flag.Duration("registry-faults.interval", 500*time.Millisecond, "the pause between two writes of a writer of TestRegistryFaults")
)

const (
	registryNodes   = 3
	registryWriters = 16
)

// registryFaultKinds names the faults of faultKinds that TestRegistryFaults draws.
var registryFaultKinds = []string{"kill", "kill-two", "kill-all", "pause", "isolate", "isolate-all", "bridge", "one-way-out", "one-way-in"}

// TestRegistryFaults checks the schema registry under kills and cuts, while writers on all nodes race and the
// topic is compacted. No id may be given twice, no acknowledged version may be lost or denied, and no subject
// may accept two versions that exclude each other. After each fault, every node must take writes again.
func TestRegistryFaults(t *testing.T) {
	if *registryFaultsTime == 0 {
		t.Skip("faults of the schema registry: they take minutes; run make check WHAT=faults/registry")
	}
	if !testbed.EnsureLinuxNamespaces(t, "-binary", integration.BinaryPath(t)) {
		return
	}
	r, load := startRegistryCluster(t)
	ctx, stop := context.WithCancel(t.Context())
	var writers sync.WaitGroup
	defer writers.Wait()
	defer stop()
	for w := range registryWriters {
		writers.Go(func() { load.write(ctx, w) })
	}
	load.awaitProgress(r)
	cluster.Retry(t, "frequent compaction", func(ctx context.Context) error {
		_, err := r.Admin.AlterTopicConfigs(ctx, []kadm.AlterConfig{
			{Name: "segment.ms", Value: new("10000")}, {Name: "min.cleanable.dirty.ratio", Value: new("0.01")},
		}, "_schemas")
		return err
	})
	drawn := map[string]int{}
	var deck []int
	for end := time.Now().Add(*registryFaultsTime); time.Now().Before(end); deck = deck[1:] {
		if len(deck) == 0 {
			deck = r.random.Perm(len(registryFaultKinds))
		}
		kind, nodes := registryFaultKinds[deck[0]], r.drawNodes(r.Members()) // The only topic is that of the schemas.
		// The other faults need the leader, because two followers may send each other nothing.
		// But a leader that is also the active controller opens no connection, so one-way-out needs a follower.
		if r.random.IntN(3) == 0 && slices.Contains([]string{"kill", "pause", "isolate"}, kind) || kind == "one-way-out" {
			slices.Reverse(nodes) // A follower first.
		}
		drawn[kind]++
		r.logf("%s, nodes in the order %v", kind, nodeIDs(nodes))
		faultKinds[kind](r, nodes)
		load.awaitProgress(r)
		r.sleepRandomTime(*cluster.SessionTimeout)
		r.checkNoNodeCrashed()
	}
	stop()
	writers.Wait()
	r.AwaitFullISR(t)
	load.checkAllNodes()
	r.CheckNoFatalLogLines(t)
	for i, n := range r.Nodes {
		if log := n.LogOutput(); strings.Contains(log, "has lost records") || strings.Contains(log, "skipped a record") {
			t.Errorf("the registry of node %d has lost or skipped records", i+1)
		}
	}
	t.Logf("seed %d, faults: %v\nversions acknowledged by each node: %v; ids: %d; answers by status (0 is none): %v",
		*faultsSeed, drawn, load.mu.byNode, len(load.mu.schemas), load.mu.statuses)
	if load.mu.statuses[http.StatusConflict] == 0 || load.mu.statuses[0] == 0 {
		t.Error("no version was refused, or no request has met a fault")
	}
}

func startRegistryCluster(t *testing.T) (*faultRun, *registryLoad) {
	r, load := &faultRun{t: t, random: rand.New(rand.NewPCG(*faultsSeed, 0))}, &registryLoad{t: t}
	load.mu.schemas, load.mu.statuses = map[int]string{}, map[int]int{}
	var addrs, controllers []string
	for i := range registryNodes {
		h := testbed.NewVirtualHost(t, i+1)
		r.hosts, load.urls = append(r.hosts, h), append(load.urls, "http://"+h.IP+":8081")
		addrs, controllers = append(addrs, fmt.Sprint(h.IP, ":", brokerPort)), append(controllers, fmt.Sprint(h.IP, ":", controllerPort))
	}
	r.Cluster = cluster.NewStopped(t, addrs, controllers)
	for i, n := range r.Nodes {
		n.Wrapper = r.hosts[i].Exec
		n.Args = slices.Concat(n.Args, cluster.QuickSettings, []string{
			"--set", "moldau.registry.listener=:8081", "--set", "log.cleaner.backoff.ms=2000",
			"--set", "moldau.registry.user.bytes=1000000000", // All writers are one user, and a run may be long.
		})
	}
	r.Start(t)
	return r, load
}

// registeredVersion is a version as the registry shows it.
type registeredVersion struct {
	Subject, Schema string
	Version, ID     int
}

// registryLoad holds the writers of TestRegistryFaults, and what they were told. Any goroutine may use it.
type registryLoad struct {
	t    *testing.T
	urls []string

	mu struct {
		sync.Mutex

		schemas      map[int]string      // By id. No two requests have the same schema.
		acknowledged []registeredVersion // Without those that were deleted.
		byNode       [registryNodes]int
		statuses     map[int]int
	}
}

// send returns the status of the answer, or 0 if there is none.
func (l *registryLoad) send(ctx context.Context, node int, method, path string, in, out any) (status int) {
	ctx, cancel := context.WithTimeout(ctx, 20*time.Second)
	defer cancel()
	body, _ := json.Marshal(in)
	req, _ := http.NewRequestWithContext(ctx, method, l.urls[node]+path, bytes.NewReader(body))
	if resp, err := registryTransport.RoundTrip(req); err == nil {
		defer resp.Body.Close()
		if json.NewDecoder(resp.Body).Decode(out) == nil {
			status = resp.StatusCode
		}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.statuses[status]++
	return status
}

var registryTransport = &http.Transport{MaxIdleConnsPerHost: 2 * registryWriters}

// write registers new schemas at one node. All writers use the same subject for two seconds. Each schema has one
// of two required fields, so the first version decides which are compatible.
func (l *registryLoad) write(ctx context.Context, writer int) {
	random, node := rand.New(rand.NewPCG(*faultsSeed, uint64(writer)+1)), writer%registryNodes
	for n := 0; ; n++ {
		select {
		case <-time.After(time.Duration(random.Int64N(int64(2**registryInterval) + 1))):
		case <-ctx.Done():
			return
		}
		subject, temporary := fmt.Sprint("shared-", time.Now().Unix()/2), random.IntN(5) == 0
		if temporary {
			subject = fmt.Sprintf("temporary-%d-%d", writer, n)
		}
		schema := fmt.Sprintf(`{"type":"record","name":"R","doc":"%d-%d","fields":[{"name":"f%d","type":"int"}]}`, writer, n, random.IntN(2))
		var v registeredVersion
		status := l.send(ctx, node, http.MethodPost, "/subjects/"+subject+"/versions", map[string]string{"schema": schema}, &v)
		if status != http.StatusOK {
			if status != 0 && status != http.StatusConflict && status != http.StatusInternalServerError {
				l.t.Errorf("node %d has answered a write with the status %d", node+1, status)
			}
			continue
		}
		v.Subject, v.Schema = subject, schema
		l.acknowledge(node, v, temporary)

		var read registeredVersion
		other := random.IntN(registryNodes)
		status = l.send(ctx, other, http.MethodGet, fmt.Sprint("/schemas/ids/", v.ID), nil, &read)
		if status == http.StatusNotFound || status == http.StatusOK && read.Schema != schema {
			l.t.Errorf("node %d has acknowledged %+v, and then node %d answered %d %+v", node+1, v, other+1, status, read)
		}
		if temporary { // This often removes the highest id, which must not be given again.
			l.send(ctx, node, http.MethodDelete, "/subjects/"+subject, nil, new(any))
			l.send(ctx, node, http.MethodDelete, "/subjects/"+subject+"?permanent=true", nil, new(any))
		}
	}
}

func (l *registryLoad) acknowledge(node int, v registeredVersion, temporary bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if earlier, taken := l.mu.schemas[v.ID]; taken {
		l.t.Errorf("the id %d was given twice: to %s and to %s", v.ID, earlier, v.Schema)
	}
	l.mu.schemas[v.ID] = v.Schema
	if l.mu.byNode[node]++; !temporary {
		l.mu.acknowledged = append(l.mu.acknowledged, v)
	}
}

// awaitProgress waits until each node has acknowledged another version.
func (l *registryLoad) awaitProgress(r *faultRun) {
	counts := func() [registryNodes]int {
		l.mu.Lock()
		defer l.mu.Unlock()
		return l.mu.byNode
	}
	for node, before := range counts() {
		r.await(fmt.Sprint("a new version from node ", node+1), func() bool { return counts()[node] > before })
	}
}

// checkAllNodes compares what each node has with what the writers were told. They must have stopped.
func (l *registryLoad) checkAllNodes() {
	for node := range registryNodes {
		var versions []registeredVersion
		cluster.Retry(l.t, "the list of all versions", func(ctx context.Context) error {
			if status := l.send(ctx, node, http.MethodGet, "/schemas?deleted=true", nil, &versions); status != http.StatusOK {
				return fmt.Errorf("node %d answers with the status %d", node+1, status)
			}
			return nil
		})
		stored, schemas, fields := map[registeredVersion]bool{}, maps.Clone(l.mu.schemas), map[string]string{}
		for _, v := range versions {
			if other, taken := schemas[v.ID]; taken && other != v.Schema {
				l.t.Errorf("node %d has %+v, but its id is also that of %s", node+1, v, other)
			}
			_, field, _ := strings.Cut(v.Schema, `"fields"`)
			if other, ok := fields[v.Subject]; ok && other != field {
				l.t.Errorf("node %d has %+v, which is not compatible with the version before", node+1, v)
			}
			stored[v], schemas[v.ID], fields[v.Subject] = true, v.Schema, field
		}
		for _, v := range l.mu.acknowledged {
			if !stored[v] {
				l.t.Errorf("node %d has lost %+v", node+1, v)
			}
		}
	}
}
