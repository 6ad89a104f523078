package quorum

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/control/quorum/kraft"
	"github.com/moldau-broker/moldau/broker/internal/harness/memnet"
	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/internal/testkit/slow"
	"github.com/moldau-broker/moldau/logstore"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol"
	"github.com/moldau-broker/moldau/protocol/batch"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

// cluster is a set of nodes on an in-memory network. Nodes 1 to 3 are static voters
// (controller.quorum.voters), and all other nodes are observers.
type cluster struct {
	t       *testing.T
	network *memnet.Network
	disks   map[int32]*vfs.MemFS
	faults  map[int32]*vfs.FaultFS // Nil unless a test makes it.
	nodes   map[int32]*node
	change  []func(*Options)
	alone   atomic.Int32 // The id of the isolated node, or 0 if there is none.
	// dropsTags makes the nodes ignore the tagged fields of a fetch, as Apache Kafka does.
	dropsTags atomic.Bool
}

const listenerName = "CONTROLLER"

func newCluster(t *testing.T, change ...func(*Options)) *cluster {
	return &cluster{t: t, network: memnet.New(), disks: map[int32]*vfs.MemFS{}, nodes: map[int32]*node{}, change: change}
}

func host(id int32) string { return fmt.Sprintf("node-%d", id) }

func endpoints(id int32) []metadata.VoterEndpoint {
	return []metadata.VoterEndpoint{{Name: listenerName, Host: host(id), Port: 9093}}
}

// start starts the given nodes. A node that ran before keeps its disk, and a new node gets a freshly
// formatted disk.
func (c *cluster) start(ids ...int32) {
	c.t.Helper()
	for _, id := range ids {
		disk := c.disks[id]
		if disk == nil {
			disk = vfs.NewMemFS()
			if err := errors.Join(disk.MkdirAll(dataDir, 0o755), disk.SyncDir("/"), WriteBootstrapSnapshot(disk, metaDir, nil, nil, 1)); err != nil {
				c.t.Fatal(err)
			}
			c.disks[id] = disk
		}
		c.nodes[id] = c.repairAndStart(id, append([]func(*Options){func(o *Options) {
			o.Quorum.Replica = kraft.ReplicaKey{ID: id, DirectoryID: directoryOf(id)}
			o.Quorum.Controller = id <= 3
			o.Quorum.Listener = listenerName
			o.Quorum.Endpoints = endpoints(id)
			for v := range int32(3) {
				o.Quorum.StaticVoters = append(o.Quorum.StaticVoters, metadata.VoterNode{ID: v + 1, Endpoints: endpoints(v + 1)})
			}
			o.Peers.Dial = func(ctx context.Context, network, address string) (net.Conn, error) {
				if alone := c.alone.Load(); alone != 0 && (id == alone) != (address == host(alone)+":9093") {
					return nil, errors.New("the cable is out")
				}
				return c.network.Dial(ctx, network, address)
			}
			o.Peers.ClientID = fmt.Sprint(id)
		}}, c.change...)...)
		c.serve(c.nodes[id], host(id)+":9093")
	}
}

func directoryOf(id int32) kafkaid.ID { return kafkaid.ID{15: byte(100 + id)} }

func (c *cluster) scan(id int32) LogScan {
	scan, err := ScanLog(c.disks[id], metaDir, false, func(batch.Batch, bool) {})
	if err != nil {
		c.t.Fatal(err)
	}
	return scan
}

// repairAndStart treats a corrupt log as the packages datadir and control do.
func (c *cluster) repairAndStart(id int32, change ...func(*Options)) *node {
	disk, corrupt := c.disks[id], c.scan(id).Corruption != ""
	change = append(change, func(o *Options) { o.LostRecords = corrupt })
	if corrupt {
		if err := KeepCorruptLog(disk, metaDir, directoryOf(id)); err != nil {
			c.t.Fatal(err)
		}
	}
	fsys := vfs.FS(disk)
	if c.faults != nil {
		c.faults[id] = vfs.NewFaultFS(disk)
		fsys = c.faults[id]
	}
	n, err := tryStartNode(c.t, fsys, change...)
	if _, lost := errors.AsType[*UnrecoverableLogError](err); lost {
		const old = dataDir + "/old"
		err = errors.Join(disk.Rename(metaDir, old), WriteBootstrapSnapshot(disk, metaDir, nil, nil, 1), CopyElectionStateFile(disk, old, metaDir), disk.RemoveAll(old))
		n = startNode(c.t, disk, change...)
	}
	if err != nil {
		c.t.Fatal(err)
	}
	return n
}

