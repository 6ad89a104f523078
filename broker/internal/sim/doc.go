// Package sim simulates a cluster of four nodes with clients, crashes and a bad network. It has
// only tests. The same plan always gives the same run, so a failure can be replayed and shortened.
//
// The code that decides is real: the quorum's state machine, the controller, the broker's life
// cycle, replicas, the coordinators with their runtime, the marker sender, and the log store on a
// disk in memory. The code that connects these parts is modelled here: package broker, most request
// handlers, the quorum's node, and package replication. docs/reports/0014-simulation.md has the
// exact list, the invariants, and the planted faults that the simulation finds.
//
// Begin with plan_test.go, then world_test.go and check_test.go.
package sim
