package kerberos

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jcmturner/gofork/encoding/asn1"
	"github.com/jcmturner/gokrb5/v8/asn1tools"
	"github.com/jcmturner/gokrb5/v8/crypto"
	"github.com/jcmturner/gokrb5/v8/iana/asnAppTag"
	"github.com/jcmturner/gokrb5/v8/iana/chksumtype"
	"github.com/jcmturner/gokrb5/v8/iana/etypeID"
	"github.com/jcmturner/gokrb5/v8/iana/flags"
	"github.com/jcmturner/gokrb5/v8/iana/keyusage"
	"github.com/jcmturner/gokrb5/v8/keytab"
	"github.com/jcmturner/gokrb5/v8/messages"
	"github.com/jcmturner/gokrb5/v8/types"

	"github.com/moldau-broker/moldau/internal/testkit/saved"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func writeFile(t testing.TB, dir, name, content string) string {
	path := filepath.Join(dir, name)
	if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

var (
	testNow    = time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)
	ann        = Principal{[]string{"ann"}, "A"}
	sessionKey = types.EncryptionKey{KeyType: etypeID.AES256_CTS_HMAC_SHA1_96, KeyValue: bytes.Repeat([]byte{1}, 32)}
	// testKeys has an AES key and an RC4 key of the listener, and a key of another service.
	testKeys = func() *keytab.Keytab {
		keys := keytab.New()
		return must(keys, errors.Join(
			keys.AddEntry("kafka/host", "A", "secret", testNow, 1, etypeID.AES256_CTS_HMAC_SHA1_96),
			keys.AddEntry("kafka/host", "A", "secret", testNow, 1, etypeID.RC4_HMAC),
			keys.AddEntry("HTTP/host", "A", "other", testNow, 1, etypeID.AES256_CTS_HMAC_SHA1_96)))
	}()
)

func newTestAcceptor(t testing.TB) *Acceptor {
	dir := t.TempDir()
	c := must(LoadConfig(writeFile(t, dir, "krb5.conf", "[libdefaults]\ndefault_realm = A\n")))
	keys := writeFile(t, dir, "keytab", string(must(testKeys.Marshal())))
	return must(NewAcceptor(must(NewLogin(c, map[string]string{"useKeyTab": "true", "keyTab": keys, "principal": "kafka/host"})), new(ReplayCache)))
}

// request has the parts of a client's first message before they are encrypted. So the tests play the KDC.
type request struct {
	service    []string
	serviceKey types.EncryptionKey
	ticket     messages.EncTicketPart
	auth       types.Authenticator
	authKey    types.EncryptionKey
}

func validRequest(now time.Time) *request {
	return &request{
		service: []string{"kafka", "host"}, serviceKey: testKeys.Entries[0].Key, authKey: sessionKey,
		ticket: messages.EncTicketPart{
			Flags: types.NewKrbFlags(), Key: sessionKey, CRealm: ann.Realm, CName: ann.forLibrary(), AuthTime: now, EndTime: now.Add(time.Hour),
		},
		auth: types.Authenticator{
			AVNO: 5, CRealm: ann.Realm, CName: ann.forLibrary(), CTime: now,
			Cksum: types.Checksum{CksumType: chksumtype.GSSAPI, Checksum: make([]byte, checksumBytes)},
		},
	}
}

func (r *request) encryptTicket() messages.Ticket {
	plain := asn1tools.AddASNAppTag(must(asn1.Marshal(r.ticket)), asnAppTag.EncTicketPart)
	return messages.Ticket{
		TktVNO: 5, Realm: "A", SName: Principal{Name: r.service}.forLibrary(),
		EncPart: must(crypto.GetEncryptedData(plain, r.serviceKey, keyusage.KDC_REP_TICKET, 1)),
	}
}

func (r *request) token() []byte {
	req := must(messages.NewAPReq(r.encryptTicket(), r.authKey, r.auth))
	return frameToken(requestPrefix, must(req.Marshal()))
}

