// Package plan decides each change of an Iceberg table: whether rows may be committed, and which files are merged, expired and deleted. It does no I/O.
// Package keeper does the I/O, and its comment walks through an example. docs/internals/adr/0036-tables.md has the reasons and the invariants T1 to T8.
//
// A table consists of its [Head], which is one record in the topic __moldau_tables, and the files that the head names directly
// or indirectly. A change takes the current head, and returns the next head with its new files. The change is committed only
// if that topic still has the same head. Files never change, and each name contains a hash of the content (names.go).
//
// Two rules keep the rows correct, even if clocks are wrong or a broker was frozen for long. First, a commit adds rows
// only if they begin, in each partition, exactly at the offset up to which the table has read (commit.go). Second, each
// file name contains the serial number of the head that its writer knew, and a commit rejects files whose number is below
// a limit in the head, the floor. So a file below the floor that the table does not name can safely be deleted (sweep.go).
//
// Begin with head.go and commit.go. upkeep.go says which maintenance is due. merge.go chooses the files to merge or
// expire, and snapshots.go chooses the snapshots to remove.
package plan
