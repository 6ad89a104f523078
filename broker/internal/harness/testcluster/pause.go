package testcluster

import (
	"context"
	"errors"
	"sync/atomic"

	"github.com/moldau-broker/moldau/broker/internal/rpc"
	"github.com/moldau-broker/moldau/broker/internal/server"
)

// pauseGate blocks the callers of its wait method while it is closed. The zero value is open. It is
// safe for concurrent use.
type pauseGate struct {
	opened atomic.Pointer[chan struct{}] // Nil while the gate is open.
}

func (g *pauseGate) pause() { g.opened.CompareAndSwap(nil, new(make(chan struct{}))) }

func (g *pauseGate) isPaused() bool { return g.opened.Load() != nil }

func (g *pauseGate) resume() {
	if opened := g.opened.Swap(nil); opened != nil {
		close(*opened)
	}
}

// waitUntilResumed returns true when the gate is open, or false if ctx ends or abort is closed first.
func (g *pauseGate) waitUntilResumed(ctx context.Context, abort <-chan struct{}) bool {
	opened := g.opened.Load()
	if opened == nil {
		return true
	}
	select {
	case <-*opened:
		return true
	case <-ctx.Done():
	case <-abort:
	}
	return false
}

// pausableHandler delays client requests and their responses while a node is paused.
type pausableHandler struct {
	next  server.Handler
	pause *pauseGate
}

// Serve implements server.Handler.
func (h pausableHandler) Serve(ctx context.Context, call *rpc.Request) (response rpc.Response, err error) {
	if h.pause.isPaused() {
		// Read the whole request before waiting. Only then can the server notice that the client closes
		// the connection.
		if call, err = readRequestBody(call); err != nil {
			return response, err
		}
		if !h.pause.waitUntilResumed(ctx, call.Conn.Draining) {
			return response, errors.New("the connection was closed while the node was paused")
		}
	}
	if response, err = h.next.Serve(ctx, call); err == nil {
		h.pause.waitUntilResumed(ctx, call.Conn.Draining)
	}
	return response, err
}

// Pause makes nodes unresponsive until Resume. Clients keep their connections but get no responses, and
// the other nodes cannot reach a paused node. Its timers keep running.
func (c *Cluster) Pause(ids ...int) error {
	return c.forEachRunningNode(ids, func(n *node) {
		n.pause.pause()
		c.links.disconnectNode(n.id)
	})
}

// Resume ends Pause. The nodes answer the requests that have waited.
func (c *Cluster) Resume(ids ...int) error {
	return c.forEachRunningNode(ids, func(n *node) {
		c.links.connectNode(n.id)
		n.pause.resume()
	})
}

func (c *Cluster) forEachRunningNode(ids []int, change func(*node)) error {
	return c.lockAndUpdateNodes(ids, func(nodes []*node) error {
		for _, n := range nodes {
			if c.findRunningBroker(n.id) != nil {
				change(n)
			}
		}
		return nil
	})
}
