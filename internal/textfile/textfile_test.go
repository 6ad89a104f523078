package textfile

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/moldau-broker/moldau/internal/testkit/saved"
)

// ways lists the ways in which bytes reach the decoder.
var ways = map[string]func(data string) ([]byte, error){
	"whole":  func(data string) ([]byte, error) { return Decode([]byte(data), "f") },
	"stream": func(data string) ([]byte, error) { return io.ReadAll(NewReader(strings.NewReader(data), "f")) },
	"byte by byte": func(data string) ([]byte, error) {
		return io.ReadAll(NewReader(iotest.OneByteReader(strings.NewReader(data)), "f"))
	},
}

func TestEveryEncodingGivesTheSameText(t *testing.T) {
	texts := []string{"", "a", "é", "\ufffd", "\uff21", "😀", "a=b\r\n"}
	random, alphabet := rand.New(rand.NewPCG(1, 2)), []rune("a\nž€\ufffd\ufdff😀")
	for range 20 {
		text := make([]rune, random.IntN(6000))
		for i := range text {
			text[i] = alphabet[random.IntN(len(alphabet))]
		}
		texts = append(texts, string(text))
	}
	for _, text := range texts {
		for encoding, data := range map[string]string{
			"UTF-8":             text,
			"UTF-8 with a mark": "\ufeff" + text,
			"UTF-16LE":          saved.UTF16(binary.LittleEndian, "\ufeff"+text),
			"UTF-16BE":          saved.UTF16(binary.BigEndian, "\ufeff"+text),
		} {
			for way, read := range ways {
				if got, err := read(data); err != nil || string(got) != text {
					t.Errorf("%s, %s: got %.20q, %v, want %.20q", encoding, way, got, err, text)
				}
			}
		}
	}
}

func TestInvalidBytesAreRefusedWithLineAndCause(t *testing.T) {
	le := func(text string) string { return saved.UTF16(binary.LittleEndian, text) }
	long := strings.Repeat("žluťoučký\n", 2000)
	for name, tc := range map[string]struct{ data, before, want string }{
		"Latin-1":                          {"a\ncaf\xe9 b\n", "a\ncaf", "f, line 2: the byte 0xE9 is not valid UTF-8"},
		"Latin-1 at the end":               {"caf\xe9", "caf", "line 1: the byte 0xE9"},
		"Latin-1 after a mark of UTF-8":    {"\ufeffa\n\n\xfc\n", "a\n\n", "line 3: the byte 0xFC"},
		"Latin-1 after many buffers":       {long + "\xe9\n", long, "line 2001: the byte 0xE9"},
		"half a mark":                      {"\xef\xbb", "", "line 1: the byte 0xEF"},
		"one byte of a mark of UTF-16":     {"\xff", "", "line 1: the byte 0xFF"},
		"UTF-16 with an odd length":        {le("\ufeffa\nb") + "c", "a\nb", "line 2: the byte order mark announces UTF-16"},
		"UTF-16 with a lone first half":    {le("\ufeff\ufffd😀") + "\x3d\xd8" + le("ab"), "\ufffd😀", "cut in half"},
		"UTF-16 with a lone second half":   {le("\ufeff"+long) + "\x00\xde", long, "line 2001"},
		"UTF-16 without a mark":            {le("a=b\n"), "a", "line 1: it has a NUL character"},
		"UTF-16 without a mark, accented":  {le("a=é\n"), "a", "NUL"},
		"big-endian UTF-16 without a mark": {saved.UTF16(binary.BigEndian, "a\n"), "", "NUL"},
		"UTF-32":                           {"\xff\xfe\x00\x00a\x00\x00\x00", "", "UTF-32"},
	} {
		for way, read := range ways {
			got, err := read(tc.data)
			if _, ok := errors.AsType[*EncodingError](err); !ok || !strings.Contains(err.Error(), tc.want) {
				t.Errorf("%s, %s: got the error %v, want %q", name, way, err, tc.want)
			}
			if way != "whole" && string(got) != tc.before {
				t.Errorf("%s, %s: got %.20q before the error, want %.20q", name, way, got, tc.before)
			}
		}
	}
}

func TestShortFirstLineArrivesAtOnce(t *testing.T) {
	for _, line := range []string{"\n", "y\n"} {
		terminal := io.MultiReader(strings.NewReader(line), iotest.ErrReader(errors.New("waited for more input")))
		buf := make([]byte, 10)
		if n, err := NewReader(terminal, "f").Read(buf); err != nil || string(buf[:n]) != line {
			t.Errorf("got %q, %v, want %q", buf[:n], err, line)
		}
	}
}

func TestWholeFilesHaveOneLineEnd(t *testing.T) {
	if got, err := ReadAll(strings.NewReader("a\r\nb\rc\n\r"), "f", 10); err != nil || string(got) != "a\nb\nc\n\n" {
		t.Errorf("got %q, %v", got, err)
	}
}

func TestReadPassword(t *testing.T) {
	for form, content := range saved.Forms(" crème brûlée\nsecond line\n") {
		open := io.MultiReader(strings.NewReader(content), iotest.ErrReader(errors.New("waited for the end")))
		if got, err := ReadPassword(open, "f"); err != nil || got != " crème brûlée" {
			t.Errorf("%s: got %q, %v", form, got, err)
		}
	}
	files := saved.Refused("secret\n")
	files["larger than 64.0 KiB"] = strings.Repeat("x", 1<<16+1)
	for want, content := range files {
		if got, err := ReadPassword(strings.NewReader(content), "f"); got != "" || err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %.20q, %v, want %q", got, err, want)
		}
	}
}

type endless struct{}

func (endless) Read(p []byte) (int, error) { return len(p), nil }

func TestLimit(t *testing.T) {
	path := filepath.Join(t.TempDir(), "f")
	if _, err := Read(path, 7); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("a missing file: %v", err)
	}
	if err := os.WriteFile(path, []byte("\ufeffabcd"), 0o600); err != nil {
		t.Fatal(err)
	}
	if got, err := Read(path, 7); err != nil || string(got) != "abcd" {
		t.Errorf("at the limit: %q, %v", got, err)
	}
	if _, err := Read(path, 6); err == nil || !strings.Contains(err.Error(), path+" is larger than 6 B") {
		t.Errorf("past the limit: %v", err)
	}
	if _, err := ReadAll(endless{}, "standard input", 1<<20); err == nil || !strings.Contains(err.Error(), "larger than 1") {
		t.Errorf("a stream without an end: %v", err)
	}
}

func BenchmarkReader(b *testing.B) {
	data := bytes.Repeat([]byte(`{"id": 12345, "city": "Plzeň", "note": "an ordinary line of a file with records"}`+"\n"), 100_000)
	b.SetBytes(int64(len(data)))
	for b.Loop() {
		if _, err := io.Copy(io.Discard, NewReader(bytes.NewReader(data), "f")); err != nil {
			b.Fatal(err)
		}
	}
}
