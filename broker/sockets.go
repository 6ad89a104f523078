package broker

import (
	"context"
	"net"
)

// socketBufferBytes returns the value of a setting for a socket buffer, or 0 if the operating system
// chooses. Kafka's default does not apply, because a fixed size turns off the kernel's tuning, which
// reaches several MiB.
func (s *settings) socketBufferBytes(name string) int {
	if _, set := s.static[name]; !set {
		return 0
	}
	return int(max(s.values.Int(name), 0))
}

// dialAsFollower opens a connection for replication, with replica.socket.receive.buffer.bytes.
func (r *runningNode) dialAsFollower(ctx context.Context, network, address string) (net.Conn, error) {
	conn, err := r.cfg.DialFunc(ctx, network, address)
	socket, ok := conn.(interface{ SetReadBuffer(int) error })
	if n := r.settings.socketBufferBytes("replica.socket.receive.buffer.bytes"); ok && n > 0 {
		if err := socket.SetReadBuffer(n); err != nil {
			conn.Close()
			return nil, err
		}
	}
	return conn, err
}
