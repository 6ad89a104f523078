// Package plan decides each change of a table: whether rows may be committed, and what is merged, expired and deleted.
// It is pure. Package keeper does the I/O, and its comment walks through an example. docs/internals/adr/0036-tables.md
// has the reasons and the invariants T1 to T8.
//
// A table consists of its [Head], which is one record in a journal, and the files that the head names directly or
// indirectly. A change takes the current head, and returns the next head with its new files. The change is committed
// only if the journal still has the same head. Files never change, and each name contains a hash of the content
// (names.go).
//
// Two rules keep the rows correct, even if clocks are wrong or a broker was frozen for long. First, a commit adds rows
// only if they begin exactly where the table ends, in each of their partitions (commit.go). Second, each file name
// contains the serial number of the head that its writer knew, and a commit rejects files whose number is below the
// head's floor. So a file below the floor that the table does not name can safely be deleted (sweep.go).
//
// Begin with head.go and commit.go. upkeep.go says which chores are due, and merge.go and snapshots.go choose what to remove.
package plan
