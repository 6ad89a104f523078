//go:build mixed

package mixed

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

// loginScript is a sequence of steps that a client performs on a new connection. It stops at the first
// error.
type loginScript func(*rawConn) error

func logIn(logins ...sasl.Mechanism) loginScript {
	return func(w *rawConn) error {
		for _, m := range logins {
			if err := w.logIn(m); err != nil {
				return err
			}
		}
		return nil
	}
}

func sendAll(reqs ...kmsg.Request) loginScript {
	return func(w *rawConn) error {
		for _, req := range reqs {
			if _, err := w.sendAndRecord(req); err != nil {
				return err
			}
		}
		return nil
	}
}

// runScript runs a script on a new connection to one node. It returns the node's responses as text,
// followed by the principal that the connection has afterwards.
func (c *comparison) runScript(side int, listener string, s loginScript) string {
	w := dial(c.T, c.addrs[side][listener], c.tlsFor(listener))
	defer w.Close()
	err := s(w)
	return fmt.Sprintf("%s; completed=%t; then %s", strings.Join(w.transcript, "; "), err == nil, w.askPrincipal())
}

func (c *comparison) compareScripts(listener string, scripts map[string]loginScript) {
	for name, s := range scripts {
		c.compare(name, [2]string{c.runScript(0, listener, s), c.runScript(1, listener, s)})
	}
}

func bearerLogin(token string) sasl.Mechanism { return oauth.Auth{Token: token}.AsMechanism() }

func (p *nodePair) aliceLogin(mechanism string) sasl.Mechanism {
	switch auth := (scram.Auth{User: "alice", Pass: password}); mechanism {
	case scram256:
		return auth.AsSha256Mechanism()
	case scram512:
		return auth.AsSha512Mechanism()
	case oauthBearer:
		return bearerLogin(p.provider.key.Load().aliceToken)
	}
	return plainLogin("alice")
}

// compareLogins checks that Moldau and Apache Kafka handle SASL logins in the same way. It compares
// error codes, error messages, session lifetimes, and the step at which a node closes the connection.
func compareLogins(c *comparison) {
	for _, name := range mechanisms {
		m := c.aliceLogin(name)
		c.compareScripts(saslPlaintext, map[string]loginScript{
			name + " logs in":                  logIn(m),
			name + " logs in twice":            logIn(m, m),
			name + " logs in with raw frames":  func(w *rawConn) error { return w.logInRaw(m) },
			name + " with an empty message":    sendAll(handshakeRequest(name), authenticateRequest("")),
			name + " with a malformed message": sendAll(handshakeRequest(name), authenticateRequest("hello")),
		})
	}
	compareLoginOrder(c)
	comparePasswords(c)
	compareBearerTokens(c)
}

func compareLoginOrder(c *comparison) {
	begin, alice := handshakeRequest(plainMechanism), authenticateRequest("\x00alice\x00"+password)
	versions, list := &kmsg.ApiVersionsRequest{}, &kmsg.ListGroupsRequest{}
	c.compareScripts(saslPlaintext, map[string]loginScript{
		"a request without a login":       sendAll(list),
		"a request after the handshake":   sendAll(begin, list),
		"ApiVersions before the login":    sendAll(versions, begin, alice),
		"ApiVersions twice":               sendAll(versions, versions, begin, alice),
		"ApiVersions of a future version": sendAll(&futureAPIVersions{versions}, versions, begin, alice),
		"ApiVersions after the handshake": sendAll(begin, versions),
		"a mechanism that is not enabled": sendAll(handshakeRequest("GSSAPI")),
		"a mechanism in lower case":       sendAll(handshakeRequest("plain")),
		"two handshakes":                  sendAll(begin, begin),
		"a message without a handshake":   sendAll(alice),
		"a message after the login":       sendAll(begin, alice, alice),
		"an unknown user with raw frames": func(w *rawConn) error { return w.logInRaw(plainLogin(unknown)) },
	})
	c.compareScripts(plaintext, map[string]loginScript{"a handshake without SASL": sendAll(begin), "a message without SASL": sendAll(alice)})
	c.compareScripts(saslSSL, map[string]loginScript{ // Sessions of PLAIN expire on this listener.
		"re-authenticate":                           sendAll(begin, alice, begin, alice),
		"re-authenticate as another user":           logIn(plainLogin("alice"), plainLogin("bob")),
		"re-authenticate as an unknown user":        logIn(plainLogin("alice"), plainLogin(unknown)),
		"re-authenticate with another mechanism":    logIn(plainLogin("alice"), c.aliceLogin(scram256)),
		"re-authenticate with a disabled mechanism": sendAll(begin, alice, handshakeRequest("GSSAPI")),
	})
}

// futureAPIVersions is an ApiVersions request with a version that no broker supports. A broker
// answers it in version 0.
type futureAPIVersions struct{ *kmsg.ApiVersionsRequest }

