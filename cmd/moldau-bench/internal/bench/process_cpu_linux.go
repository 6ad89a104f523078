package bench

import (
	"fmt"
	"time"

	"golang.org/x/sys/unix"
)

// readCPUTime returns the user and system CPU time of all threads of a process, including threads
// that have exited. It reads the process's CPU clock, because the times in /proc have a resolution of
// only 10 ms.
func readCPUTime(pid int) (time.Duration, error) {
	const (
		scheduled = 2       // CPUCLOCK_SCHED, as in clock_getcpuclockid(3).
		most      = 1 << 22 // PID_MAX_LIMIT. A higher number would name another clock.
	)
	if pid <= 0 || pid > most {
		return 0, fmt.Errorf("--pid %d: ids of processes are from 1 to %d", pid, most)
	}
	var ts unix.Timespec
	if err := unix.ClockGettime(int32(^pid)<<3|scheduled, &ts); err != nil {
		return 0, fmt.Errorf("--pid %d: is the process on this machine? %w", pid, err)
	}
	return time.Duration(ts.Nano()), nil
}