// kill stops a node and simulates a power failure on its disk.
func (c *cluster) kill(id int32) {
	n := c.nodes[id]
	delete(c.nodes, id)
	after := c.disks[id].SimulateCrash(rand.New(rand.NewPCG(uint64(id), 7)), vfs.CrashModes()[0])
	c.disks[id] = after
	n.stop()
}

// isolate disconnects a node from all other nodes until the test sets c.alone to 0.
func (c *cluster) isolate(id int32) {
	c.alone.Store(id)
	for other := range c.nodes {
		c.network.ResetConnsTo(host(other) + ":9093")
	}
}

// serve answers the requests of other nodes until the node stops.
func (c *cluster) serve(n *node, address string) {
	l, err := c.network.Listen("tcp", address)
	if err != nil {
		c.t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	stop := n.stop
	n.stop = func() {
		l.Close()
		c.network.ResetConnsTo(address)
		cancel()
		stop()
	}
	c.t.Cleanup(n.stop)
	go func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			go c.serveConn(ctx, conn, n.Node)
		}
	}()
}

// serveConn serves the requests of one connection, like the broker's server.
func (c *cluster) serveConn(ctx context.Context, conn net.Conn, n *Node) {
	defer conn.Close()
	for {
		var size [4]byte
		if _, err := io.ReadFull(conn, size[:]); err != nil {
			return
		}
		frame := make([]byte, binary.BigEndian.Uint32(size[:]))
		if _, err := io.ReadFull(conn, frame); err != nil {
			return
		}
		h, body, err := protocol.ReadRequestHeader(frame)
		if err != nil {
			return
		}
		req := kmsg.RequestForKey(h.Key)
		req.SetVersion(h.Version)
		if err := req.ReadFrom(body); err != nil {
			return
		}
		if fetch, ok := req.(*kmsg.FetchRequest); ok && c.dropsTags.Load() {
			fetch.UnknownTags = kmsg.Tags{}
		}
		var resp kmsg.Response
		if h.Key == int16(kmsg.ApiVersions) {
			served := kmsg.NewPtrApiVersionsResponse()
			served.Version = h.Version
			for key, newest := range versions {
				served.ApiKeys = append(served.ApiKeys, kmsg.ApiVersionsResponseApiKey{ApiKey: int16(key), MaxVersion: newest})
			}
			resp = served
		} else if resp, err = n.HandleRequest(ctx, req); err != nil {
			return
		}
		resp.SetVersion(h.Version)
		out := protocol.AppendResponseHeader(make([]byte, 4), h.Key, h.Version, h.Correlation)
		out = resp.AppendTo(out)
		binary.BigEndian.PutUint32(out, uint32(len(out)-4))
		if _, err := conn.Write(out); err != nil {
			return
		}
	}
}

// waitForLeader waits until a running node is the leader, and returns its controller log. If several nodes
// claim to lead, it picks the one with the highest epoch.
func (c *cluster) waitForLeader() *controllerLog {
	c.t.Helper()
	for began := time.Now(); time.Since(began) < time.Minute; time.Sleep(10 * time.Millisecond) {
		var newest *LeaderHandle
		for _, n := range c.nodes {
			if l := n.Status().Leadership; l != nil && (newest == nil || l.epoch > newest.epoch) {
				newest = l
			}
		}
		if newest != nil {
			return newest.NewControllerLog(0).(*controllerLog)
		}
	}
	for id, n := range c.nodes {
		st := n.Status()
		c.t.Logf("node %d: epoch %d, log end %d, catching up: %v", id, st.Epoch, st.End, st.CatchingUp)
	}
	c.t.Fatal("no node leads after a minute")
	return nil
}

