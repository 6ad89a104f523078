package kerberos

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"time"

	"github.com/jcmturner/gokrb5/v8/crypto"
	"github.com/jcmturner/gokrb5/v8/gssapi"
	"github.com/jcmturner/gokrb5/v8/iana/chksumtype"
	"github.com/jcmturner/gokrb5/v8/iana/flags"
	"github.com/jcmturner/gokrb5/v8/iana/keyusage"
	"github.com/jcmturner/gokrb5/v8/messages"
	"github.com/jcmturner/gokrb5/v8/types"
	"github.com/twmb/franz-go/pkg/sasl"
)

// ErrNoTicket means that the KDC has not given a ticket.
var ErrNoTicket = errors.New("no Kerberos ticket")

const (
	// kdcRetryInterval is the shortest time between two requests for the same ticket.
	kdcRetryInterval = time.Second
	// unprovenTicketLifetime is how long a ticket stays in use although no login with it succeeds. The service
	// may have a new key.
	unprovenTicketLifetime = 5 * time.Second
)

// Initiator logs in to brokers and controllers. It implements sasl.Mechanism, and is safe for concurrent use.
//
// It keeps one ticket for each host. The first login after 80% of a ticket's lifetime asks the KDC for a
// new one, but does not wait for it. So a KDC may be down until the ticket expires.
type Initiator struct {
	fetch func(host string) (*ticket, error)

	mu struct {
		sync.Mutex

		hosts map[string]*hostTicket
	}
}

// hostTicket is the ticket for one host. Initiator.mu guards it.
type hostTicket struct {
	ticket   *ticket
	err      error         // Of the last request.
	fetchAt  time.Time     // From then on, a login begins a request.
	fetching chan struct{} // Closed when the running request ends; nil if there is none.
}

// NewInitiator returns the mechanism for a login. serviceName is Kafka's sasl.kerberos.service.name; it may be
// empty if the login module has the option serviceName.
func NewInitiator(l *Login, serviceName string) (*Initiator, error) {
	switch {
	case serviceName == "" && l.serviceName == "":
		return nil, errors.New("sasl.kerberos.service.name is not set; it is the first part of the brokers' principals, usually kafka")
	case serviceName == "":
		serviceName = l.serviceName
	case l.serviceName != "" && l.serviceName != serviceName:
		return nil, fmt.Errorf("sasl.kerberos.service.name is %s, but the login module has serviceName=%s; remove one", serviceName, l.serviceName)
	}
	return &Initiator{fetch: func(host string) (*ticket, error) { return l.fetchTicket(serviceName, host) }}, nil
}

// Name implements sasl.Mechanism.
func (*Initiator) Name() string { return Mechanism }

// Authenticate implements sasl.Mechanism. It demands mutual authentication.
func (in *Initiator) Authenticate(ctx context.Context, address string) (sasl.Session, []byte, error) {
	host, _, err := net.SplitHostPort(address)
	if err != nil {
		return nil, nil, err
	}
	t, err := in.ticketFor(ctx, host)
	if err != nil {
		return nil, nil, err
	}
	auth, err := types.NewAuthenticator(t.client.Realm, t.client.forLibrary())
	if err != nil {
		return nil, nil, err
	}
	auth.Cksum = types.Checksum{CksumType: chksumtype.GSSAPI, Checksum: make([]byte, checksumBytes)}
	auth.Cksum.Checksum[0], auth.Cksum.Checksum[flagsAt] = 16, gssapi.ContextFlagMutual|gssapi.ContextFlagInteg
	req, err := messages.NewAPReq(t.Ticket, t.key, auth)
	if err != nil {
		return nil, nil, err
	}
	types.SetFlag(&req.APOptions, flags.APOptionMutualRequired)
	message, err := req.Marshal()
	return &session{auth: auth, key: t.key, accepted: func() { in.confirm(host, t) }}, frameToken(requestPrefix, message), err
}

