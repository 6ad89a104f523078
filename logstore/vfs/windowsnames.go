package vfs

import (
	"slices"
	"strings"
)

// literalPrefix begins an absolute path whose names Windows does not interpret.
const literalPrefix = `\\?\`

// literalIfReserved returns a form of the path in which Windows takes each name literally.
func literalIfReserved(fsys windowsFS, path string) string {
	if !hasReservedName(path) || strings.HasPrefix(path, literalPrefix) {
		return path
	}
	path = fsys.abs(path)
	if share, ok := strings.CutPrefix(path, `\\`); ok {
		return literalPrefix + `UNC\` + share
	}
	return literalPrefix + path
}

// hasReservedName reports whether Windows would take a name in the path for a device, or would cut off its last dot or
// space. Topics can have such names: the first partition of "aux.events" is in "aux.events-0".
func hasReservedName(path string) bool {
	for name := range strings.FieldsFuncSeq(path, func(r rune) bool { return r == '/' || r == '\\' }) {
		stem, _, _ := strings.Cut(name, ".")
		if isDeviceName(strings.TrimRight(stem, " ")) || name != "." && name != ".." && strings.TrimRight(name, ". ") != name {
			return true
		}
	}
	return false
}

func isDeviceName(name string) bool {
	devices := []string{"CON", "PRN", "AUX", "NUL"}
	if len(name) == 4 && '0' <= name[3] && name[3] <= '9' {
		name, devices = name[:3], []string{"COM", "LPT"}
	}
	return slices.ContainsFunc(devices, func(device string) bool { return strings.EqualFold(device, name) })
}
