package faults

import (
	"context"
	"fmt"
	"time"

	"github.com/moldau-broker/moldau/integration/cluster"
	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/operator"
)

// restartInRace lets all nodes ask for the permission to stop at the same time, as the pods of several StatefulSets do.
// Each node restarts when it has the permission. No other node may get it before that.
func (r *faultRun) restartInRace(nodes []int) {
	r.awaitRecovery()
	r.whole = false
	ctx, cancel := context.WithTimeout(r.t.Context(), time.Duration(len(nodes))*cluster.HealIn)
	defer cancel()
	type answer struct {
		node int
		err  error
	}
	answers := make(chan answer, len(nodes))
	for _, i := range nodes {
		cl, err := client.NewClient(cluster.HealIn, r.Client.Opts()...)
		r.must(err)
		go func() {
			defer cl.Close()
			q := operator.Stop{Nodes: []int32{int32(i + 1)}, Wait: true, Reserve: time.Hour, OnWarning: func(err error) { r.t.Error(err) }}
			reasons, err := q.WhyNot(ctx, cl)
			if len(reasons) > 0 {
				err = fmt.Errorf("node %d may not stop: %s", i+1, reasons[0])
			}
			answers <- answer{i, err}
		}()
	}
	for range nodes {
		a := <-answers
		r.must(a.err)
		r.sleepRandomTime(*cluster.SessionTimeout / 2)
		r.stopOrKill(a.node)
		r.sleepRandomTime(*cluster.SessionTimeout)
		if len(answers) > 0 {
			other := <-answers
			r.t.Fatalf("node %d got an answer (%v) while node %d had the permission to stop", other.node+1, other.err, a.node+1)
		}
		r.StartNode(r.t, a.node)
	}
	r.awaitRecovery()
}
