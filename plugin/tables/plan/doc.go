// Package plan decides each change of a table: whether rows may be committed, and what is merged, expired and deleted.
// It is pure. plugin/tables/keeper does the I/O, and docs/internals/adr/0036-tables.md has the reasons and
// the invariants T1 to T8.
//
// A table is its [Head], which is one record of a journal, and the files that the head names, directly or not. A
// change takes the present head and returns the next one with its new files. It counts only if the journal still has
// the same head. Files never change, and each name has a hash of the content (names.go).
//
// Two rules keep the rows right, whatever the clocks say and however long a broker was frozen:
//
//   - Rows are added only if they begin exactly where the table ends, in each of their partitions (commit.go).
//   - Each name has the serial number of the head that its writer knew, and no file below the head's floor is added.
//     So a file below the floor that the table does not name is garbage for ever (sweep.go).
//
// Begin with head.go, end.go and commit.go. upkeep.go says what is due, and merge.go and snapshots.go choose what goes.
package plan