// expectCommitted waits until all running nodes have committed the leader's whole log. It then checks that each
// node reads the feature levels in want.
func (c *cluster) expectCommitted(want ...int) {
	c.t.Helper()
	c.expectCommittedOn(slices.Collect(maps.Keys(c.nodes)), want...)
}

// expectCommittedOn waits until the given nodes have committed the leader's whole log. It then checks that each
// of them reads the feature levels in want.
func (c *cluster) expectCommittedOn(ids []int32, want ...int) {
	c.t.Helper()
	to := c.waitForLeader().LogEndOffset()
	for _, id := range ids {
		n := c.nodes[id]
		ctx, cancel := context.WithTimeout(c.t.Context(), time.Minute)
		st, err := n.WaitForStatus(ctx, func(st Status) bool { return st.Committed >= to && !st.CatchingUp })
		cancel()
		if err != nil {
			c.t.Fatalf("node %d has committed up to %d, the leader is at %d: %v", id, st.Committed, to, err)
		}
		if diff := cmp.Diff(want, n.committedLevels(c.t)); diff != "" {
			c.t.Errorf("node %d: %s", id, diff)
		}
	}
}

func TestLeaderWithAFullDiskResigns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		c.faults = map[int32]*vfs.FaultFS{}
		c.start(1, 2, 3)
		full := c.waitForLeader()
		full.commitLevels(t, 7)
		c.expectCommitted(7)
		c.faults[full.node.opts.Quorum.Replica.ID].AddRule(vfs.FaultRule{Op: vfs.OpWrite, Path: "*.log", Err: syscall.ENOSPC, Times: 1})
		if _, err := full.Append(time.UnixMilli(2), []coordinator.Record{featureRecord(8)}); !errors.Is(err, syscall.ENOSPC) {
			t.Fatalf("the append gives %v", err)
		}
		if time.Sleep(time.Second); c.waitForLeader().node == full.node {
			t.Error("it still leads")
		}
	})
}

func TestThreeVotersAndAnObserver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		c.start(1)
		time.Sleep(5 * time.Second)
		if st := c.nodes[1].Status(); st.Leadership != nil || st.Committed >= 0 {
			t.Fatalf("one of three voters alone: %+v", st)
		}
		c.start(4, 3)
		time.Sleep(5 * time.Second)
		if st := c.nodes[3].Status(); st.Epoch > 0 {
			t.Fatalf("two empty voters of three have begun an election: %+v", st)
		}
		c.start(2)
		c.waitForLeader().commitLevels(t, 1, 2)
		c.expectCommitted(1, 2)

		for _, n := range c.nodes {
			st := n.Status()
			if st.LeaderID != c.waitForLeader().node.opts.Quorum.Replica.ID || st.Leader.Host != host(st.LeaderID) {
				t.Errorf("a node takes %d at %v for the leader", st.LeaderID, st.Leader)
			}
		}
	})
}

// TestLeadersDie kills the leader six times with a simulated power failure. It checks that the other
// nodes elect a new leader, and that no committed record is lost.
func TestLeadersDie(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		c.start(1, 2, 3, 4)
		c.expectCommitted() // A voter that has missed the first election can vote only after it has caught up.
		var want []int
		for i := range 6 {
			l := c.waitForLeader()
			l.commitLevels(t, i)
			want = append(want, i)
			// The test does not wait for the commit, so this record may be lost.
			if _, err := l.Append(time.Now(), []coordinator.Record{{Value: metadata.EncodeRecord(&metadata.NoOpRecord{}, 0)}}); err != nil {
				t.Fatal(err)
			}
			dead := l.node.opts.Quorum.Replica.ID
			c.kill(dead)
			if next := c.waitForLeader(); next.Epoch() <= l.Epoch() {
				t.Errorf("epoch %d after %d", next.Epoch(), l.Epoch())
			}
			c.start(dead)
		}
		c.expectCommitted(want...)
	})
}

