// Package sharegroup adds share groups (KIP-932) to the group coordinator. It decides who is a member
// of a share group and from which partitions each member fetches. Members never wait for each other,
// because several members may fetch from one partition.
//
// The share coordinator (package share) stores how far a group has come in a partition. This package
// only records for which partitions that state exists (partitions.go):
//
//	a heartbeat finds a subscribed partition without a state and marks it as initializing
//	the broker creates the state and reports it; the partition becomes initialized
//	the next heartbeat assigns the partition
//
// Deleting works alike, through the mark deleting. Each mark is committed before the broker acts, so
// a new coordinator knows which states may exist.
//
// These invariants hold, and a property test checks them:
//
//	only initialized partitions are assigned, and each of them has a state
//	a heartbeat never initializes an initialized partition, because that would reset its progress
//	a repeated initialization has a higher epoch, so a delayed earlier attempt is fenced
//	the assignment epoch is at most the group epoch, a member's epoch at most the assignment epoch
//
// Start reading at groups.go, then heartbeat.go. Admin requests are in admin.go.
package sharegroup
