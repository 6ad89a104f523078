package recordtext

import (
	"bufio"
	"bytes"
	"encoding/base64"
	"encoding/csv"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode"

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

// staysText matches the beginning of cells that a spreadsheet does not take for a formula, a number or a date, unless
// they match isWordWithValue. Only English is covered, because a word of any language may be a month in some other.
var (
	staysText       = regexp.MustCompile(`^[\pL{[]`)
	isWordWithValue = regexp.MustCompile(`(?i)^((true|false)\s*|(jan|feb|mar|apr|may|jun|jul|aug|sep|oct|nov|dec|mon|tue|wed|thu|fri|sat|sun)\pL{0,6}[\s,./-]*(\pL+[\s,./-]*)?\d.*)$`)
)

// needsApostrophe reports whether a cell gets a leading apostrophe, which keeps it text in a spreadsheet.
func needsApostrophe(text string) bool {
	return text != "" && (!staysText.MatchString(text) || isWordWithValue.MatchString(text))
}

// AppendCSV appends the row as the columns of CSVHeader.
func (r Row) AppendCSV(dst []byte) []byte {
	timestamp, _ := unquote(r.Timestamp)
	key, keyEncoding := toCell(r.Key, r.KeyEncoding)
	if key == "" && !bytes.Equal(r.Key, null) {
		keyEncoding = emptyEncoding
	}
	value, valueEncoding := toCell(r.Value, r.ValueEncoding)
	if bytes.Equal(r.Value, null) {
		valueEncoding = nullEncoding
	}
	dst = fmt.Appendf(dst, "%d,%d", r.Partition, r.Offset)
	headers := string(bytes.TrimSpace(marshalPlainly(nil, r.Headers)))
	for _, cell := range []string{timestamp, key, string(keyEncoding), value, string(valueEncoding), headers, r.Transaction, r.Problem} {
		// Package csv would leave a semicolon, a tab or a space bare. A spreadsheet may begin a cell there, and run it.
		if strings.ContainsAny(cell, "\",;|\t\n ") {
			cell = `"` + strings.ReplaceAll(cell, `"`, `""`) + `"`
		}
		dst = append(append(dst, ','), cell...)
	}
	return append(dst, '\n')
}

func toCell(raw json.RawMessage, encoding Encoding) (string, Encoding) {
	text, _ := unquote(raw)
	// Readers of CSV change a carriage return, and spreadsheets drop other control characters.
	if encoding == "" && strings.ContainsFunc(text, func(r rune) bool { return unicode.IsControl(r) && r != '\n' }) {
		text, encoding = base64.StdEncoding.EncodeToString([]byte(text)), Base64
	}
	if needsApostrophe(text) {
		text = "'" + text
	}
	return text, encoding
}

func fromCell(text, encodingCell string, ifEmpty json.RawMessage) (json.RawMessage, Encoding) {
	if rest, ok := strings.CutPrefix(text, "'"); ok && needsApostrophe(rest) {
		text = rest
	}
	switch encoding := Encoding(strings.ToLower(encodingCell)); {
	case text != "" && (encoding == nullEncoding || encoding == emptyEncoding): // Somebody has filled the cell in.
		return Quote(text), ""
	case text != "":
		return Quote(text), encoding
	case encoding == nullEncoding:
		return null, ""
	case encoding == "":
		return ifEmpty, ""
	}
	return Quote(""), ""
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

func (p *csvParser) parseRow(line Line) (row Row, _ error) {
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
	row = Row{Partition: -1, Timestamp: Quote(word("timestamp")), Transaction: strings.ToLower(word("transaction")), Problem: word("problem")}
	row.Key, row.KeyEncoding = fromCell(cells["key"], word("key_encoding"), null)
	row.Value, row.ValueEncoding = fromCell(cells["value"], word("value_encoding"), Quote(""))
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
