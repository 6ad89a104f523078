//go:build !linux

package bench

import (
	"io"
	"net"
	"os"
)

// This file has portable replacements for the Linux system calls that MinimalServer uses. The
// replacements are less efficient.

func datasync(file *os.File) error { return file.Sync() }

func sendWithMsgMore(conn *net.TCPConn, b []byte) error {
	_, err := conn.Write(b)
	return err
}

func sendFile(conn *net.TCPConn, s logFileRange) error {
	_, err := io.Copy(conn, io.NewSectionReader(s.file, s.position, s.size))
	return err
}
