// Package replication connects the replicas of this broker with other nodes: followers fetch records
// from their leaders, and leaders ask the controller to change their in-sync replicas.
//
// Package replica/state decides which requests a replica needs. This package sends those requests and
// delivers the responses. FetcherManager (fetchers.go) uses num.replica.fetchers goroutines and
// connections per leader broker, and as many again while throttled replicas catch up. ISRChangeSender
// (proposals.go) sends the ISR changes, with at most one AlterPartition request in flight.
package replication
