package config

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
)

// Type is the type of a setting. The numbers are those of DescribeConfigs version 3 and
// later.
type Type int8

// The types of settings.
const (
	Unknown  Type = 0 // Of settings that Kafka does not know; never shown, because they may be secret.
	Boolean  Type = 1
	String   Type = 2
	Int      Type = 3
	Short    Type = 4
	Long     Type = 5
	Double   Type = 6
	List     Type = 7
	ClassRef Type = 8 // A Java class name.
	Password Type = 9 // Never shown.
)

// String returns Kafka's name of the type, which its error messages have.
func (t Type) String() string {
	return [...]string{
		"UNKNOWN", "BOOLEAN", "STRING", "INT", "SHORT", "LONG", "DOUBLE", "LIST", "CLASS", "PASSWORD",
	}[t]
}

// Class says what Moldau does with a setting.
type Class int8

const (
	// Inert settings are accepted, checked and described, but have no effect, because
	// there is nothing here that they could change (thread pools, JMX).
	Inert Class = iota
	// Works means that the setting does what Kafka's documentation says.
	Works
	// Ignored settings ask for something that this release does not have. The broker
	// warns and starts, because nothing gets lost or unprotected without it.
	Ignored
	// Rejected settings stop the start, because the user relies on a protection that
	// this release does not have.
	Rejected
)

// String returns the word that `moldau config` prints.
func (c Class) String() string {
	return [...]string{"accepted without effect", "works", "ignored with a warning", "rejected"}[c]
}

// Update says how a broker setting may change while the broker runs.
type Update int8

const (
	// ReadOnly settings change only in server.properties, with a restart.
	ReadOnly Update = iota
	// PerBroker settings can change at run time, for one broker.
	PerBroker
	// ClusterWide settings can change at run time, for one broker or for all.
	ClusterWide
)

// Def is one setting.
type Def struct {
	Name    string
	Type    Type
	Default string // In the form that DescribeConfigs returns; see NoDefault.
	// NoDefault means that the value is null unless the user sets it.
	NoDefault bool
	Class     Class
	// Instead says what the broker does without an Ignored setting.
	Instead string
	Update  Update
	// Doc describes the setting in one sentence.
	Doc string
	// Synonyms lists the broker settings that give a topic setting its default, the
	// strongest first.
	Synonyms []Synonym
	// Internal settings work, but DescribeConfigs does not return them.
	Internal bool

	check check
}

// Synonym is a broker setting that gives a topic setting its default.
type Synonym struct {
	Name string
	// Factor converts the value to the unit of the topic setting, for example 3,600,000
	// from hours to milliseconds.
	Factor int64
}

// Sensitive reports whether the value must not be shown.
func (d *Def) Sensitive() bool { return d.Type == Password || d.Type == Unknown }

// A ValueError says why a value is invalid. Its text is Kafka's.
type ValueError struct {
	Name, Value string
	Why         string
}

func (e *ValueError) Error() string {
	return fmt.Sprintf("Invalid value %s for configuration %s: %s", e.Value, e.Name, e.Why)
}

// A ListError says why a list is invalid. Its text is Kafka's.
type ListError struct {
	Name string
	Why  string
}

func (e *ListError) Error() string { return fmt.Sprintf("Configuration '%s' %s", e.Name, e.Why) }

// Normalize checks a value and returns it in Kafka's form: without surrounding spaces,
// booleans in lower case, lists without spaces and repeated items. The error is a
// *ValueError or a *ListError.
func (d *Def) Normalize(value string) (string, error) {
	v := strings.TrimSpace(value)
	var err error
	switch d.Type {
	case Boolean:
		v = strings.ToLower(v)
		if v != "true" && v != "false" {
			err = d.invalidValue(value, "Expected value to be either true or false")
		}
	case Int, Short, Long:
		v, err = d.integer(value, v)
	case Double:
		f, perr := strconv.ParseFloat(strings.TrimRight(v, "fFdD"), 64)
		if perr != nil || v == "" {
			return "", d.invalidValue(value, "Not a number of type "+d.Type.String())
		}
		if d.check.number != nil {
			err = d.wrap(v, d.check.number(f))
		}
		v = javaDouble(f)
	case List:
		items := distinct(SplitList(v))
		if d.check.list != nil {
			if why := d.check.list(items); why != "" {
				err = &ListError{d.Name, why}
			}
		}
		if err == nil && d.check.text != nil {
			for _, item := range items {
				if why := d.check.text(item); why != "" {
					return "", d.invalidValue(item, why)
				}
			}
		}
		v = strings.Join(items, ",")
	default:
		if d.check.text != nil {
			err = d.wrap(v, d.check.text(v))
		}
	}
	if err != nil {
		return "", err
	}
	return v, nil
}