// TestCutOffLeaderIsOverwritten checks that an isolated leader cannot commit, and that its
// uncommitted records are truncated when it reconnects to the new leader.
func TestCutOffLeaderIsOverwritten(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		c.start(1, 2, 3)
		old := c.waitForLeader()
		old.commitLevels(t, 1)
		c.expectCommitted(1)
		id, committed := old.node.opts.Quorum.Replica.ID, old.LogEndOffset()
		c.isolate(id)
		for range 3 {
			if _, err := old.Append(time.Now(), []coordinator.Record{featureRecord(99)}); err != nil {
				t.Fatal(err)
			}
		}
		cut := c.nodes[id]
		delete(c.nodes, id)
		c.waitForLeader().commitLevels(t, 2)
		if _, err := old.Append(time.Now(), []coordinator.Record{featureRecord(99)}); err != nil && !errors.Is(err, coordinator.ErrNotCoordinator) {
			t.Errorf("append by the old leader: %v", err)
		}
		c.alone.Store(0)
		c.nodes[id] = cut
		c.expectCommitted(1, 2)
		if got := old.CommittedOffset(); got != committed {
			t.Errorf("the old leader takes its records below %d for committed, want %d", got, committed)
		}
		if _, err := old.Append(time.Now(), []coordinator.Record{featureRecord(99)}); !errors.Is(err, coordinator.ErrNotCoordinator) {
			t.Errorf("append by the old leader after another's epoch: %v", err)
		}
	})
}

// TestTruncationMeetsCorruption corrupts the log of an isolated leader, which must then truncate that log.
// The node must keep running, and end with the committed records.
func TestTruncationMeetsCorruption(t *testing.T) {
	const logBytes = 258
	step := 1
	if testing.Short() {
		step = 37
	}
	for at := 0; at < logBytes; at += step {
		for _, fault := range []string{"flip", "flip and restart", "shorten"} {
			t.Run(fmt.Sprintf("%s at %d", fault, at), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					c := newCluster(t)
					id := c.isolateDivergingLeader()
					path := filepath.Join(metaDir, "00000000000000000000.log")
					content, _ := vfs.ReadFile(c.disks[id], path)
					f, err := c.disks[id].OpenFile(path, os.O_WRONLY, 0)
					if err != nil || len(content) != logBytes {
						t.Fatalf("the log has %d bytes, want %d: %v", len(content), logBytes, err)
					}
					if fault == "shorten" {
						err = f.Truncate(int64(at))
					} else {
						_, err = f.WriteAt([]byte{content[at] ^ 1<<(at%8)}, int64(at))
					}
					if err := errors.Join(err, f.Sync(), f.Close()); err != nil {
						t.Fatal(err)
					}

					c.alone.Store(0)
					time.Sleep(time.Minute)
					// No checksum covers an offset, so the truncation can miss a wrong one. The next startup or read finds it.
					if fault == "flip and restart" {
						c.kill(id)
						c.start(id)
					} else {
						c.nodes[id].committedLevels(t)
					}
					c.expectCommitted(1, 2)
				})
			})
		}
	}
}

// isolateDivergingLeader starts three nodes, and returns an isolated one whose log has the levels 1 and 99. The others have 1 and 2.
func (c *cluster) isolateDivergingLeader() (id int32) {
	c.start(1, 2, 3)
	old := c.waitForLeader()
	old.commitLevels(c.t, 1)
	c.expectCommitted(1)
	id = old.node.opts.Quorum.Replica.ID
	c.isolate(id)
	if _, err := old.Append(time.Now(), []coordinator.Record{featureRecord(99)}); err != nil {
		c.t.Fatal(err)
	}
	isolated := c.nodes[id]
	delete(c.nodes, id)
	c.waitForLeader().commitLevels(c.t, 2)
	c.nodes[id] = isolated
	return id
}