// logIn plays a client that does not ask for mutual authentication. It returns the principal or the error.
func logIn(a *Acceptor, now time.Time, first, last []byte) string {
	x := a.NewExchange()
	_, client, err := x.Step(now, first)
	if err == nil && client == nil {
		_, client, err = x.Step(now, last)
	}
	if err != nil {
		return err.Error()
	}
	return fmt.Sprint("is ", client)
}

func TestTickets(t *testing.T) {
	const skew = 5 * time.Minute
	a, last := newTestAcceptor(t), must(wrapLayerChoice(sessionKey, 0, 0))
	for name, tc := range map[string]struct {
		change func(*request)
		want   string
	}{
		"a valid ticket":                {func(*request) {}, "is ann@A"},
		"it has just expired":           {func(r *request) { r.ticket.EndTime = testNow.Add(-skew) }, "is ann@A"},
		"it has expired":                {func(r *request) { r.ticket.EndTime = testNow.Add(-skew - time.Second) }, "expired"},
		"it is postdated":               {func(r *request) { r.ticket.StartTime = testNow.Add(skew + time.Second) }, "not valid yet"},
		"it is marked as invalid":       {func(r *request) { types.SetFlag(&r.ticket.Flags, flags.Invalid) }, "not valid yet"},
		"the clock is behind":           {func(r *request) { r.auth.CTime = testNow.Add(-skew - time.Second) }, "clock"},
		"the clock is ahead":            {func(r *request) { r.auth.CTime = testNow.Add(skew + time.Second) }, "clock"},
		"the client claims a name":      {func(r *request) { r.auth.CName.NameString = []string{"admin"} }, "another name"},
		"the client claims a realm":     {func(r *request) { r.ticket.CRealm = "B" }, "another name"},
		"it is stolen":                  {func(r *request) { r.authKey = r.serviceKey }, "not its session key"},
		"it is forged":                  {func(r *request) { r.serviceKey = sessionKey }, "decrypts"},
		"it is for another service":     {func(r *request) { r.service[0], r.serviceKey = "HTTP", testKeys.Entries[2].Key }, "is for"},
		"it only names this service":    {func(r *request) { r.serviceKey = testKeys.Entries[2].Key }, "decrypts"},
		"it has RC4":                    {func(r *request) { r.serviceKey = testKeys.Entries[1].Key }, "decrypts"},
		"the session key has RC4":       {func(r *request) { r.ticket.Key, r.authKey = testKeys.Entries[1].Key, testKeys.Entries[1].Key }, "type 23"},
		"the subkey has RC4":            {func(r *request) { r.auth.SubKey = testKeys.Entries[1].Key }, "type 23"},
		"the last token needs a subkey": {func(r *request) { r.auth.SubKey = r.serviceKey }, "signature"},
		"it is not for GSSAPI":          {func(r *request) { r.auth.Cksum = types.Checksum{} }, "GSSAPI"},
	} {
		r := validRequest(testNow)
		tc.change(r)
		if got := logIn(a, testNow, r.token(), last); !strings.Contains(got, tc.want) {
			t.Errorf("%s: %s, want %s", name, got, tc.want)
		}
	}
}

func TestLastToken(t *testing.T) {
	a, valid := newTestAcceptor(t), must(wrapLayerChoice(sessionKey, 0, 0))
	rotated := slices.Concat(valid[:16], valid[20:], valid[16:20])
	rotated[7] = 12
	for name, tc := range map[string]struct {
		token []byte
		want  string
	}{
		"rotated, as by Windows": {rotated, "is ann@A"},
		"the broker's own token": {must(wrapLayerChoice(sessionKey, sentByAcceptor, 0)), "not a signed"},
		"without its signature":  {slices.Concat(valid[:4], []byte{0, 0}, valid[6:20]), "signature"},
		"empty":                  {nil, "not a signed"},
	} {
		if got := logIn(a, testNow, validRequest(testNow).token(), tc.token); !strings.Contains(got, tc.want) {
			t.Errorf("%s: %s, want %s", name, got, tc.want)
		}
	}
}

