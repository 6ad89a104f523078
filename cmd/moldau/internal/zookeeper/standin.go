package zookeeper

import (
	"context"
	"io"
	"net"
	"sync/atomic"
	"time"
)

// A broker asks this before it opens a session. A real ZooKeeper reads only its own command "srvr".
const (
	standInQuestion = "srvr moldau\n"
	toolQuestion    = "srvr moldau?" // As long as standInQuestion. A tool must not take the broker's place.
	standsIn        = "moldau: stand-in\n"
	runAlone        = "moldau: run alone\n"
	taken           = "moldau: taken\n"
)

// StandIn answers on ZooKeeper's port, for scripts that start a ZooKeeper beside one broker. It tells the first
// host that asks to run alone, and refuses brokers on other hosts, because each would become a cluster of its
// own. The zero value is ready, and it is safe for concurrent use.
type StandIn struct{ first atomic.Pointer[string] }

// Serve answers one connection and closes it.
func (s *StandIn) Serve(c net.Conn) {
	defer c.Close()
	question := make([]byte, len(standInQuestion))
	if c.SetDeadline(time.Now().Add(time.Second)) != nil {
		return
	}
	_, err := io.ReadFull(c, question)
	if err == nil && string(question) == toolQuestion {
		_, _ = io.WriteString(c, standsIn)
	}
	if err != nil || string(question) != standInQuestion {
		return
	}
	host, _, _ := net.SplitHostPort(c.RemoteAddr().String())
	answer := runAlone
	if !s.first.CompareAndSwap(nil, &host) && *s.first.Load() != host {
		answer = taken
	}
	_, _ = io.WriteString(c, answer) // The broker asks again.
}

// askStandIn returns the server's answer. Only a StandIn gives one of those above.
func askStandIn(ctx context.Context, server, question string) string {
	c, err := (&net.Dialer{Timeout: dialTimeout}).DialContext(ctx, "tcp", server)
	if err != nil {
		return ""
	}
	defer c.Close()
	if _, err := io.WriteString(c, question); err != nil || c.SetDeadline(time.Now().Add(dialTimeout)) != nil {
		return ""
	}
	answer, _ := io.ReadAll(io.LimitReader(c, 64))
	return string(answer)
}
