package main

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/moldau-broker/moldau/compat"
)

// format is a way to write the report of a run.
type format struct {
	file  string // Its name in the folder of --out.
	write func(*compat.Report, io.Writer) error
}

var formats = map[string]format{
	"table":             {"report.txt", (*compat.Report).WriteTable},
	"json":              {"report.json", (*compat.Report).WriteJSON},
	"junit":             {"junit.xml", (*compat.Report).WriteJUnit},
	"expected-failures": {"expected-failures.txt", (*compat.Report).WriteExpectedFailures},
	"html":              {"report.html", func(r *compat.Report, w io.Writer) error { return compat.WriteHTML(w, r) }},
}

// writeFolder writes the report in every format.
func writeFolder(dir string, r *compat.Report) error {
	for _, f := range formats {
		var b bytes.Buffer
		if err := f.write(r, &b); err != nil {
			return err
		}
		if err := os.WriteFile(filepath.Join(dir, f.file), b.Bytes(), 0o644); err != nil {
			return err
		}
	}
	return nil
}

func readReports(names []string) (reports []*compat.Report, err error) {
	for _, name := range names {
		r, err := compat.ReadReport(name)
		if err != nil {
			return nil, err
		}
		reports = append(reports, r)
	}
	return reports, nil
}

func newCompareCommand(out io.Writer) *cobra.Command {
	var format string
	cmd := &cobra.Command{
		Use:   "compare REPORT.json... >page.html",
		Short: "Print one page that has several reports side by side",
		Args:  cobra.MinimumNArgs(1),
		RunE: func(_ *cobra.Command, names []string) error {
			reports, err := readReports(names)
			switch {
			case err != nil:
				return err
			case format == "html":
				return compat.WriteHTML(out, reports...)
			case format == "markdown":
				return compat.WriteMarkdown(out, reports...)
			}
			return errors.New("--format " + format + ": want html or markdown")
		},
	}
	cmd.Flags().StringVar(&format, "format", "html", "html, or markdown for the scores only")
	return cmd
}

func newDiffCommand(out io.Writer) *cobra.Command {
	return &cobra.Command{
		Use:   "diff BEFORE.json AFTER.json",
		Short: "Print the scenarios whose outcome differs between two reports, and exit with 1 if there are any",
		Args:  cobra.ExactArgs(2),
		RunE: func(_ *cobra.Command, names []string) error {
			reports, err := readReports(names)
			if err != nil {
				return err
			}
			lines := compat.Diff(reports[0], reports[1])
			for _, line := range lines {
				fmt.Fprintln(out, line)
			}
			if len(lines) > 0 {
				return errFailed
			}
			return nil
		},
	}
}
