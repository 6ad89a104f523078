package logstore

import "sync/atomic"

// job is long work that replaces files of a log. It prepares them without a lock. If several jobs have begun, only the
// highest may replace anything, so no job needs to know what another does.
type job uint32

const (
	compactionJob job = 1 << iota
	moveJob
	repairJob
)

// jobSet holds the jobs of a log that have begun and not ended. Any goroutine may use it. No method waits, because a
// repair begins under the lock of its partition, and one goroutine may run several jobs in turns.
type jobSet struct{ begun atomic.Uint32 }

// begin returns false if the last job of this kind has not ended. Both would use the same names for their files.
func (s *jobSet) begin(j job) bool { return s.begun.Or(uint32(j))&uint32(j) == 0 }

// end is called after the job has deleted its unfinished files.
func (s *jobSet) end(j job) { s.begun.And(^uint32(j)) }

// has reports whether the job has begun and not ended.
func (s *jobSet) has(j job) bool { return job(s.begun.Load())&j != 0 }

// isOutranked reports whether a higher job has begun.
func (s *jobSet) isOutranked(j job) bool { return job(s.begun.Load()) >= j<<1 }

// isAlone reports whether all other jobs have ended.
func (s *jobSet) isAlone(j job) bool { return job(s.begun.Load()) == j }
