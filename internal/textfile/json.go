package textfile

import "strings"

// CountJSONSigns counts the bytes outside the strings of a JSON text that are among the signs. With ",[{" it counts the
// values before they are parsed. That needs a limit of its own, because a value of two bytes takes a hundred in memory.
func CountJSONSigns(text []byte, signs string) (n int) {
	for i, inString := 0, false; i < len(text); i++ {
		switch c := text[i]; {
		case c == '\\':
			i++
		case c == '"':
			inString = !inString
		case !inString && strings.IndexByte(signs, c) >= 0:
			n++
		}
	}
	return n
}
