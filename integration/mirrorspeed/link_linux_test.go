package mirrorspeed

import (
	"flag"
	"net"
	"testing"
	"time"
)

var roundTrip = flag.Duration("mirror.rtt", 100*time.Millisecond, "the round trip of BenchmarkLongLink; a longer one shows the limit of the link on a busy machine")

const (
	// windowBytes is what TCP has under way on one connection at most: the default limit of Linux for a send buffer.
	windowBytes = 4 * mib
	chunkBytes  = 64 << 10
)

// serveLongLink passes connections on with a delay. It has no slow start and loses nothing.
func serveLongLink(b *testing.B, from, to string) {
	l, err := net.Listen("tcp", from)
	must(b, err)
	b.Cleanup(func() { l.Close() })
	go func() {
		for {
			near, err := l.Accept()
			if err != nil {
				return
			}
			far, err := net.Dial("tcp", to)
			if err != nil {
				near.Close()
				continue
			}
			go passOn(near, far)
			go passOn(far, near)
		}
	}()
}

// passOn delivers each chunk after half a round trip. Its place in the window is free after a whole one.
func passOn(from, to net.Conn) {
	type chunk struct {
		bytes []byte
		sent  time.Time
	}
	const chunks = windowBytes / chunkBytes
	free, travelling := make(chan chunk, chunks), make(chan chunk, chunks)
	for range chunks {
		free <- chunk{bytes: make([]byte, chunkBytes)}
	}
	go func() {
		defer to.Close()
		for c := range travelling {
			<-time.After(time.Until(c.sent.Add(*roundTrip / 2)))
			_, _ = to.Write(c.bytes) // The other direction finds an error.
			free <- c
		}
	}()
	defer close(travelling)
	for c := range free {
		<-time.After(time.Until(c.sent.Add(*roundTrip)))
		n, err := from.Read(c.bytes[:chunkBytes])
		if err != nil {
			return
		}
		travelling <- chunk{c.bytes[:n], time.Now()}
	}
}
