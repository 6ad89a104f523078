// Package shards runs the group, transaction and share coordinators of a broker. A shard is the state
// machine for one partition of an internal topic, such as __consumer_offsets. It runs on the broker that
// leads the partition.
//
// The state machines are in the folder coordinator. This package gives them their logs and does the I/O
// that they ask for. Begin with shards.go; host.go has what the three coordinators share.
package shards

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/moldau-broker/moldau/broker/internal/control"
	"github.com/moldau-broker/moldau/broker/internal/observe/recorder"
	"github.com/moldau-broker/moldau/broker/internal/peer"
	"github.com/moldau-broker/moldau/broker/internal/replica"
	"github.com/moldau-broker/moldau/broker/internal/settings"
	"github.com/moldau-broker/moldau/coordinator/controller"
)

// Options holds what the coordinators need. All fields but the clocks and Seed are required.
type Options struct {
	Settings   *settings.Settings
	Images     *control.Images
	Controller *control.Controller
	Replicas   *replica.Manager
	// NewBrokers returns new connections to the other brokers. The coordinators close them.
	NewBrokers func() *peer.Brokers
	// BrokerEpoch returns the epoch of this broker's registration. It is called only after Ready is closed.
	BrokerEpoch func() int64
	Ready       <-chan struct{}
	Logger      *slog.Logger
	Metrics     prometheus.Registerer
	Recorder    *recorder.Recorder // Gets the causes of rebalances.
	// NewestConnection returns the highest id of a client's connection so far.
	NewestConnection func() uint64

	Now       func() time.Time // The clock of transactions. Default time.Now.
	GroupsNow func() time.Time // The clock of groups. Default time.Now.
	Seed      uint64           // See node.Harness.
}

// Coordinators holds the coordinators of a broker. Any goroutine may call the methods unless noted otherwise.
type Coordinators struct {
	Groups       *Groups
	Transactions *Transactions
	Shares       *Shares
}

// New returns coordinators that do not lead any partition yet.
func New(o Options) *Coordinators {
	groups := newGroups(o)
	c := &Coordinators{Groups: groups, Transactions: newTransactions(o, groups), Shares: newShares(o, groups)}
	groups.shareState = c.Shares.State
	return c
}

// OnLeadershipChange starts or stops a shard if the partition belongs to an internal topic. It does not block.
func (c *Coordinators) OnLeadershipChange(l replica.LeadershipChange) {
	c.Groups.onLeadershipChange(l)
	if c.Transactions.onLeadershipChange(l) && !l.Leads {
		c.Transactions.markers.dropPendingMarkers(l.Partition.Index(), l.Epoch) // The next leader sends them.
	}
	c.Shares.onLeadershipChange(l)
}

// BeforeImage must be called with each metadata image before the replicas apply it. It fixes the number
// of partitions of a new internal topic, before a shard stores a key there.
func (c *Coordinators) BeforeImage(im *controller.Image) {
	c.Groups.countPartitions(im)
	c.Transactions.countPartitions(im)
	c.Shares.countPartitions(im)
}

// AfterImage must be called with each metadata image after the replicas have applied it. It does not block.
func (c *Coordinators) AfterImage(im *controller.Image) {
	c.Groups.removeDeletedTopicOffsets(im)
	c.Transactions.markers.onMetadataChange()
}

// WaitUntilLoaded waits until all shards that this broker leads have read their partitions.
func (c *Coordinators) WaitUntilLoaded(ctx context.Context) error {
	if err := c.Groups.Runtime.WaitUntilLoaded(ctx); err != nil {
		return err
	}
	return errors.Join(c.Transactions.Runtime.WaitUntilLoaded(ctx), c.Shares.Runtime.WaitUntilLoaded(ctx))
}

// Close stops all shards. Call it before the logs are closed. Each coordinator stops before those that
// it sends requests to: transactions write markers to groups, and groups write the states of shares.
func (c *Coordinators) Close() {
	c.Transactions.peers.Close()
	c.Transactions.markers.close()
	c.Transactions.close()
	c.Groups.offsets.peers.Close()
	c.Groups.close()
	c.Shares.peers.Close()
	c.Shares.close()
}
