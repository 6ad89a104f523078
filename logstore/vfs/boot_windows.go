package vfs

import (
	"strconv"
	"unsafe"

	"golang.org/x/sys/windows"
)

// bootID returns the time of the boot in units of 100 ns, as the clock showed it then. Windows also counts its boots in the
// registry, but a power cut could take the last increment, and two boots would then have one id.
func bootID() string {
	// SYSTEM_TIMEOFDAY_INFORMATION. When the clock is set, bootTime and bootTimeBias change by the same amount.
	var info struct {
		bootTime     int64
		_            [3]int64
		bootTimeBias int64
		_            int64
	}
	err := windows.NtQuerySystemInformation(windows.SystemTimeOfDayInformation, unsafe.Pointer(&info), uint32(unsafe.Sizeof(info)), nil) //nolint:gosec // The call takes a pointer.
	if err != nil || info.bootTime == 0 {
		return ""
	}
	return strconv.FormatInt(info.bootTime-info.bootTimeBias, 10)
}
