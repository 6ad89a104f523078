package server

import (
	"runtime"
	"strings"
)

const module = "github.com/moldau-broker/moldau/"

// fatalPackages lists the packages in which a panic must stop the process. Continuing after such a
// panic could lose acknowledged records, elect two leaders or block a share group. A panic in any other
// package closes only the affected connection.
var fatalPackages = []string{module + "logstore", module + "broker/internal/control/quorum", module + "broker/internal/share"}

// isFatalPanic reports whether a panic began in one of fatalPackages, or in a library that such a
// package has called. Call it from a deferred function while the panic unwinds.
func isFatalPanic() bool {
	var pcs [64]uintptr
	frames := runtime.CallersFrames(pcs[:runtime.Callers(2, pcs[:])])
	panicking := false
	for {
		f, more := frames.Next()
		switch {
		case f.Function == "runtime.gopanic":
			panicking = true
		case panicking && strings.HasPrefix(f.Function, module):
			return isPanicFatalInFunction(f.Function)
		}
		if !more {
			return false
		}
	}
}

// isPanicFatalInFunction reports whether the named function belongs to a package in which a panic must
// stop the broker (see fatalPackages).
func isPanicFatalInFunction(function string) bool {
	for _, name := range fatalPackages {
		if rest, ok := strings.CutPrefix(function, name); ok && (rest[0] == '.' || rest[0] == '/') {
			return true
		}
	}
	return false
}
