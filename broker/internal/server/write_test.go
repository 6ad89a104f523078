package server

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/rpc"
	"github.com/moldau-broker/moldau/internal/testkit"
)

// testFileRange is an rpc.FileRange over a part of a real file. A test chooses whether it offers a file
// descriptor, and bytes that stand for a mapping.
type testFileRange struct {
	file   *os.File
	off, n int
	fd     bool
	mapped []byte // Of the whole file.
	reads  *atomic.Int64
}

func (s testFileRange) Len() int { return s.n }

func (s testFileRange) ReadAt(p []byte, off int64) (int, error) {
	s.reads.Add(int64(len(p)))
	return s.file.ReadAt(p, int64(s.off)+off)
}

func (s testFileRange) File() (uintptr, int64, bool) {
	return s.file.Fd(), int64(s.off), s.fd
}

func (s testFileRange) Mapped() []byte {
	if s.mapped == nil || s.n >= sendfileBytes {
		return nil
	}
	return s.mapped[s.off:][:s.n]
}

// createPatternFile creates a file of n bytes, and returns the open file and its bytes. The byte pattern varies
// with the position, so that a test notices data from a wrong offset.
func createPatternFile(t *testing.T, n int) (*os.File, []byte) {
	t.Helper()
	b := make([]byte, n)
	for i := range b {
		b[i] = byte(i) ^ byte(i>>8)*7 ^ byte(i>>16)*13
	}
	name := filepath.Join(t.TempDir(), "segment")
	if err := os.WriteFile(name, b, 0o600); err != nil {
		t.Fatal(err)
	}
	f, err := os.Open(name)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { f.Close() })
	return f, b
}

// smallRanges is how many ranges end the result of mixedResponseParts. They need more than one writev.
const smallRanges = 2 * gatheredBytes / sendfileBytes

// mixedResponseParts returns response parts that mix plain bytes with ranges of the file f. It also returns the
// bytes that the client must receive.
func mixedResponseParts(f *os.File, b []byte, fd bool, mapped []byte, reads *atomic.Int64) (parts []rpc.Part, want []byte) {
	span := func(off, n int) {
		s := testFileRange{file: f, off: off, n: n, fd: fd, mapped: mapped, reads: reads}
		parts = append(parts, rpc.Part{Span: s})
		want = append(want, b[off:off+n]...)
	}
	text := func(s string) {
		parts = append(parts, rpc.Part{Bytes: []byte(s)})
		want = append(want, s...)
	}
	text("one")
	span(17, 100)
	text("two")
	span(5000, sendfileBytes-1)
	span(99, 3<<20)
	text("three")
	span(1<<20, sendfileBytes)
	for i := range smallRanges {
		span(i, sendfileBytes-1)
		text(strings.Repeat("four", i*i*100))
	}
	return parts, want
}

func respondWithParts(parts []rpc.Part, size int) handlerFunc {
	return func(_ context.Context, call *rpc.Request) (rpc.Response, error) {
		a := newResponse(call, make([]byte, size))
		a.Parts = append([]rpc.Part{{Bytes: a.Parts[0].Bytes[:8]}}, parts...)
		return a, nil
	}
}

// TestSplicedAnswersOverTCP checks that the client gets the same bytes whether the server sends file
// ranges with sendfile, from a mapping or through a copy buffer.
func TestSplicedAnswersOverTCP(t *testing.T) {
	f, b := createPatternFile(t, 4<<20)
	for name, tc := range map[string]struct {
		fd     bool
		mapped []byte
		copied int // The bytes that the server must read with ReadAt.
	}{
		"sendfile where large":     {true, nil, 100 + (1+smallRanges)*(sendfileBytes-1)},
		"a mapping where small":    {true, b, 0},
		"a mapping between copies": {false, b, sendfileBytes + 3<<20},
		"no descriptor":            {false, nil, 100 + (1+smallRanges)*(sendfileBytes-1) + sendfileBytes + 3<<20},
	} {
		t.Run(name, func(t *testing.T) {
			var reads atomic.Int64
			parts, want := mixedResponseParts(f, b, tc.fd, tc.mapped, &reads)
			s, err := New(Config{
				Listeners: []Listener{{Name: "A", Protocol: "PLAINTEXT", Bind: "127.0.0.1:0"}},
				Handler:   respondWithParts(parts, len(want)),
			})
			if err != nil {
				t.Fatal(err)
			}
			if err := s.Start("A"); err != nil {
				t.Fatal(err)
			}
			defer s.Shutdown(t.Context())
			nc, err := net.Dial("tcp", s.Addr("A").String())
			if err != nil {
				t.Fatal(err)
			}
			defer nc.Close()
			for range 2 { // The second response shows that the first one had its announced size.
				if _, err := nc.Write(requestFrame(kmsg.Fetch, 1, "")); err != nil {
					t.Fatal(err)
				}
				got, err := testkit.ReadFrame(nc)
				if err != nil {
					t.Fatal(err)
				}
				if !bytes.Equal(got[4:], want) {
					t.Fatalf("got %d other bytes, want %d", len(got)-4, len(want))
				}
			}
			if copied := int(reads.Load()); canSendfile && copied != 2*tc.copied {
				t.Errorf("%d bytes were copied, want %d", copied, 2*tc.copied)
			}
		})
	}
}

// TestSplicedAnswersInMemory checks that the server copies file ranges with ReadAt, and sends the
// right bytes, if the connection is not a socket.
func TestSplicedAnswersInMemory(t *testing.T) {
	f, b := createPatternFile(t, 4<<20)
	synctest.Test(t, func(t *testing.T) {
		var reads atomic.Int64
		parts, want := mixedResponseParts(f, b, true, make([]byte, len(b)), &reads) // Go code must not read the mapping.
		c := startServer(t, respondWithParts(parts, len(want)), nil).dial()
		c.send(requestFrame(kmsg.Fetch, 1, ""))
		c.wantResponse(1, string(want))
		if reads.Load() == 0 {
			t.Error("the file was not read")
		}
	})
}

// TestTruncatedFileClosesTheConnection checks that the server closes the connection if a file is
// shorter than the range to send. The response cannot be completed, and the client has already
// received its size.
func TestTruncatedFileClosesTheConnection(t *testing.T) {
	for name, fd := range map[string]bool{"sendfile": true, "copied": false} {
		t.Run(name, func(t *testing.T) {
			f, _ := createPatternFile(t, 1<<20)
			var reads atomic.Int64
			span := testFileRange{file: f, off: 0, n: 2 << 20, fd: fd, reads: &reads}
			s, err := New(Config{
				Listeners: []Listener{{Name: "A", Protocol: "PLAINTEXT", Bind: "127.0.0.1:0"}},
				Handler:   respondWithParts([]rpc.Part{{Span: span}}, 2<<20),
			})
			if err != nil {
				t.Fatal(err)
			}
			s.Start("A")
			defer s.Shutdown(t.Context())
			nc, err := net.Dial("tcp", s.Addr("A").String())
			if err != nil {
				t.Fatal(err)
			}
			defer nc.Close()
			nc.Write(requestFrame(kmsg.Fetch, 1, ""))
			if _, err := testkit.ReadFrame(nc); !errors.Is(err, io.ErrUnexpectedEOF) {
				t.Errorf("error %v", err)
			}
		})
	}
}

func (testFileRange) CheckReadable() {}
