// Package sharegroup adds share groups (KIP-932) to the group coordinator. It decides who is a member
// of a share group and from which partitions each member fetches. Members never wait for each other,
// because several members may fetch from one partition.
//
// The share coordinator (package share) stores a group's progress in each partition. This package
// only records which partitions have such a state (partitions.go). A state is created in three steps:
//
//  1. A heartbeat finds a subscribed partition without a state, and marks it as "initializing".
//  2. The broker creates the state and reports the result. The partition becomes "initialized".
//  3. The next heartbeat assigns the partition.
//
// To delete states, the package first marks their topic as "deleting". Each mark is committed to the
// log before the broker acts, so a new coordinator knows which states may exist.
//
// These invariants hold, and a property test checks them:
//
//   - Only initialized partitions are assigned, and each of them has a state.
//   - A heartbeat never initializes a partition again after it is initialized, because that would
//     reset the group's progress.
//   - A retry of an initialization has a higher epoch, so a delayed earlier attempt is fenced.
//   - A member's epoch <= the assignment epoch <= the group epoch.
//
// Start reading at groups.go, then heartbeat.go. Admin requests are in admin.go.
package sharegroup
