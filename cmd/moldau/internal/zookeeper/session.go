package zookeeper

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"path"
	"strings"
	"time"

	"github.com/go-zookeeper/zk"
)

const dialTimeout = 2 * time.Second

// session is one connection to one ZooKeeper server. It never reconnects, because a server that has lost its
// data refuses a client that has seen more, forever. Only one goroutine at a time may use it.
//
// Below the chroot, /moldau/roster has the roster, and /moldau/present has an ephemeral node for each process.
// /moldau/users has the credentials of StoreFirstUsers.
type session struct {
	conn      *zk.Conn
	chroot    string
	localHost string   // This end of the connection. The other brokers are in the same network.
	told      presence // What the ephemeral node says.
	close     func()
}

// parseConnect splits Kafka's zookeeper.connect: HOST[:PORT],…[/CHROOT].
func parseConnect(text string) (servers []string, chroot string) {
	list, chroot, _ := strings.Cut(text, "/")
	for server := range strings.SplitSeq(list, ",") {
		server = strings.TrimSpace(server)
		if _, _, err := net.SplitHostPort(server); err != nil {
			server = net.JoinHostPort(strings.Trim(server, "[]"), "2181")
		}
		servers = append(servers, server)
	}
	return servers, path.Clean("/" + strings.TrimSpace(chroot))
}

// errNoSession means that a server has accepted the connection, but not answered in time.
var errNoSession = errors.New("it gives no session")

// openSession connects to a server, and waits at most patience for its answer. The session ends with ctx.
func openSession(ctx context.Context, server, chroot string, patience time.Duration) (*session, error) {
	socket, err := (&net.Dialer{Timeout: dialTimeout}).DialContext(ctx, "tcp", server)
	if err != nil {
		return nil, err
	}
	s := &session{chroot: chroot}
	s.localHost, _, _ = net.SplitHostPort(socket.LocalAddr().String())
	only := &onlyConnection{socket: socket}
	if s.conn, _, err = zk.Connect([]string{server}, sessionTimeout, zk.WithHostProvider(only), zk.WithDialer(only.dial), zk.WithLogger(only)); err != nil {
		socket.Close()
		return nil, err
	}
	end := func() {
		s.conn.Close()
		socket.Close()
	}
	stop := context.AfterFunc(ctx, end)
	s.close = func() {
		stop()
		end()
	}
	// The library would wait 40 s for a server that accepts connections and does not answer.
	timer := time.AfterFunc(patience, func() { socket.Close() })
	_, _, err = s.conn.Exists("/")
	if !timer.Stop() {
		err = errNoSession
	}
	if err != nil {
		go s.close() // The library waits a second for the answer to its goodbye.
		return nil, fmt.Errorf("%s: %w", server, err)
	}
	return s, nil
}

// onlyConnection gives the library one open socket and no other. It also silences the library's log.
type onlyConnection struct {
	socket net.Conn
	used   bool
}

func (*onlyConnection) Init([]string) error   { return nil }
func (*onlyConnection) Len() int              { return 1 }
func (*onlyConnection) Connected()            {}
func (*onlyConnection) Printf(string, ...any) {}

// Next makes the library fail its waiting requests once the socket is used.
func (c *onlyConnection) Next() (server string, retryStart bool) { return "", c.used }

func (c *onlyConnection) dial(string, string, time.Duration) (net.Conn, error) {
	if c.used {
		return nil, net.ErrClosed
	}
	c.used = true
	return c.socket, nil
}

func (s *session) path(names ...string) string {
	return path.Join(s.chroot, "moldau", path.Join(names...))
}

// hasKafka reports whether a broker of Apache Kafka has ever used this ZooKeeper and chroot.
func (s *session) hasKafka() (bool, error) {
	found, _, err := s.conn.Exists(path.Join(s.chroot, "brokers", "ids"))
	return found && err == nil, err // The library says true with each error.
}

// tell makes this broker's ephemeral node say p.
func (s *session) tell(p presence) error {
	if p == s.told {
		return nil
	}
	at := s.path("present", p.Token)
	data, err := json.Marshal(p)
	if err != nil {
		return err
	}
	if s.told.Token != "" {
		_, err = s.conn.Set(at, data, -1)
	} else if err = s.conn.Delete(at, -1); err == nil || errors.Is(err, zk.ErrNoNode) { // An earlier session may still own it.
		err = s.create(at, data, zk.FlagEphemeral)
	}
	s.told = p
	return err
}

func (s *session) create(at string, data []byte, flags int32) error {
	_, err := s.conn.Create(at, data, flags, zk.WorldACL(zk.PermAll))
	if !errors.Is(err, zk.ErrNoNode) {
		return err
	}
	if err := s.create(path.Dir(at), nil, 0); err != nil && !errors.Is(err, zk.ErrNodeExists) {
		return err
	}
	return s.create(at, data, flags)
}

// noVersion is the version of a node that does not exist.
const noVersion = -1

var errCorrupt = errors.New("was not written by a broker")

func (s *session) read(at string, into any) (version int32, err error) {
	data, stat, err := s.conn.Get(at)
	if errors.Is(err, zk.ErrNoNode) {
		return noVersion, nil
	} else if err != nil {
		return 0, err
	}
	if err := json.Unmarshal(data, into); err != nil {
		return stat.Version, fmt.Errorf("%s %w: %w", at, errCorrupt, err)
	}
	return stat.Version, nil
}

func (s *session) readRoster() (r roster, version int32, err error) {
	version, err = s.read(s.path("roster"), &r)
	return r, version, err
}

// replaceRoster returns false if the roster no longer has this version.
func (s *session) replaceRoster(r roster, version int32) (bool, error) {
	data, err := json.Marshal(r)
	if err != nil {
		return false, err
	}
	if version == noVersion {
		err = s.create(s.path("roster"), data, 0)
	} else {
		_, err = s.conn.Set(s.path("roster"), data, version)
	}
	if errors.Is(err, zk.ErrNodeExists) || errors.Is(err, zk.ErrBadVersion) {
		return false, nil
	}
	return err == nil, err
}

func (s *session) readOthers() (others []presence, err error) {
	tokens, _, err := s.conn.Children(s.path("present"))
	for _, token := range tokens {
		var p presence
		if _, err := s.read(s.path("present", token), &p); errors.Is(err, errCorrupt) {
			continue
		} else if err != nil {
			return nil, err
		}
		if p.Token != "" && p.Token != s.told.Token {
			others = append(others, p)
		}
	}
	return others, err
}
