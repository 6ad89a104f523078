//go:build unix

package bench

import "syscall"

// freeze stops all threads of the process. Its machine goes on accepting connections.
func (p *brokerProcess) freeze() error { return p.process.Signal(syscall.SIGSTOP) }

// thaw lets a frozen process run again.
func (p *brokerProcess) thaw() error { return p.process.Signal(syscall.SIGCONT) }
