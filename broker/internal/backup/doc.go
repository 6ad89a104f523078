// Package backup copies a running cluster to an object store, from which package restore can rebuild it.
//
// The live broker with the lowest id is the backup [Leader]. In each interval it runs a round, which produces one restore
// point. It sends each step of the round to the [Agent] of every broker, and waits for all replies before the next step.
//
// Example: transaction T1 has its commit marker in orders-0 at offset 100, but not yet in orders-1. Transaction T2 is
// open, and has a record in orders-0 at offset 101. The previous restore point ends at the offsets 80 and 40.
//
//  1. Begin: each broker notes the partitions that it leads, and their start offsets.
//  2. Hold: the transaction coordinators delay the markers of transactions that end from now on, such as T2. They
//     wait until the earlier ones have all their markers. T1's marker reaches orders-1 at offset 50.
//  3. Groups: the brokers note the high watermarks of the topics that hold the positions of groups and tables. At
//     this moment, a group has committed offset 90 of orders-0.
//  4. Records: the brokers note the high watermarks of the other topics: 102 for orders-0, and 51 for orders-1.
//     This step follows step 3, so the group's offset cannot be beyond 102.
//  5. Finish: the brokers note the high watermark of _schemas, end the hold, and return their notes. T2's commit
//     marker now reaches orders-0 at offset 102, outside the restore point, so a restore would abort T2.
//  6. The leader takes a metadata snapshot, has the brokers upload the offsets 80-101 and 40-50, and then stores
//     the restore point.
//
// Produce and fetch never pause. Only markers wait, usually for a few round trips, and at most for holdLimit.
//
// The restore point is consistent unless a hold timed out, an upload failed or was overtaken by compaction, a partition
// changed its leader, or a topic was deleted or changed in destructiveSettings during the round. It then guarantees:
//
//   - Each transaction has either all its records and markers, or no marker.
//   - With each offset commit, it has the records that the group had read, and the output acknowledged before the commit.
//   - Records that a client deleted after committing them are missing only if that commit is included.
//   - No table is ahead of its topic, each record has its schema, and each partition has its topic.
//
// The leader also stores an inconsistent restore point, so that its uploads are not wasted.
//
// The store needs no conditional writes. If two brokers both act as the leader, they write objects with different
// names, and each restore point is valid by itself.
//
// Package catalog decides what to upload and to delete. Begin with round.go, then agent.go and leader.go.
package backup
