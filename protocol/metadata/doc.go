// Package metadata reads and writes the records of a KRaft cluster's metadata log in Kafka's format.
//
// A metadata record has a null key. Its value starts with a prefix of three unsigned varints: the
// frame version (always 1), the record type and the record version. The record's fields follow in
// Kafka's flexible encoding.
//
// Each record type is a Go struct. Its method fields lists the fields once, for both
// reading and writing. Begin with EncodeRecord and DecodeRecord in record.go, then read topic.go for
// the most common records. VersionLevel (level.go) names the levels of metadata.version and tells
// which record versions each level allows.
//
// The KRaft control records (leader change, snapshot header and footer, kraft.version, voters) do not
// have the prefix. They are defined in control.go.
//
// This package does not handle record batches (see protocol/batch) or interpret the records (see
// coordinator/controller).
package metadata
