// Package recovery opens the segments of a log at startup, as Apache Kafka's LogLoader does. It decides which files belong to the
// log, which of their bytes are corrupt, and where the log ends.
//
// The seals in the journal decide:
//
//   - A segment whose files match its final seal is not read.
//   - Any other sealed segment is compared with its sums. A chunk that does not match is a corrupt range, and so is a missing file.
//   - After a power failure, a seal counts only up to its synced mark. The first invalid batch behind that ends the log.
//
// Batches without a seal follow Kafka's rules: they are believed below the recovery point and after a clean shutdown,
// and scanned otherwise. unsealed.go judges their gaps. Unlike Kafka, a Loader makes a corrupt range of invalid bytes that no crash can have left, and
// keeps what follows them. Whatever it removes from a log is kept for a day, unless it is the beginning of one batch.
//
// Begin with loader.go. Package logstore then rebuilds the indexes and the producer state of the segments that were scanned.
package recovery