// TestReplay checks that a login is remembered for as long as its authenticator is valid, and not forever.
func TestReplay(t *testing.T) {
	a, last := newTestAcceptor(t), must(wrapLayerChoice(sessionKey, 0, 0))
	at := func(minute int) time.Time { return testNow.Add(time.Duration(minute) * time.Minute) }
	recorded := validRequest(at(14)).token()
	for minute := range 45 {
		got := logIn(a, at(minute), recorded, last)
		if (got == "is ann@A") != (minute == 9) || strings.Contains(got, "replay") != (minute > 9 && minute <= 19) {
			t.Errorf("minute %d: %s", minute, got)
		}
		logIn(a, at(minute), validRequest(at(minute)).token(), last)
	}
	if n := len(a.replays.mu.current["ann@A"]) + len(a.replays.mu.older["ann@A"]); n > 22 {
		t.Errorf("%d logins are remembered", n)
	}
}

// TestInitiator checks when a node asks the KDC, and that it goes on while the KDC is down.
func TestInitiator(t *testing.T) {
	a := newTestAcceptor(t)
	synctest.Test(t, func(t *testing.T) {
		fetches, kdc := 0, ""
		in := &Initiator{fetch: func(string) (*ticket, error) {
			r := validRequest(time.Now().UTC())
			if fetches++; kdc == "down" {
				return nil, errors.New(kdc)
			} else if kdc == "has an old key" {
				r.serviceKey = sessionKey
			}
			part := messages.EncKDCRepPart{Key: sessionKey, EndTime: r.ticket.EndTime}
			return newTicket(ann, messages.KDCRepFields{Ticket: r.encryptTicket(), DecryptedEncPart: part}), nil
		}}
		for _, step := range []struct {
			name    string
			wait    time.Duration
			kdc     string
			fetches int
			want    string
		}{
			{"the first login waits for a ticket", 0, "", 1, "ann@A"},
			{"the ticket is kept", 47 * time.Minute, "", 0, "ann@A"},
			{"the old ticket outlives a failure", 2 * time.Minute, "down", 1, "ann@A"},
			{"a failure is not repeated at once", 0, "down", 0, "ann@A"},
			{"the ticket expires", 11 * time.Minute, "down", 1, "no Kerberos ticket for the host host: down"},
			{"the node refuses the new ticket", time.Second, "has an old key", 1, "decrypts"},
			{"that ticket is replaced", unprovenTicketLifetime, "", 1, ""},
			{"the next login has the new one", 0, "", 0, "ann@A"},
		} {
			time.Sleep(step.wait)
			fetches, kdc = 0, step.kdc
			x, client := a.NewExchange(), (*Principal)(nil)
			session, message, err := in.Authenticate(t.Context(), "host:9092")
			for err == nil && client == nil {
				if message, client, err = x.Step(time.Now(), message); err == nil && client == nil {
					_, message, err = session.Challenge(message)
				}
			}
			if synctest.Wait(); fetches != step.fetches || !strings.Contains(fmt.Sprint(client, err), step.want) {
				t.Errorf("%s: %v, %v after %d requests, want %q after %d", step.name, client, err, fetches, step.want, step.fetches)
			}
		}
	})
}

func TestImpostorIsRefused(t *testing.T) {
	auth := validRequest(testNow).auth
	earlier := validRequest(testNow.Add(-time.Second)).auth
	for name, proof := range map[string][]byte{
		"another key":       must(proveSessionKey(testKeys.Entries[0].Key, auth, 1)),
		"a recorded answer": must(proveSessionKey(sessionKey, earlier, 1)),
		"no proof":          must(wrapLayerChoice(sessionKey, sentByAcceptor, 0)),
	} {
		if _, _, err := (&session{auth: auth, key: sessionKey, accepted: func() {}}).Challenge(proof); err == nil {
			t.Errorf("%s is accepted", name)
		}
	}
}

