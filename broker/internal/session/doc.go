// Package session stores fetch sessions (KIP-227). With a session, a fetch request lists only
// the partitions that the client adds, changes or removes, and the response contains only the
// partitions that have new records or other changes.
//
// A Cache is deterministic and does no I/O or locking: the caller supplies the time and random
// numbers, serializes the calls, and reads the partitions.
//
// A session tracks which of its partitions need to be read: partitions listed in the request,
// partitions whose last response had records or an error, and partitions that the caller has
// marked with Session.MarkPartitionReady. So if only three of ten thousand partitions have changed, a fetch
// reads only those three. The caller must mark a partition when its offsets, its log start or
// its leader change. As in Kafka, the least recently served partition is read first.
//
// Begin with cache.go (finding the session of a request), then poll.go (which partitions
// to read and to answer). Follower (follower.go) is for a broker that fetches from
// another one.
//
// Package api handles the requests and responses. Package replica reads the partitions and
// waits for new records.
package session
