package tablestest

import (
	"context"
	"crypto/sha256"
	"flag"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/cryptotest"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/moldau-broker/moldau/broker"
	"github.com/moldau-broker/moldau/broker/internal/harness/drawn"
	"github.com/moldau-broker/moldau/broker/internal/harness/testcluster"
	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/objectstore"
	"github.com/moldau-broker/moldau/internal/tagged/tablestate"
)

// The simulation has only a model of the log. This file plays drawn faults on whole brokers, whose logs are replicated,
// tiered, compacted and cut, and drawncheck_test.go compares the table with its topic. A seed repeats exactly if the command
// broker/internal/tests/repeatable has built the test.

var drawnSeeds = flag.Uint64("tables.drawn", 0, "how many seeds TestDrawnFaults runs, from -tables.first on")

var drawnLog = flag.Bool("tables.log", false, "print all that the brokers of TestDrawnFaults have logged")

var drawnOrder = flag.Int("tables.order", 0, "another number plays the same faults with another order of the goroutines")

const drawnPartitions, drawnSteps = drawn.Partitions, 40

// drawing is one run on three nodes, with the topic t.
type drawing struct {
	*cluster

	random *rand.Rand
	// isLossy allows what takes records from a topic: unclean elections, and power cuts of several nodes.
	isLossy               bool
	wasPaused             bool // Compaction does not wait for a table that is turned off.
	isCompacted, isTiered bool
	replicas              int
	// badNode, if not 0, has a disk that corrupts t and the coordinators' logs. The two other replicas have all records.
	badNode int
	steps   []string
	load    drawn.Load
}

func TestDrawnFaults(t *testing.T) {
	if *drawnSeeds == 0 {
		t.Skip("run it with: make check WHAT=tables/drawn")
	}
	for seed := *firstSeed; seed < *firstSeed+*drawnSeeds; seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			cryptotest.SetGlobalRandom(t, seed)
			r := rand.New(rand.NewPCG(seed, 0))
			d := &drawing{random: r, isLossy: seed%2 == 1, isTiered: seed%3 == 1, isCompacted: seed%3 == 2, replicas: 2 + r.IntN(2)}
			if seed%2 == 0 && seed%8 != 0 {
				d.badNode, d.replicas = 1+r.IntN(3), 3
			}
			settings := parse("log.cleaner.backoff.ms=2000 log.initial.task.delay.ms=0 log.retention.check.interval.ms=2000 transaction.state.log.num.partitions=1")
			cfg := testcluster.Config{Nodes: 3, Seed: seed, Settings: settings}
			if d.isLossy {
				settings["moldau.log.sync"] = "false"
			}
			if d.isTiered {
				cfg.Remote, settings["moldau.remote.url"] = objectstore.NewMem(), "s3://tiers"
			}
			runWith(t, cfg, func(c *cluster) {
				d.cluster = c
				for range *drawnOrder {
					rand.Uint64() // The repeatable runtime draws the order of selects and timers from the same sequence.
				}
				defer func() {
					if t.Logf("digest of the run: %x", sha256.Sum256([]byte(c.log.String()))); *drawnLog {
						t.Log(c.log.String())
					}
					if t.Failed() {
						t.Logf("the steps were:\n%s\nrepeat it with: make check WHAT=tables/drawn SEED=%d SEEDS=1", strings.Join(d.steps, "\n"), seed)
					}
				}()
				d.play()
			})
		})
	}
}

func (d *drawing) note(format string, args ...any) {
	d.steps = append(d.steps, time.Now().Format("15:04:05.000 ")+fmt.Sprintf(format, args...))
}

func (d *drawing) play() {
	settings := "moldau.table=raw moldau.table.interval.ms=2000 segment.bytes=1024 file.delete.delay.ms=0"
	if d.isLossy {
		settings += " unclean.leader.election.enable=true min.insync.replicas=1"
	} else {
		settings += " min.insync.replicas=2"
	}
	if d.isTiered {
		settings += " remote.storage.enable=true local.retention.bytes=0"
	}
	if d.isCompacted {
		settings += " cleanup.policy=compact min.cleanable.dirty.ratio=0 delete.retention.ms=5000"
	}
	d.note("%d replicas, %s", d.replicas, settings)
	_, err := d.CreateTopic(d.ctx(), broker.Topic{Name: "t", Partitions: drawnPartitions, Replicas: int16(d.replicas), Configs: parse(settings)})
	d.must(err)
	d.head("t")

	d.load.Dial, d.load.NewClient = d.Dial, func(opts ...kgo.Opt) *kgo.Client { return d.clientOf("", opts...).Raw }
	stop := d.load.Start(d.ctx(), d.random)
	defer stop()
	pass(5 * time.Second)
	for range drawnSteps {
		d.step()
		pass(time.Duration(d.random.IntN(1<<d.random.IntN(16))) * time.Millisecond)
	}
	d.heal()
	pass(20 * time.Second)
	stop()
	pass(2 * time.Minute) // The transactions that are still open time out.
	d.await(func() error { return set(d.ctx(), d.admin, "t", "moldau.table=raw") })
	d.check()
}

