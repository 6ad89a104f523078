package ui

import (
	"fmt"
	"io"

	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"
)

// maxTableRows is the maximum number of rows that a table shows. It limits the size of tables that
// are not paginated.
const maxTableRows = 500

// Table is an HTML table that is built row by row. Numeric columns are right-aligned.
type Table struct {
	label, emptyText string
	columns          []string
	isNumeric        []bool
	rows             [][]g.Node
	rowCount         int
}

// NewTable returns a table. Screen readers announce the label. A table without rows shows emptyText.
func NewTable(label, emptyText string, columns ...string) *Table {
	return &Table{label: label, emptyText: emptyText, columns: columns, isNumeric: make([]bool, len(columns))}
}

// AddRow adds a row with one value for each column. A value may be a g.Node, a string, an int, an
// int32, an int64, a *int64 or a FormattedNumber. An empty string or nil is shown as a dash.
func (t *Table) AddRow(values ...any) {
	if t.rowCount++; t.rowCount > maxTableRows {
		return
	}
	row := make([]g.Node, len(t.columns))
	for i := range row {
		node, isNumeric := renderCellValue(values[i])
		row[i], t.isNumeric[i] = node, t.isNumeric[i] || isNumeric
	}
	t.rows = append(t.rows, row)
}

// Render implements gomponents.Node.
func (t *Table) Render(w io.Writer) error {
	if len(t.rows) == 0 {
		return EmptyState(t.emptyText).Render(w)
	}
	renderRow := func(element string, cells []g.Node) g.Node {
		row := make(g.Group, len(cells))
		for i, cell := range cells {
			row[i] = g.El(element, g.If(t.isNumeric[i], h.Class("number")), cell)
		}
		return g.Group{h.Tr(row), g.Text("\n")} // One row per line helps people who use curl and grep.
	}
	return g.Group{
		// Make the table's container focusable, so that users can scroll it with the keyboard.
		h.Div(h.Class("card table"), h.TabIndex("0"), h.Role("group"), h.Aria("label", t.label), h.Table(
			h.THead(renderRow("th", g.Map(t.columns, g.Text))),
			h.TBody(g.Map(t.rows, func(cells []g.Node) g.Node { return renderRow("td", cells) })),
		)),
		g.If(t.rowCount > maxTableRows, Footer(fmt.Sprintf("The first %d of %s", maxTableRows, FormatCount(t.rowCount)))),
	}.Render(w)
}

func renderCellValue(value any) (node g.Node, isNumeric bool) {
	switch v := value.(type) {
	case nil:
	case g.Node:
		return v, false
	case string:
		if v != "" {
			return TruncatedText(v), false
		}
	case FormattedNumber:
		return g.Text(string(v)), true
	case int:
		return renderCellValue(FormatCount(v))
	case int32: // Node ids and partition numbers are identifiers, so they get no thousands separators.
		return g.Textf("%d", v), false
	case int64:
		return renderCellValue(FormatCount(v))
	case *int64:
		if v != nil {
			return renderCellValue(*v)
		}
	default:
		panic(fmt.Sprintf("BUG: a table cannot show a %T", value))
	}
	return MutedText("–"), false
}
