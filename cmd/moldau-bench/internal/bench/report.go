package bench

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/moldau-broker/moldau/internal/units"
)

// notesMark separates the generated part of a report file from the handwritten notes below it. These
// notes are kept when the report is generated again.
const notesMark = "<!-- Written by hand from here on. -->"

// writeReport prints the report. It also writes the files that the flags --report and --picture name.
func (f comparisonResults) writeReport(out io.Writer) error {
	text := f.renderMarkdown()
	if _, err := io.WriteString(out, text); err != nil {
		return err
	}
	if f.report != "" {
		if err := os.WriteFile(f.report, []byte(appendPreviousReportNotes(f.report, text)), 0o644); err != nil {
			return err
		}
	}
	if f.picture != "" {
		return os.WriteFile(f.picture, []byte(f.renderSVGChart()), 0o644)
	}
	return nil
}

// printPartialReport prints the results collected so far. It is for a comparison that ends early. It
// does not write the report file or the chart file, because those must hold only complete results.
func (f comparisonResults) printPartialReport(out io.Writer, cause error) error {
	f.endedBy = cause
	_, err := io.WriteString(out, f.renderMarkdown())
	return errors.Join(cause, err)
}

// appendPreviousReportNotes returns the new report, text, followed by the handwritten notes from the
// old report file at path.
func appendPreviousReportNotes(path, text string) string {
	old, err := os.ReadFile(path)
	if err != nil {
		return text
	}
	if _, notes, ok := strings.Cut(string(old), notesMark); ok {
		return text + "\n" + notesMark + notes
	}
	return text
}

func (f comparisonResults) renderMarkdown() string {
	var b strings.Builder
	m := f.machine
	fmt.Fprintf(&b, "# Speed of one node\n\n")
	fmt.Fprintf(&b, "Written by `make bench` on %s. Scale %g, sum of %d or more runs; of at most 3 for kfake and Apache Kafka.\n\n",
		m.when.Format(time.DateOnly), f.scale, f.runs)
	if f.endedBy != nil {
		fmt.Fprintf(&b, "**Not complete**: the comparison ended after %d rows: %v.\n\n", len(f.rows), f.endedBy)
	}
	fmt.Fprintf(&b, "Machine: %s, %d cores, %s of memory, %s %s on %s, %s. It runs the client and the brokers.\n\n",
		m.model, m.cores, units.FormatBytes(m.memoryBytes), runtime.GOOS, m.kernel, runtime.GOARCH, runtime.Version())
	b.WriteString("All brokers run at the same time, and one client measures them in turn. The *floor* is a probe that does\n" +
		"only what every broker must do: frames, CRC, write and sendfile. Absolute figures depend on the\n" +
		"machine, so read the ratio to the floor, which was measured in the same minutes. CPU is the user and\n" +
		"system time of the broker's process for a GiB of uncompressed records, with its standard error. Memory\n" +
		"is the peak of its anonymous and its file-backed memory.\n\n")
	if f.picture != "" {
		fmt.Fprintf(&b, "![CPU over the floor's](%s)\n\n", filepath.Base(f.picture))
	}
	f.writeGoalResults(&b)
	f.writeWorkloadTable(&b)
	f.writeIdleUsageTable(&b)
	return b.String()
}

// writeGoalResults lists only the missed targets, because the other tables have the figures of those that are met.
func (f comparisonResults) writeGoalResults(b *strings.Builder) {
	var results []performanceGoalResult
	for _, r := range f.rows {
		results = append(results, r.checkPerformanceGoals()...)
	}
	if s := f.atRest[nameOurs]; s != nil {
		results = append(results, s.checkPerformanceGoals()...)
	}
	total := len(results)
	missed := slices.DeleteFunc(results, func(v performanceGoalResult) bool { return v.ok })
	fmt.Fprintf(b, "## Targets\n\nMoldau meets %d of its %d targets.\n\n", total-len(missed), total)
	if len(missed) == 0 {
		return
	}
	b.WriteString("| workload | target | found | |\n|---|---|---|---|\n")
	for _, v := range missed {
		fmt.Fprintf(b, "| %s | %s | %s | **missed** |\n", v.what, v.promise, v.found)
	}
	b.WriteString("\n")
}

