// Package sidefiles reads the hidden files in which releases 0.1.0 and 0.2.0 kept what the journal has now. It changes no file.
//
// [ReadDataDir] is for the files of a data directory, and [ReadLog] for those of a partition. Both treat a corrupt file as
// those releases did: as a missing one. logstore/upgrade.go stores the results, and then deletes the files.
// docs/internals/format/older-releases.md lists all files.
package sidefiles
