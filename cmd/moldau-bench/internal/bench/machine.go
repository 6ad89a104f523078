package bench

import (
	"os"
	"runtime"
	"strconv"
	"strings"
	"time"
)

// machineInfo describes the machine on which a comparison ran.
type machineInfo struct {
	model, kernel string
	cores         int
	memoryBytes   int64
	when          time.Time
}

func readMachineInfo() machineInfo {
	m := machineInfo{model: "unknown processor", cores: runtime.NumCPU(), when: time.Now().UTC(), kernel: strings.TrimSpace(readProcFile("sys/kernel/osrelease"))}
	if name, ok := findProcField(readProcFile("cpuinfo"), "model name"); ok {
		m.model = name
	}
	total, _ := findProcField(readProcFile("meminfo"), "MemTotal")
	m.memoryBytes, _ = parseProcBytes(total) // It is 0 if it is unknown.
	return m
}

// readProcFile returns a file of /proc, or "" if this system does not have it.
func readProcFile(name string) string {
	text, _ := os.ReadFile("/proc/" + name)
	return string(text)
}

// findProcField returns the value for a name in a text of "name: value" lines.
func findProcField(text, name string) (string, bool) {
	for line := range strings.Lines(text) {
		if key, value, ok := strings.Cut(line, ":"); ok && strings.TrimSpace(key) == name {
			return strings.TrimSpace(value), true
		}
	}
	return "", false
}

// parseProcBytes parses a value such as "2048 kB".
func parseProcBytes(value string) (int64, error) {
	kib, err := strconv.ParseInt(strings.TrimSuffix(value, " kB"), 10, 64)
	return kib << 10, err
}
