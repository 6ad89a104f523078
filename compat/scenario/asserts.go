package scenario

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
)

// RequireErrorCode fails the scenario unless the received error code equals want.Code. If want is
// nil, it expects no error.
func (t *T) RequireErrorCode(what string, got int16, want *kerr.Error) {
	var code int16
	if want != nil {
		code = want.Code
	}
	if got != code {
		t.Fatalf("%s: got error %s, want %s", what, ErrorCodeName(got), ErrorCodeName(code))
	}
}

// RequireNoError fails the scenario if err is not nil.
func (t *T) RequireNoError(what string, err error) {
	if err != nil {
		t.Fatalf("%s: %v", what, err)
	}
}

// MustSendRaw writes b to the connection as it is, and fails the scenario if that is not possible.
func (t *T) MustSendRaw(c *Conn, b []byte) { t.RequireNoError("send", c.SendRaw(b)) }

// RequireNoErrorCode fails the scenario if the received error code is not 0.
func (t *T) RequireNoErrorCode(what string, got int16) { t.RequireErrorCode(what, got, nil) }

// RequireEqual fails the scenario unless both values are equal.
func RequireEqual[V comparable](t *T, what string, got, want V) {
	if got != want {
		t.Fatalf("%s: got %v, want %v", what, FormatValue(got), FormatValue(want))
	}
}

// RequireEqualLists fails the scenario unless both lists are equal.
func RequireEqualLists[V comparable](t *T, what string, got, want []V) {
	if !slices.Equal(got, want) {
		t.Fatalf("%s: got %v, want %v", what, FormatValue(got), FormatValue(want))
	}
}

// RequireStringEqual fails the scenario unless a nullable string has the expected value.
func (t *T) RequireStringEqual(what string, got *string, want string) {
	switch {
	case got == nil:
		t.Fatalf("%s: got null, want %q", what, want)
	case *got != want:
		t.Fatalf("%s: got %q, want %q", what, *got, want)
	}
}

// RequireOneElement fails the scenario unless the list has exactly one element, and returns it.
func RequireOneElement[V any](t *T, what string, list []V) V {
	if len(list) != 1 {
		t.Fatalf("%s: got %d elements, want 1: %v", what, len(list), FormatValue(list))
	}
	return list[0]
}

// RequireConnClosed fails the scenario unless the broker closes the connection.
func (t *T) RequireConnClosed(c *Conn) {
	if err := c.WaitForClose(); err != nil {
		t.Fatalf("want a closed connection: %s", describeError(err))
	}
}

// ErrorCodeName formats an error code as name and number.
func ErrorCodeName(code int16) string {
	if code == 0 {
		return "NONE"
	}
	if e := new(kerr.Error); errors.As(kerr.ErrorForCode(code), &e) {
		return fmt.Sprintf("%s (%d)", e.Message, code)
	}
	return fmt.Sprintf("(%d)", code)
}

// RequireRecentTimestamp fails the scenario unless the time, in ms, is within an hour of now.
func (t *T) RequireRecentTimestamp(what string, ms int64) {
	if age := time.Since(time.UnixMilli(ms)); age.Abs() > time.Hour {
		t.Fatalf("%s: %v is %v ago", what, time.UnixMilli(ms), age)
	}
}
