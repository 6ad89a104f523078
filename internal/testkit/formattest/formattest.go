// Package formattest is a test helper that reads the example files in docs/internals/format. Tests use these
// files to check that the code matches the documented binary formats.
package formattest

import (
	"encoding/hex"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// AnnotatedField is one annotated field of a golden file, which is a stored example of a binary
// format.
type AnnotatedField struct {
	Bytes []byte
	Note  string // The field's name and value; empty if the file has no annotation.
}

// GoldenFile holds the fields of a golden file (a stored example of a binary format), in file
// order.
type GoldenFile []AnnotatedField

// ReadGoldenFile parses the golden file docs/internals/format/golden/<name>. Each line holds hexadecimal
// digits, and the last line of a field also has an annotation that describes the field. Lines that
// start with # are comments.
func ReadGoldenFile(t testing.TB, name string) (g GoldenFile) {
	t.Helper()
	text := ReadFile(t, filepath.Join(moduleRoot(t), "docs", "internals", "format", "golden", name))
	var field []byte // Long fields take several lines.
	for line := range strings.Lines(string(text)) {
		digits, note, _ := strings.Cut(strings.TrimSpace(line), " ")
		if digits == "#" {
			continue
		}
		field = append(field, Unhex(t, digits)...)
		if note = strings.TrimSpace(note); note != "" {
			g, field = append(g, AnnotatedField{field, note}), nil
		}
	}
	if len(field) > 0 {
		g = append(g, AnnotatedField{Bytes: field})
	}
	return g
}

// ReadFile returns the content of a file, or ends the test.
func ReadFile(t testing.TB, path string) []byte {
	t.Helper()
	content, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return content
}

// Unhex decodes hexadecimal digits, which may be separated by spaces, or ends the test.
func Unhex(t testing.TB, digits string) []byte {
	t.Helper()
	b, err := hex.DecodeString(strings.ReplaceAll(digits, " ", ""))
	if err != nil {
		t.Fatalf("%q: %v", digits, err)
	}
	return b
}

// moduleRoot returns the root directory of the Go module. It searches upwards, because tests run in
// their package's directory.
func moduleRoot(t testing.TB) string {
	t.Helper()
	dir, err := os.Getwd()
	if err != nil {
		t.Fatal(err)
	}
	for {
		if _, err := os.Stat(filepath.Join(dir, "go.mod")); err == nil {
			return dir
		}
		up := filepath.Dir(dir)
		if up == dir {
			t.Fatal("no go.mod in this directory or one above it")
		}
		dir = up
	}
}

// Bytes returns the content of all fields.
func (g GoldenFile) Bytes() (all []byte) {
	for _, f := range g {
		all = append(all, f.Bytes...)
	}
	return all
}

// FieldNamesAndValues returns the annotation text of each field.
func (g GoldenFile) FieldNamesAndValues() (all FieldNameValueList) {
	for _, f := range g {
		if f.Note != "" {
			all = append(all, f.Note)
		}
	}
	return all
}

// FieldNameValueList lists decoded fields as "name value" strings, the format of the annotations in a
// golden file.
type FieldNameValueList []string

// Add appends an annotation with the field's name and value.
func (n *FieldNameValueList) Add(name string, value any) {
	*n = append(*n, fmt.Sprintf("%s %v", name, value))
}
