package sim

import (
	"bytes"
	"context"
	"strconv"
	"sync/atomic"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/logstore"
	"github.com/moldau-broker/moldau/protocol/config"
)

// This file plays what docs/guide/runbook.md asks for if damage cannot be skipped, because the markers do not fit into it.

// readersStopAlarm reads the errors that the log store of a process logs.
type readersStopAlarm struct{ atomic.Bool }

func (a *readersStopAlarm) Write(line []byte) (int, error) {
	if bytes.Contains(line, []byte("readers stop at damaged records")) {
		a.Store(true)
	}
	return len(line), nil
}

// deleteUpToUnskippedDamage does the operator's next step.
func (w *simulation) deleteUpToUnskippedDamage() {
	for k := range partitionIndex(dataParts) {
		at := w.history.assigned[k]
		if at == nil || at.Leader < 0 {
			continue
		}
		p := w.nodes[at.Leader-1].running
		r := p.replica(k)
		if r == nil {
			continue
		}
		switch hole := r.Log().Damage(); {
		case hole == nil || !p.readersStop.Load():
			if r.Config().MinISR < minISR {
				w.setConfigs(kmsg.ConfigResourceTypeTopic, parts[k], strconv.Itoa(minISR), config.MinInsyncReplicas)
			}
		case r.HighWatermark() < hole.To: // No follower can pass the damage.
			w.lowered[k] = true
			w.setConfigs(kmsg.ConfigResourceTypeTopic, parts[k], "1", config.MinInsyncReplicas)
		default:
			w.deleteUpTo(p, k, hole.From, hole.To)
		}
	}
}

// deleteUpTo deletes the damaged offsets [from, to) and all before them.
func (w *simulation) deleteUpTo(leader *process, k partitionIndex, from, to int64) {
	w.onHoleGivenUp(leader, k, logstore.Hole{From: from, To: to})
	w.bucket.deleted[k] = max(w.bucket.deleted[k], to)
	for _, c := range w.load.consumers {
		if c.part == k {
			c.position = max(c.position, to)
		}
	}
	r := leader.replica(k)
	leader.after(0, func() {
		ended, cancel := context.WithCancel(leader.ctx)
		cancel()
		_, _ = r.DeleteRecords(ended, to) // Nobody waits for the followers.
	})
}

func (w *simulation) lowestMinISR(k partitionIndex) int {
	if w.lowered[k] {
		return 1
	}
	return minISR
}
