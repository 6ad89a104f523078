// Package logfiles owns the names of a log's files. No other package creates, renames or removes a file in the
// directory of a log, or that directory itself.
//
// Kafka's format reuses names: a compacted, repaired or truncated segment has the name of the one before it. And
// files are opened late, because a broker has more of them than descriptors. So other code holds a File and not a
// path. A File changes its name on the disk and in memory under one lock, which an open takes, too. It therefore
// never opens the file of another segment. If the log has removed the file, the error is ErrRemoved. Any other missing
// file is corruption.
//
// Begin with group.go, which has the life of a segment's files. file.go opens them, handle.go maps them, and pool.go
// closes them. dir.go has the directory and its small files.
//
// The locks, in their order, are those of a File, of its Dir and of the Pool.
//
// Package logstore decides when files change, and in which order they are synced.
package logfiles
