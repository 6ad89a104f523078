// Package bench measures brokers that speak Kafka's protocol. Its command is moldau-bench.
//
// Produce, Consume, MeasureEndToEndLatency and MeasureTransactions put a load on a broker with franz-go. They report
// throughput and latency, and for a process on the same machine also its CPU time and
// memory.
//
// Absolute numbers depend on the machine and on what else runs on it. So `make bench`
// (compare.go) runs each workload against several brokers in turn. One of them is the floor
// (baseline.go), a baseline server that does only what every broker must do: framing, CRC, write
// and sendfile. The meaningful result is the ratio of a broker to the floor.
//
// `make bench-cluster` (cluster.go) compares clusters of three nodes. `make bench-security`
// (security.go) measures TLS and logins.
//
// Begin with workloads.go, the list of what is measured, then measure.go.
//
// Not here: Go benchmarks of single functions, which are next to the functions (`make
// benchstat`).
package bench
