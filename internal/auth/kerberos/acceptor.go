package kerberos

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/jcmturner/gofork/encoding/asn1"
	"github.com/jcmturner/gokrb5/v8/asn1tools"
	"github.com/jcmturner/gokrb5/v8/crypto"
	"github.com/jcmturner/gokrb5/v8/gssapi"
	"github.com/jcmturner/gokrb5/v8/iana"
	"github.com/jcmturner/gokrb5/v8/iana/asnAppTag"
	"github.com/jcmturner/gokrb5/v8/iana/chksumtype"
	"github.com/jcmturner/gokrb5/v8/iana/flags"
	"github.com/jcmturner/gokrb5/v8/iana/keyusage"
	"github.com/jcmturner/gokrb5/v8/iana/msgtype"
	"github.com/jcmturner/gokrb5/v8/messages"
	"github.com/jcmturner/gokrb5/v8/types"
)

// Acceptor checks the tickets that clients show for one service principal. It never talks to the KDC. It is
// safe for concurrent use.
type Acceptor struct {
	login   *Login
	replays *ReplayCache
}

// NewAcceptor returns an error unless the login has a keytab.
func NewAcceptor(l *Login, replays *ReplayCache) (*Acceptor, error) {
	if l.keytab == "" {
		return nil, errors.New("a listener needs a keytab; set useKeyTab=true, keyTab and principal in the login module")
	}
	return &Acceptor{l, replays}, nil
}

// Exchange is the broker's side of one login. Only one goroutine at a time may use it.
//
// The client sends its ticket. If it asks for mutual authentication, the broker proves that it knows the
// session key, and the client sends an empty message. Then each side signs that it wants no security layer.
type Exchange struct {
	acceptor *Acceptor
	client   *Principal // Nil until the ticket is accepted.
	key      types.EncryptionKey
	sequence int64
	offered  bool
}

// NewExchange begins a login.
func (a *Acceptor) NewExchange() *Exchange { return &Exchange{acceptor: a} }

// Step takes the client's next message and returns the reply. client is not nil when the login has
// succeeded. After that or an error, the caller must not call Step again.
func (x *Exchange) Step(now time.Time, message []byte) (reply []byte, client *Principal, err error) {
	if err := withoutPanic(func() error { reply, client, err = x.step(now, message); return err }); err != nil {
		return nil, nil, err
	}
	return reply, client, nil
}

func (x *Exchange) step(now time.Time, message []byte) ([]byte, *Principal, error) {
	switch {
	case x.offered:
		return nil, x.client, checkLayerChoice(x.key, 0, message)
	case x.client == nil:
		req, err := x.acceptor.accept(now, message)
		if err != nil {
			return nil, nil, err
		}
		ticket, a := req.Ticket.DecryptedEncPart, req.Authenticator
		x.client, x.key, x.sequence = &Principal{ticket.CName.NameString, ticket.CRealm}, ticket.Key, a.SeqNumber
		if len(a.SubKey.KeyValue) > 0 {
			x.key = a.SubKey
		}
		if a.Cksum.Checksum[flagsAt]&gssapi.ContextFlagMutual != 0 {
			x.sequence = 1
			reply, err := proveSessionKey(ticket.Key, a, x.sequence)
			return reply, nil, err
		}
	}
	x.offered = true
	reply, err := wrapLayerChoice(x.key, sentByAcceptor, x.sequence)
	return reply, nil, err
}

