// Package wal is the write-ahead log of a data directory. It holds copies of recent appends to all logs of that
// directory, so that one sync makes them all durable. Only a startup after a crash reads it.
//
// The write-ahead log is a folder with two files, which take turns. Writer.Append adds a Frame to the active file and syncs
// it. Writer.Switch makes the other file the active one, and overwrites it from its beginning. The caller then syncs the
// segments that the old file has copies of, and calls Writer.Release. A startup replays no frame of a released file.
//
// Writer.Fence voids the earlier entries of a log. The caller needs that before it truncates, replaces or removes a
// segment, because a replay would otherwise undo that change.
//
// Only one frame is written at a time, and frames are numbered. So a valid frame proves that all frames with lower numbers
// were synced, and Read reports a missing one as corruption. An invalid last frame looks like a torn write. To keep that
// harmless, each fence and each release is written in two frames, and the caller appends an empty frame when it becomes idle.
// A SyncMark lets Read notice that several of the last frames are gone, as in a truncated file.
//
// Begin with writer.go. frame.go has the layout, which docs/internals/format/wal.md describes. This package knows nothing
// of a log's files: package logstore decides what is written, and applies what Read returns.
package wal
