package node

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/control"
	"github.com/moldau-broker/moldau/broker/internal/observe/audit"
	"github.com/moldau-broker/moldau/broker/internal/peer"
	"github.com/moldau-broker/moldau/broker/internal/rpc"
	"github.com/moldau-broker/moldau/broker/internal/security/sasl"
	"github.com/moldau-broker/moldau/internal/tagged/auditlog"
	"github.com/moldau-broker/moldau/protocol/config"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// auditReadTimeout is how long a query waits for disks and voters. It is below the patience of Moldau's clients.
const auditReadTimeout = 4 * time.Second

// auditLog connects the node's audit log to its data directory and to the voters. It implements api.AuditLog.
type auditLog struct {
	*audit.Log

	node        *Node
	isOn        bool
	stopWriting func()
	copies      loopGroup
}

func newAuditLog(n *Node) *auditLog {
	maxBytes := n.Settings.Values.Int(config.AuditBytes)
	return &auditLog{Log: audit.New(n.Settings.NodeID, maxBytes, n.Logger), node: n, isOn: maxBytes > 0}
}

func (a *auditLog) open(context.Context) error {
	dir := a.node.dir
	a.stopWriting = a.Start(dir.FS, dir.Path, dir.Meta.DirectoryID.String())
	return nil
}

func (a *auditLog) close() { a.stopWriting() }

func (a *auditLog) startCopies(context.Context) error {
	a.copies.Go(func(ctx context.Context) {
		a.CopyToVoters(ctx, a.otherVoters, func(id int32) audit.Voter { return a.connect(id) })
	})
	a.copies.Go(a.recheckRestartedVoters)
	return nil
}

// recheckRestartedVoters watches the metadata until ctx ends. A controller registers a new incarnation id at each start.
func (a *auditLog) recheckRestartedVoters(ctx context.Context) {
	images, incarnations := a.node.images, map[int32]kafkaid.ID{}
	for {
		_, moved := images.Applied()
		if im := images.Newest(); im != nil {
			for c := range im.Controllers() {
				if incarnations[c.ID] != c.Incarnation {
					incarnations[c.ID] = c.Incarnation
					a.RecheckVoters()
				}
			}
		}
		select {
		case <-moved:
		case <-ctx.Done():
			return
		}
	}
}

func (a *auditLog) recordFailedLogin(c *rpc.Conn, reason error) {
	e := auditlog.Entry{Principal: c.Principal, Address: c.Host(), Client: c.ClientID, Type: "listener", Name: c.Listener}
	if user := sasl.UserOfFailure(reason); user != "" {
		e.Principal = "User:" + user
	}
	a.Record(e.AsFailedLogin(reason))
}

// Read implements api.AuditLog. It leaves out the voters that have no audit log, such as those of Apache Kafka.
func (a *auditLog) Read(ctx context.Context, q auditlog.Query) (merged auditlog.Reply) {
	ctx, cancel := context.WithTimeout(ctx, auditReadTimeout)
	defer cancel()
	var mu sync.Mutex
	var asking sync.WaitGroup
	for _, id := range a.otherVoters() {
		if q.WithVoters && !slices.Contains(q.Skip, id) {
			asking.Go(func() {
				reply := a.connect(id).readAndClose(ctx, q)
				mu.Lock()
				defer mu.Unlock()
				merged.Merge(reply, q)
			})
		}
	}
	var own auditlog.Reply
	if !slices.Contains(q.Skip, a.node.Settings.NodeID) {
		own = a.Log.Read(ctx, q)
	}
	asking.Wait()
	merged.Merge(own, q)
	return merged
}

func (a *auditLog) otherVoters() []int32 {
	return slices.DeleteFunc(a.node.control.VoterIDs(), func(id int32) bool { return id == a.node.Settings.NodeID })
}

func (a *auditLog) connect(id int32) auditVoter {
	n := a.node
	var at peer.Endpoint // Requests to the empty endpoint are never sent.
	for _, v := range n.control.Quorum.Status().Voters {
		if v.ID == id {
			at, _ = control.VoterEndpoint(v, n.Settings.Quorum.Listener)
		}
	}
	return auditVoter{peer.NewClient(n.peers, at), id}
}

// auditVoter is a connection to the audit log of a voter. It implements audit.Voter.
type auditVoter struct {
	*peer.Client

	id int32
}

func (v auditVoter) exchange(ctx context.Context, tags kmsg.Tags) (*kmsg.Tags, error) {
	if v.Endpoint().Host == "" {
		return nil, errors.New("its address is not known")
	}
	// The type 2 means controller endpoints (KIP-919).
	resp, err := v.Do(ctx, &kmsg.DescribeClusterRequest{Version: 1, EndpointType: 2, UnknownTags: tags})
	if err != nil {
		return nil, err
	}
	return &resp.(*kmsg.DescribeClusterResponse).UnknownTags, nil
}

func (v auditVoter) Send(ctx context.Context, c auditlog.Copy) (auditlog.Positions, error) {
	var tags kmsg.Tags
	auditlog.Send.Put(&tags, c)
	answer, err := v.exchange(ctx, tags)
	if err != nil {
		return nil, err
	}
	positions, _ := auditlog.Stored.Get(answer)
	if positions == nil {
		return nil, errors.New("the voter stores no audit entries now")
	}
	return positions, nil
}

func (v auditVoter) readAndClose(ctx context.Context, q auditlog.Query) (reply auditlog.Reply) {
	defer v.Close()
	var tags kmsg.Tags
	q.WithVoters, q.Skip = false, nil
	auditlog.Ask.Put(&tags, q)
	if answer, err := v.exchange(ctx, tags); err != nil {
		reply.MarkUnread(v.id, err.Error())
	} else {
		reply, _ = auditlog.Answer.Get(answer)
	}
	return reply
}
