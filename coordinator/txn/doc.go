// Package txn is the transaction coordinator. For each transactional id it decides which
// producer may write, which partitions the transaction contains, and whether the
// transaction commits.
//
// A Shard serves one partition of __transaction_state. It is a deterministic state
// machine: Step takes the time and one input and returns effects as data. It starts no
// goroutine, reads no clock and does no I/O. The newest record of a transactional id is
// its state (transaction, in state.go). A record takes effect as soon as it is appended,
// but clients get their responses only after it is committed.
//
// The life of a transaction, file by file: InitProducerId gives the producer an epoch
// (init.go). Partitions are added (add.go). EndTxn or the timeout decides the outcome
// (end.go, expire.go). The shard then sends WriteMarkersRequest for the partitions, and when it hears
// that all are MarkersWrittenEvent, the transaction is complete (complete.go). Producer ids come from
// outside in small ranges (ids.go). list.go serves the requests of tools.
//
// KIP-890 added a second version of transactions. In the first version the producer adds
// its partitions itself and keeps its epoch. In the second one the partitions' leaders
// add them, and the epoch increases at the end of each transaction, so that delayed
// requests of one transaction cannot affect the next. The version of a request shows
// which of them the client uses.
//
// Begin with shard.go, then state.go, then end.go.
//
// Other packages handle authorization and topic existence checks (the broker), the delivery of
// markers (package marker), and the log, timers and waiting clients (package coordinator).
package txn
