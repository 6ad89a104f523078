package recordtext

import (
	"bufio"
	"bytes"
	"encoding/csv"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"unicode"
	"unicode/utf8"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/moldau-broker/moldau/internal/client"
)

// CSVHeader begins a file of rows. Without the byte order mark, spreadsheets read UTF-8 in the system's code page.
const CSVHeader = "\ufeff" + csvColumns + "\n"

const csvColumns = "partition,offset,timestamp,key,key_encoding,value,value_encoding,headers,transaction,problem"

// An empty cell is a null key, but an empty value, because a tombstone must not come from a slip. These encodings say the opposite.
const (
	emptyEncoding Encoding = "empty"
	nullEncoding  Encoding = "null"
)

// dateWords begin the names of months and days. Only English is covered, because a word of any language may be a month in some other.
const dateWords = "jan|feb|mar|apr|may|jun|jul|aug|sep|oct|nov|dec|mon|tue|wed|thu|fri|sat|sun"

// wordWithValue matches the cells that begin with a letter, and that a spreadsheet still takes for a Boolean or a date.
var wordWithValue = sync.OnceValue(func() *regexp.Regexp {
	return regexp.MustCompile(`(?i)^((true|false)\s*|(` + dateWords + `)\pL{0,6}[\s,./-]*(\pL+[\s,./-]*)?\d.*)$`)
})

// needsApostrophe reports whether a cell gets a leading apostrophe, which keeps a spreadsheet from taking it for
// a formula, a number or a date.
func needsApostrophe(text []byte) bool {
	switch first, _ := utf8.DecodeRune(text); {
	case len(text) == 0 || first == '{' || first == '[':
		return false
	case !unicode.IsLetter(first):
		return true
	case len(text) < len("jan1"):
		return false
	}
	// The regular expression would take longer than the rest of the row, and three letters of ASCII rule out most cells.
	const lowerCase = 'a' - 'A'
	start := []byte{text[0] | lowerCase, text[1] | lowerCase, text[2] | lowerCase}
	knownStarts := "tru|fal|" + dateWords
	mayMatch := start[0]|start[1]|start[2] >= utf8.RuneSelf || strings.Contains(knownStarts, string(start))
	return mayMatch && wordWithValue().Match(text)
}

func (e *Encoder) appendCSV(dst []byte, r *Row) []byte {
	dst = append(strconv.AppendInt(dst, int64(r.Partition), 10), ',')
	dst = append(strconv.AppendInt(dst, r.Offset, 10), ',')
	dst = appendTime(dst, r.TimestampMs)
	if dst = e.appendCSVField(dst, r.Key); r.Key.Data != nil && len(r.Key.Data) == 0 {
		dst = append(dst, emptyEncoding...)
	}
	if dst = e.appendCSVField(dst, r.Value); r.Value.Data == nil {
		dst = append(dst, nullEncoding...)
	}
	e.headers = e.appendJSONHeaders(e.headers[:0], r.Headers, ExportJSON)
	dst = appendCell(dst, "", e.headers)
	dst = appendCell(dst, "", []byte(r.Transaction))
	dst = appendCell(dst, "", []byte(r.Problem))
	return append(dst, '\n')
}

// appendCSVField appends the cells for a field and for its encoding. The caller may fill the second cell if the field is empty.
func (e *Encoder) appendCSVField(dst []byte, f Field) []byte {
	if len(f.Data) == 0 {
		return append(dst, ",,"...)
	}
	text, encoding := e.toText(f, ExportCSV)
	prefix := ""
	if needsApostrophe(text) {
		prefix = "'"
	}
	return append(append(appendCell(dst, prefix, text), ','), encoding...)
}

// needsQuotes has more than package csv quotes, because a spreadsheet may begin a cell at any of these, and run it.
var needsQuotes = [256]bool{'"': true, ',': true, ';': true, '|': true, '\t': true, '\n': true, ' ': true}

// appendCell appends a comma and a cell.
func appendCell(dst []byte, prefix string, text []byte) []byte {
	if !slices.ContainsFunc(text, func(c byte) bool { return needsQuotes[c] }) {
		return append(append(append(dst, ','), prefix...), text...)
	}
	return append(appendDoublingQuotes(append(append(dst, `,"`...), prefix...), text), '"')
}

func fromCell(text, encodingCell string, ifEmpty json.RawMessage) (json.RawMessage, Encoding) {
	if rest, ok := strings.CutPrefix(text, "'"); ok && needsApostrophe([]byte(rest)) {
		text = rest
	}
	switch encoding := Encoding(strings.ToLower(encodingCell)); {
	case text != "" && (encoding == nullEncoding || encoding == emptyEncoding): // Somebody has filled the cell in.
		return quote(text), ""
	case text != "":
		return quote(text), encoding
	case encoding == nullEncoding:
		return null, ""
	case encoding == "":
		return ifEmpty, ""
	}
	return quote(""), ""
}

// maxTitleLines is the number of lines that may stand above the header, such as a title or Excel's sep=;.
const maxTitleLines = 10

var errNoHeader = errors.New("the CSV has no header row with the column value; its other columns may be " + strings.ReplaceAll(csvColumns, ",value,", ","))

// csvParser parses the rows of one file.
type csvParser struct {
	separator rune
	columns   []string // Nil until the header.
	header    string   // The text of the header.
	isPadded  bool     // A space follows each separator.
	warn      func(text string)
	buffered  bufio.Reader
}

