package cli

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"text/tabwriter"
	"unicode"
	"unicode/utf8"

	"github.com/spf13/cobra"
)

// table is the output of a command. It is printed as text with columns, or as JSON with an
// object for each row.
type table struct {
	columns []string // Upper-case headings; JSON output converts them to snake_case.
	rows    [][]any
}

func newTable(columns ...string) *table { return &table{columns: columns, rows: [][]any{}} }

func (t *table) addRow(cells ...any) {
	if len(cells) != len(t.columns) {
		panic(fmt.Sprintf("BUG: a row of %d cells in a table of %d columns", len(cells), len(t.columns)))
	}
	t.rows = append(t.rows, cells)
}

// printTable prints the table as text or JSON, as selected by the --format flag.
func (a *app) printTable(cmd *cobra.Command, t *table) error {
	if a.format == "json" {
		return writeJSON(cmd.OutOrStdout(), t.objects())
	}
	return t.writeText(cmd.OutOrStdout())
}

// textOutput returns the writer for the sentences that --format json leaves out.
func (a *app) textOutput(cmd *cobra.Command) io.Writer {
	if a.format == "json" {
		return io.Discard
	}
	return cmd.OutOrStdout()
}

func (t *table) writeText(w io.Writer) error {
	tw := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintln(tw, strings.Join(t.columns, "\t"))
	for _, row := range t.rows {
		cells := make([]string, len(row))
		for i, c := range row {
			cells[i] = formatCell(c)
		}
		fmt.Fprintln(tw, strings.TrimRight(strings.Join(cells, "\t"), "\t"))
	}
	return tw.Flush()
}

// formatCell formats a cell. Empty values become "-".
func formatCell(c any) string {
	switch v := c.(type) {
	case nil:
		return "-"
	case string:
		return cmp.Or(v, "-")
	case []int32:
		return strings.ReplaceAll(fmt.Sprint(v), " ", ",")
	}
	return fmt.Sprint(c)
}

// objects returns the rows for JSON.
func (t *table) objects() []map[string]any {
	out := make([]map[string]any, len(t.rows))
	for i, row := range t.rows {
		out[i] = map[string]any{}
		for j, c := range row {
			out[i][strings.ReplaceAll(strings.ToLower(t.columns[j]), " ", "_")] = c
		}
	}
	return out
}

func writeJSON(w io.Writer, v any) error {
	text, err := json.MarshalIndent(v, "", "  ")
	if err != nil {
		return err
	}
	return writeJSONLine(w, text)
}

// writeJSONLine writes JSON text and a line feed. It escapes the characters that JSON allows but that control a terminal.
func writeJSONLine(w io.Writer, text []byte) error {
	text = bytes.ReplaceAll(text, []byte{0x7f}, []byte(`\u007f`)) // appendForTerminal would write \x7f, which is no JSON.
	_, err := w.Write(append(appendForTerminal(nil, text), '\n'))
	return err
}

// forTerminal is appendForTerminal for a string.
func forTerminal(text string) string { return string(appendForTerminal(nil, []byte(text))) }

// appendForTerminal appends untrusted text, and escapes what could control a terminal or reorder its text: control
// characters other than tab and line feed, and invalid UTF-8.
func appendForTerminal(dst, text []byte) []byte {
	for len(text) > 0 {
		r, n := utf8.DecodeRune(text)
		switch {
		case n == 1 && (r == utf8.RuneError || unicode.IsControl(r) && r != '\n' && r != '\t'):
			dst = fmt.Appendf(dst, `\x%02x`, text[0])
		case n > 1 && (unicode.IsControl(r) || unicode.Is(unicode.Bidi_Control, r)):
			dst = fmt.Appendf(dst, `\u%04x`, r)
		default:
			dst = append(dst, text[:n]...)
		}
		text = text[n:]
	}
	return dst
}