// nodesIn returns the nodes in one of the states, in a drawn order.
func (d *drawing) nodesIn(states ...string) (ids []int) {
	for _, n := range d.DescribeNodes() {
		if slices.Contains(states, n.State) {
			ids = append(ids, n.Node)
		}
	}
	d.random.Shuffle(len(ids), func(i, j int) { ids[i], ids[j] = ids[j], ids[i] })
	return ids
}

// heal brings all nodes back.
func (d *drawing) heal() {
	d.HealNetwork()
	d.lake.SetFaults(nil)
	if paused := d.nodesIn("paused"); len(paused) > 0 {
		d.must(d.Resume(paused...))
	}
	if down := d.nodesIn("down"); len(down) > 0 {
		d.must(d.Restart(down...))
	}
}

var nodeFaults = []string{"stop", "kill", "cut the power of", "pause", "cut off"}

// harm takes an index of nodeFaults.
func (d *drawing) harm(how, node int) {
	d.must([]func(...int) error{d.Stop, d.Kill, d.Crash, d.Pause, d.PartitionNetwork}[how](node))
}

func (d *drawing) step() {
	ctx, cancel := context.WithTimeout(d.ctx(), 5*time.Second)
	defer cancel()
	node, partition := 1+d.random.IntN(3), d.random.Int32N(drawnPartitions)
	switch kind := d.random.IntN(20); {
	case kind < 5 && d.isLossy: // The nodes take turns without a pause, so that a replica which lags is the only one.
		down := d.nodesIn("down")
		if !slices.Contains(down, node) {
			how := d.random.IntN(3)
			d.note("%s node %d, and then start %v", nodeFaults[how], node, down)
			d.harm(how, node)
			if len(down) > 0 {
				d.must(d.Restart(down...))
			}
			pass(20 * time.Second)
		}
	case kind < 8:
		how := d.random.IntN(len(nodeFaults))
		d.note("heal, and %s node %d", nodeFaults[how], node)
		if d.heal(); !d.isLossy {
			d.must(d.WaitUntilStable(d.ctx(), 5*time.Minute))
		}
		d.harm(how, node)
	case kind < 10:
		d.note("heal")
		d.heal()
	case kind < 11 && d.isLossy:
		d.note("cut the power of all")
		d.heal()
		d.must(d.Crash())
		d.heal()
	case kind < 13:
		mode := []string{"off", "raw", "raw"}[d.random.IntN(3)]
		d.wasPaused = d.wasPaused || mode == "off"
		d.note("moldau.table=%s: %v", mode, set(ctx, d.admin, "t", "moldau.table="+mode))
	case kind < 14:
		d.note("the bucket of the table fails")
		d.lake.SetFaults(func(objectstore.Call) objectstore.Fault { return objectstore.Fault{Err: errDown} })
	case kind < 15:
		var to []int32
		for _, i := range d.random.Perm(3)[:d.replicas] {
			to = append(to, int32(i+1))
		}
		_, err := d.admin.Reassign(ctx, map[client.TopicPartition][]int32{{Topic: "t", Partition: partition}: to}, true)
		d.note("move partition %d to %v: %v", partition, to, err)
	case d.badNode != 0:
		d.corrupt(partition)
	default:
		if resumed, err := d.resumeIfDiverged(ctx); resumed {
			d.note("resume: %v", err)
		}
	}
}

func (d *drawing) corrupt(partition int32) {
	fs, dir, err := d.DataDir(d.badNode)
	d.must(err)
	name := fmt.Sprint("t-", partition)
	if i := d.random.IntN(6); i < 2 {
		name = []string{"__moldau_tables-0", "__transaction_state-0"}[i]
	}
	what, err := drawn.CorruptFile(d.random, fs, filepath.Join(dir, name), slices.Contains(d.nodesIn("down"), d.badNode))
	if d.must(err); what != "" {
		d.note("%s of node %d", what, d.badNode)
	}
}

func (d *drawing) resumeIfDiverged(ctx context.Context) (isDiverged bool, _ error) {
	t, h, err := status(ctx, d.admin, "t")
	if err != nil || t.Cause != "diverged" {
		return false, err
	}
	_, err = d.admin.AskTables(ctx, int32(1+d.random.IntN(3)), tablestate.Request{Action: tablestate.Resume, FromStart: true, Topic: "t", TableID: h.ID})
	return true, err
}