// accept returns a decrypted AP-REQ if it is valid (RFC 4120, 3.2.3). As in Java, the addresses in a ticket are
// not compared, and the KDC decides which other realms it trusts.
func (a *Acceptor) accept(now time.Time, token []byte) (*messages.APReq, error) {
	message, err := unframeToken(requestPrefix, token)
	if err != nil {
		return nil, err
	}
	req := new(messages.APReq)
	if req.Unmarshal(message) != nil {
		return nil, errors.New("the ticket is malformed")
	}
	if err := a.decryptTicket(&req.Ticket); err != nil {
		return nil, err
	}
	// Only the KDC vouches for the client's name. The client itself writes the authenticator.
	t := req.Ticket.DecryptedEncPart
	client := Principal{t.CName.NameString, t.CRealm}
	if !slices.Contains(a.login.config.keyTypes, t.Key.KeyType) {
		return nil, fmt.Errorf("the session key of %s has the type %d, which is not a permitted AES type", client, t.Key.KeyType)
	}
	if req.DecryptAuthenticator(t.Key) != nil {
		return nil, fmt.Errorf("the client has a ticket of %s, but not its session key", client)
	}
	if err := a.check(now, t, req.Authenticator); err != nil {
		return nil, fmt.Errorf("%s: %w", client, err)
	}
	// An authenticator from a clock that is ahead stays valid for twice the skew.
	if err := a.replays.add(now, 2*a.login.config.skew, client.String(), req.EncryptedAuthenticator.Cipher); err != nil {
		return nil, fmt.Errorf("%s: %w", client, err)
	}
	return req, nil
}

func (a *Acceptor) decryptTicket(t *messages.Ticket) error {
	own := a.login.principal
	if service := (Principal{t.SName.NameString, t.Realm}); !strings.EqualFold(service.String(), own.String()) {
		return fmt.Errorf("the ticket is for %.200q, but this listener is %s; clients must use that service name and host", service, own)
	}
	keys, err := a.login.readKeys()
	if err != nil {
		return err
	}
	for _, e := range keys.Entries { // Try each version, because Active Directory numbers keys in its own way.
		if e.Key.KeyType == t.EncPart.EType && t.Decrypt(e.Key) == nil {
			return nil
		}
	}
	return fmt.Errorf("no permitted AES key in %s decrypts the ticket, which names the key version %d and the type %d; compare klist -ke with the KDC",
		a.login.keytab, t.EncPart.KVNO, t.EncPart.EType)
}

func (a *Acceptor) check(now time.Time, t messages.EncTicketPart, auth types.Authenticator) error {
	c := a.login.config
	switch {
	case !(Principal{t.CName.NameString, t.CRealm}).equal(Principal{auth.CName.NameString, auth.CRealm}):
		return errors.New("the client claims another name than its ticket has")
	case t.Flags.At(flags.Invalid) != 0, t.StartTime.After(now.Add(c.skew)):
		return errors.New("the ticket is not valid yet")
	case t.EndTime.Before(now.Add(-c.skew)):
		return fmt.Errorf("the ticket expired at %s", t.EndTime.UTC().Format(time.RFC3339))
	case auth.CTime.Before(now.Add(-c.skew)), auth.CTime.After(now.Add(c.skew)):
		return fmt.Errorf("the client's clock shows %s, more than %v from this node's", auth.CTime.UTC().Format(time.RFC3339), c.skew)
	case auth.Cksum.CksumType != chksumtype.GSSAPI || len(auth.Cksum.Checksum) < checksumBytes:
		return errors.New("the authenticator was not made for GSSAPI")
	case len(auth.SubKey.KeyValue) > 0 && !slices.Contains(c.keyTypes, auth.SubKey.KeyType):
		return fmt.Errorf("the subkey has the type %d, which is not a permitted AES type", auth.SubKey.KeyType)
	}
	return nil
}

// proveSessionKey returns the AP-REP for an authenticator. The library can only read such a message.
func proveSessionKey(key types.EncryptionKey, a types.Authenticator, sequence int64) ([]byte, error) {
	part, err := asn1.Marshal(messages.EncAPRepPart{CTime: a.CTime, Cusec: a.Cusec, SequenceNumber: sequence})
	if err != nil {
		return nil, err
	}
	encrypted, err := crypto.GetEncryptedData(asn1tools.AddASNAppTag(part, asnAppTag.EncAPRepPart), key, keyusage.AP_REP_ENCPART, 0)
	if err != nil {
		return nil, err
	}
	reply, err := asn1.Marshal(messages.APRep{PVNO: iana.PVNO, MsgType: msgtype.KRB_AP_REP, EncPart: encrypted})
	return frameToken(replyPrefix, asn1tools.AddASNAppTag(reply, asnAppTag.APREP)), err
}
