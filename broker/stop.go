package broker

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/control/quorum"
	"github.com/moldau-broker/moldau/broker/internal/observe/admin"
	"github.com/moldau-broker/moldau/broker/internal/server"
)

// shutdownGrace is how long running requests may take when the broker stops.
const shutdownGrace = time.Second

// ErrAbort can be passed as the cause when canceling Run's context (see
// context.WithCancelCause). The broker then stops without waiting for other brokers to take
// over its partitions. The next startup checks the logs as it would after a crash.
var ErrAbort = errors.New("the broker was aborted")

// close stops the broker's components in reverse startup order. After any failure the data
// directory is not marked as cleanly shut down, so that the next startup checks the logs.
func (r *runningNode) close(failure error) error {
	r.setHealthState(admin.PendingControlledShutdown, "stopping")
	began := time.Now()
	if r.member != nil && failure == nil {
		r.member.runControlledShutdown(r.shouldSkipControlledShutdown())
	}
	if r.mu.server != nil {
		r.shutdownServer(r.mu.server)
	}
	r.closeAdminListener()
	if r.metricsNode != nil {
		r.metricsNode.Close()
	}
	if r.sharePartitions != nil {
		r.sharePartitions.Close()
		r.deadLetterClients.close()
	}
	if r.lagClients != nil {
		r.lagClients.close()
	}
	if r.loops.stop != nil {
		r.loops.stop()
		r.loops.Wait()
	}
	if r.fetchers != nil {
		r.fetchers.Close()
		r.neighbours.close()
	}
	if r.txns != nil {
		r.txns.close()
	}
	if r.groups != nil {
		r.groups.close()
		r.shareCoordinator.close()
	}
	var err error
	if r.control != nil {
		r.control.close()
		if r.quorum.stop != nil {
			var cause error
			if errors.Is(failure, ErrAbort) {
				cause = quorum.ErrNoHandover
			}
			r.quorum.stop(cause)
			r.quorum.Wait()
		}
		err = r.preferFatalError(nil)
	}
	if r.controllers != nil { // Quorum leadership has been handed over by now.
		r.shutdownServer(r.controllers)
	}
	err = errors.Join(err, r.closeLogStore(failure == nil && err == nil))
	if err == nil {
		r.log.Info("broker stopped", slog.Int64("took_ms", time.Since(began).Milliseconds()))
	}
	return err
}

// shouldSkipControlledShutdown reports whether the broker shuts down without moving partition leadership,
// either because no other broker can take over or because controlled.shutdown.enable is false.
func (r *runningNode) shouldSkipControlledShutdown() bool {
	if !r.settings.values.Bool("controlled.shutdown.enable") {
		return true
	}
	for b := range r.control.image.Load().Brokers() {
		if b.ID != r.meta.NodeID && !b.Fenced {
			return false
		}
	}
	return true
}

// shutdownServer stops a server. In-flight requests get up to shutdownGrace to finish.
func (r *runningNode) shutdownServer(s *server.Server) {
	ctx, cancel := context.WithTimeout(context.Background(), shutdownGrace)
	defer cancel()
	if err := s.Shutdown(ctx); err != nil {
		r.log.Debug("connections were cut", slog.Any("err", err))
	}
}

// closeLogStore closes the data directory. If startup was interrupted, the logs may never have
// been opened.
func (r *runningNode) closeLogStore(clean bool) error {
	switch {
	case !r.loaded:
		// The logs were not loaded, so they are unchanged. If the previous shutdown was clean, record
		// this one as clean too. The controller then knows that no records were lost (KIP-966).
		epoch, _ := r.store.WasCleanShutdown()
		if r.member != nil && epoch >= 0 {
			epoch = max(epoch, r.member.brokerEpoch())
		}
		if err := r.store.Close(epoch); clean {
			return err
		}
		return nil // The startup error is more informative.
	case clean:
		return r.replicas.Close(r.member.brokerEpoch())
	}
	return r.replicas.CloseUncleanly()
}
