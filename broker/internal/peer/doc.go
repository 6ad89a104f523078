// Package peer sends requests to other nodes of the cluster.
//
// A Client has one connection to one listener of one node. It sends one request at a
// time, as Kafka's connections between nodes do; a caller that must not wait behind others
// (heartbeats, fetches of a follower) has a Client of its own. Requests and responses
// are kmsg values. Controller does the same for the active controller, which moves.
//
// Begin with Client.Do in client.go. Options.connect is the only place that opens
// connections, so TLS and SASL belong there.
//
// Not here: which node leads the quorum (broker/internal/quorum), and what requests
// mean.
package peer
