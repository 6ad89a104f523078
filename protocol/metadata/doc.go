// Package metadata reads and writes the records of a KRaft cluster's metadata log in
// Kafka's format.
//
// A record's value is a frame (frame version 1, record key and record version, each an
// unsigned varint), followed by the fields in Kafka's flexible encoding. The log record's
// own key is null. Each record type is a Go struct whose method fields lists its fields
// once, for both reading and writing. Begin with record.go (Encode and Decode), then
// topic.go for the most common records. Level (level.go) names the levels of
// metadata.version and returns the record versions that each allows.
//
// The KRaft control records (leader change, snapshot header and footer, kraft.version, voters)
// have no prefix with type and version. They are defined in control.go.
//
// This package does not handle record batches (see protocol/batch) or interpret the records
// (see coordinator/controller).
package metadata
