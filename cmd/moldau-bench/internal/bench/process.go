package bench

import (
	"errors"
	"fmt"
	"os"
	"time"
)

// ResourceUsage is the CPU time and memory of a process during a measurement.
type ResourceUsage struct {
	// CPU is the user and system CPU time of all threads of the process.
	CPU time.Duration `json:"cpu_ns"`
	// AnonPeakBytes is the peak of the anonymous memory: heap and stacks.
	AnonPeakBytes int64 `json:"anon_peak_bytes"`
	// FilePeakBytes is the peak of the file-backed memory: the program's code and any mapped
	// files. The kernel can release it at any time.
	FilePeakBytes int64 `json:"file_peak_bytes"`
}

// memoryUsage is the resident memory of a process at one moment.
type memoryUsage struct{ anonBytes, fileBytes int64 }

// parseProcMemoryUsage parses the text of /proc/PID/status.
func parseProcMemoryUsage(status string) (m memoryUsage, err error) {
	for name, to := range map[string]*int64{"RssAnon": &m.anonBytes, "RssFile": &m.fileBytes} {
		value, ok := findProcField(status, name)
		if !ok {
			return m, errors.New("/proc/PID/status lacks RssAnon or RssFile (Linux 4.5 or later has them)")
		}
		if *to, err = parseProcBytes(value); err != nil {
			return m, fmt.Errorf("%s in /proc/PID/status: %w", name, err)
		}
	}
	return m, nil
}

func readProcessMemory(pid int) (memoryUsage, error) {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	if err != nil {
		return memoryUsage{}, err
	}
	return parseProcMemoryUsage(string(text))
}

// sampleEvery is the interval between two readings of the memory. A reading takes about 50
// µs.
const sampleEvery = 50 * time.Millisecond

// resourceMeter measures the CPU time and memory of a process until stopAndGetUsage is called.
type resourceMeter struct {
	pid    int
	before time.Duration
	stop   chan struct{}
	peak   chan memoryUsage
}

// startResourceMeter starts to measure a process. With pid 0 it measures nothing.
func startResourceMeter(pid int) (*resourceMeter, error) {
	m := &resourceMeter{pid: pid, stop: make(chan struct{}), peak: make(chan memoryUsage, 1)}
	if pid == 0 {
		return m, nil
	}
	var err error
	if m.before, err = readCPUTime(pid); err != nil {
		return nil, err
	}
	first, err := readProcessMemory(pid)
	if err != nil {
		return nil, err
	}
	go m.samplePeakMemory(first)
	return m, nil
}

// samplePeakMemory reads the memory usage of the process periodically. When the meter stops, it
// sends the highest values to the channel m.peak.
func (m *resourceMeter) samplePeakMemory(peak memoryUsage) {
	ticker := time.NewTicker(sampleEvery)
	defer ticker.Stop()
	for running := true; running; {
		select {
		case <-ticker.C:
		case <-m.stop:
			running = false // Read once more.
		}
		if now, err := readProcessMemory(m.pid); err == nil {
			peak.anonBytes = max(peak.anonBytes, now.anonBytes)
			peak.fileBytes = max(peak.fileBytes, now.fileBytes)
		}
	}
	m.peak <- peak
}

// stopAndGetUsage ends the measurement and returns the CPU and memory usage. It returns nil if no process
// was being measured.
func (m *resourceMeter) stopAndGetUsage() (*ResourceUsage, error) {
	if m.pid == 0 {
		return nil, nil //nolint:nilnil // No process, nothing spent, no fault.
	}
	close(m.stop)
	peak := <-m.peak
	after, err := readCPUTime(m.pid)
	if err != nil {
		return nil, err
	}
	return &ResourceUsage{CPU: after - m.before, AnonPeakBytes: peak.anonBytes, FilePeakBytes: peak.fileBytes}, nil
}
