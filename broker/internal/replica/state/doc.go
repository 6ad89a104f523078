// Package state makes the replication decisions for one partition on one broker. It decides the
// replica's role, the in-sync replicas and the high watermark. It also decides which waiting requests
// can be answered, and what a follower truncates and fetches.
//
// The protocol is Kafka's. The controller chooses the leader, and each new leader gets a higher leader epoch.
// Followers fetch from the leader, and a fetch offset acknowledges all records before it. The in-sync replicas
// (ISR) are the leader and the followers that keep up with it. A record is committed once every member of the
// ISR has it, and the high watermark is the first offset that is not committed. Only the controller can change
// the ISR, so the leader proposes changes with AlterPartition.
//
// ReplicaStateMachine.Step takes the current time and an event, and returns the required actions as
// an Effects value. The caller performs the actions in the order of the fields of Effects. It reports
// their results as events before it passes any other event.
//
// The state machine has no goroutines, locks, clock or I/O. Tests can therefore use a random seed to
// reproduce every decision that could lose data.
//
// Start reading at event.go (inputs and outputs), then leader.go (the high watermark), isr.go (the
// in-sync replicas), follower.go (fetching and truncation), condition.go (what may be wrong with a log), directory.go (a
// replica that has lost records), corruption.go (a corrupt replica) and rebuild.go (a follower that copies its log again).
//
// Other packages handle the log (logstore), locking and waiting (replica), requests between brokers
// (replication) and leader elections (controller).
package state
