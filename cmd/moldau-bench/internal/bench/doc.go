// Package bench measures brokers that speak Kafka's protocol. It implements the command moldau-bench.
//
// MeasureProduce, MeasureConsume, MeasureEndToEndLatency and MeasureTransactions put a load on a
// broker with the franz-go client. They report throughput and latency. If the broker runs on the same
// machine, they also report its CPU time and memory.
//
// Absolute numbers depend on the machine and on what else runs on it. So `make bench` (compare.go)
// runs each workload against several brokers in turn. One of them is MinimalServer (minimalserver.go),
// which the reports call "floor". It does only what every broker must do: framing, CRC, write and
// sendfile. The meaningful result is a broker's cost divided by the cost of MinimalServer.
//
// `moldau-bench cluster` (cluster.go) compares clusters of three nodes. `moldau-bench features` (features.go)
// compares each feature with its best peer.
//
// To learn the package, read workloads.go, which lists what is measured, and then measure.go.
//
// Go benchmarks of single functions are not in this package. They are next to the functions that they
// measure, and `make benchstat` runs them.
package bench
