package server

import (
	"runtime"
	"strings"
)

const module = "github.com/moldau-broker/moldau/"

// fatalPackages are the packages whose broken invariants must stop the process, because
// it could otherwise lose acknowledged records or elect two leaders. A panic in any other
// package ends only the connection that it happened on.
var fatalPackages = []string{module + "logstore", module + "broker/internal/quorum"}

// isFatalPanic reports whether a panic began in one of fatalPackages. Call it from a deferred
// function while the panic unwinds.
func isFatalPanic() bool {
	var pcs [64]uintptr
	frames := runtime.CallersFrames(pcs[:runtime.Callers(2, pcs[:])])
	panicking := false
	for {
		f, more := frames.Next()
		switch {
		case f.Function == "runtime.gopanic":
			panicking = true
		case panicking && !strings.HasPrefix(f.Function, "runtime."):
			return isInFatalPackage(f.Function)
		}
		if !more {
			return false
		}
	}
}

// isInFatalPackage reports whether a function belongs to one of fatalPackages.
func isInFatalPackage(function string) bool {
	for _, name := range fatalPackages {
		if rest, ok := strings.CutPrefix(function, name); ok && (rest[0] == '.' || rest[0] == '/') {
			return true
		}
	}
	return false
}
