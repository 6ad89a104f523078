package protobuf

import (
	"fmt"
	"strconv"
	"strings"
	"unicode/utf8"
)

// scanner cuts a text into tokens. After the first error it stays at the end, so every loop of the parser ends.
type scanner struct {
	text  string
	pos   int    // The end of token.
	token string // A word, a quoted string or one other byte. It is empty at the end.
	left  *int   // The tokens that the schema may still have.
	err   error
}

func (s *scanner) fail(format string, args ...any) {
	if s.err == nil {
		before := s.text[:s.pos-len(s.token)]
		s.err = fmt.Errorf("line %d, column %d: %s",
			strings.Count(before, "\n")+1, len(before)-strings.LastIndexByte(before, '\n'), fmt.Sprintf(format, args...))
	}
	s.pos, s.token = len(s.text), ""
}

func (s *scanner) unexpected(want string) {
	if s.token == "" {
		s.fail("want %s, but the text ends", want)
	} else {
		s.fail("want %s, not %.60q", want, s.token)
	}
}

func isDigit(c byte) bool  { return c >= '0' && c <= '9' }
func isLetter(c byte) bool { return c == '_' || c|0x20 >= 'a' && c|0x20 <= 'z' }

func isIdentifier(text string) bool {
	return text != "" && isLetter(text[0]) && len(text) <= maxNameBytes &&
		!strings.ContainsFunc(text, func(r rune) bool { return r >= utf8.RuneSelf || !isLetter(byte(r)) && !isDigit(byte(r)) })
}

// next returns the token and moves on.
func (s *scanner) next() string {
	token := s.token
	s.token = ""
	s.skipSpace()
	rest := s.text[s.pos:]
	if rest == "" {
		return token
	}
	if *s.left--; *s.left < 0 {
		s.fail("the schema and its imports have more than %d words and signs", maxTokens)
		return token
	}
	end := 1
	switch c := rest[0]; {
	case c == '"' || c == '\'':
		for ; end < len(rest) && rest[end] != c; end++ {
			if rest[end] == '\\' {
				end++
			}
		}
		if end++; end > len(rest) {
			s.fail("a string does not end")
			return token
		}
	case isLetter(c) || isDigit(c) || c == '.':
		isNumber := !isLetter(c) && (c != '.' || len(rest) > 1 && isDigit(rest[1]))
		for ; end < len(rest); end++ {
			b := rest[end]
			if !isLetter(b) && !isDigit(b) && b != '.' && (!isNumber || b != '-' && b != '+' || rest[end-1]|0x20 != 'e') {
				break
			}
		}
		if end > maxNameBytes {
			s.fail("a name or a number is longer than %d bytes", maxNameBytes)
			return token
		}
	}
	s.token, s.pos = rest[:end], s.pos+end
	return token
}

func (s *scanner) skipSpace() {
	for {
		rest := strings.TrimLeft(s.text[s.pos:], " \t\r\n\f\v\uFEFF")
		s.pos = len(s.text) - len(rest)
		switch {
		case strings.HasPrefix(rest, "//"):
			_, rest, _ = strings.Cut(rest, "\n")
		case strings.HasPrefix(rest, "/*"):
			var found bool
			if _, rest, found = strings.Cut(rest[2:], "*/"); !found {
				s.fail("a comment does not end")
			}
		default:
			return
		}
		s.pos = len(s.text) - len(rest)
	}
}

func (s *scanner) accept(token string) bool {
	if s.token != token {
		return false
	}
	s.next()
	return true
}

func (s *scanner) expect(token string) {
	if !s.accept(token) {
		s.unexpected(strconv.Quote(token))
	}
}

// until reports whether a list goes on. If not, it consumes the token that closes the list.
func (s *scanner) until(closer string) bool {
	if s.token != closer && s.token != "" {
		return true
	}
	s.expect(closer)
	return false
}

// name reads a name without dots.
func (s *scanner) name() string {
	if s.token == "" || !isLetter(s.token[0]) || strings.Contains(s.token, ".") {
		s.unexpected("a name")
	}
	return s.next()
}

// dottedName reads a name that may have dots, also in front, and spaces around them.
func (s *scanner) dottedName() string {
	name := s.token
	for len(name) <= maxNameBytes && s.token != "" {
		ahead := *s
		if ahead.skipSpace(); !strings.HasSuffix(s.token, ".") && !strings.HasPrefix(ahead.text[ahead.pos:], ".") {
			break
		}
		s.next()
		name += s.token
	}
	for part := range strings.SplitSeq(strings.TrimPrefix(name, "."), ".") {
		if part == "" || !isLetter(part[0]) || len(name) > maxNameBytes {
			s.unexpected("a name")
		}
	}
	s.next()
	return name
}

func (s *scanner) integer() int32 {
	sign := ""
	if s.accept("-") {
		sign = "-"
	}
	i, err := strconv.ParseInt(sign+s.token, 0, 32)
	if err != nil {
		s.unexpected("a whole number of 32 bits")
	}
	s.next()
	return int32(i)
}

func (s *scanner) atString() bool { return s.token != "" && (s.token[0] == '"' || s.token[0] == '\'') }

// string reads one or more quoted strings, and joins them.
func (s *scanner) string() string {
	if !s.atString() {
		s.unexpected("a string")
	}
	var b []byte
	for s.atString() {
		token := s.next()
		b = appendUnescaped(b, token[1:len(token)-1])
	}
	return string(b)
}

// The bytes that have an escape of one letter, and those letters.
const (
	escapedBytes  = "\a\b\f\n\r\t\v\\'\""
	escapeLetters = `abfnrtv\'"`
)

// appendUnescaped reads the escapes of C. An unknown escape is its letter.
func appendUnescaped(dst []byte, text string) []byte {
	for {
		before, rest, _ := strings.Cut(text, `\`)
		if dst = append(dst, before...); rest == "" {
			return dst
		}
		c, start, digits, base := rest[0], 1, 0, 16
		switch {
		case c >= '0' && c <= '7':
			start, digits, base = 0, 3, 8
		case c == 'x' || c == 'X':
			digits = 2
		case c == 'u':
			digits = 4
		case c == 'U':
			digits = 8
		}
		end, value := start, uint64(0)
		for ; end < min(start+digits, len(rest)); end++ {
			digit, err := strconv.ParseUint(rest[end:end+1], base, 8)
			if err != nil {
				break
			}
			value = value*uint64(base) + digit
		}
		switch i := strings.IndexByte(escapeLetters, c); {
		case i >= 0:
			dst = append(dst, escapedBytes[i])
		case end == start:
			dst = append(dst, c)
		case digits > 3:
			dst = utf8.AppendRune(dst, rune(value))
		default:
			dst = append(dst, byte(value))
		}
		text = rest[end:]
	}
}

// escape is the reverse of appendUnescaped. The result is UTF-8.
func escape(text string) string {
	var b []byte
	for len(text) > 0 {
		r, size := utf8.DecodeRuneInString(text)
		if i := strings.IndexByte(escapedBytes, text[0]); i >= 0 {
			b = append(b, '\\', escapeLetters[i])
		} else if r < ' ' || r == utf8.RuneError && size == 1 {
			b = fmt.Appendf(b, `\%03o`, text[0])
		} else {
			b = append(b, text[:size]...)
		}
		text = text[size:]
	}
	return string(b)
}