// TestSnapshotIsFetched checks that a node fetches a snapshot if the leader has deleted the records
// that it needs, and that the node's reader restarts from that snapshot.
func TestSnapshotIsFetched(t *testing.T) {
	slow.Test(t)
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, func(o *Options) { o.RetentionBytes = 0 })
		c.start(1, 2, 3, 4)
		c.waitForLeader().commitLevels(t, 1)
		c.expectCommitted(1)
		r := &levelReader{reader: c.nodes[4].NewCommittedLogReader()}
		for !slices.Equal(r.levels, []int{1}) {
			r.next(t)
		}

		c.isolate(4)
		l := c.waitForLeader()
		l.commitLevels(t, 2)
		large := make([][]byte, 0, 1000) // Too large for one FetchSnapshot response.
		for i := range 1000 {
			large = append(large, metadata.EncodeRecord(&metadata.ConfigRecord{ResourceName: fmt.Sprint(i), Name: "k", Value: new(fmt.Sprintf("%010000d", i))}, 0))
		}
		large = append(large, featureRecord(3).Value)
		if err := l.node.TakeSnapshot(t.Context(), l.CommittedOffset(), time.Now(), slices.Values(large)); err != nil {
			t.Fatal(err)
		}
		start := l.node.log.LocalStartOffset()
		if start == 0 {
			t.Fatal("the log still goes back to its beginning")
		}
		l.commitLevels(t, 4)
		c.alone.Store(0)
		c.start(5) // Node 5 starts with an empty log.
		c.expectCommittedOn([]int32{4, 5}, 3, 4)
		for _, id := range []int32{4, 5} {
			if got := c.nodes[id].log.LocalStartOffset(); got != start {
				t.Errorf("the log of node %d begins at %d, the leader's at %d", id, got, start)
			}
		}
		for r.next(t).Committed < l.CommittedOffset() {
		}
		if r.resets != 2 || !slices.Equal(r.levels, []int{3, 4}) {
			t.Errorf("a reader began %d times and has read %v", r.resets, r.levels)
		}
	})
}

func TestStrangersAreRefused(t *testing.T) {
	n := startNode(t, newFormattedFS(t))
	n.waitForLeader(t)
	other := "another cluster"
	vote := kmsg.NewPtrVoteRequest()
	vote.Version, vote.ClusterID = 2, &other
	resp, err := n.HandleRequest(t.Context(), vote)
	if err != nil || resp.(*kmsg.VoteResponse).ErrorCode != kerr.InconsistentClusterID.Code {
		t.Errorf("a vote for another cluster: %+v, %v", resp, err)
	}
	fetch := kmsg.NewPtrFetchRequest()
	fetch.Version = 17
	fetch.Topics = []kmsg.FetchRequestTopic{{TopicID: kafkaid.ID{3}, Partitions: make([]kmsg.FetchRequestTopicPartition, 1)}}
	resp, err = n.HandleRequest(t.Context(), fetch)
	if err != nil || resp.(*kmsg.FetchResponse).ErrorCode == 0 {
		t.Errorf("a fetch of another topic: %+v, %v", resp, err)
	}
}

// TestSecondLeaderOfAnEpoch restarts a voter that remembers another leader for the current epoch than
// the majority has. The voter must say so once, and must not copy from the majority's leader.
func TestSecondLeaderOfAnEpoch(t *testing.T) {
	slow.Test(t)
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		c.start(1, 2, 3)
		l := c.waitForLeader()
		l.commitLevels(t, 1)
		c.expectCommitted(1)
		leader := l.node.opts.Quorum.Replica.ID
		id := leader%3 + 1
		remembered, end := id%3+1, c.nodes[id].Status().End
		c.kill(id)
		l.commitLevels(t, 2)
		election := kraft.NoElection
		election.Epoch, election.LeaderID = l.Epoch(), remembered
		if err := writeElectionState(c.disks[id], metaDir, election, 0); err != nil {
			t.Fatal(err)
		}
		var log strings.Builder
		c.change = append(c.change, func(o *Options) { o.Logger = slog.New(slog.NewTextHandler(&log, nil)) })
		c.start(id)
		time.Sleep(time.Minute)
		if got := c.nodes[id].Status().End; got != end {
			t.Errorf("the log grew from %d to %d with records of the second leader", end, got)
		}
		c.kill(id)
		want := fmt.Sprintf("epoch=%d leader=%d other_leader=%d", l.Epoch(), remembered, leader)
		if got := log.String(); strings.Count(got, "level=ERROR") != 1 || !strings.Contains(got, want) {
			t.Errorf("want one error with %q, got:\n%s", want, got)
		}
	})
}

