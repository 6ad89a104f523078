// Package backup copies a running cluster to an object store, so that package restore can bring it back from nothing.
//
// The live broker with the lowest id runs a [Leader]. Each interval it takes all brokers through a round. Each broker's
// [Agent] does a step, and the next step begins when all have answered:
//
//  1. Begin: note the partitions that this broker leads, and their start offsets.
//  2. Hold: hold back the markers of transactions that end from now on, and wait until the others have all of theirs.
//  3. Groups: note the high watermarks of the groups' topics, and of the journal of the tables.
//  4. Records: note those of all other topics.
//  5. Finish: note that of the schemas, end the hold, and return the notes.
//
// The leader then takes the metadata, has the brokers upload the batches up to the noted offsets, and stores a restore point.
// Produce and fetch go on all the time. Only the markers wait, for a few round trips and at most holdLimit.
//
// A restore point is whole if all holds have lasted, no leader has changed during the round, and no topic was deleted, purged or promoted. Then:
//
//   - Each transaction has all its records and all its markers in the restore point, or no marker. A restore aborts the second kind.
//   - No offset of a group is ahead of its partition, of the output that was acknowledged before its commit, or behind
//     records that were deleted after a later commit.
//   - No table is ahead of its topic.
//   - The restore point has the schema of each record, and the topic of each partition.
//
// Otherwise the restore point is stored as loose, so that the uploads are not wasted.
//
// The store needs no conditional writes. Two brokers that both believe that they lead write objects of different names,
// and each restore point is right by itself.
//
// Package catalog decides what to upload and to delete. Begin with round.go, then agent.go and leader.go. store.go
// reads restore points and deletes old objects. docs/internals/adr has the reasons.
package backup
