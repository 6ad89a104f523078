package bench

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
)

// featureTrial runs one feature repeatedly at one size, on Moldau or on its peer.
type featureTrial struct {
	ctx    context.Context
	bench  *featureBench
	node   *featureNode
	isPeer bool
	count  int

	fixtures map[string]string // The topics that all runs share, by their purpose.
	topics   []string          // Those of the fixtures come first.
	conns    []*rawConn
	cost     featureCost
}

// runOnce runs the feature, and then removes all that is no fixture.
func (t *featureTrial) runOnce(f feature) (featureCost, error) {
	t.cost = featureCost{}
	err := f.run(t)
	for _, c := range t.conns {
		c.Close()
	}
	t.conns = nil
	t.deleteTopics(len(t.fixtures))
	if err != nil {
		err = fmt.Errorf("on %s: %w", t.node.name, err)
	}
	return t.cost, err
}

// measure times the work. The CPU time includes what the broker does afterwards, until it is idle.
// It replaces an earlier cost, so the last call of a run counts.
func (t *featureTrial) measure(work func() error) error {
	for _, n := range t.bench.nodes.all() {
		if _, err := n.awaitIdle(t.ctx); err != nil {
			return err
		}
	}
	before, err := readCPUTime(t.node.pid())
	if err != nil {
		return err
	}
	t.cost.cpu = 0
	began := time.Now()
	if err := work(); err != nil {
		return err
	}
	t.cost.wall = time.Since(began)
	after, err := t.node.awaitIdle(t.ctx)
	t.cost.cpu += after - before
	return err
}

// inParallel divides t.count calls between the workers.
func (t *featureTrial) inParallel(workers int, call func(worker, i int) error) error {
	var wg sync.WaitGroup
	errs := make([]error, workers)
	for w := range workers {
		wg.Go(func() {
			for i := w; i < t.count && errs[w] == nil; i += workers {
				errs[w] = call(w, i)
			}
		})
	}
	wg.Wait()
	return errors.Join(errs...)
}

// measureCalls times t.count calls on new connections to a listener.
func (t *featureTrial) measureCalls(l listenerKind, connections int, call func(c *rawConn, i int) error) error {
	first := len(t.conns)
	for range connections {
		c, err := t.dial(l)
		if err != nil {
			return err
		}
		t.conns = append(t.conns, c)
	}
	return t.measure(func() error {
		return t.inParallel(connections, func(w, i int) error { return call(t.conns[first+w], i) })
	})
}

// shell runs a script in the nodes' directory, returns its output, and adds its CPU time to the cost.
// The script's arguments are $1 and so on.
func (t *featureTrial) shell(script string, args ...string) (string, error) {
	moldau, err := filepath.Abs(t.bench.moldau)
	if err != nil {
		return "", err
	}
	cmd := exec.CommandContext(t.ctx, "bash", append([]string{"-euo", "pipefail", "-c", script, "bash"}, args...)...)
	cmd.Dir, cmd.WaitDelay = t.bench.nodes.dir, time.Second
	cmd.Env = append(os.Environ(), "MOLDAU="+moldau, "BROKER="+t.node.addr, "APACHE="+t.bench.nodes.apache.addr,
		"CONSOLE="+t.bench.nodes.console, "REGISTRY="+t.bench.nodes.registry)
	var stderr strings.Builder
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s: %w: %s", script, err, stderr.String())
	}
	t.cost.cpu += cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()
	return strings.TrimSpace(string(out)), nil
}

// newName returns a name for a topic or a group that no other run has used.
func newName() string { return fmt.Sprint("bench-", time.Now().UnixNano()) }

// createTopic returns a new topic whose partitions all respond. Each setting is key=value.
func (t *featureTrial) createTopic(partitions int, settings ...string) (string, error) {
	name := newName()
	return name, t.createTopics([]string{name}, partitions, settings...)
}

func (t *featureTrial) createTopics(names []string, partitions int, settings ...string) error {
	configs := map[string]*string{}
	if t.node == t.bench.nodes.floor {
		configs["flush.messages"] = new("1") // It then syncs before it acknowledges, as Moldau does.
	}
	for _, s := range settings {
		key, value, _ := strings.Cut(s, "=")
		configs[key] = &value
	}
	t.topics = append(t.topics, names...)
	for some := range slices.Chunk(names, max(maxPartitionsPerRequest/(partitions+1), 1)) {
		created, err := t.node.admin.CreateTopics(t.ctx, int32(partitions), 1, configs, some...)
		if err = errors.Join(err, created.Error()); err != nil {
			return err
		}
	}
	return t.awaitRecords(0, names...)
}

// deleteTopics deletes the trial's topics, except the first ones.
func (t *featureTrial) deleteTopics(keep int) {
	for some := range slices.Chunk(t.topics[keep:], maxPartitionsPerRequest) {
		_, _ = t.node.admin.DeleteTopics(t.ctx, some...) // At worst they take space until the nodes end.
	}
	t.topics = t.topics[:keep]
}

// fixture returns a topic that all runs share. Its first call creates and fills it.
func (t *featureTrial) fixture(purpose string, partitions int, fill func(topic string) error, settings ...string) (string, error) {
	if topic, ok := t.fixtures[purpose]; ok {
		return topic, nil
	}
	topic, err := t.createTopic(partitions, settings...)
	if err != nil {
		return "", err
	}
	t.topics = slices.Insert(t.topics[:len(t.topics)-1], 0, topic)
	t.fixtures[purpose] = topic
	if fill == nil {
		return topic, nil
	}
	return topic, fill(topic)
}

// await polls until the condition holds. Its pauses grow with the wait, so they add little time, and the polls add little load.
func (t *featureTrial) await(what string, condition func() (bool, error)) error {
	began := time.Now()
	for {
		ok, err := condition()
		if ok {
			return nil
		}
		select {
		case <-t.ctx.Done():
			return fmt.Errorf("waiting for %s: %w", what, errors.Join(t.ctx.Err(), err))
		case <-time.After(max(time.Since(began)/50, 2*time.Millisecond)):
		}
	}
}

// awaitRecords waits until all partitions of the topics respond, and their end offsets add up to count.
func (t *featureTrial) awaitRecords(count int, topics ...string) error {
	return t.await(fmt.Sprintf("%d records in %s", count, topics[0]), func() (bool, error) {
		ends, err := t.node.admin.ListEndOffsets(t.ctx, topics...)
		sum := 0
		ends.Each(func(o kadm.ListedOffset) { sum += int(o.Offset) })
		err = errors.Join(err, ends.Error())
		return err == nil && len(ends) == len(topics) && sum == count, err
	})
}

// on returns a trial for preparations on another node. The caller must delete its topics.
func (t *featureTrial) on(n *featureNode) *featureTrial {
	return &featureTrial{ctx: t.ctx, bench: t.bench, node: n, count: t.count}
}
