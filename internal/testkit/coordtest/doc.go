// Package coordtest runs one coordinator shard in a test, without goroutines, a real clock or a disk.
// A ShardSimulator drives a shard in the same way as coordinator.Runtime, using an in-memory Log.
// RunScriptFile executes a script of commands on a ShardSimulator and compares the output of each
// command with the expected output in the script.
//
// Start reading at script.go. The tests of coordinator.Runtime also use this package's in-memory Log.
package coordtest
