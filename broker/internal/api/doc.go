// Package api answers Kafka's requests. table.go lists all APIs that are served, and errors.go turns
// errors into Kafka's error codes.
//
// A connection (package server) passes a rpc.Request, whose body is not decoded yet, to
// HandlerEnv.Serve. Serve returns an rpc.Response, which consists of encoded bytes and byte ranges
// of log files. Serve performs the steps common to all APIs: it finds the API's entry in the table,
// checks the version, decodes the request, calls the handler and encodes the response. If Serve
// returns an error, the caller must close the connection, as Kafka does after a request that it
// cannot parse.
//
// # How to add an API
//
// Add a handler to the file that has related APIs, such as logs.go:
//
//	// serveDeleteRecords serves DeleteRecords (21), versions 0 to 2. ...
//	func serveDeleteRecords(ctx context.Context, env *HandlerEnv, call *rpc.Request, req *kmsg.DeleteRecordsRequest) (*kmsg.DeleteRecordsResponse, error)
//
// Add a line to table.go with the lowest version, the highest version and the ACL permission that the
// client needs:
//
//	kmsg.DeleteRecords: typed(0, 2, deleteTopic, serveDeleteRecords),
//
// Add rows to the table in rights_test.go, which lists the API's responses with and without each
// permission. A test fails if the permission or the rows are missing, or if the API's highest version
// differs from the highest version in Kafka 4.4.
//
// The handler does not need to set the response version, and it may keep or modify the request.
// call.Conn has the client's listener, principal and address. The handler must call env.IsAuthorized
// before it reads or changes anything. It converts errors to Kafka error codes with errorCodeOf, and
// returns an error only if no response is possible. Every wait must respect ctx, which is canceled
// when the client disconnects. If the response has a throttle time, the server stops reading from the
// connection for that time. HandlerEnv holds the handlers' dependencies on other packages.
//
// An API that must not use kmsg for its request or response (Produce, Fetch) uses raw
// instead of typed, and builds its own rpc.Response.
//
// Start reading at table.go, then serve.go. Other packages handle sockets (server), partitions
// (replica), and groups and transactions (coordinator).
package api
