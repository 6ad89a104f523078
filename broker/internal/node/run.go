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

// ErrAbort stops the node without a controlled shutdown if it is the cancellation cause of Run's context. See
// broker.ErrAbort.
var ErrAbort = errors.New("the broker was aborted")

// A step starts and stops one component of the node. Either function may be nil. stop runs only if start has
// succeeded, so a start function that fails must leave nothing running.
type step struct {
	start func(context.Context) error
	stop  func()
	runs  bool // The node has the role that needs the step.
}

// steps lists the components of a node. Startup runs the list from top to bottom and shutdown from bottom to
// top, so each component can use everything above it for as long as it runs.
func (n *Node) steps() []step {
	const always = true
	b, broker := n.broker, n.Settings.Roles.Broker
	return []step{
		// First, so that a liveness probe does not kill a node that waits for others or recovers its logs.
		{n.admin.open, n.admin.close, always},
		{n.setUpSecurity, nil, always},
		{n.services.create, nil, broker},
		// Closing the directory writes the clean-shutdown marker, so every component that writes to a log must
		// be below this row.
		{n.openDataDir, n.closeDataDir, always},
		{n.audit.open, n.audit.close, n.audit.isOn},
		{n.watchCertificates, n.certificates.stop, always},
		// The quorum needs the controller listeners for elections, and to transfer leadership at shutdown.
		{n.openControlPlane, n.closeControllerListeners, always},
		{n.startQuorum, n.stopQuorum, always},
		{n.joinQuorum, nil, always},
		{n.audit.startCopies, n.audit.copies.stop, n.audit.isOn},

		{n.openRemote, n.closeRemote, broker && n.Settings.Remote.URL != ""},
		{b.createReplicas, b.stopReplication, broker},
		// Background loops are started by the rows below, but stop here. Requests in flight still depend on
		// them, and the metadata loop must stop before the fetchers and coordinators that it starts.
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
		// The plug-ins that Produce depends on. A leader validates schema ids with the registry until it has
		// transferred its leadership in the next row.
		n.services.step(true),
		// Shutdown transfers leadership while all rows above are still running, so that producers lose
		// nothing.
		{b.openToClients, b.leaveCluster, broker},
		// The backup stops before the row above, so that it takes its final restore point while this broker is
		// still a leader.
		{b.backup.start, b.backup.stop, n.Settings.Remote.Backup},
		{n.startControllerLoops, nil, !broker},

		n.services.step(false),
		{n.services.serveWebPages, nil, always},
		// Compaction starts after every component that registers in n.readers. Otherwise, it could remove
		// records that those components have not read yet.
		{func(context.Context) error { return startCleaners(n) }, nil, broker},
		{n.announce, nil, always},
	}
}

// Run starts the node, waits until ctx is done or a component fails, and then shuts the node down. It returns
// nil if ctx caused a clean shutdown, even during startup. Run must be called only once.
func (n *Node) Run(ctx context.Context) error {
	if n.Version != "" {
		n.Logger.Info("Moldau is starting", slog.String("version", n.Version), slog.Int("node", int(n.Settings.NodeID)))
	}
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
		// Discard a cancellation error only now. The stop functions read n.failure to tell an interrupted
		// startup from a completed one.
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

// Check runs the startup checks that need no port, data directory or other node. It implements `moldau serve
// --check`.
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

// startAndWait starts the components in order, and then blocks until the node must shut down. It returns the
// steps that have started, which the caller must stop.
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

// A loopGroup runs goroutines that stop together. They outlive the context of Run, because shutdown still
// needs them. Only one goroutine at a time may call the methods.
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
