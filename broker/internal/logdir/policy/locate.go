// Package policy makes the decisions about a node's log directories (KIP-858): where a replica is at the
// start (locate.go), where a new one goes (place.go), and when a disk is full (space.go).
//
// It does no I/O and reads no clock. Package logdir and package replica act on the results.
package policy

import "slices"

// None stands for no directory. Directories are otherwise named by their index in log.dirs.
const None = -1

// Evidence is what a start knows about one replica that the metadata assigns to this broker.
type Evidence struct {
	// Online says for each directory whether it can be used.
	Online []bool
	// Named is the directory that the metadata names. It is None if no directory has that id, but an offline
	// directory whose id cannot be read may have it.
	Named int
	// Unassigned is true if the metadata names no directory yet. Reported is true if it says that the
	// replica has lost its records.
	Unassigned, Reported bool
	// Logs and Futures list the online directories that have a log of the replica, or a future directory.
	Logs, Futures []int
	// Awaited is true if the metadata may name its directory for a log that is still in another one.
	Awaited bool
	// Alone is true if the partition has no other replica.
	Alone bool
	// CleanlyLeft is true if the directory in the metadata took part in the last run, and that run ended
	// cleanly in all directories. A log elsewhere was then moved there by hand, and is complete.
	CleanlyLeft bool
	// DirsChanged is true if a directory is new or gone since the last start.
	DirsChanged bool
}

// Action says what a start does with a replica.
type Action int8

const (
	// Open uses the log in Verdict.Dir. Other logs of the replica are renamed as stray.
	Open Action = iota
	// Promote makes the future directory in Verdict.Dir the log.
	Promote
	// Create makes an empty log in Verdict.Dir, or in any directory if that is None.
	Create
	// Hold keeps the replica offline and changes no file, because its records may be on an offline disk.
	Hold
	// Refuse stops the start, because there are several logs and nothing tells which one is right.
	Refuse
)

// Verdict is the result of Locate.
type Verdict struct {
	Action Action
	Dir    int
	// Lost is true if the log may lack committed records. The replica must then copy from a leader before
	// it can be elected.
	Lost bool
}

// Locate decides which log a replica uses at the start.
//
// A log gets its directory with its first record, so only the metadata can tell an empty replica from one on
// an offline disk. Such a replica must never be made again empty: it could lead, and truncate the others.
func Locate(e Evidence) Verdict {
	anyOffline := slices.Contains(e.Online, false)
	switch {
	case slices.Contains(e.Logs, e.Named):
		return Verdict{Action: Open, Dir: e.Named}
	case e.Named != None && !e.Online[e.Named], e.Named == None && !e.Unassigned && !e.Reported && anyOffline:
		return Verdict{Action: Hold, Dir: None} // A log on another disk may be an old one.
	case len(e.Logs) > 1 && e.Alone:
		return Verdict{Action: Refuse, Dir: None}
	case len(e.Logs) > 0:
		// A move changes the metadata before the log, and keeps the log complete until it ends.
		complete := e.Unassigned && !anyOffline || e.CleanlyLeft || slices.Contains(e.Futures, e.Named)
		return Verdict{Action: Open, Dir: e.Logs[0], Lost: !complete || len(e.Logs) > 1}
	case anyOffline && (e.Named == None || len(e.Futures) > 0 || e.Awaited):
		return Verdict{Action: Hold, Dir: None}
	case slices.Contains(e.Futures, e.Named):
		return Verdict{Action: Promote, Dir: e.Named, Lost: true}
	case len(e.Futures) > 0:
		return Verdict{Action: Promote, Dir: e.Futures[0], Lost: true}
	case e.Named != None:
		// The checkpoints there tell whether it had records, unless its log was on a disk that is gone.
		return Verdict{Action: Create, Dir: e.Named, Lost: e.Awaited && e.DirsChanged}
	}
	// An unassigned replica may have got records on a disk that was replaced before the controller heard of it.
	return Verdict{Action: Create, Dir: None, Lost: !e.Unassigned || e.DirsChanged}
}
