package server

import (
	"errors"

	"github.com/moldau-broker/moldau/protocol"
)

// This file reserves the memory of one request. Three rules keep requests from blocking each other:
//   - A request waits for a memoryBudget only while it holds none of that budget.
//   - It waits for the budgets in one order: frames, then decoding or small, then the turn for a large response.
//   - Memory whose total is not known at first comes from a spareMemory, for which nobody waits.

// freeDecodeBytes is the largest request size that is decoded without reserving memory from a
// budget. Such a request needs no more memory than the connection itself.
const freeDecodeBytes = 64 << 10 / protocol.DecodeFactor

// smallDecodeBytes is the most memory that one request may reserve from the budget for small
// requests. It is enough to decode a request of 11 KiB. Apart from Produce requests, nearly all
// requests are smaller than 11 KiB.
const smallDecodeBytes = 1 << 20

// requestMemory is all that a connection has reserved.
type requestMemory struct {
	arriving spareReservation  // The read buffer, while it grows with the bytes that arrive.
	frame    memoryReservation // The read buffer, if it is reserved at its final size.
	decoded  memoryReservation // From Server.decoding or Server.small.
	building spareReservation  // The response, while it is small.
	turn     memoryReservation // From Server.largeResponse.
	response int64             // The sum of the handler's reservations.
}

// memoryReservation records how many bytes a request has reserved, and from which memoryBudget.
type memoryReservation struct {
	of    *memoryBudget
	bytes int64
}

// release returns the reserved memory to its budget. The memory must no longer be referenced.
func (h *memoryReservation) release() {
	if h.bytes > 0 {
		collectIfLarge(h.bytes)
		h.of.release(h.bytes)
		h.bytes = 0
	}
}

// await replaces the reservation h with one of n bytes from a budget. If the wait takes too long, the error makes the
// server close the connection and log a warning.
func (c *conn) await(h *memoryReservation, of *memoryBudget, n int64) (err error) {
	h.release()
	h.of = of
	if h.bytes, err = of.acquire(c.ctx, n); errors.Is(err, errNoBudget) {
		return &clientCausedError{"budget", err}
	}
	return err
}

// reserveReadBuffer is the protocol.ReserveMemoryFunc of the connection. The buffer grows in the spare memory as the
// bytes arrive, so a client that only announces a large request takes nothing from the others.
func (c *conn) reserveReadBuffer(step, whole int) (int, error) {
	m := &c.memory
	switch {
	case step == 0:
		m.arriving.release()
		m.frame.release()
		return 0, nil
	case !c.info.Authenticated && c.preAuth != nil: // See chargeReadBuffer.
		return step, nil
	case m.frame.bytes == 0 && m.arriving.tryResize(&c.info, int64(step)):
		return step, nil
	}
	if err := c.await(&m.frame, c.server.frames, int64(whole)); err != nil {
		return 0, err
	}
	m.arriving.release()
	return whole, nil
}

func (c *conn) holdsReadMemory() bool { return c.memory.arriving.bytes > 0 || c.memory.frame.bytes > 0 }

// releaseReadBuffer releases the buffer of a request. A client that pipelines requests keeps its buffer for the next
// one, but not while others wait for memory.
func (c *conn) releaseReadBuffer() {
	if c.in.ReleaseBuffer(); c.holdsReadMemory() && c.server.frames.hasWaiters() {
		c.in.Shrink()
	}
}

// reserveDecodingMemory reserves the memory that decoding a request of this size may need. The
// handler releases the unused part by calling rpc.Request.Retain.
func (c *conn) reserveDecodingMemory(size int) error {
	h, budget, n := &c.memory.decoded, c.server.decoding, int64(size)*protocol.DecodeFactor
	if n <= smallDecodeBytes {
		budget = c.server.small
	}
	c.call.Retain = func(used int64) {
		if used < h.bytes {
			h.of.release(h.bytes - used)
			h.bytes = used
		}
	}
	c.call.HandOver = func() {
		h.release()
		c.watch.mu.Lock() // The watcher looks at the buffer.
		defer c.watch.mu.Unlock()
		c.in.ReleaseBuffer()
		c.in.Shrink()
	}
	return c.await(h, budget, n)
}

// reserveResponseMemory implements rpc.Request.Reserve. A handler learns the size of its response only while it builds
// it. So a response that outgrows the spare memory waits for its turn, and then has all that a response may take.
func (c *conn) reserveResponseMemory(bytes int64) error {
	m := &c.memory
	if m.response += bytes; m.response > c.server.largeResponse.total {
		return &clientCausedError{"budget", errNoBudget}
	}
	if m.turn.bytes > 0 || m.building.tryResize(&c.info, m.response) {
		return nil
	}
	if c.call.Stream != nil { // The holder of the turn must wait neither for its client nor for a read buffer.
		if _, err := c.in.Peek(c.in.RemainingFrameBytes()); err != nil {
			return err
		}
	}
	if err := c.await(&m.turn, c.server.largeResponse, c.server.largeResponse.total); err != nil {
		return err
	}
	m.building.release()
	return nil
}

// releaseHandlerMemory releases all but the read buffer.
func (m *requestMemory) releaseHandlerMemory() {
	m.decoded.release()
	m.building.release()
	if m.turn.bytes > 0 {
		collectIfLarge(m.response)
		m.turn.of.release(m.turn.bytes)
	}
	m.turn.bytes, m.response = 0, 0
}
