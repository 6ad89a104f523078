// Package sim simulates a cluster of four nodes with clients, crashes and an unreliable network. It
// contains only tests. A given test scenario (a plan) always produces the same run, so a failure can
// be replayed and minimized.
//
// The simulation runs the production code that makes decisions:
//   - the state machine of the metadata quorum, and the controller
//   - the broker's life cycle and the replicas
//   - the coordinators, their runtime, and the sender of transaction markers
//   - the log store, on an in-memory disk
//
// Simplified test code replaces the code that connects these parts: package node, most request
// handlers, the quorum's node, and package replication. docs/evidence/simulation.md has the exact
// list, the invariants, and the deliberately inserted bugs that the simulation detects.
//
// Begin with plan_test.go, then world_test.go and check_test.go.
package sim
