package main

import (
	"log/slog"
	"net"
	"os"
)

// notifySystemd sends a state such as READY=1 to systemd, see sd_notify(3). It does nothing unless
// the process runs in a unit with Type=notify.
func notifySystemd(log *slog.Logger, state string) {
	socket := os.Getenv("NOTIFY_SOCKET")
	if socket == "" {
		return
	}
	conn, err := net.DialUnix("unixgram", nil, &net.UnixAddr{Name: socket})
	if err == nil {
		_, err = conn.Write([]byte(state))
		_ = conn.Close() // The datagram is already sent.
	}
	if err != nil {
		log.Warn("systemd was not notified; allow AF_UNIX in the unit, or use Type=exec", slog.Any("err", err))
	}
}
