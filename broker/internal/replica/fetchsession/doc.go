// Package fetchsession stores fetch sessions (KIP-227). With a session, a fetch request lists only the
// partitions that the client adds, changes or removes, and the response contains only the partitions
// that have new records or other changes.
//
// A Cache is deterministic and does no I/O or locking: the caller supplies the time and
// random numbers, serializes the calls, and reads the partitions.
//
// A session tracks which of its partitions need to be read: partitions listed in the request,
// partitions whose last response had records or an error, and partitions that the caller has marked
// with FetchSession.MarkPartitionChanged. So if only three of ten thousand partitions have changed, a
// fetch reads only those three. The caller must mark a partition when its offsets, its log start or
// its leader change. As in Kafka, the least recently served partition is read first.
//
// Begin with cache.go, which finds the session of a request. Then read poll.go, which decides which
// partitions to read and which to put in the response. FollowerFetchSession (follower.go) is the
// client side of a session, for a broker that fetches from a leader.
//
// Package api handles the requests and responses. Package replica reads the partitions and waits for
// new records.
package fetchsession
