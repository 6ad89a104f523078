//go:build !linux

package server

// canSendfile reports whether conn.sendfile works on this system.
const canSendfile = false

func (c *conn) sendfile([]byte, uintptr, int64, int) error {
	panic("BUG: server: sendfile on a system without it")
}
