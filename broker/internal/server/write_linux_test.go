package server

import (
	"errors"
	"io"
	"net"
	"syscall"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/rpc"
	"github.com/moldau-broker/moldau/internal/testkit"
)

// checkedFileRange reports the call of CheckReadable.
type checkedFileRange struct {
	testFileRange

	checked chan struct{}
}

func (s checkedFileRange) CheckReadable() { close(s.checked) }

// If Go code read the mapping, the test would end with SIGBUS.
func TestFileCutUnderItsMappingClosesTheConnection(t *testing.T) {
	f, b := createPatternFile(t, 1<<20)
	mapped, err := syscall.Mmap(int(f.Fd()), 0, len(b), syscall.PROT_READ, syscall.MAP_SHARED)
	if err := errors.Join(err, syscall.Truncate(f.Name(), 100)); err != nil {
		t.Fatal(err)
	}
	defer syscall.Munmap(mapped)
	span := checkedFileRange{testFileRange{file: f, off: 512 << 10, n: 1000, mapped: mapped}, make(chan struct{})}
	s, err := New(Config{
		Listeners: []Listener{{Name: "A", Protocol: "PLAINTEXT", Bind: "127.0.0.1:0"}},
		Handler:   respondWithParts([]rpc.Part{{Span: span}}, span.n),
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
	if _, err := testkit.ReadFrame(nc); !errors.Is(err, io.ErrUnexpectedEOF) && !errors.Is(err, io.EOF) {
		t.Errorf("error %v", err)
	}
	select {
	case <-span.checked:
	default:
		t.Error("nobody was told that the file may be damaged")
	}
}
