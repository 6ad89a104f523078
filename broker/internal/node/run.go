package node

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/observe/admin"
)

// ErrAbort is broker.ErrAbort.
var ErrAbort = errors.New("the broker was aborted")

// A step is one row of the start and of the stop. Either function may be nil. The stop runs only if the
// start has succeeded, so a start that fails must leave nothing running.
type step struct {
	start func(context.Context) error
	stop  func()
	runs  bool // The node has the role that needs the step.
}

// steps lists what a node starts, from top to bottom. It stops from bottom to top, so a component may use
// all those above it for as long as it runs.
func (n *Node) steps() []step {
	const always = true
	b, broker := n.broker, n.Settings.Roles.Broker
	return []step{
		// First, so that a liveness probe does not kill a node that waits for others or recovers its logs.
		{n.admin.open, n.admin.close, always},
		{n.setUpSecurity, nil, always},
		{n.services.create, nil, broker},
		// Closing writes the clean-shutdown file. All that can write to a log must be below this row.
		{n.openDataDir, n.closeDataDir, always},
		{n.watchCertificates, n.certificates.stop, always},
		// The election needs the controller listeners, and so does the handover of a leader that stops.
		{n.openControlPlane, n.closeControllerListeners, always},
		{n.startQuorum, n.stopQuorum, always},
		{n.joinQuorum, nil, always},

		{n.openRemote, n.closeRemote, broker && n.Settings.Remote.URL != ""},
		{b.createReplicas, b.stopReplication, broker},
		// The rows below start the loops. They stop here, because requests that still run wait for them,
		// and because the loop that applies metadata starts fetchers and shards.
		{nil, n.loops.stop, always},
		{b.createHandlers, b.closeHandlers, broker},
		// The one exception to the order: this row also closes the admin listener of the first row, because
		// a scrape reads the components and their logs.
		{n.createMetrics, n.admin.close, always},
		{b.createServer, b.closeServer, broker},
		// Registering includes catching up with the metadata log. Older metadata may omit replicas that are
		// now assigned to this broker, and may have a setting that a later record deletes.
		{b.register, nil, broker},
		{n.checkStoredSettings, nil, always},
		{b.loadReplicas, nil, broker},
		{b.joinCluster, nil, broker},
		{n.services.openRequests, n.services.closeRequests, broker},
		// Above the next row, because a leader asks the registry about schema ids until it has handed over.
		n.services.step(true),
		// Leadership moves away while all rows above still serve, so that producers lose nothing.
		{b.openToClients, b.leaveCluster, broker},
		// Below the last row, so that the last cut is taken while this broker still leads.
		{b.backup.start, b.backup.stop, n.Settings.Remote.Backup},
		{n.startControllerLoops, nil, !broker},

		n.services.step(false),
		{n.services.serveWebPages, nil, always},
		// Below all that can add to n.readers, or a restart would compact the records that those have not read.
		{func(context.Context) error { return startCleaners(n) }, nil, broker},
		{n.announce, nil, always},
	}
}

// Run starts the node, waits until ctx is done or a component fails, and stops the node. It returns nil
// if ctx caused the stop, even during the start. Run must be called only once.
func (n *Node) Run(ctx context.Context) error {
	n.logSettings()
	n.set(admin.Starting, "the check of its settings")
	return n.disks.runUnlessHung(func() error {
		var started []step
		started, n.failure = n.startAndWait(ctx)
		n.set(admin.PendingControlledShutdown, "stopping")
		n.stopBegan = time.Now()
		for _, s := range slices.Backward(started) {
			if s.stop != nil {
				s.stop()
			}
		}
		// Forgive a cancellation only now. The stops above must not take a start that was cut short for a whole one.
		if cause := context.Cause(ctx); cause != nil && (errors.Is(n.failure, cause) || errors.Is(n.failure, ctx.Err())) {
			return n.stopErr
		}
		return errors.Join(n.failure, n.stopErr)
	})
}

func (o *Options) logSettings() {
	for _, w := range o.Settings.Warnings {
		o.Logger.Warn("setting has no effect", slog.String("setting", w.Name), slog.String("instead", w.Instead))
	}
	o.Settings.WarnIfAloneByMistake(o.Logger)
	o.Settings.LogLoweredBudgets(o.Logger)
}

// Check does those checks of a start that need no port, no data directory and no other node.
func Check(ctx context.Context, o Options) error {
	n := New(o)
	n.logSettings()
	if err := n.setUpSecurity(ctx); err != nil || !n.Settings.Roles.Broker {
		return err
	}
	err := n.services.create(ctx)
	if err == nil && n.Settings.Remote.URL != "" {
		_, err = n.openStore()
	}
	return err
}

// startAndWait runs the starts, and blocks until the node must stop. It returns the steps that have started.
func (n *Node) startAndWait(ctx context.Context) (started []step, err error) {
	starting, abort := context.WithCancel(ctx)
	defer abort()
	n.abort = abort
	for _, s := range n.steps() {
		if !s.runs {
			continue
		}
		if s.start != nil {
			if err := s.start(starting); err != nil {
				return started, n.preferFatal(err)
			}
		}
		started = append(started, s)
	}
	select {
	case <-ctx.Done():
		if cause := context.Cause(ctx); errors.Is(cause, ErrAbort) {
			return started, n.preferFatal(cause)
		}
		return started, nil
	case err := <-n.fatal:
		return started, err
	}
}

// A loopGroup runs goroutines that stop together. They outlive the context of Run, because they are still
// needed during the stop. Only one goroutine at a time may call the methods.
type loopGroup struct {
	ctx    context.Context
	cancel context.CancelFunc
	loops  sync.WaitGroup
}

// Go runs a loop until stop is called.
func (g *loopGroup) Go(loop func(context.Context)) {
	if g.ctx == nil {
		g.ctx, g.cancel = context.WithCancel(context.Background())
	}
	g.loops.Go(func() { loop(g.ctx) })
}

// stop cancels the loops and waits for them. A second call does nothing.
func (g *loopGroup) stop() {
	if g.ctx != nil {
		g.cancel()
		g.loops.Wait()
	}
}
