package recordtext

import (
	"encoding/binary"
	"math/bits"
	"slices"
	"unicode"
	"unicode/utf8"
)

// The loops of this file look at eight bytes at a time (SWAR), because they see every byte of an export.
// A mask has the high bit set in each byte of a word that meets a condition.
const (
	wordBytes = 8
	eachByte  = 0x0101010101010101
	highBits  = 0x80 * eachByte
)

// maskBelow marks the bytes that are less than limit, which is at most 0x80.
func maskBelow(word uint64, limit byte) uint64 {
	return ^(word&^highBits + uint64(0x80-limit)*eachByte | word) & highBits
}

func maskEqual(word uint64, c byte) uint64 { return maskBelow(word^uint64(c)*eachByte, 1) }

// textClass says which characters some bytes have. Each class includes the ones before it.
type textClass int

const (
	printable      textClass = iota // UTF-8 without control characters, except LF.
	withWhiteSpace                  // Also tab, CR and the other control characters that are white space.
	withControls                    // Any UTF-8.
	notUTF8
)

// IsText reports whether bytes are UTF-8 without control characters, except white space.
func IsText(data []byte) bool { return classify(data) <= withWhiteSpace }

func classify(data []byte) (class textClass) {
	for ; len(data) >= wordBytes; data = data[wordBytes:] {
		// Printable ASCII is 0x20 to 0x7E. The lowest byte outside this range sets its high bit in one of the two.
		if word := binary.LittleEndian.Uint64(data); ((word-' '*eachByte)|(word+eachByte))&highBits != 0 {
			break
		}
	}
	if !utf8.Valid(data) {
		return notUTF8
	}
	for i := 0; i < len(data); {
		if rest := data[i:]; len(rest) >= wordBytes {
			word := binary.LittleEndian.Uint64(rest)
			mask := maskBelow(word, ' ') | maskEqual(word, 0x7f) | maskEqual(word, 0xc2) // U+0080 to U+009F begin with 0xC2.
			if mask == 0 {
				i += wordBytes
				continue
			}
			i += bits.TrailingZeros64(mask) / 8
		}
		r, size := utf8.DecodeRune(data[i:]) // In the middle of a character, it returns U+FFFD, which is printable.
		if i += size; r != '\n' && unicode.IsControl(r) {
			if class = withWhiteSpace; !unicode.IsSpace(r) {
				return withControls
			}
		}
	}
	return class
}

// toValidUTF8 replaces each invalid byte by U+FFFD, as encoding/json does.
func toValidUTF8(text []byte) []byte {
	if utf8.Valid(text) {
		return text
	}
	return []byte(string([]rune(string(text))))
}

// appendJSONString appends valid UTF-8 in quotes. It escapes what encoding/json does without SetEscapeHTML.
func appendJSONString(dst, text []byte) []byte {
	dst = append(dst, '"')
	for {
		if dst, text = appendWords(dst, text, '\\'); len(text) == 0 {
			return append(dst, '"')
		}
		for end := max(len(text)-wordBytes, 0); len(text) > end; text = text[1:] {
			switch c := text[0]; {
			case c == '"' || c == '\\':
				dst = append(dst, '\\', c)
			case c >= '\b' && c <= '\r' && c != '\v':
				dst = append(dst, '\\', "btn fr"[c-'\b'])
			case c < ' ':
				dst = append(dst, '\\', 'u', '0', '0', '0'+c>>4, "0123456789abcdef"[c&0xf])
			case c == 0xe2 && text[1] == 0x80 && text[2]&^1 == 0xa8: // U+2028 and U+2029 end a line for some readers.
				dst, text = append(dst, '\\', 'u', '2', '0', '2', '8'+text[2]&1), text[2:]
			default:
				dst = append(dst, c)
			}
		}
	}
}

// appendDoublingQuotes appends the inside of a quoted cell of CSV.
func appendDoublingQuotes(dst, text []byte) []byte {
	for {
		if dst, text = appendWords(dst, text, '"'); len(text) == 0 {
			return dst
		}
		for end := max(len(text)-wordBytes, 0); len(text) > end; text = text[1:] {
			if dst = append(dst, text[0]); text[0] == '"' {
				dst = append(dst, '"')
			}
		}
	}
}

// appendWords copies whole words, and puts the escape character before each quote and before itself. It stops
// at a word that may need another escape in JSON, and returns the rest of the text.
func appendWords(dst, text []byte, escape byte) (_, rest []byte) {
	const room = 4 * wordBytes // A word can double, and each store writes a whole word.
	for ; len(text) >= wordBytes; text = text[wordBytes:] {
		word := binary.LittleEndian.Uint64(text)
		if maskBelow(word, ' ')|maskEqual(word, 0xe2) != 0 {
			break
		}
		if cap(dst)-len(dst) < room {
			dst = slices.Grow(dst, room+len(text))
		}
		out, added := (*[room]byte)(dst[len(dst):len(dst)+room]), 0
		binary.LittleEndian.PutUint64(out[:], word)
		for mask := maskEqual(word, '"') | maskEqual(word, escape); mask != 0; mask &= mask - 1 {
			shift := bits.TrailingZeros64(mask) & 56
			at := (shift/8 + added) & 15 // The limit changes nothing, but spares a bounds check.
			out[at] = escape
			binary.LittleEndian.PutUint64(out[at+1:], word>>shift)
			added++
		}
		dst = dst[:len(dst)+wordBytes+added]
	}
	return dst, text
}
