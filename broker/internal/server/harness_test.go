package server

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"log/slog"
	"net"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/harness/memnet"
	"github.com/moldau-broker/moldau/broker/internal/rpc"
	"github.com/moldau-broker/moldau/internal/testkit"
	"github.com/moldau-broker/moldau/protocol"
)

// handlerFunc adapts a function to the Handler interface.
type handlerFunc func(ctx context.Context, call *rpc.Request) (rpc.Response, error)

func (f handlerFunc) Serve(ctx context.Context, call *rpc.Request) (rpc.Response, error) {
	return f(ctx, call)
}

// echo is a handler that responds with the correlation id and the body of the request.
func echo(_ context.Context, call *rpc.Request) (rpc.Response, error) {
	body, err := readRequestBody(call)
	return newResponse(call, body), err
}

// readRequestBody returns the whole body of a request. If the request is streamed, it reads the rest of the
// stream.
func readRequestBody(call *rpc.Request) ([]byte, error) {
	if call.Stream == nil {
		return call.Body, nil
	}
	body, err := call.Stream.Peek(call.Stream.RemainingFrameBytes())
	if err == nil {
		call.Stream.DiscardPeekedBytes(len(body))
	}
	return body, err
}

func newResponse(call *rpc.Request, body []byte) rpc.Response {
	frame := binary.BigEndian.AppendUint32(nil, uint32(4+len(body)))
	frame = binary.BigEndian.AppendUint32(frame, uint32(call.Correlation))
	return rpc.Response{Parts: []rpc.Part{{Bytes: append(frame, body...)}}}
}

// testServer is a server under test, with its in-memory network and its log.
type testServer struct {
	*Server
	t   *testing.T
	net *memnet.Network
	log *testkit.LogBuffer
}

const brokerAddr = "broker:9092"

// startServer starts a server that uses the handler h and runs until the test ends. If change is not nil,
// it can modify the config first.
func startServer(t *testing.T, h handlerFunc, change func(*Config)) *testServer {
	t.Helper()
	r := &testServer{t: t, net: memnet.New(), log: new(testkit.LogBuffer)}
	cfg := Config{
		Listeners: []Listener{{Name: "PLAINTEXT", Protocol: "PLAINTEXT", Bind: brokerAddr}},
		Handler:   h,
		Listen:    r.net.Listen,
		Logger:    slog.New(slog.NewTextHandler(r.log, &slog.HandlerOptions{Level: slog.LevelDebug})),
	}
	if change != nil {
		change(&cfg)
	}
	var err error
	if r.Server, err = New(cfg); err != nil {
		t.Fatal(err)
	}
	for _, l := range cfg.Listeners {
		if err := r.Start(l.Name); err != nil {
			t.Fatal(err)
		}
	}
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		r.Shutdown(ctx)
	})
	return r
}

// client is the client side of a connection to the server under test.
type client struct {
	net.Conn
	t *testing.T
}

func (r *testServer) dial() *client { return r.dialFrom("127.0.0.1") }

func (r *testServer) dialFrom(ip string) *client {
	r.t.Helper()
	nc, err := r.net.DialFrom(r.t.Context(), ip, "tcp", brokerAddr)
	if err != nil {
		r.t.Fatal(err)
	}
	c := &client{nc, r.t}
	r.t.Cleanup(func() { c.Close() })
	return c
}

// requestFrame returns a request frame with the given API key, correlation id and body.
func requestFrame(key kmsg.Key, correlation int32, body string) []byte {
	h := protocol.RequestHeader{Key: key.Int16(), Correlation: correlation, ClientID: []byte("test")}
	frame := protocol.AppendRequestHeader([]byte{0, 0, 0, 0}, h)
	frame = append(frame, body...)
	binary.BigEndian.PutUint32(frame, uint32(len(frame)-4))
	return frame
}

func (c *client) send(frames ...[]byte) {
	c.t.Helper()
	if _, err := c.Write(bytes.Join(frames, nil)); err != nil {
		c.t.Fatal(err)
	}
}

// sendAsync sends frames in a new goroutine. Use it for data that does not fit into the network's
// buffer. A failed write is reported with Errorf, because only the test's own goroutine may call
// Fatal.
func (c *client) sendAsync(frames ...[]byte) {
	go func() {
		if _, err := c.Write(bytes.Join(frames, nil)); err != nil {
			c.t.Errorf("send: %v", err)
		}
	}()
}

// wantResponse reads one response and checks its correlation id and body.
func (c *client) wantResponse(correlation int32, body string) {
	c.t.Helper()
	frame, err := testkit.ReadFrame(c)
	if err != nil {
		c.t.Fatalf("answer %d: %v", correlation, err)
	}
	if got := int32(binary.BigEndian.Uint32(frame)); got != correlation {
		c.t.Fatalf("answer %d, want %d", got, correlation)
	}
	if got := string(frame[4:]); got != body {
		c.t.Fatalf("answer %d: %.100q, want %.100q", correlation, got, body)
	}
}

// wantClosed checks that the server closes the connection without sending more data.
func (c *client) wantClosed() {
	c.t.Helper()
	c.SetReadDeadline(time.Now().Add(time.Hour))
	b, err := io.ReadAll(c)
	if len(b) > 0 {
		c.t.Fatalf("%q instead of the end", b)
	}
	if ne, ok := errors.AsType[net.Error](err); ok && ne.Timeout() {
		c.t.Fatal("still open after an hour")
	}
}

// wantOpen checks that a request is still answered.
func (c *client) wantOpen() {
	c.t.Helper()
	c.send(requestFrame(kmsg.Metadata, 4711, "alive"))
	c.wantResponse(4711, "alive")
}
