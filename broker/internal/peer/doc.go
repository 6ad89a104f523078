// Package peer sends requests to other nodes of the cluster.
//
// A Client has one connection to one listener of one node. It sends one request at a time,
// like Kafka's connections between nodes. A caller that must not queue behind other requests
// (heartbeats, follower fetches) uses its own Client. Requests and responses are kmsg values.
// ControllerClient is a similar client that always connects to the currently active controller.
//
// Begin with Client.Do in client.go. Options.dialEndpoint is the only place that opens
// connections. login.go adds TLS and SASL.
//
// This package does not interpret requests or track the quorum leader (see
// broker/internal/control/quorum).
package peer
