// Package journal keeps the state of a service in a compacted topic with one partition. No node is elected. Each node
// follows the topic into an immutable view (follow.go). To change the state, a node decides on its view, and appends
// the records on the condition that the log still ends where that view ends (write.go). topic.go has the Kafka requests
// for both.
//
// The invariant: each committed batch was decided on all records before it. docs/internals/adr/0007-schema-registry.md
// says why.
//
// The owner of a journal gives it a [Machine], which knows what the records mean:
//
//	topic := &journal.Topic{Name: "__things", Node: node}
//	follower := journal.NewFollower[Things](life, topic, machine)
//	writer := journal.NewWriter(follower, journal.WriterOptions{})
//
// Nothing here costs a goroutine or a request before the first call of Follower.Start, Follower.CatchUp or
// Writer.Write. Only Write creates the topic. To keep clients from writing to it is the task of the broker.
package journal
