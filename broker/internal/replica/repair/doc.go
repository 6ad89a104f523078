// Package repair decides how a replica gets its damaged records back from the other replicas, and when a directory
// is scrubbed. It is pure: the caller passes in the log, and a function that sends a Fetch request.
//
// Begin with Run in repair.go. source.go decides which batches of another replica can be trusted, epochs.go which leader
// epochs a hole may hide, compacted.go combines replicas that compaction has made different, evidence.go decides whether a missing record was removed by compaction, and
// schedule.go times the scrub. What an attempt means for leadership, and when records are given up, is decided in
// state/damage.go. docs/internals/adr/0013-scrub-and-repair.md has the reasons.
package repair
