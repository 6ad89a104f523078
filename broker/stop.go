package broker

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/server"
)

// shutdownGrace is how long running requests may take when the broker stops.
const shutdownGrace = time.Second

// ErrAbort is a cause for the end of Run's context (context.WithCancelCause). It stops a broker
// without waiting for other brokers to take over its partitions. The next start checks the logs
// as after a crash.
var ErrAbort = errors.New("the broker was aborted")

// close stops the parts of the broker in reverse order. After any failure the data
// directory is left as after a crash, so that the next start checks the logs.
func (r *runningNode) close(failure error) error {
	r.setWaiting("stopping")
	began := time.Now()
	if r.member != nil && failure == nil {
		r.member.leave(r.skipsHandover())
	}
	if r.mu.server != nil {
		r.shutdown(r.mu.server)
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
	}
	var err error
	if r.control != nil {
		r.control.close()
		if r.quorum.stop != nil {
			r.quorum.stop()
			r.quorum.Wait()
		}
		err = r.orFatal(nil)
	}
	if r.controllers != nil { // A leader has handed over by now.
		r.shutdown(r.controllers)
	}
	err = errors.Join(err, r.closeStore(failure == nil && err == nil))
	if err == nil {
		r.log.Info("broker stopped", slog.Int64("took_ms", time.Since(began).Milliseconds()))
	}
	return err
}

// skipsHandover reports whether no other broker can take over leaderships, or whether Kafka's
// controlled.shutdown.enable says not to move them.
func (r *runningNode) skipsHandover() bool {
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

// shutdown stops a server. Requests under way may take shutdownGrace.
func (r *runningNode) shutdown(s *server.Server) {
	ctx, cancel := context.WithTimeout(context.Background(), shutdownGrace)
	defer cancel()
	if err := s.Shutdown(ctx); err != nil {
		r.log.Debug("connections were cut", slog.Any("err", err))
	}
}

// closeStore closes the data directory. Its logs are not open if the start was cut short.
func (r *runningNode) closeStore(clean bool) error {
	switch {
	case !r.loaded:
		// The partitions are as the last stop left them. If that was clean, the controller must
		// still take the replicas for complete at the next registration (KIP-966).
		epoch, _ := r.store.CleanShutdown()
		if r.member != nil && epoch >= 0 {
			epoch = max(epoch, r.member.epoch())
		}
		if err := r.store.Close(epoch); clean {
			return err
		}
		return nil // The failure of the start says more.
	case clean:
		return r.replicas.Close(r.member.epoch())
	}
	return r.replicas.Abandon()
}