// CSV reads the columns of CSVHeader, in any order. Only the column value is needed. The header shows the separator:
// a comma, a semicolon, a tab or a bar. Empty rows, and a title above the header, are skipped.
func (in Input) CSV() Records {
	p := &csvParser{warn: in.OnWarning}
	isOpen := func(text []byte, wasOpen bool) bool { return wasOpen != (bytes.Count(text, []byte(`"`))%2 == 1) }
	hasText := false
	records := parseEach(in.joinLines(isOpen), blameLine(func(line Line) (*kgo.Record, error) {
		if hasText = hasText || !line.isBlank(); p.columns == nil {
			return nil, p.parseHeader(line)
		}
		if text, hasMark := bytes.CutPrefix(line.Text, []byte("\ufeff")); hasMark { // Another file may begin here.
			next := &csvParser{warn: p.warn}
			if err := next.parseHeader(Line{1, text}); next.columns != nil || !errors.Is(err, errNoRecord) {
				p = next
				return nil, err
			}
		}
		row, err := p.parseRow(line)
		if err != nil {
			return nil, err
		}
		return in.toRecord(row)
	}))
	return func(yield func(client.Outgoing, error) bool) {
		for o, err := range records {
			if !yield(o, err) || err != nil {
				return
			}
		}
		if p.columns == nil && hasText {
			yield(client.Outgoing{}, errNoHeader)
		}
	}
}

func (p *csvParser) split(text []byte) ([]string, error) {
	p.buffered.Reset(bytes.NewReader(text))
	r := csv.NewReader(&p.buffered)
	r.Comma, r.TrimLeadingSpace = p.separator, p.isPadded
	cells, err := r.Read()
	if wrong, ok := errors.AsType[*csv.ParseError](err); ok { // Its line is that within the row.
		err = fmt.Errorf(`%w; put a cell with a quote in quotes, and write the quote as ""`, wrong.Err)
	}
	return cells, err
}

// parseHeader returns errNoRecord for the header, and for a line above it.
func (p *csvParser) parseHeader(line Line) error {
	known := strings.Split("topic,"+csvColumns, ",")
	for _, p.separator = range ",;\t|" {
		spaced := bytes.Count(line.Text, []byte(string(p.separator)+" "))
		p.isPadded = p.separator != '\t' && spaced > 0 && spaced == bytes.Count(line.Text, []byte(string(p.separator)))
		names, _ := p.split(line.Text)
		for i, name := range names {
			names[i] = strings.NewReplacer(" ", "_", "-", "_").Replace(strings.ToLower(strings.TrimSpace(name)))
		}
		if !slices.Contains(names, "value") {
			continue
		}
		for i, name := range names {
			switch isKnown := slices.Contains(known, name); {
			case name == "":
			case isKnown && slices.Contains(names[:i], name):
				return fmt.Errorf("the column %s is there twice", name)
			case !isKnown && !slices.Contains(names, "key"): // It may be meant as the key.
				return fmt.Errorf("the column %.40q is unknown; name it key, remove it, or add an empty column key", name)
			case !isKnown:
				p.warn(fmt.Sprintf("the column %.40q is left out, because a record has only %s", name, csvColumns))
			}
		}
		p.columns, p.header = names, string(line.Text)
		return errNoRecord
	}
	if line.Number > maxTitleLines {
		return errNoHeader
	}
	return errNoRecord
}

func (p *csvParser) parseRow(line Line) (row inputRow, _ error) {
	if len(bytes.Trim(line.Text, " "+string(p.separator))) == 0 {
		return row, errNoRecord
	}
	list, err := p.split(line.Text)
	if err != nil {
		return row, err
	}
	cells := map[string]string{}
	for i, cell := range list {
		if i < len(p.columns) && p.columns[i] != "" {
			cells[p.columns[i]] = cell
		} else if strings.TrimSpace(cell) != "" {
			return row, fmt.Errorf("cell %d has no column in the header; put a cell with %q in quotes", i+1, p.separator)
		}
	}
	switch {
	case len(list) > 1 && strings.Join(list, "") == "":
		return row, errNoRecord
	case slices.ContainsFunc(p.columns[min(len(list), len(p.columns)):], func(name string) bool { return name == "key" || name == "value" }):
		return row, fmt.Errorf("it has only %d of %d cells", len(list), len(p.columns))
	case len(list) > 1 && string(line.Text) == p.header: // Two files were joined.
		p.warn(fmt.Sprintf("line %d repeats the header, and is left out; to send it, change the quotes around a cell", line.Number))
		return row, errNoRecord
	case slices.EqualFunc(list, p.columns, strings.EqualFold):
		p.warn(fmt.Sprintf("line %d looks like the header, and is sent as a record", line.Number))
	}
	word := func(name string) string { return strings.TrimSpace(cells[name]) }
	row = inputRow{Partition: -1, Timestamp: quote(word("timestamp")), Transaction: strings.ToLower(word("transaction")), Problem: word("problem")}
	row.Key, row.KeyEncoding = fromCell(cells["key"], word("key_encoding"), null)
	row.Value, row.ValueEncoding = fromCell(cells["value"], word("value_encoding"), quote(""))
	if text := word("partition"); text != "" {
		n, err := strconv.ParseFloat(text, 64) // A spreadsheet may show decimals.
		if row.Partition = int32(n); err != nil || n < 0 || float64(row.Partition) != n {
			return row, fmt.Errorf("the partition %.40q is not a whole number", text)
		}
	}
	if text := word("headers"); text != "" {
		if err := unmarshalStrictly([]byte(text), &row.Headers); err != nil {
			return row, fmt.Errorf(`the headers are not JSON like [{"key": "city", "value": "Prague"}]: %w`, err)
		}
	}
	return row, nil
}
