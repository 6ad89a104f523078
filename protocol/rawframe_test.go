package protocol

import (
	"bytes"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"testing/iotest"
)

func TestReadRawFrame(t *testing.T) {
	for name, tc := range map[string]struct {
		stream, want string
		wantErr      error
	}{
		"an empty frame":           {"\x00\x00\x00\x00", "", nil},
		"a frame at the limit":     {"\x00\x00\x00\x03abcd", "abc", nil},
		"a frame above the limit":  {"\x00\x00\x00\x04", "", &FrameSizeError{Key: -1, Size: 4, Max: 3, BeforeAuthentication: true}},
		"a negative size":          {"\xff\xff\xff\xff", "", &FrameSizeError{Key: -1, Size: -1, Max: 3, BeforeAuthentication: true}},
		"the end before a frame":   {"", "", io.EOF},
		"the end inside the size":  {"\x00\x00", "", io.ErrUnexpectedEOF},
		"the end after the size":   {"\x00\x00\x00\x02", "", io.ErrUnexpectedEOF},
		"the end inside the frame": {"\x00\x00\x00\x02a", "", io.ErrUnexpectedEOF},
	} {
		r := NewFrameReader(iotest.OneByteReader(strings.NewReader(tc.stream)), new(BufferPool), nil)
		if got, err := r.ReadHeaderlessFrame(3); string(got) != tc.want || fmt.Sprint(err) != fmt.Sprint(tc.wantErr) {
			t.Errorf("%s: got %q, %v, want %q, %v", name, got, err, tc.want, tc.wantErr)
		}
	}
}

func TestRawFramesBetweenRequests(t *testing.T) {
	frames := [][]byte{frameOf(20, 1), {0, 0, 0, 0}, frameOf(20, 2), frameOf(70_000, 3), frameOf(20, 4)}
	r := NewFrameReader(bytes.NewReader(slices.Concat(frames...)), new(BufferPool), nil)
	for i, want := range frames {
		var got []byte
		var err error
		if i%2 == 0 {
			got, err = readWholeFrame(r, FrameSizeLimits{}.WithDefaults())
		} else {
			got, err = r.ReadHeaderlessFrame(1 << 20)
		}
		if err != nil || !bytes.Equal(got, want[sizeBytes:]) {
			t.Fatalf("frame %d differs: %d bytes, error %v", i, len(got), err)
		}
	}
}
