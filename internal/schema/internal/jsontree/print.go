package jsontree

import (
	"math"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"
)

// Style says how a tree is printed. No style prints spaces.
type Style struct {
	SortKeys bool
	// Fraction rewrites the literal of a number that has a point or an exponent. nil keeps it.
	Fraction func(literal string) string
}

// Append appends the value as JSON.
func (s Style) Append(dst []byte, v *Value) []byte {
	switch v.kind {
	case String:
		return AppendString(dst, v.Text)
	case Array:
		dst = append(dst, '[')
		for _, item := range v.Items {
			dst = s.Append(AppendComma(dst), item)
		}
		return append(dst, ']')
	case Object:
		return append(s.AppendMembers(append(dst, '{'), v), '}')
	case Number:
		if v.Text == "-0" {
			return append(dst, '0')
		}
		if s.Fraction != nil && !v.IsInteger() {
			return append(dst, s.Fraction(v.Text)...)
		}
	}
	return append(dst, v.Text...)
}

// AppendMembers appends the keys and values of an object, which may be nil, to an object that is open in dst.
func (s Style) AppendMembers(dst []byte, object *Value) []byte {
	if object == nil {
		return dst
	}
	keys := object.Keys
	if s.SortKeys {
		keys = slices.Sorted(slices.Values(keys))
	}
	for _, key := range keys {
		dst = s.Append(AppendKey(dst, key), object.Get(key))
	}
	return dst
}

// String describes the value for an error: a short value itself, or else its kind.
func (v *Value) String() string {
	if v == nil || v.kind >= Array || len(v.Text) > 60 {
		return v.Kind().String()
	}
	return string(Style{}.Append(nil, v))
}

// AppendComma appends a comma, unless the array or object that is open in dst is still empty.
func AppendComma(dst []byte) []byte {
	if last := dst[len(dst)-1]; last == '[' || last == '{' {
		return dst
	}
	return append(dst, ',')
}

// AppendKey appends a key and its colon to an object that is open in dst.
func AppendKey(dst []byte, key string) []byte {
	return append(AppendString(AppendComma(dst), key), ':')
}

// AppendString appends a JSON string. It escapes only what JSON demands. Bytes that are not UTF-8 become U+FFFD.
func AppendString[T string | []byte](dst []byte, text T) []byte {
	dst = append(dst, '"')
	done := 0
	for i := 0; i < len(text); i++ {
		c := text[i]
		if c >= utf8.RuneSelf {
			if _, size := utf8.DecodeRuneInString(string(text[i:min(i+utf8.UTFMax, len(text))])); size > 1 {
				i += size - 1
				continue
			}
		} else if c >= ' ' && c != '"' && c != '\\' {
			continue
		}
		dst, done = append(dst, text[done:i]...), i+1
		if c >= utf8.RuneSelf {
			dst = append(dst, "\uFFFD"...)
		} else {
			dst = AppendEscape(dst, c)
		}
	}
	return append(append(dst, text[done:]...), '"')
}

// AppendEscape appends the escape for the code point c.
func AppendEscape(dst []byte, c byte) []byte {
	if i := strings.IndexByte("\"\\\b\f\n\r\t", c); i >= 0 {
		return append(dst, '\\', `"\bfnrt`[i])
	}
	const hex = "0123456789ABCDEF"
	return append(dst, '\\', 'u', '0', '0', hex[c>>4], hex[c&15])
}

// AppendFloat appends a number of 32 or 64 bits, or one of the strings "NaN", "Infinity" and "-Infinity".
func AppendFloat(dst []byte, f float64, bits int) []byte {
	switch abs := math.Abs(f); {
	case math.IsNaN(f):
		return append(dst, `"NaN"`...)
	case math.IsInf(f, 1):
		return append(dst, `"Infinity"`...)
	case math.IsInf(f, -1):
		return append(dst, `"-Infinity"`...)
	case abs != 0 && (abs < 1e-6 || abs >= 1e21):
		return strconv.AppendFloat(dst, f, 'e', -1, bits)
	}
	return strconv.AppendFloat(dst, f, 'f', -1, bits)
}