func (f comparisonResults) writeWorkloadTable(b *strings.Builder) {
	b.WriteString("## Workloads\n\n" +
		"The ratio compares CPU time, or p99 if the workload has a fixed rate.\n\n" +
		"| workload | broker | × floor | CPU | records/s | MiB/s | p50 | p99 | p99.9 | anonymous | file-backed |\n" +
		"|---|---|---|---|---|---|---|---|---|---|---|\n")
	for _, r := range f.rows {
		for _, name := range f.peers {
			c, ok := r.cells[name]
			if !ok {
				continue
			}
			if c.err != nil {
				fmt.Fprintf(b, "| %s | %s%s | failed: %s |\n", r.name, name, c.formatFailureCount(), formatErrorCell(c.err))
				continue
			}
			fmt.Fprintf(b, "| %s | %s%s | %s | %s | %.0f | %.1f | %s | %s | %s | %s |\n",
				r.name, name, c.formatFailureCount(), formatRatio(r.ratioToMinimalServer(name)), r.formatCPUCost(c), c.RecordsPerSecond(), c.BytesPerSecond()/(1<<20),
				formatDuration(c.Latency.P50), formatDuration(c.Latency.P99), formatDuration(c.Latency.P999), formatMemoryCells(c.Broker))
		}
	}
	b.WriteString("\nThe latency is the time of a record until its acknowledgement or until the consumer has it, of a fetch, or\n" +
		"of a transaction. A producer at full speed mostly waits in its own buffer.\n\n")
}

// formatErrorCell formats an error for a cell of a table.
func formatErrorCell(err error) string {
	return strings.NewReplacer("\n", " ", "|", "\\|").Replace(err.Error())
}

// formatFailureCount returns the number of failed runs as text, or "".
func (c workloadResult) formatFailureCount() string {
	if c.failed == 0 {
		return ""
	}
	return fmt.Sprintf(" (%d of %d runs failed)", c.failed, c.runs)
}

// formatCPUCost formats the CPU cost of a result and its standard error.
func (r workloadReportRow) formatCPUCost(c workloadResult) string {
	if r.by == latencyP99 {
		return cpuPerRecord.formatValue(c.Result)
	}
	if c.spread == 0 {
		return r.by.formatValue(c.Result)
	}
	return fmt.Sprintf("%s ± %.0f %%", r.by.formatValue(c.Result), 100*c.spread)
}

func formatRatio(x float64, known bool) string {
	if !known {
		return "–"
	}
	return fmt.Sprintf("%.2f", x)
}

// formatMemoryCells formats the peak anonymous and file-backed memory as two table cells.
func formatMemoryCells(u *ResourceUsage) string {
	if u == nil {
		return "– | –"
	}
	return units.FormatBytes(u.AnonPeakBytes) + " | " + units.FormatBytes(u.FilePeakBytes)
}

func (f comparisonResults) writeIdleUsageTable(b *strings.Builder) {
	fmt.Fprintf(b, "## At rest\n\nMeasured for %s without clients. The start ends with the first response; the data directory exists\n"+
		"before it.\n\n"+
		"| broker | start | idle CPU | anonymous | file-backed | making %d partitions | idle CPU with them | anonymous | file-backed |\n"+
		"|---|---|---|---|---|---|---|---|---|\n", formatDuration(f.idle), f.partitions)
	for _, name := range f.peers {
		s := f.atRest[name]
		if s.startErr != nil {
			fmt.Fprintf(b, "| %s | failed: %s |\n", name, formatErrorCell(s.startErr))
			continue
		}
		idle, withPartitions := "– | – | –", "– | – | – | –"
		if s.idleErr != nil {
			idle = "failed: " + formatErrorCell(s.idleErr) + " | – | –"
		} else if s.idleFor > 0 {
			idle = formatCPUPercent(s.idle.CPU, s.idleFor) + " | " + formatMemoryCells(&s.idle)
		}
		switch {
		case s.err != nil:
			withPartitions = "failed: " + formatErrorCell(s.err) + " | – | – | –"
		case s.created > 0:
			withPartitions = fmt.Sprintf("%s | %s | %s", formatDuration(s.created), formatCPUPercent(s.partitions.CPU, s.idleFor), formatMemoryCells(&s.partitions))
		}
		fmt.Fprintf(b, "| %s | %s | %s | %s |\n", name, formatDuration(s.start), idle, withPartitions)
	}
}

// formatCPUPercent formats the CPU time used during elapsed as a percentage of one core.
func formatCPUPercent(cpu, elapsed time.Duration) string {
	return fmt.Sprintf("%.2f %%", 100*divideOrZero(cpu.Seconds(), elapsed.Seconds()))
}
