package broker

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/observe/admin"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/protocol/config"
)

// openAdminListener starts to answer health checks, if an admin listener is configured. It is the
// first step of the startup, so that a liveness probe does not kill a node that waits for other
// nodes or recovers its logs.
func (r *runningNode) openAdminListener() error {
	if r.settings.admin == "" {
		return nil
	}
	r.adminRouter = admin.NewRouter(r.checkHealth)
	if mount := r.cfg.Harness.MountAdmin; mount != nil {
		mount(r.adminRouter)
		return nil
	}
	l, err := r.cfg.ListenFunc("tcp", r.settings.admin)
	if err != nil {
		return fmt.Errorf("the admin listener cannot have %s: %w; set another by %s", r.settings.admin, err, config.AdminListener)
	}
	ctx, stop := context.WithCancel(context.Background())
	r.adminServer.stop = stop
	r.adminServer.Go(func() {
		if err := admin.Serve(ctx, l, r.adminRouter, r.log); err != nil {
			r.log.Error("admin listener failed; restart the node to get metrics and health checks again", slog.Any("err", err))
		}
	})
	return nil
}

// adminHostNames returns the names under which the admin listener serves metrics: those of
// moldau.admin.hosts, and those that the settings or the machine give to this node.
func (s *settings) adminHostNames() []string {
	bound, _, _ := net.SplitHostPort(s.admin) // Listening reports an invalid address.
	names := append(config.SplitList(s.values(config.AdminHosts)), bound, hostName())
	for _, l := range slices.Concat(s.listeners, s.controllers) {
		names = append(names, l.Host, l.AdvertisedHost)
	}
	return names
}

// closeAdminListener closes the admin listener if it is open, and waits for running requests to end.
func (r *runningNode) closeAdminListener() {
	if r.adminServer.stop != nil {
		r.adminServer.stop()
		r.adminServer.Wait()
	}
}

// setHealthState sets the state that health checks report. The parameter waiting says what the node
// is waiting for. setHealthState takes the same lock as the health checks, so they can then safely
// read every component that was created before the call.
func (b *Broker) setHealthState(state admin.BrokerState, waiting string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.mu.state, b.mu.waiting = state, waiting
}

// checkHealth reports whether the node is ready. Any goroutine may call it at any time.
func (r *runningNode) checkHealth() admin.Health {
	r.mu.Lock()
	health := admin.Health{State: r.mu.state, NotReadyReason: "the node is starting and waits for: " + r.mu.waiting}
	r.mu.Unlock()
	switch health.State {
	case admin.Starting:
	case admin.Recovery:
		health.LogsToLoad = r.store.RemainingLogsToLoad()
	case admin.Running:
		health.NotReadyReason = r.notReadyReason()
	case admin.PendingControlledShutdown:
		health.NotReadyReason = "the node is stopping"
	}
	return health
}

// notReadyReason returns why a started node is not ready, or "".
func (r *runningNode) notReadyReason() string {
	const advice = "; a majority of the controllers must run and be reachable"
	if !r.settings.roles.Broker {
		if !r.control.node.HasLiveLeader() {
			return "no leader of the metadata quorum answers" + advice
		}
		return ""
	}
	silence := time.Since(r.member.lastHeartbeatAckTime())
	if !r.settings.isSingleNode() && silence > max(r.settings.values.DurationFromMillis("broker.session.timeout.ms"), 2*r.member.interval) {
		return fmt.Sprintf("no controller has accepted a heartbeat for %v%s", silence.Round(time.Second), advice)
	}
	im := r.control.image.Load()
	if b, ok := im.Broker(r.meta.NodeID); !ok || b.Fenced {
		return "the controller has fenced this broker"
	}
	// The node is not ready until its replicas have caught up, because a rolling restart stops the
	// next node as soon as this one is ready. If a replica falls behind later, the node stays ready.
	if !r.replicasCaughtUp.Load() {
		if count, example := countLaggingReplicas(im, r.meta.NodeID); count > 0 {
			return fmt.Sprintf("%d replicas of this broker are not in sync yet, for example %s", count, example)
		}
		r.replicasCaughtUp.Store(true)
	}
	return ""
}

// countLaggingReplicas counts a broker's replicas that are not in the ISR. It skips partitions
// without a leader and replicas that a reassignment is adding, because those are not out of sync as a
// result of the broker's restart.
func countLaggingReplicas(im *controller.Image, broker int32) (count int, example string) {
	for t := range im.Topics() {
		for _, p := range t.Partitions {
			if p.Leader >= 0 && slices.Contains(p.Replicas, broker) && !slices.Contains(p.ISR, broker) && !slices.Contains(p.Adding, broker) {
				if count++; count == 1 {
					example = fmt.Sprintf("%s-%d", t.Name, p.ID)
				}
			}
		}
	}
	return count, example
}
