// Package txn is the transaction coordinator. For each transactional id it decides which producer may
// write, which partitions the transaction contains, and whether the transaction commits.
//
// A Shard serves one partition of __transaction_state. It is a deterministic state machine: Step
// takes the time and one input, and returns the actions that the caller must perform. It starts no
// goroutine, reads no clock and does no I/O. The newest record of a transactional id holds its whole
// state (type transaction in state.go). A record takes effect as soon as it is appended, but clients
// get their responses only after it is committed.
//
// A transaction goes through these steps:
//
//  1. InitProducerId gives the producer an epoch (init.go).
//  2. Partitions are added to the transaction (add.go).
//  3. EndTxn or the timeout decides the outcome (end.go, expire.go).
//  4. The shard asks the broker to write the markers, with a WriteMarkersRequest.
//  5. The broker answers with a MarkersWrittenEvent, and the shard completes the transaction
//     (complete.go).
//
// The shard requests producer ids from the broker in small blocks (ids.go). list.go handles
// DescribeTransactions and ListTransactions.
//
// After a loss of records, the shard retires the producer ids that it cannot trust (retire.go). It also tells the
// leaders of partitions how their hanging transactions must end (inquiry.go, history.go).
//
// KIP-890 added a second version of the transaction protocol. In the first version, the producer adds
// its partitions itself and keeps its epoch. In the second version, the partition leaders add the
// partitions, and the epoch increases at the end of each transaction. Delayed requests of one
// transaction then cannot affect the next transaction. The API version of a request shows which
// protocol version the client uses.
//
// Begin with shard.go, then state.go, then end.go.
//
// The broker checks authorization and that topics exist. Package marker delivers the markers. Package
// coordinator manages the log, the timers and the waiting clients.
package txn