// beginLogWithoutNode3 lets the nodes 1 and 2 elect their first leader on new disks. They do not wait for node 3, and do not
// stop when it fetches. The controllers of Apache Kafka behave like that.
func (c *cluster) beginLogWithoutNode3() {
	delete(c.disks, 1)
	delete(c.disks, 2)
	c.dropsTags.Store(true)
	c.change = []func(*Options){func(o *Options) { o.Quorum.StaticVoters = o.Quorum.StaticVoters[:2] }}
	c.start(1, 2)
	c.change = nil
}

// TestSecondHistoryIsRefused lets two voters with new disks begin a log while the third is away. Whether the epochs and
// offsets of the two logs fit or not, the third voter must stop and keep its records.
func TestSecondHistoryIsRefused(t *testing.T) {
	for name, tc := range map[string]struct{ fits, runs bool }{
		"the epochs fit": {fits: true}, "the first epoch of the new log is shorter": {}, "the third voter is only cut off": {fits: true, runs: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t)
				c.beginLogWithoutNode3()
				c.waitForLeader().commitLevels(t, 1)
				c.start(3)
				c.expectCommitted(1)
				synctest.Wait() // Node 3 syncs its log.
				epoch, end := c.nodes[3].Status().Epoch, c.nodes[3].Status().End
				if tc.runs { // First, because the stop of a leader begins another epoch.
					c.isolate(3)
				} else {
					c.kill(3)
				}
				c.kill(1)
				c.kill(2)
				c.beginLogWithoutNode3()
				l := c.waitForLeader()
				if l.Epoch() != epoch {
					t.Fatalf("the first epochs of the two logs are %d and %d", epoch, l.Epoch())
				}
				if tc.fits {
					l.commitLevels(t, 2) // The first epoch of the new log is now as long as that of the old one.
				}
				for l.Epoch() < epoch+2 {
					c.kill(1)
					c.kill(2)
					c.start(1, 2)
					l = c.waitForLeader()
				}
				l.commitLevels(t, 3)
				c.expectStopWithLog(3, end)
			})
		})
	}
}

// TestOnlyTheFirstLeaderHasARecord stops all voters before the first record has reached a follower.
func TestOnlyTheFirstLeaderHasARecord(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		c.start(1)
		c.change = []func(*Options){func(o *Options) { // These two can vote, but cannot fetch.
			o.Quorum.FirstElectionTimeout = time.Hour
			o.Peers.Dial = func(context.Context, string, string) (net.Conn, error) { return nil, errors.New("no route") }
		}}
		c.start(2, 3)
		time.Sleep(time.Second)
		if st := c.nodes[1].Status(); st.End == 0 || st.Committed > 0 {
			t.Fatalf("the first leader has the status %+v", st)
		}
		for id := range c.nodes {
			c.kill(id)
		}
		c.change = []func(*Options){func(o *Options) { o.OthersHaveLog = func() bool { return true } }}
		c.start(1, 2, 3)
		c.waitForLeader().commitLevels(t, 1)
	})
}

// TestStartKnowsCommittedRecords lets the second log lack the epoch of the first log's records.
func TestStartKnowsCommittedRecords(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		c.start(1, 2, 3)
		c.waitForLeader()
		c.expectCommitted()
		for id := range c.nodes {
			c.kill(id)
		}
		c.start(1, 2, 3)
		c.waitForLeader().commitLevels(t, 1) // The records are in the second epoch.
		c.expectCommitted(1)
		synctest.Wait() // Node 3 syncs its log.
		end := c.nodes[3].Status().End
		c.kill(3) // First, because the stop of a leader begins another epoch.
		for id := range c.nodes {
			c.kill(id)
		}
		c.beginLogWithoutNode3()
		c.waitForLeader()
		election := kraft.NoElection
		election.Epoch = 10
		for id := range c.nodes {
			c.kill(id)
			if err := writeElectionState(c.disks[id], metaDir, election, 0); err != nil {
				t.Fatal(err)
			}
		}
		c.start(1, 2)
		c.waitForLeader()
		c.expectStopWithLog(3, end)
	})
}

