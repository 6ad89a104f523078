package bench

import (
	"encoding/json"
	"fmt"
	"io"
	"text/tabwriter"
	"time"

	"github.com/moldau-broker/moldau/internal/units"
)

// printTableOrJSON prints a result as a table or as JSON.
func (r Result) printTableOrJSON(w io.Writer, format string) error {
	switch format {
	case "json":
		enc := json.NewEncoder(w)
		enc.SetIndent("", "  ")
		return enc.Encode(r.jsonObject())
	case "table":
	default:
		return fmt.Errorf("--format %s: use table or json", format)
	}
	out := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintf(out, "records\t%d\n", r.Records)
	fmt.Fprintf(out, "bytes\t%s\n", units.FormatBytes(r.Bytes))
	fmt.Fprintf(out, "took\t%s\n", formatDuration(r.Elapsed))
	fmt.Fprintf(out, "rate\t%.0f records/s, %.1f MiB/s\n", r.RecordsPerSecond(), r.BytesPerSecond()/(1<<20))
	l := r.Latency
	fmt.Fprintf(out, "latency\tp50 %s, p90 %s, p99 %s, p99.9 %s, max %s (%d samples)\n",
		formatDuration(l.P50), formatDuration(l.P90), formatDuration(l.P99), formatDuration(l.P999), formatDuration(l.Max), l.Samples)
	if b := r.Broker; b != nil {
		fmt.Fprintf(out, "broker CPU\t%s, %.2f s/GiB, %s a record\n", formatDuration(b.CPU), r.CPUPerGiB(), formatDuration(r.CPUPerRecord()))
		fmt.Fprintf(out, "broker memory\tanonymous %s, file-backed %s (peaks)\n", units.FormatBytes(b.AnonPeakBytes), units.FormatBytes(b.FilePeakBytes))
	}
	return out.Flush()
}

// jsonObject returns a value to encode as JSON: the result plus its computed throughput and CPU
// cost.
func (r Result) jsonObject() any {
	return struct {
		Result

		RecordsPerSecond float64       `json:"records_per_second"`
		BytesPerSecond   float64       `json:"bytes_per_second"`
		CPUPerGiB        float64       `json:"broker_cpu_seconds_per_gib,omitempty"`
		CPUPerRecord     time.Duration `json:"broker_cpu_ns_per_record,omitempty"`
	}{r, r.RecordsPerSecond(), r.BytesPerSecond(), r.CPUPerGiB(), r.CPUPerRecord()}
}

// formatDuration formats a duration, rounded to about three significant digits.
func formatDuration(d time.Duration) string {
	switch {
	case d >= 10*time.Second:
		return d.Round(100 * time.Millisecond).String()
	case d >= 100*time.Millisecond:
		return d.Round(time.Millisecond).String()
	case d >= time.Millisecond:
		return d.Round(10 * time.Microsecond).String()
	case d >= 10*time.Microsecond:
		return d.Round(100 * time.Nanosecond).String()
	}
	return d.Round(10 * time.Nanosecond).String()
}