func (*futureAPIVersions) GetVersion() int16 { return 99 }
func (*futureAPIVersions) IsFlexible() bool  { return true }

func comparePasswords(c *comparison) {
	c.admin.changeMetadata(kmsg.AlterUserSCRAMCredentials, scramUserFields(c.T, "a=b,c", scram256))
	sendPlain := func(parts ...string) loginScript {
		return sendAll(handshakeRequest(plainMechanism), authenticateRequest(strings.Join(parts, "\x00")))
	}
	sendSCRAM := func(auth scram.Auth) loginScript { return logIn(auth.AsSha256Mechanism()) }
	c.compareScripts(saslPlaintext, map[string]loginScript{
		"PLAIN with a wrong password":         sendPlain("", "alice", "wrong"),
		"PLAIN with an unknown user":          sendPlain("", unknown, password),
		"PLAIN with a user of SCRAM":          sendPlain("", "a=b,c", password),
		"PLAIN without a user":                sendPlain("", "", password),
		"PLAIN without a password":            sendPlain("", "alice", ""),
		"PLAIN with five parts":               sendPlain("", "alice", password, "x", "y"),
		"PLAIN with its own authorization id": sendPlain("alice", "alice", password),
		"PLAIN with another authorization id": sendPlain("admin", "alice", password),
		"SCRAM with a wrong password":         sendSCRAM(scram.Auth{User: "alice", Pass: "wrong"}),
		"SCRAM with an unknown user":          sendSCRAM(scram.Auth{User: unknown, Pass: password}),
		"SCRAM with an unknown token":         sendSCRAM(scram.Auth{User: "alice", Pass: password, IsToken: true}),
		"SCRAM with escapes in the name":      sendSCRAM(scram.Auth{User: "a=b,c", Pass: password}),
		"SCRAM with its own authorization id": sendSCRAM(scram.Auth{Zid: "alice", User: "alice", Pass: password}),
		"SCRAM with another authorization id": sendSCRAM(scram.Auth{Zid: "admin", User: "alice", Pass: password}),
		"SCRAM with channel binding":          sendAll(handshakeRequest(scram256), authenticateRequest("p=tls-unique,,n=alice,r=abc")),
		"SCRAM without the broker's nonce":    sendAll(handshakeRequest(scram256), authenticateRequest("n,,n=alice,r=abc"), authenticateRequest("c=biws,r=abc,p=AAAA")),
	})
}

func compareBearerTokens(c *comparison) {
	key, now := c.provider.key.Load(), time.Now().Unix()
	withClaims := func(changes fields) loginScript { return logIn(bearerLogin(key.signToken(c.T, changes))) }
	parts, adminClaims := strings.Split(key.aliceToken, "."), strings.Split(key.signToken(c.T, fields{"sub": "admin"}), ".")[1]
	c.compareScripts(saslPlaintext, map[string]loginScript{
		"a JWT for several audiences":         withClaims(fields{"aud": []string{"other", "kafka"}}),
		"a JWT for another audience":          withClaims(fields{"aud": "other"}),
		"a JWT of another issuer":             withClaims(fields{"iss": "other"}),
		"a JWT that has expired":              withClaims(fields{"iat": now - 7200, "exp": now - 3600}),
		"a JWT that is not valid yet":         withClaims(fields{"nbf": now + 3600}),
		"a JWT that is issued in the future":  withClaims(fields{"iat": now + 3600}),
		"a JWT without an audience":           withClaims(fields{"aud": nil}),
		"a JWT without an expiry time":        withClaims(fields{"exp": nil}),
		"a JWT without an issue time":         withClaims(fields{"iat": nil}),
		"a JWT without a subject":             withClaims(fields{"sub": nil}),
		"a JWT with changed claims":           logIn(bearerLogin(parts[0] + "." + adminClaims + "." + parts[2])),
		"a JWT without a signature":           logIn(bearerLogin(base64URL([]byte(`{"alg":"none"}`)) + "." + adminClaims + ".")),
		"a JWT with an extension":             logIn(oauth.Auth{Token: key.aliceToken, Extensions: map[string]string{"trace": "1"}}.AsMechanism()),
		"a JWT with another authorization id": logIn(oauth.Auth{Token: key.aliceToken, Zid: "admin"}.AsMechanism()),
		"a bearer token that is no JWT":       logIn(bearerLogin("opaque")),
		"a session ends with its JWT": func(w *rawConn) error {
			err := withClaims(fields{"exp": time.Now().Unix() + 2})(w)
			w.transcript = nil // Do not compare the session lifetime, because it depends on timing.
			eventually(c.T, func() error {
				if w.askPrincipal() != errClosed.Error() {
					return errors.New("the connection is open after its JWT has expired")
				}
				return nil
			})
			return err
		},
	})
}
