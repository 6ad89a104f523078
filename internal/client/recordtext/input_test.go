package recordtext

import (
	"fmt"
	"strings"
	"testing"
)

func TestInputAsPeopleSaveIt(t *testing.T) {
	const both = `"7"="tea" "8"="café" `
	keys := func(in Input) Records { return in.Text(":") }
	values := func(in Input) Records { return in.Text("") }
	binary := func(in Input) Records { in.Binary = true; return in.Text("") }
	layout := func(text string) func(Input) Records {
		return func(in Input) Records {
			records, err := in.Layout(text)
			if err != nil {
				t.Fatal(err)
			}
			return records
		}
	}
	for name, tc := range map[string]struct {
		read        func(Input) Records
		input, want string // An error follows the records, and only its beginning is compared.
	}{
		"a mark, CRLF and blank lines":    {keys, "\ufeff7:tea\r\n\r\n  \r\n8:café\r\n\r\n", both},
		"only CR":                         {keys, "7:tea\r8:café\r", both},
		"UTF-16":                          {values, "\xff\xfea\x00\r\x00\n\x00b\x00", `""="a" ""="b" `},
		"an empty line is a value":        {values, "a\n\nb", `""="a" ""="" ""="b" `},
		"Latin-1 is named":                {keys, "7:tea\n8:caf\xe9\n", `"7"="tea" error: file, line 2: `},
		"binary keeps all bytes":          {binary, "\ufeff\x00\xff\r\n", `""="\ufeff\x00\xff\r" `},
		"a line counts skipped ones":      {keys, "\n\ntea", "error: line 3: it has no separator"},
		"a layout of lines is text":       {layout(`%k %v\n`), "\ufeff7 tea\r\n\r\n8 café", both},
		"a layout with a size is binary":  {layout(`%V{byte}%v`), "\x02\r\n\x01\xff", `""="\r\n" ""="\xff" `},
		"a line without its key":          {layout(`%k %v\n`), "tea\n8 café\n", "error: line 1: it does not match"},
		"indented JSON":                   {Input.JSON, "{\n  \"key\": \"7\",\n  \"value\": \"tea\"\n}\n\n{\"key\":8,\"value\":\"café\"}", both},
		"JSON that is cut off":            {Input.JSON, "{\n  \"value\": 1", "error: line 1: unexpected EOF"},
		"a JSON array":                    {Input.JSON, `[{"value": 1}]`, "error: line 1: it begins a JSON array"},
		"microseconds":                    {Input.JSON, `{"value": 1, "timestamp": 1769868000000000}`, "error: line 1: the timestamp"},
		"a record that was not read":      {Input.JSON, `{"value": null, "problem": "It is corrupt."}`, "error: line 1: the export could not read"},
		"semicolons below a title":        {Input.CSV, "sep=;\r\nOrders;;\r\n Value ;KEY;\r\ntea;'7;\r\n;;\r\ncafé;8;\r\n", both},
		"tabs":                            {Input.CSV, "key\tvalue\n7\ttea\n8\t\"café\"", both},
		"a line break in a cell":          {Input.CSV, "value\r\n\"a\r\n\r\n\"\"b\"\r\n'tis\r\n", `""="a\n\n\"b" ""="'tis" `},
		"spaces after the separators":     {Input.CSV, "key, value\n7, tea\n8, \"café\"\n", both},
		"a column of remarks":             {Input.CSV, "partition,key,value,remarks\n0.0,7,tea,hot\n0,8,café\n", "warning " + both},
		"a joined file with a mark":       {Input.CSV, "\ufeffkey,value\r\n7,tea\r\n\ufeffValue;Key\r\ncafé;8\r\n", both},
		"a header that is repeated":       {Input.CSV, "key,value\n7,tea\nkey,value\n8,café\n", `"7"="tea" warning "8"="café" `},
		"a row like the header":           {Input.CSV, "key,value\nKey,Value\n", `warning "Key"="Value" `},
		"a value with a mark":             {Input.CSV, "value\n\ufefftea\n", `""="\ufefftea" `},
		"JSON without a value":            {Input.JSON, `{"topic": "t", "key": "7"}`, `error: line 1: it has no "value"`},
		"no column value":                 {Input.CSV, "id,name\n7,tea\n", "error: the CSV has no header"},
		"a misspelled column":             {Input.CSV, "kye,value\n7,tea\n", `error: line 1: the column "kye"`},
		"a separator without quotes":      {Input.CSV, "key,value\n7,tea, hot\n", "error: line 2: cell 3 has no column"},
		"a row that is cut off":           {Input.CSV, "key,value\n7\n", "error: line 2: it has only 1 of 2 cells"},
		"a date of an unknown convention": {Input.CSV, "timestamp,value\n01/02/2026,tea\n", `error: line 2: the timestamp "01/02/2026"`},
	} {
		got := ""
		for o, err := range tc.read(Input{From: strings.NewReader(tc.input), Name: "file", OnWarning: func(string) { got += "warning " }}) {
			if err != nil {
				got += fmt.Sprint("error: ", err)
			} else {
				got += fmt.Sprintf("%q=%q ", o.Key, o.Value)
			}
		}
		if got != tc.want && !(strings.Contains(tc.want, "error: ") && strings.HasPrefix(got, tc.want)) {
			t.Errorf("%s: got %s, want %s", name, got, tc.want)
		}
	}
}

func TestCellsThatASpreadsheetWouldChangeGetAnApostrophe(t *testing.T) {
	for text, want := range map[string]bool{
		"=1+1": true, "+420555010101": true, "-infinity": true, "@x": true, " =1": true, "007": true, "1e5": true, "2026-01-31": true,
		"TRUE": true, "Mar 1": true, "SEPT2": true, "'a": true, "(1)": true, "$5": true,
		"": false, "café": false, "order-7": false, `{"a": 1}`: false, "true story": false, "market": false,
	} {
		if got := needsApostrophe([]byte(text)); got != want {
			t.Errorf("%q: got %v", text, got)
		}
	}
}