// javaDouble formats a number like Java, and so like Kafka: with at least one digit after
// the point, and with an exponent from 10^7 up and below 10^-3.
func javaDouble(f float64) string {
	if abs := math.Abs(f); abs == 0 || 1e-3 <= abs && abs < 1e7 {
		s := strconv.FormatFloat(f, 'f', -1, 64)
		if !strings.Contains(s, ".") {
			s += ".0"
		}
		return s
	}
	mantissa, exponent, ok := strings.Cut(strconv.FormatFloat(f, 'E', -1, 64), "E")
	if !ok {
		return mantissa // Infinity and NaN.
	}
	if !strings.Contains(mantissa, ".") {
		mantissa += ".0"
	}
	n, _ := strconv.Atoi(exponent) // This cannot fail, because FormatFloat wrote it.
	return mantissa + "E" + strconv.Itoa(n)
}

// integer checks the width and the range of a whole number.
func (d *Def) integer(given, v string) (string, error) {
	bits := map[Type]int{Short: 16, Int: 32, Long: 64}[d.Type]
	n, err := strconv.ParseInt(v, 10, bits)
	if err != nil {
		return "", d.invalidValue(given, "Not a number of type "+d.Type.String())
	}
	if d.check.number != nil {
		// Kafka also compares as double, so bounds near 2^63 round in the same way.
		if why := d.check.number(float64(n)); why != "" {
			return "", d.invalidValue(v, why)
		}
	}
	return strconv.FormatInt(n, 10), nil
}

func (d *Def) invalidValue(value, why string) error { return &ValueError{d.Name, value, why} }

func (d *Def) wrap(value, why string) error {
	if why == "" {
		return nil
	}
	return d.invalidValue(value, why)
}

// SplitList splits a list at its commas and trims the items. An empty value is an empty
// list.
func SplitList(v string) []string {
	v = strings.TrimSpace(v)
	if v == "" {
		return nil
	}
	items := strings.Split(v, ",")
	for i := range items {
		items[i] = strings.TrimSpace(items[i])
	}
	return items
}

// distinct drops repeated items, as Kafka does with a warning.
func distinct(items []string) []string {
	var out []string
	for _, item := range items {
		if !slices.Contains(out, item) {
			out = append(out, item)
		}
	}
	return out
}

// check has the conditions for a value, apart from its type. Each function returns what
// is wrong, or an empty string.
type check struct {
	number func(float64) string
	text   func(string) string
	list   func([]string) string
}

func atLeast(least int64) check {
	return check{number: func(f float64) string {
		if f < float64(least) {
			return fmt.Sprintf("Value must be at least %d", least)
		}
		return ""
	}}
}

func between(least, most int64) check {
	return check{number: func(f float64) string {
		switch {
		case f < float64(least):
			return fmt.Sprintf("Value must be at least %d", least)
		case f > float64(most):
			return fmt.Sprintf("Value must be no more than %d", most)
		}
		return ""
	}}
}

// either checks values that a single range does not describe, such as compression levels.
func either(why string, ok func(int64) bool) check {
	return check{number: func(f float64) string {
		if f != math.Trunc(f) || !ok(int64(f)) {
			return why
		}
		return ""
	}}
}

func oneOf(words ...string) check {
	return check{text: func(v string) string {
		if !slices.Contains(words, v) {
			return "String must be one of: " + strings.Join(words, ", ")
		}
		return ""
	}}
}

// listOf checks that no item is empty, and that each is one of words if there are any.
func listOf(emptyAllowed bool, words ...string) check {
	c := check{list: func(items []string) string {
		if len(items) == 0 && !emptyAllowed {
			if len(words) == 0 {
				return "must not be empty. Valid values include: any non-empty value"
			}
			return "must not be empty. Valid values include: [" + strings.Join(words, ", ") + "]"
		}
		if slices.Contains(items, "") {
			return "values must not be empty."
		}
		return ""
	}}
	if len(words) > 0 {
		c.text = oneOf(words...).text
	}
	return c
}
