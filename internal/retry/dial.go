package retry

import (
	"context"
	"net"
	"time"
)

// DialFunc opens a connection, like net.Dialer.DialContext.
type DialFunc = func(ctx context.Context, network, address string) (net.Conn, error)

// redialPause is also the time after which TCP repeats its first packet.
const redialPause = time.Second

// Redial returns a function that begins another attempt each second while no attempt has ended, and that returns the first result.
// Each attempt looks the name up again. A machine that has moved leaves an address at which nothing answers, and one attempt
// would wait there for its whole time, although DNS already has the new address.
func Redial(dial DialFunc) DialFunc {
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		if host, _, _ := net.SplitHostPort(address); net.ParseIP(host) != nil {
			return dial(ctx, network, address)
		}
		type result struct {
			conn net.Conn
			err  error
		}
		first, returned := make(chan result), make(chan struct{})
		defer close(returned)
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		for {
			go func() {
				conn, err := dial(ctx, network, address)
				select {
				case first <- result{conn, err}:
				case <-returned:
					if err == nil {
						conn.Close()
					}
				}
			}()
			select {
			case r := <-first:
				return r.conn, r.err
			case <-time.After(redialPause):
			}
		}
	}
}
