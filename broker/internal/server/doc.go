// Package server accepts connections, reads requests and writes responses.
//
// One goroutine serves each connection. It reads a request, calls the Handler and writes the response
// before it reads the next request, so responses are in request order, as in Kafka. If a client
// pipelines requests, their small responses are combined into one write. A large Produce request is
// passed to the handler while it is still being received. An idle connection holds no buffer. If a
// handler waits (it has called ctx.Done), a second goroutine reads one byte ahead, so that the wait
// ends when the client disconnects. Only Produce requests that wait for replication overlap with
// later requests (pending.go).
//
// Every server resource that a client can consume has a limit:
//   - the number of connections (admit.go)
//   - all that connections hold before they have authenticated (preauth.go)
//   - the size of a request (protocol.FrameSizeLimits)
//   - the memory of all requests (reserve.go) and of all unread responses (unread.go)
//   - the time that a connection may stall (request.go, write.go)
//
// Start reading at serve, serveNextRequest and handleRequest in conn.go. Then read request.go
// (reading requests), write.go (writing responses), and the files that start additional goroutines:
// watch.go and pending.go.
//
// This package does not interpret requests (see package api), and does not implement TLS or SASL (see
// Listener.Upgrade and the handler). For TLS it only limits the CPU use of handshakes (handshake.go)
// and combines records into large system calls (tlssocket.go).
package server
