// Package telemetry contains the scenarios for the metrics that clients push (KIP-714). Apache Kafka
// serves these APIs only if a reporter plugin is configured. Moldau serves them only if its admin
// listener is enabled.
//
// When any subscription changes, the broker resets the telemetry state of all clients. Scenarios that
// depend on this state therefore do not run in parallel with other scenarios. They also run before
// the scenarios that change subscriptions.
package telemetry