// expectStopWithLog starts a node or connects it again. It must stop for good and keep its log.
func (c *cluster) expectStopWithLog(id int32, end int64) {
	c.t.Helper()
	if c.alone.Store(0); c.nodes[id] == nil {
		c.start(id)
	}
	time.Sleep(time.Minute)
	n := c.nodes[id]
	if len(n.done) == 0 {
		c.t.Fatal("the node runs")
	}
	if err := <-n.done; err == nil || n.Status().End != end || checkNoFatalErrorMarker(c.disks[id], metaDir) == nil {
		c.t.Errorf("the node has ended with %v; its log ends at %d, want %d and a file that prevents a start", err, n.Status().End, end)
	}
	n.done <- nil // For its stop.
}

// TestLeaderThatOnceFetchedASnapshot lets a voter lead whose log begins at a fetched snapshot, while its
// bootstrap snapshot is still on its disk. A new node and a node that is far behind must catch up with it.
func TestLeaderThatOnceFetchedASnapshot(t *testing.T) {
	snapshot := func(t *testing.T, n *node, levels ...int) {
		var records [][]byte
		for _, level := range levels {
			records = append(records, featureRecord(level).Value)
		}
		if err := n.TakeSnapshot(t.Context(), n.Status().Committed, time.Now(), slices.Values(records)); err != nil {
			t.Fatal(err)
		}
	}
	for name, then := range map[string]func(*cluster){
		"it restarts":                func(c *cluster) { c.kill(3); c.start(3) },
		"it writes its own snapshot": func(c *cluster) { snapshot(c.t, c.nodes[3], 2, 3) },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t, func(o *Options) {
					if o.Quorum.Replica.ID < 3 {
						o.RetentionBytes = 0
					}
				})
				c.start(1, 2, 3, 4)
				c.waitForLeader().commitLevels(t, 1)
				c.expectCommitted(1)
				c.kill(3)
				c.nodes[4].stop() // A power cut would empty the log of an observer.
				delete(c.nodes, 4)
				c.waitForLeader().commitLevels(t, 2)
				c.expectCommitted(1, 2)
				snapshot(t, c.nodes[1], 2)
				snapshot(t, c.nodes[2], 2)
				c.start(3)
				c.waitForLeader().commitLevels(t, 3)
				c.expectCommitted(2, 3)
				then(c)
				for l := c.waitForLeader(); l.node != c.nodes[3].Node; l = c.waitForLeader() {
					id := l.node.opts.Quorum.Replica.ID
					c.kill(id)
					c.waitForLeader()
					c.start(id)
				}
				c.start(4, 5)
				c.waitForLeader().commitLevels(t, 4)
				c.expectCommitted(2, 3, 4)
			})
		})
	}
}

// TestStartAfterFetchedSnapshot checks the epoch that a node claims for its last record when it starts with a
// fetched snapshot. With a lower epoch, it would vote for a candidate that lacks committed records.
func TestStartAfterFetchedSnapshot(t *testing.T) {
	fetched := kraft.SnapshotID{End: 5, Epoch: 7}
	for name, prepare := range map[string]func(*logstore.Log) error{
		"the log was emptied":          func(l *logstore.Log) error { return l.TruncateFully(fetched.End) },
		"a crash has left a short log": func(*logstore.Log) error { return nil },
		"a crash has left a long diverged log": func(l *logstore.Log) (err error) {
			for offset := range fetched.End + 2 {
				err = errors.Join(err, l.AppendAsFollower(time.Now(), buildControlBatch(1, offset, 2, soleVoter())))
			}
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			disk := newFormattedFS(t)
			store, err := logstore.Open(logstore.Options{Dir: dataDir, FS: disk})
			if err != nil {
				t.Fatal(err)
			}
			defer store.CloseWithoutFlush()
			log, err := store.OpenMetadataLog(logstore.Config{RetentionBytes: -1, RetentionAge: -1})
			if err != nil {
				t.Fatal(err)
			}
			content := snapshotToWrite{id: fetched, records: slices.Values([][]byte{})}
			if err := errors.Join(prepare(log), writeSnapshot(disk, metaDir, fetched, content.encode(1))); err != nil {
				t.Fatal(err)
			}
			got, err := recoverLogState(log, disk, slog.New(slog.DiscardHandler))
			if err != nil || got.Oldest != fetched || got.Start != fetched.End || got.End != fetched.End {
				t.Errorf("got %+v and %v, want an empty log after the snapshot %v", got, err, fetched)
			}
		})
	}
}
