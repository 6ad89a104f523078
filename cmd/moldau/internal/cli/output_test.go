package cli

import (
	"encoding/json"
	"strings"
	"testing"
)

func TestJSONOutputControlsNoTerminal(t *testing.T) {
	const text = "a\x1b\x7f\u009b\u202eň"
	var out strings.Builder
	var decoded string
	if err := writeJSON(&out, text); err != nil {
		t.Fatal(err)
	}
	if err := json.Unmarshal([]byte(out.String()), &decoded); err != nil || decoded != text || out.String() != `"a\u001b\u007f\u009b\u202eň"`+"\n" {
		t.Errorf("the output is %q, and decodes to %q, %v", out.String(), decoded, err)
	}
}
