package main

import (
	"encoding/json"
	"fmt"
	"io"
	"os"

	"github.com/spf13/cobra"

	"github.com/moldau-broker/moldau/compat"
)

// newSummaryCommand returns the "summary" subcommand, which combines several JSON reports into one
// Markdown table.
func newSummaryCommand(out io.Writer) *cobra.Command {
	return &cobra.Command{
		Use:   "summary REPORT.json...",
		Short: "Print a Markdown table of reports that --format json wrote",
		Args:  cobra.MinimumNArgs(1),
		RunE: func(_ *cobra.Command, names []string) error {
			var reports []*compat.Report
			for _, name := range names {
				text, err := os.ReadFile(name)
				if err != nil {
					return err
				}
				var r compat.Report
				if err := json.Unmarshal(text, &r); err != nil {
					return fmt.Errorf("%s is not a report of --format json: %w", name, err)
				}
				if len(r.Results) == 0 {
					return fmt.Errorf("%s is a report without scenarios", name)
				}
				reports = append(reports, &r)
			}
			return compat.WriteMarkdown(out, reports...)
		},
	}
}
