// Package server accepts connections, reads requests and writes responses.
//
// One goroutine serves a connection. It reads a request, calls the Handler and writes the
// response before it reads the next request, so responses come in the order of requests,
// as in Kafka. A client may send several requests at once; small responses to them leave
// in one write. The handler gets a large Produce request while it still arrives. A silent
// connection holds no buffer. If a handler waits (it has asked for ctx.Done), a second
// goroutine reads one byte ahead, so that the wait ends when the client disconnects.
// Only Produce requests that wait for replication overlap (pending.go).
//
// Everything that a client can make the server hold has a limit: the number of
// connections (admit.go), the size of a request (protocol.Limits), the memory of all
// requests (budget.go) and of all unread responses (unread.go), and the time without
// progress (request.go, write.go).
//
// Begin with conn.go: serve, next and handle. Then read request.go (reading requests),
// write.go (writing responses) and the parts with further goroutines: watch.go, pending.go.
//
// Not here: what requests mean (api), TLS and SASL (Listener.Upgrade and the handler).
package server
