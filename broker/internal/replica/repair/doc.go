// Package repair decides from which replicas a corrupt range is refilled, and when a directory is scrubbed. It is pure:
// the caller passes in a function that sends a Fetch request, and one that offers batches to the log.
//
// Begin with Refill in refill.go. It judges no batch, because the log takes only the bytes that match its checksums.
// copies.go finds what is left for a salvage to keep. schedule.go times the scrub. What an attempt means for leadership and for a
// rebuild is decided in state/corruption.go. docs/internals/adr/0041-rebuild-and-salvage.md has the reasons.
package repair