func TestConfigInEveryForm(t *testing.T) {
	for form, content := range saved.Forms("[libdefaults]\n default_realm = A\n") {
		if c, err := LoadConfig(writeFile(t, t.TempDir(), "krb5.conf", content)); err != nil || c.DefaultRealm != "A" {
			t.Errorf("%s: got %+v, %v", form, c, err)
		}
	}
}

func TestConfig(t *testing.T) {
	included := t.TempDir()
	writeFile(t, included, "site.conf", "[libdefaults]\n default_realm = A\n permitted_enctypes = aes128-cts, rc4-hmac\n[realms]\nA = {\n kdc = one\n}\n")
	writeFile(t, included, "old.conf~", "[libdefaults]\n default_realm = OLD\n")
	c := must(LoadConfig(writeFile(t, t.TempDir(), "krb5.conf", "# A comment\nincludedir "+included+`
[libdefaults]
	default_realm = LATER
	qualify_shortname = ""
	clockskew = 60
	dns_canonicalize_hostname = fallback
	v4_name_convert = {
		host = {
			clockskew = x
		}
	}
[realms]
	A =
	{
		kdc = two:750
	}
[domain_realm]
	.Example.com = B
`)))
	lib := c.forLibrary()
	if got, want := fmt.Sprint(c.DefaultRealm, c.skew, c.keyTypes, lib.Realms[0].KDC, lib.ResolveRealm("a.example.com")), "A1m0s [17] [one:88 two:750]B"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestLoginErrors(t *testing.T) {
	l := newTestAcceptor(t).login
	content := string(must(os.ReadFile(l.keytab)))
	for want, options := range map[string]map[string]string{
		"useKeyTab=true":     {"keyTab": l.keytab, "principal": "kafka/host"},
		"key of kafka/own@A": {"useKeyTab": "true", "keyTab": l.keytab, "principal": "kafka/own"},
		"is corrupt":         {"useKeyTab": "true", "keyTab": writeFile(t, t.TempDir(), "cut", content[:len(content)-5]), "principal": "kafka/host"},
	} {
		if _, err := NewLogin(l.config, options); !strings.Contains(fmt.Sprint(err), want) || strings.Contains(fmt.Sprint(err), string(testKeys.Entries[0].Key.KeyValue)) {
			t.Errorf("error %q, want %q and no key", err, want)
		}
	}
}

// FuzzExchange checks that no messages cause a panic, and that they log in nobody but the holder of the
// ticket. The third argument is encrypted as the authenticator, so that it gets past the checksum.
func FuzzExchange(f *testing.F) {
	a, r := newTestAcceptor(f), validRequest(testNow)
	f.Add(r.token(), must(wrapLayerChoice(sessionKey, 0, 0)), must(r.auth.Marshal()))
	req := must(messages.NewAPReq(r.encryptTicket(), sessionKey, r.auth))
	req.Ticket.EncPart.Cipher = []byte{1} // The library panics on this.
	f.Add(frameToken(requestPrefix, must(req.Marshal())), []byte{5, 4}, []byte{0x62, 0})
	req.Ticket = r.encryptTicket()
	f.Fuzz(func(t *testing.T, first, last, authenticator []byte) {
		a.replays = new(ReplayCache)
		req.EncryptedAuthenticator = must(crypto.GetEncryptedData(authenticator, sessionKey, keyusage.AP_REQ_AUTHENTICATOR, 0))
		for _, first := range [][]byte{first, frameToken(requestPrefix, must(req.Marshal()))} {
			x := a.NewExchange()
			for _, message := range [][]byte{first, last, last} {
				_, client, err := x.Step(testNow, message)
				if client != nil && !client.equal(ann) {
					t.Fatalf("%v has logged in", client)
				} else if err != nil || client != nil {
					break
				}
			}
		}
	})
}
