package textfile

import (
	"bufio"
	"errors"
	"io"
	"strings"
)

// ReadPassword returns the first line that is not blank, without the white space at its end, which `echo secret > file`
// leaves on Windows. It returns "" if there is no such line. It does not wait for the end of the stream.
func ReadPassword(r io.Reader, name string) (string, error) {
	lines := bufio.NewScanner(NewReader(io.LimitReader(r, MaxBytes), name))
	for lines.Scan() && lines.Err() == nil {
		if password := TrimBlankEdges(lines.Text()); password != "" {
			return password, nil
		}
	}
	if errors.Is(lines.Err(), bufio.ErrTooLong) {
		return "", &TooLargeError{Name: name, LimitBytes: bufio.MaxScanTokenSize}
	}
	return "", lines.Err()
}

// TrimBlankEdges returns the value in a file that holds only this value, such as a secret. It removes the blank lines
// before the value, and the white space after it.
func TrimBlankEdges(text string) string {
	const blank = " \t\r\n"
	text = strings.TrimRight(text, blank)
	start := len(text) - len(strings.TrimLeft(text, blank))
	return text[strings.LastIndexByte(text[:start], '\n')+1:]
}
