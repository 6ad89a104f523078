// Package keeper does the I/O for Iceberg tables, one job in each call. It appends records to a table (append.go), merges
// and deletes the table's files (upkeep.go, sweep.go), and compares the table with its topic (verify.go). Package plan
// decides each change, package checkedread reads the topic, and commit.go stores the change.
//
// The package has no goroutine and no timer, and gets the clock, randomness and all I/O functions from its caller. So the
// simulation in broker/internal/tests/tablestest runs the same code, and can stop a broker between any two calls.
//
// A job keeps nothing for the next one. If its rows are not committed, the next job reads their records from the topic again.
//
// # An example
//
// The state of a table is its head, one record in the journal __moldau_tables. Here the head has the serial number 7,
// and says that the table ends at offset 100 of partition 0, in leader epoch 3. Broker A leads that partition.
//
// A commit:
//
//  1. A reads head 7, and fetches from offset 100. The fetch names epoch 3, and the leader confirms it.
//  2. A converts the offsets 100 to 149 and uploads them as a Parquet file, followed by new Iceberg metadata. No
//     reader sees these files yet, because no head names them.
//  3. A appends head 8, with the end 150, on the condition that the journal still has head 7. That is the commit. It
//     adds the rows and moves the end in one step.
//  4. A updates version-hint.text, for readers without a catalog.
//
// If another broker commits partition 1 between steps 1 and 3, the condition fails. A reads the new head, finds
// partition 0 still at 100, and commits the same Parquet file with new metadata.
//
// A lost response, or a new leader:
//
//  5. A gets no response in step 3. It cannot know whether head 8 is stored, so it deletes nothing, and ends the job.
//  6. The next job reads the head again. It runs on A, or on broker B if B leads the partition by now. If the head
//     ends at 150, the job goes on from there, and repeats step 4 if that is missing. If the head ends at 100, the job
//     reads the same records again, into a new file.
//  7. Suppose that A was only frozen, and wakes after B has committed the offsets 100 to 179. A's rows begin at 100,
//     but the head ends at 180, so plan rejects them with ErrTaken. No offset gets two rows. A later sweep deletes A's
//     file, because no head names it.
//
// A rewritten history:
//
//  8. The table ends at 180 in epoch 4. An unclean election makes broker C the leader. C has epoch 4 only up to offset
//     160, and writes other records from there on.
//  9. C's job fetches from 180 with epoch 4, and learns that the log has diverged at 160. A transaction that began at 155 was open there,
//     and may get the other outcome now. So the table and the log agree only below 155.
//  10. C stores 155 in Head.Diverged. The table stops, and keeps all its rows.
//  11. An operator runs `moldau tables resume`. The end goes back to 155, and the head lists the offsets 155 to 179
//     as a rewritten range (a fork), because each of them may now get a second row.
package keeper
