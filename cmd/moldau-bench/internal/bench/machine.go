package bench

import (
	"fmt"
	"os"
	"runtime"
	"strings"
	"time"
)

// machineInfo describes the machine on which a comparison ran.
type machineInfo struct {
	model, kernel        string
	cores                int
	memoryBytes          int64
	when                 time.Time
	goVersion, goos, gar string
}

func readMachineInfo() machineInfo {
	m := machineInfo{
		model: "unknown processor", cores: runtime.NumCPU(), when: time.Now().UTC(),
		goVersion: runtime.Version(), goos: runtime.GOOS, gar: runtime.GOARCH,
	}
	if name, ok := readProcField("/proc/cpuinfo", "model name"); ok {
		m.model = name
	}
	if total, ok := readProcField("/proc/meminfo", "MemTotal"); ok {
		var kib int64
		if _, err := fmt.Sscan(total, &kib); err == nil {
			m.memoryBytes = kib << 10
		}
	}
	if release, err := os.ReadFile("/proc/sys/kernel/osrelease"); err == nil {
		m.kernel = strings.TrimSpace(string(release))
	}
	return m
}

// readProcField reads a file of "name: value" lines, as in /proc, and returns the value for the
// given name.
func readProcField(path, name string) (string, bool) {
	text, err := os.ReadFile(path)
	if err != nil {
		return "", false
	}
	for line := range strings.Lines(string(text)) {
		if key, value, ok := strings.Cut(line, ":"); ok && strings.TrimSpace(key) == name {
			return strings.TrimSpace(value), true
		}
	}
	return "", false
}