func (in *Initiator) ticketFor(ctx context.Context, host string) (*ticket, error) {
	t, fetching, err := in.lookUp(host)
	if t == nil && fetching != nil {
		select {
		case <-fetching:
			t, _, err = in.lookUp(host)
		case <-ctx.Done():
			err = context.Cause(ctx)
		}
	}
	if t == nil {
		return nil, fmt.Errorf("%w for the host %s: %w", ErrNoTicket, host, err)
	}
	return t, nil
}

// lookUp returns the valid ticket for a host, or why there is none. It begins a request if one is due.
func (in *Initiator) lookUp(host string) (_ *ticket, fetching <-chan struct{}, _ error) {
	in.mu.Lock()
	defer in.mu.Unlock()
	if in.mu.hosts == nil {
		in.mu.hosts = map[string]*hostTicket{}
	}
	h, now := in.mu.hosts[host], time.Now()
	if h == nil {
		h = new(hostTicket)
		in.mu.hosts[host] = h
	}
	if h.fetching == nil && !now.Before(h.fetchAt) {
		h.fetching = make(chan struct{})
		go in.refresh(host, h) // The library takes no context. It gives each KDC five seconds.
	}
	if renewAt := now.Add(unprovenTicketLifetime); renewAt.Before(h.fetchAt) {
		h.fetchAt = renewAt // Until confirm is called.
	}
	switch {
	case h.ticket != nil && now.Before(h.ticket.expires):
		return h.ticket, nil, nil
	case h.err == nil:
		return nil, h.fetching, errors.New("the ticket has expired; compare the clocks of this machine and the KDC")
	}
	return nil, h.fetching, h.err
}

func (in *Initiator) refresh(host string, h *hostTicket) {
	t, err := in.fetch(host)
	in.mu.Lock()
	defer in.mu.Unlock()
	if h.err, h.fetchAt = err, time.Now().Add(kdcRetryInterval); err == nil {
		h.ticket = t
	}
	close(h.fetching)
	h.fetching = nil
}

// confirm notes that a host has accepted a ticket.
func (in *Initiator) confirm(host string, t *ticket) {
	in.mu.Lock()
	defer in.mu.Unlock()
	if h := in.mu.hosts[host]; h.ticket == t && t.renewAt.After(h.fetchAt) {
		h.fetchAt = t.renewAt
	}
}

// session is the initiator's side of one login.
type session struct {
	auth     types.Authenticator
	key      types.EncryptionKey
	flags    byte // Of our wrap token.
	proven   bool // The other side knows the session key.
	accepted func()
}

// Challenge implements sasl.Session. The caller must also send the message that comes with done.
func (s *session) Challenge(reply []byte) (done bool, message []byte, err error) {
	if !s.proven {
		return false, []byte{}, withoutPanic(func() error { return s.checkProof(reply) })
	}
	err = withoutPanic(func() error {
		if err := checkLayerChoice(s.key, sentByAcceptor, reply); err != nil {
			return err
		}
		message, err = wrapLayerChoice(s.key, s.flags, s.auth.SeqNumber)
		return err
	})
	return err == nil, message, err
}

func (s *session) checkProof(token []byte) error {
	message, err := unframeToken(replyPrefix, token)
	if err != nil {
		return err
	}
	var reply messages.APRep
	if err := reply.Unmarshal(message); err != nil {
		return err
	}
	var part messages.EncAPRepPart
	plain, err := crypto.DecryptEncPart(reply.EncPart, s.key, keyusage.AP_REP_ENCPART)
	if err != nil || part.Unmarshal(plain) != nil || part.CTime.Unix() != s.auth.CTime.Unix() || part.Cusec != s.auth.Cusec {
		return errors.New("the other node has not proved that it has the key of its principal")
	}
	if len(part.Subkey.KeyValue) > 0 {
		s.key, s.flags = part.Subkey, acceptorSubkey
	}
	s.proven = true
	s.accepted()
	return nil
}
