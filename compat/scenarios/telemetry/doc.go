// Package telemetry contains the scenarios for the metrics that clients push (KIP-714). Apache Kafka
// serves these APIs only with a reporter plugin, and Moldau only with an admin listener.
//
// A change of any subscription resets the state of all clients. The scenarios that depend on this
// state therefore run alone, and before those that change subscriptions.
package telemetry
