package bench

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/retry"
)

// growthKind is a kind of thing of which a cluster can have many.
type growthKind struct {
	name, title string
	first       int    // The smallest size.
	page        string // The page of the console that shows these things.
	// add makes the things with the numbers in [from, to).
	add func(g *growingCluster, ctx context.Context, from, to int) error
}

var growthKinds = []growthKind{
	{"topics", "Topics", 100, "/console/topics", (*growingCluster).addTopics},
	{"groups", "Groups", 1000, "/console/groups", (*growingCluster).addGroups},
	{"transactions", "Transactional ids", 1000, "/console/transactions", (*growingCluster).addTransactionalIDs},
	{"acls", "ACLs", 1000, "/console/acls", (*growingCluster).addACLs},
	{"segments", "Segments in a log", 100, "/console/topics", (*growingCluster).addSegments},
	{"connections", "Connections", 50, "/console", (*growingCluster).addConnections},
}

// growingCluster is a cluster with the clients that fill it.
type growingCluster struct {
	*cluster
	client *kgo.Client // Makes the things.
	topic  string      // Gets the segments and the offsets of the groups.
	other  *kgo.Client // Writes to a topic that does not grow.
	began  time.Time
	conns  []net.Conn
}

func newGrowingCluster(ctx context.Context, c *cluster) (_ *growingCluster, err error) {
	g := &growingCluster{cluster: c, began: time.Now()}
	t := c.asTargetBroker(1)
	otherTopic, _, err := t.ensureTopic(ctx)
	if err != nil {
		return nil, err
	}
	t.Partitions, t.TopicConfigs = partitionsOfGroup, map[string]string{"segment.ms": "1"}
	if g.topic, _, err = t.ensureTopic(ctx); err != nil {
		return nil, err
	}
	if g.client, err = t.newClient(kgo.ProducerLinger(0), kgo.RecordPartitioner(kgo.ManualPartitioner())); err != nil {
		return nil, err
	}
	if g.other, err = t.newClient(kgo.ProducerLinger(0), kgo.DefaultProduceTopic(otherTopic)); err != nil {
		g.client.CloseAllowingRebalance()
		return nil, err
	}
	return g, nil
}

func (g *growingCluster) close() {
	g.client.CloseAllowingRebalance()
	g.other.CloseAllowingRebalance()
	for _, c := range g.conns {
		_ = c.Close() // Nothing is written that could be lost.
	}
}

// thingsOfRequest is the number of topics or ACLs that one request creates.
const thingsOfRequest = 100

func numberedNames(prefix string, from, to int) (names []string) {
	for i := from; i < to; i++ {
		names = append(names, fmt.Sprintf("%s-%06d", prefix, i))
	}
	return names
}

// forEachAtOnce calls do for the numbers in [0, n), from several goroutines.
func forEachAtOnce(ctx context.Context, n int, do func(ctx context.Context, i int) error) error {
	const atOnce = 32
	_, err := runWorkers(ctx, 0, atOnce, func(ctx context.Context, worker int, _ *workerResult) (err error) {
		for i := worker; i < n && err == nil; i += atOnce {
			err = do(ctx, i)
		}
		return err
	})
	return err
}

func (g *growingCluster) addTopics(ctx context.Context, from, to int) error {
	for names := range slices.Chunk(numberedNames("topic", from, to), thingsOfRequest) {
		created, err := kadm.NewClient(g.client).CreateTopics(ctx, 1, clusterSize, nil, names...)
		if err = errors.Join(err, created.Error()); err != nil {
			return err
		}
	}
	return nil
}

func (g *growingCluster) addGroups(ctx context.Context, from, to int) error {
	groups := consumerGroupsFixture{topic: g.topic, groups: numberedNames("group", from, to)}
	return forEachAtOnce(ctx, to-from, func(ctx context.Context, i int) error { return groups.commitGroupOffsets(ctx, g.client, i) })
}

func (g *growingCluster) addTransactionalIDs(ctx context.Context, from, to int) error {
	ids := numberedNames("id", from, to)
	return forEachAtOnce(ctx, len(ids), func(ctx context.Context, i int) error {
		req := kmsg.NewPtrInitProducerIDRequest()
		req.TransactionalID, req.TransactionTimeoutMillis = &ids[i], 60_000
		for {
			resp, err := req.RequestWith(ctx, g.client)
			if err == nil {
				err = kerr.ErrorForCode(resp.ErrorCode)
			}
			if !kerr.IsRetriable(err) || retry.Sleep(ctx, 20*time.Millisecond) != nil {
				return err
			}
		}
	})
}

// addACLs gives each new user a prefix of topics, because a prefix is harder to look up than a name.
func (g *growingCluster) addACLs(ctx context.Context, from, to int) error {
	for names := range slices.Chunk(numberedNames("team", from, to), thingsOfRequest) {
		req := kmsg.NewPtrCreateACLsRequest()
		for _, name := range names {
			req.Creations = append(req.Creations, kmsg.CreateACLsRequestCreation{
				ResourceType: kmsg.ACLResourceTypeTopic, ResourceName: name, ResourcePatternType: kmsg.ACLResourcePatternTypePrefixed,
				Principal: "User:" + name, Host: "*", Operation: kmsg.ACLOperationWrite, PermissionType: kmsg.ACLPermissionTypeAllow,
			})
		}
		resp, err := req.RequestWith(ctx, g.client)
		if err != nil {
			return err
		}
		for _, r := range resp.Results {
			if err := kerr.ErrorForCode(r.ErrorCode); err != nil {
				return err
			}
		}
	}
	return nil
}

// addSegments writes records whose timestamps are further apart than segment.ms, so each begins a segment.
func (g *growingCluster) addSegments(ctx context.Context, from, to int) error {
	for i := from; i < to; i++ {
		r := &kgo.Record{Topic: g.topic, Timestamp: g.began.Add(time.Duration(i) * 10 * time.Millisecond)}
		if err := g.client.ProduceSync(ctx, r).FirstErr(); err != nil {
			return err
		}
	}
	return nil
}

// addConnections connects to the first node. Each connection is idle after one request.
func (g *growingCluster) addConnections(ctx context.Context, from, to int) error {
	request := kmsg.NewRequestFormatter().AppendRequest(nil, &kmsg.ApiVersionsRequest{}, 1)
	for range to - from {
		c, err := new(net.Dialer).DialContext(ctx, "tcp", g.nodes[0].addr)
		if err != nil {
			return err
		}
		g.conns = append(g.conns, c)
		deadline, _ := ctx.Deadline()
		if err := c.SetDeadline(deadline); err != nil {
			return err
		}
		if _, err := c.Write(request); err != nil {
			return err
		}
		if _, err := io.ReadFull(c, make([]byte, 4)); err != nil {
			return err
		}
	}
	return nil
}
