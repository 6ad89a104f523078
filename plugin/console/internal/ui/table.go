package ui

import (
	"fmt"
	"io"
	"slices"
	"strings"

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
	minor            []string // The columns that narrow screens leave out.
	rowCount         int
	sortLinks        map[string]NavLink // By column.
	// LateRows follows the rows. It may render more of them with RenderRow, while the browser shows the page.
	LateRows g.Node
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
	t.rows = append(t.rows, t.renderCells(values))
}

func (t *Table) renderCells(values []any) []g.Node {
	cells := make([]g.Node, len(t.columns))
	for i := range cells {
		node, isNumeric := renderCellValue(values[i])
		cells[i], t.isNumeric[i] = node, t.isNumeric[i] || isNumeric
	}
	return cells
}

// RenderRow renders a row without adding it. It takes the same values as AddRow.
func (t *Table) RenderRow(values ...any) g.Node { return t.renderRow("td", t.renderCells(values)) }

func (t *Table) renderRow(element string, cells []g.Node) g.Node {
	row := make(g.Group, len(cells))
	for i, cell := range cells {
		row[i] = g.El(element, g.If(t.isNumeric[i], h.Class("number")), g.If(slices.Contains(t.minor, t.columns[i]), g.Attr("data-minor")), cell)
	}
	return g.Group{h.Tr(row), g.Text("\n")} // One row per line helps people who use curl and grep.
}

// HideOnPhones leaves columns out on a narrow screen, so that the others fit.
func (t *Table) HideOnPhones(columns ...string) { t.minor = columns }

// SetSortLink makes the heading of a column a link to the table in that order.
func (t *Table) SetSortLink(column, url string, isCurrent bool) {
	if t.sortLinks == nil {
		t.sortLinks = map[string]NavLink{}
	}
	t.sortLinks[column] = NavLink{Label: column, URL: url, Current: isCurrent}
}

func (t *Table) renderHeading(column string) g.Node {
	if link, ok := t.sortLinks[column]; ok {
		return h.A(h.Title("Sort by "+strings.ToLower(column)), g.If(link.Current, h.Aria("current", "true")), h.Href(link.URL), g.Text(column))
	}
	return renderLabel(column)
}

// Render implements gomponents.Node.
func (t *Table) Render(w io.Writer) error {
	if len(t.rows) == 0 && t.LateRows == nil {
		return EmptyState(t.emptyText).Render(w)
	}
	return g.Group{
		// Make the table's container focusable, so that users can scroll it with the keyboard.
		h.Div(h.Class("card table"), h.TabIndex("0"), h.Role("group"), h.Aria("label", t.label), h.Table(
			h.THead(t.renderRow("th", g.Map(t.columns, t.renderHeading))),
			h.TBody(g.Map(t.rows, func(cells []g.Node) g.Node { return t.renderRow("td", cells) }), t.LateRows),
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
