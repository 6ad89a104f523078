package walk

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"
)

// fieldError is an error at a place in a schema or a value. Its text is built only if somebody reads it, because
// a walk that tries the branches of a union throws most errors away.
type fieldError struct {
	steps  []string // From the inside out.
	format string
	args   []any
}

// Errorf returns an error to which [In] and [InItem] add the place. Long strings among args are cut.
func Errorf(format string, args ...any) error { return &fieldError{format: format, args: args} }

// In says that err happened in the field of that name. It returns nil and foreign errors as they are.
func In(name string, err error) error {
	if e, ok := err.(*fieldError); ok { //nolint:errorlint // The walks do not wrap.
		e.steps = append(e.steps, name)
	}
	return err
}

// InItem says that err happened in the element i of an array.
func InItem(i int, err error) error {
	if err == nil {
		return nil
	}
	return In("["+strconv.Itoa(i)+"]", err)
}

func (e *fieldError) Error() string {
	if len(e.steps) == 0 {
		return sprintf(e.format, e.args)
	}
	steps := slices.Clone(e.steps)
	slices.Reverse(steps)
	return joinPath(steps) + ": " + sprintf(e.format, e.args)
}

// joinPath writes steps such as items[2].price, and leaves out the middle of a long path.
func joinPath(steps []string) string {
	const keep = 10
	if len(steps) > 2*keep {
		return joinPath(steps[:keep]) + " ... " + joinPath(steps[len(steps)-keep:])
	}
	var b strings.Builder
	for _, step := range steps {
		if b.Len() > 0 && !strings.HasPrefix(step, "[") {
			b.WriteByte('.')
		}
		b.WriteString(shorten(step))
	}
	return b.String()
}

func sprintf(format string, args []any) string {
	args = slices.Clone(args)
	for i, arg := range args {
		switch arg := arg.(type) {
		case string:
			args[i] = shorten(arg)
		case fmt.Stringer:
			args[i] = shorten(arg.String())
		}
	}
	return fmt.Sprintf(format, args...)
}

func shorten(text string) string {
	end := 200
	if len(text) <= end {
		return text
	}
	for end > 0 && !utf8.RuneStart(text[end]) {
		end--
	}
	return text[:end] + "..."
}
