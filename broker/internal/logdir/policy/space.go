package policy

import (
	"math"
	"time"
)

// AutoReserve selects a reserve of a twentieth of the volume, and at most maxAutoReserve.
const AutoReserve = -1

// maxAutoReserve does not grow with the disk, because what it is for does not: the metadata log, committed
// offsets, checkpoints and indexes. A share of a large disk would refuse producers with gigabytes free.
const maxAutoReserve = 256 << 20

// The trend covers an hour, because retention frees space in steps.
const (
	trendWindow = time.Hour
	trendStep   = time.Minute
	// maxForecast limits TimeUntilFull, because an hour says nothing about the next year.
	maxForecast = 365 * 24 * time.Hour
)

// Space follows the free space of one disk. Only one goroutine at a time may use it.
type Space struct {
	// Setting is the number of bytes that producers must leave free, or AutoReserve. 0 turns the limit off.
	Setting int64

	// The last measurement; 0 if there is none.
	TotalBytes, UsableBytes int64

	full, lacksInodes bool
	refusedBytes      int64 // See ObserveRefusal.
	now               time.Time
	trend             []spaceSample // One for each trendStep, oldest first.
}

type spaceSample struct {
	at     time.Time
	usable int64
}

// ReserveBytes returns how many bytes producers must leave free.
func (s *Space) ReserveBytes() int64 {
	if s.Setting == AutoReserve {
		return min(s.TotalBytes/20, maxAutoReserve)
	}
	return s.Setting
}

// ObserveRefusal takes the size of the write that used up the last RoomBytes, or 0. Call it before Observe.
func (s *Space) ObserveRefusal(bytes int64) {
	if !s.full {
		s.refusedBytes = bytes
	}
}

// Observe takes a measurement. usedUp is true if the last RoomBytes did not last until now.
func (s *Space) Observe(now time.Time, totalBytes, usableBytes int64, usedUp bool) {
	s.now, s.TotalBytes, s.UsableBytes = now, totalBytes, usableBytes
	reserve := s.ReserveBytes()
	// A full disk needs a quarter of the reserve more, so that its state does not change with each batch.
	// On a small disk a batch can be larger than that. It would be refused for ever by a disk that is not full.
	margin := max(reserve/4, min(s.refusedBytes, reserve))
	s.full = reserve > 0 && totalBytes > 0 && (usableBytes <= reserve || (s.full || usedUp) && usableBytes-reserve < margin)
	if n := len(s.trend); n == 0 || now.Sub(s.trend[n-1].at) >= trendStep {
		s.trend = append(s.trend, spaceSample{now, usableBytes})
	}
	for now.Sub(s.trend[0].at) > trendWindow {
		s.trend = s.trend[1:]
	}
}

// spareInodes is what a disk keeps for checkpoints, elections and retention, or 2.5 % of its inodes if that is less.
const spareInodes = 1024

// ObserveInodes takes a measurement. total is 0 if the disk has no limit.
func (s *Space) ObserveInodes(total, free int64) {
	s.lacksInodes = s.Setting != 0 && free < spareInodes && 40*free < total
}

// LacksInodes reports whether only the spare inodes are left. Free bytes are then of no use.
func (s *Space) LacksInodes() bool { return s.lacksInodes }

// IsFull reports whether only the reserve of bytes or of inodes is left.
func (s *Space) IsFull() bool { return s.full || s.lacksInodes }

// RoomBytes returns how many bytes producers may write before the next measurement.
func (s *Space) RoomBytes() int64 {
	switch {
	case s.IsFull():
		return 0
	case s.TotalBytes <= 0 || s.ReserveBytes() == 0:
		return math.MaxInt64
	}
	return s.UsableBytes - s.ReserveBytes()
}

// TimeUntilFull says when only the reserve is left, if the disk fills as fast as in the last hour. ok is false
// if it does not fill, and in the first minute.
func (s *Space) TimeUntilFull() (d time.Duration, ok bool) {
	if s.IsFull() {
		return 0, true
	}
	if len(s.trend) < 2 || s.trend[0].usable <= s.UsableBytes {
		return 0, false
	}
	left := float64(s.now.Sub(s.trend[0].at)) * float64(s.UsableBytes-s.ReserveBytes()) / float64(s.trend[0].usable-s.UsableBytes)
	if left > float64(maxForecast) {
		return 0, false
	}
	return time.Duration(left), true
}
