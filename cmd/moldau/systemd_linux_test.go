package main

import (
	"context"
	"crypto/rand"
	"net"
	"testing"
	"time"
)

func TestServeNotifiesSystemd(t *testing.T) {
	socket, err := net.ListenPacket("unixgram", "@"+rand.Text())
	if err != nil {
		t.Fatal(err)
	}
	defer socket.Close()
	socket.SetDeadline(time.Now().Add(time.Minute))
	t.Setenv("NOTIFY_SOCKET", socket.LocalAddr().String())
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	cmd, done := rootCommand(), make(chan error, 1)
	cmd.SetArgs([]string{
		"serve", "--config=../../deploy/systemd/server.properties", "--log-level=error",
		"--data-dir", t.TempDir(), "--listen=127.0.0.1:0", "--set=moldau.admin.listener=",
	})
	go func() { done <- cmd.ExecuteContext(ctx) }()
	for _, want := range []string{"READY=1", "STOPPING=1"} {
		message := make([]byte, 100)
		if n, _, err := socket.ReadFrom(message); string(message[:n]) != want {
			t.Errorf("systemd got %q (%v), want %s", message[:n], err, want)
		}
		stop()
	}
	if err := <-done; err != nil {
		t.Error(err)
	}
}