// Float reads what [AppendFloat] writes. ok is false for other values, and for numbers that are too large.
func (v *Value) Float(bits int) (f float64, ok bool) {
	if !v.Is(Number) && (!v.Is(String) || v.Text != "NaN" && v.Text != "Infinity" && v.Text != "-Infinity") {
		return 0, false
	}
	f, err := strconv.ParseFloat(v.Text, bits)
	return f, err == nil
}

// JavaDouble is a [Style.Fraction] that prints as Java's Double.toString: 1.50 is 1.5, and 1e7 is 1.0E7.
func JavaDouble(literal string) string {
	f, _ := strconv.ParseFloat(literal, 64) // A number that is too large is infinite, as in Java.
	if math.IsInf(f, 0) {
		return string(AppendFloat(nil, f, 64))
	}
	if abs := math.Abs(f); abs == 0 || abs >= 1e-3 && abs < 1e7 {
		text := strconv.FormatFloat(f, 'f', -1, 64)
		if !strings.Contains(text, ".") {
			text += ".0"
		}
		return text
	}
	text := strconv.FormatFloat(f, 'e', -1, 64)
	if !strings.Contains(text, ".") {
		text = strconv.FormatFloat(f, 'e', 1, 64)
	}
	digits, exponent, _ := strings.Cut(text, "e")
	exp, _ := strconv.Atoi(exponent)
	return digits + "E" + strconv.Itoa(exp)
}

// JavaDecimal is a [Style.Fraction] that prints as Java's BigDecimal.toString: 1.50 stays, and 1e7 is 1E+7.
func JavaDecimal(literal string) string {
	mantissa, exponent, hasExponent := strings.Cut(strings.ToUpper(literal), "E")
	exp, err := strconv.ParseInt(exponent, 10, 32)
	if hasExponent && err != nil {
		return literal
	}
	mantissa, negative := strings.CutPrefix(mantissa, "-")
	whole, fraction, _ := strings.Cut(mantissa, ".")
	digits, sign := strings.TrimLeft(whole+fraction, "0"), ""
	if digits == "" {
		digits = "0"
	} else if negative {
		sign = "-"
	}
	scale := int64(len(fraction)) - exp
	point := int64(len(digits)) - scale // The number of digits before the point.
	switch {
	case scale == 0:
		return sign + digits
	case scale > 0 && point > 0:
		return sign + digits[:point] + "." + digits[point:]
	case scale > 0 && point > -6:
		return sign + "0." + strings.Repeat("0", int(-point)) + digits
	}
	if len(digits) > 1 {
		digits = digits[:1] + "." + digits[1:]
	}
	if point > 0 {
		return sign + digits + "E+" + strconv.FormatInt(point-1, 10)
	}
	return sign + digits + "E" + strconv.FormatInt(point-1, 10)
}

// ByValue is a [Style.Fraction] that prints equal numbers alike: 1.50 is 15e-1, and 1.0 is 1.
func ByValue(literal string) string {
	mantissa, exponent, hasExponent := strings.Cut(strings.ToUpper(literal), "E")
	exp, err := strconv.ParseInt(exponent, 10, 32)
	if hasExponent && err != nil || strings.HasPrefix(literal, `"`) {
		return literal
	}
	sign := mantissa[:len(mantissa)-len(strings.TrimPrefix(mantissa, "-"))]
	whole, fraction, _ := strings.Cut(mantissa[len(sign):], ".")
	padded := strings.TrimLeft(whole+fraction, "0")
	digits := strings.TrimRight(padded, "0")
	switch exp += int64(len(padded) - len(digits) - len(fraction)); {
	case digits == "":
		return sign + "0"
	case exp >= 0 && exp <= 40: // As a whole number is written.
		return sign + digits + strings.Repeat("0", int(exp))
	}
	return sign + digits + "e" + strconv.FormatInt(exp, 10)
}
