package compat

import (
	"strings"
	"testing"
)

func TestLines(t *testing.T) {
	long := strings.Repeat("y", 70)
	for in, want := range map[string]string{
		"XRequest v1 {A:1 B:[1 2]}":                            "XRequest v1 {A:1 B:[1 2]}",
		`XRequest v1 {A:"` + long + `" B:[1 2]}`:               "XRequest v1 {\n  A:\"" + long + "\"\n  B:[1 2]\n}",
		`R v1 {A:"a } \" b" B:[{C:<` + long + `> D:1} {C:2}]}`: "R v1 {\n  A:\"a } \\\" b\"\n  B:[\n    {\n      C:<" + long + ">\n      D:1\n    }\n    {C:2}\n  ]\n}",
		"cut {A:[" + long + "…":                                "cut {\n  A:[\n    " + long + "…",
		"}]":                                                   "\n}\n]",
		`"`:                                                    `"`,
	} {
		if got := indentProtocolMessage(in); got != want {
			t.Errorf("%s became\n%s", in, got)
		}
	}
}

func TestPercent(t *testing.T) {
	for p, want := range map[float64]string{100: "100 %", 99.99: "99.9 %", 50: "50 %", 0: "0 %", 33.34: "33.3 %"} {
		if got := percentRoundedDown(p); got != want {
			t.Errorf("%v is told as %s, want %s", p, got, want)
		}
	}
}
