package scenario

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
)

// Code fails the scenario unless the error code got equals want.Code. If want is nil, it
// expects no error.
func (t *T) Code(what string, got int16, want *kerr.Error) {
	var code int16
	if want != nil {
		code = want.Code
	}
	if got != code {
		t.Fatalf("%s: got error %s, want %s", what, CodeName(got), CodeName(code))
	}
}

// OK fails the scenario if got is an error code.
func (t *T) OK(what string, got int16) { t.Code(what, got, nil) }

// Equal fails the scenario unless both values are equal.
func Equal[V comparable](t *T, what string, got, want V) {
	if got != want {
		t.Fatalf("%s: got %v, want %v", what, Plain(got), Plain(want))
	}
}

// EqualLists fails the scenario unless both lists are equal.
func EqualLists[V comparable](t *T, what string, got, want []V) {
	if !slices.Equal(got, want) {
		t.Fatalf("%s: got %v, want %v", what, Plain(got), Plain(want))
	}
}

// Contains fails the scenario unless the message contains want.
func (t *T) Contains(what string, got *string, want string) {
	switch {
	case got == nil:
		t.Fatalf("%s: got null, want a text with %q", what, want)
	case !strings.Contains(*got, want):
		t.Fatalf("%s: got %q, want a text with %q", what, *got, want)
	}
}

// Text fails the scenario unless a nullable string has the value want.
func (t *T) Text(what string, got *string, want string) {
	switch {
	case got == nil:
		t.Fatalf("%s: got null, want %q", what, want)
	case *got != want:
		t.Fatalf("%s: got %q, want %q", what, *got, want)
	}
}

// One fails the scenario unless the list has exactly one element, and returns it.
func One[V any](t *T, what string, list []V) V {
	if len(list) != 1 {
		t.Fatalf("%s: got %d elements, want 1: %v", what, len(list), Plain(list))
	}
	return list[0]
}

// Closes fails the scenario unless the broker closes the connection.
func (t *T) Closes(c *Conn) {
	if err := c.Closed(); err != nil {
		t.Fatalf("%v", err)
	}
}

// CodeName formats an error code as name and number.
func CodeName(code int16) string {
	if code == 0 {
		return "NONE"
	}
	if e := new(kerr.Error); errors.As(kerr.ErrorForCode(code), &e) {
		return fmt.Sprintf("%s (%d)", e.Message, code)
	}
	return fmt.Sprintf("(%d)", code)
}

// Recent fails the scenario unless the time, in ms, is within an hour of now.
func (t *T) Recent(what string, ms int64) {
	if age := time.Since(time.UnixMilli(ms)); age.Abs() > time.Hour {
		t.Fatalf("%s: %v is %v ago", what, time.UnixMilli(ms), age)
	}
}
