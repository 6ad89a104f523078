package server

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/rpc"
	"github.com/moldau-broker/moldau/broker/internal/security/certs"
)

// countingConn counts reads and writes. Each read first waits for readDelay.
type countingConn struct {
	net.Conn
	readDelay     time.Duration
	reads, writes atomic.Int64
}

func (c *countingConn) Read(p []byte) (int, error) {
	time.Sleep(c.readDelay)
	c.reads.Add(1)
	return c.Conn.Read(p)
}

func (c *countingConn) Write(p []byte) (int, error) {
	c.writes.Add(1)
	return c.Conn.Write(p)
}

// tlsTestServer is a test server with one TLS client. The server echoes each request as an rpc.FileRange,
// the form in which it sends records from a log.
type tlsTestServer struct {
	*testServer
	client                     *client
	serverSocket, clientSocket *countingConn
}

func startTLSServer(t *testing.T) tlsTestServer {
	t.Helper()
	authority, err := certs.NewAuthority(time.Now())
	if err != nil {
		t.Fatal(err)
	}
	cert, err := authority.IssueCertificate(time.Now(), "broker", nil)
	if err != nil {
		t.Fatal(err)
	}
	// The delay lets the client fill the network's buffer before each read of the server.
	serverSocket := &countingConn{readDelay: time.Millisecond}
	r := startServer(t, func(ctx context.Context, call *rpc.Request) (rpc.Response, error) {
		answer, err := echo(ctx, call)
		answer.Parts[0] = rpc.Part{Span: stringFileRange{reader: strings.NewReader(string(answer.Parts[0].Bytes))}}
		return answer, err
	}, func(c *Config) {
		c.Listeners[0].Upgrade = func(ctx context.Context, nc net.Conn) (net.Conn, string, error) {
			socket := nc.(*bufferedTLSTransport)
			serverSocket.Conn, socket.Conn = socket.Conn, serverSocket
			encrypted := tls.Server(socket, &tls.Config{Certificates: []tls.Certificate{*cert}})
			return encrypted, "", encrypted.HandshakeContext(ctx)
		}
	})
	clientSocket := &countingConn{Conn: r.dial()}
	c := &client{tls.Client(clientSocket, &tls.Config{InsecureSkipVerify: true}), t}
	c.wantOpen()
	return tlsTestServer{r, c, serverSocket, clientSocket}
}

// stringFileRange is an rpc.FileRange that reads from a string. It implements only the methods that a TLS
// connection needs.
type stringFileRange struct {
	rpc.FileRange
	reader *strings.Reader
}

func (s stringFileRange) Len() int                                { return s.reader.Len() }
func (s stringFileRange) ReadAt(p []byte, off int64) (int, error) { return s.reader.ReadAt(p, off) }

func (r tlsTestServer) checkEcho(size int) {
	r.t.Helper()
	body := strings.Repeat("0123456", size/7+1)[:size]
	r.client.send(requestFrame(kmsg.Produce, 1, body))
	r.client.wantResponse(1, body)
}

func (r tlsTestServer) checkBuffersInUse(when string, want int) {
	r.t.Helper()
	time.Sleep(time.Second)
	if got := len(r.tlsBuffers); got != want {
		r.t.Errorf("%s: %d buffers are in use, want %d", when, got, want)
	}
}

func TestTLSRecordsShareSystemCalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startTLSServer(t)
		r.serverSocket.reads.Store(0)
		r.serverSocket.writes.Store(0)
		r.checkEcho(128 * tlsRecordBytes)
		// The in-memory network delivers at most four TLS records in one read.
		if reads, writes := r.serverSocket.reads.Load(), r.serverSocket.writes.Load(); reads > 40 || writes > 10 {
			t.Errorf("128 records took %d reads and %d writes, want at most 40 and 10", reads, writes)
		}
	})
}

func TestIdleTLSConnectionHoldsNoBuffer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startTLSServer(t)
		const headerSize = 8
		for _, boundary := range []int{tlsBufferBytes, tlsBufferBytes - tlsRecordBytes, stagingBytes, tlsRecordBytes} {
			for size := boundary - 1; size <= boundary+1; size++ {
				r.checkEcho(size - headerSize)
				r.checkBuffersInUse(fmt.Sprintf("after a response of %d bytes", size), 0)
			}
		}
	})
}

func TestTLSWorksWhenAllBuffersAreInUse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startTLSServer(t)
		for range maxTLSBuffers {
			r.tlsBuffers <- struct{}{}
		}
		r.checkEcho(tlsBufferBytes)
		r.checkBuffersInUse("after the response", maxTLSBuffers)
	})
}

func TestSlowTLSReaderGetsItsResponse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startTLSServer(t)
		r.clientSocket.readDelay = r.cfg.IdleTimeout * 7 / 10
		r.checkEcho(2 * tlsBufferBytes)
	})
}

func TestStalledTLSClientLosesItsBuffer(t *testing.T) {
	frame := requestFrame(kmsg.Produce, 1, strings.Repeat("x", 2*tlsBufferBytes))
	for name, sent := range map[string][]byte{
		"the client sends half a request":       frame[:len(frame)/2],
		"the client does not read the response": frame,
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := startTLSServer(t)
				r.client.send(sent)
				r.checkBuffersInUse("while the client stalls", 1)
				time.Sleep(3 * r.cfg.IdleTimeout)
				r.checkBuffersInUse("after the idle timeout", 0)
				if r.ConnectionCount() != 0 {
					t.Error("the connection is still open")
				}
			})
		})
	}
}
