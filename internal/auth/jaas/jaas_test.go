package jaas

import (
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

type options = map[string]string

// validModules holds valid login module texts. The expected options are those that Kafka's JaasConfig
// gets from Java's StreamTokenizer.
var validModules = map[string]struct {
	text string
	want options
}{
	"no options":                  {`a.B required;`, options{}},
	"a flag in capitals":          {`a.B SUFFICIENT ;`, options{}},
	"words without quotes":        {`a.B optional user_a-b.c=x$y;`, options{"user_a-b.c": "x$y"}},
	"space everywhere":            {"\r\n a.B\trequisite\r\n k = \"v\"\n;\n", options{"k": "v"}},
	"no space between options":    {`a.B required k="v"l='w';`, options{"k": "v", "l": "w"}},
	"a quoted name":               {`a.B required "user_a@b"="";`, options{"user_a@b": ""}},
	"syntax inside quotes":        {`a.B required k=" ;={}' // /* é";`, options{"k": " ;={}' // /* é"}},
	"escaped quotes":              {`a.B required k="\"\\" l='\'';`, options{"k": `"\`, "l": "'"}},
	"escaped letters":             {`a.B required k="\n\t\q\u0041";`, options{"k": "\n\tqu0041"}},
	"octal escapes end at 255":    {`a.B required k="\101\377\400\8";`, options{"k": "Aÿ 08"}},
	"comments hide options":       {"/* a\n*/ a.B required // x=y;\n k=v/* l=w */; // end", options{"k": "v"}},
	"the last of two values wins": {`a.B required k=v k=w;`, options{"k": "w"}},
}

func TestParseModule(t *testing.T) {
	for name, tc := range validModules {
		got, err := ParseLoginModule(tc.text)
		if diff := cmp.Diff(LoginModule{"a.B", tc.want}, got); diff != "" || err != nil {
			t.Errorf("%s: error %v (-want +got)\n%s", name, err, diff)
		}
	}
}

func TestParseModuleErrors(t *testing.T) {
	for name, tc := range map[string]struct{ text, position string }{
		"no text":                     {"", "line 1, column 1"},
		"no flag":                     {"a.B hunter2=x;", "line 1, column 5"},
		"no semicolon":                {"a.B required\nk=hunter2", "line 2, column 10"},
		"no value":                    {"a.B required\nhunter2=;", "line 2, column 9"},
		"a space in a bare password":  {"a.B required\nk=my hunter2;", "line 2, column 13"},
		"a quote that does not end":   {"a.B required\nk=\"hunter2\\\";", "line 2, column 3"},
		"a comment that does not end": {"a.B required\n/* hunter2;", "line 2, column 1"},
		"two modules":                 {"a.B required;\nhunter2 required;", "line 2, column 1"},
	} {
		_, err := ParseLoginModule(tc.text)
		if err == nil || !strings.HasSuffix(err.Error(), tc.position) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%s: error %v, want one in %s without the password", name, err, tc.position)
		}
	}
}

const exampleFile = `KafkaServer{a.B required k="};"; /* }; */ c.D optional;};`

func TestParseFile(t *testing.T) {
	got, err := ParseFile(exampleFile + "\n// Client {\nsasl_ssl.KafkaServer {\n e.F required;\n};\n")
	want := map[string][]LoginModule{
		"KafkaServer":          {{"a.B", options{"k": "};"}}, {"c.D", options{}}},
		"sasl_ssl.KafkaServer": {{"e.F", options{}}},
	}
	if diff := cmp.Diff(want, got); diff != "" || err != nil {
		t.Errorf("error %v (-want +got)\n%s", err, diff)
	}
	for end := 1; end < len(exampleFile); end++ {
		if _, err := ParseFile(exampleFile[:end]); err == nil {
			t.Errorf("the incomplete file %q is accepted", exampleFile[:end])
		}
	}
}

// FuzzParse checks that no text causes a panic, that a valid module has the same meaning in a file,
// and that every text can be quoted as a password.
func FuzzParse(f *testing.F) {
	f.Add(exampleFile)
	for _, tc := range validModules {
		f.Add(tc.text)
	}
	escapes := strings.NewReplacer(`\`, `\\`, `"`, `\"`, "\n", `\n`)
	f.Fuzz(func(t *testing.T, text string) {
		sections, fileErr := ParseFile("S {" + text + "\n};")
		if m, err := ParseLoginModule(text); err == nil && (fileErr != nil || !cmp.Equal(sections["S"], []LoginModule{m})) {
			t.Errorf("the module is %v, but in a file %v, error %v", m, sections, fileErr)
		}
		if m, err := ParseLoginModule(`a.B required k="` + escapes.Replace(text) + `";`); err != nil || m.Options["k"] != text {
			t.Errorf("the password %q became %q, error %v", text, m.Options["k"], err)
		}
	})
}
