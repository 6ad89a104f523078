package sasl

import (
	"cmp"
	"context"
	"encoding/base64"
	"errors"
	"math"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/moldau-broker/moldau/protocol/scram"
)

var testNow = time.Unix(1_000_000, 0)

// namesInError matches the two user names that Kafka's error repeats. The fuzzer may choose the secret as a name.
var namesInError = regexp.MustCompile(`(?s)authorization id \(.*\) that is different from the token's principal name \(.*\)$`)

// checkTestToken accepts every token of the form hunter2.USER. The token expires after an hour.
func checkTestToken(_ context.Context, now time.Time, token string) (string, time.Time, error) {
	if user, ok := strings.CutPrefix(token, "hunter2."); ok {
		return user, now.Add(time.Hour), nil
	}
	return "", time.Time{}, errors.New("the signature is invalid")
}

func newTestSession(users *UserAuthenticator, maxSession time.Duration) *Session {
	passwords := NewStaticPasswordVerifier(map[string]string{"alice": "hunter2", "bob": "hunter2b", "empty": ""}, nil)
	return (&Config{Mechanisms: []Mechanism{
		{Name: "PLAIN", MaxSession: maxSession, NewExchange: func() AuthExchange { return NewPlainExchange(passwords) }},
		{Name: "OAUTHBEARER", MaxSession: maxSession, NewExchange: func() AuthExchange { return NewOAuthBearerExchange(checkTestToken) }},
		{Name: "SCRAM-SHA-256", MaxSession: maxSession, NewExchange: func() AuthExchange { return NewSCRAMExchange(scram.SHA256, users) }},
		{Name: "SCRAM-SHA-512", MaxSession: maxSession, NewExchange: func() AuthExchange { return NewSCRAMExchange(scram.SHA512, users) }},
	}}).NewSession()
}

// logIn sends a SASL handshake and then the messages. It returns "user NAME" if the login succeeds,
// the error message for the client if it fails, and otherwise the last reply.
func logIn(t *testing.T, s *Session, now time.Time, mechanism string, messages ...string) (result string) {
	t.Helper()
	if refusal := s.Handshake(now, mechanism, false); refusal != nil {
		return refusal.Message
	}
	for _, m := range messages {
		if s.ExpectsAuthMessage() {
			result = sendSASLMessage(t, s, now, m)
		}
	}
	return result
}

// sendSASLMessage sends one SASL message. It returns "user NAME" if the login succeeds, the error message for
// the client if it fails, and otherwise the reply.
func sendSASLMessage(t *testing.T, s *Session, now time.Time, message string) string {
	t.Helper()
	reply, failure := s.Authenticate(t.Context(), now, []byte(message))
	switch id, ok := s.Identity(); {
	case failure != nil:
		if ok || s.ExpectsAuthMessage() || strings.Contains(namesInError.ReplaceAllString(failure.Error(), ""), "hunter2") {
			t.Errorf("%.80q: the session continues after a failure, or the error has a secret: %v", message, failure)
		}
		return cmp.Or(failure.Message, "no response")
	case ok:
		return "user " + id.User
	}
	return string(reply)
}

const (
	plainAlice     = "\x00alice\x00hunter2"
	bearerAlice    = "n,,\x01auth=Bearer hunter2.alice\x01\x01"
	generalFailure = "due to invalid credentials"
	wrongPassword  = "Authentication failed: Invalid username or password"
)

// firstMessages has test cases for a client's first SASL message, based on RFC 4616, RFC 7628 and RFC
// 5802. The result of logIn must contain want.
var firstMessages = map[string]struct{ mechanism, message, want string }{
	"a password":                   {"PLAIN", plainAlice, "user alice"},
	"a password for oneself":       {"PLAIN", "alice" + plainAlice, "user alice"},
	"a password for another user":  {"PLAIN", "bob" + plainAlice, "authorization id"},
	"the password of another user": {"PLAIN", "\x00bob\x00hunter2", wrongPassword},
	"the password as the name":     {"PLAIN", "\x00hunter2\x00alice", wrongPassword},
	"an empty password":            {"PLAIN", "\x00empty\x00", "password not specified"},
	"an empty name":                {"PLAIN", "alice\x00\x00hunter2", "username not specified"},
	"two fields":                   {"PLAIN", "alice\x00hunter2", "expected 3 tokens, got 2"},
	"four fields":                  {"PLAIN", plainAlice + "\x00", "expected 3 tokens, got 4"},

	"a token":                  {"OAUTHBEARER", bearerAlice, "user alice"},
	"a token among extensions": {"OAUTHBEARER", "n,a=a=2Cb,\x01host=h\x01auth=bearer  hunter2.a,b\x01port=1\x01\x01", "user a,b"},
	"a token for another user": {"OAUTHBEARER", "n,a=bob" + bearerAlice[2:], "authorization id"},
	"an invalid token":         {"OAUTHBEARER", "n,,\x01auth=Bearer hunter2\x01\x01", `{"status":"invalid_token"}`},
	"a token in another key":   {"OAUTHBEARER", "n,,\x01xauth=Bearer hunter2.alice\x01\x01", generalFailure},
	"another scheme":           {"OAUTHBEARER", "n,,\x01auth=Basic hunter2.alice\x01\x01", generalFailure},
	"text after the token":     {"OAUTHBEARER", bearerAlice + "\n", generalFailure},

	"an unknown extension":   {"SCRAM-SHA-256", "n,a=alice,n=alice,r=abc,x=y", ",i=4096"},
	"a mandatory extension":  {"SCRAM-SHA-256", "n,,m=x,n=alice,r=abc", generalFailure},
	"channel binding":        {"SCRAM-SHA-256", "p=tls-unique,,n=alice,r=abc", generalFailure},
	"SCRAM for another user": {"SCRAM-SHA-256", "n,a=bob,n=alice,r=abc", "authorization id"},
	"an invalid escape":      {"SCRAM-SHA-256", "n,,n=a=41,r=abc", generalFailure},
	"no nonce":               {"SCRAM-SHA-512", "n,,n=alice,r=", generalFailure},
	"a message of PLAIN":     {"SCRAM-SHA-512", plainAlice, generalFailure},
	"an unknown mechanism":   {"plain", plainAlice, "UNSUPPORTED_SASL_MECHANISM"},
}

func TestFirstMessage(t *testing.T) {
	for name, tc := range firstMessages {
		if got := logIn(t, newTestSession(testUsers, 0), testNow, tc.mechanism, tc.message); !strings.Contains(got, tc.want) {
			t.Errorf("%s: got %q, want %q", name, got, tc.want)
		}
	}
}

func TestOversizedMessage(t *testing.T) {
	got := logIn(t, newTestSession(nil, 0), testNow, "OAUTHBEARER", strings.Replace(bearerAlice, "alice", strings.Repeat("a", maxMessageBytes), 1))
	if !strings.Contains(got, generalFailure) {
		t.Errorf("got %.80q, want a failure", got)
	}
}

func TestRejectedTokenGetsNoSecondAttempt(t *testing.T) {
	got := logIn(t, newTestSession(nil, 0), testNow, "OAUTHBEARER", firstMessages["an invalid token"].message, bearerAlice)
	if got != invalidTokenReply {
		t.Errorf("got %q, want the rejection of the first token", got)
	}
}

func TestSessionEndsWithTokenOrLimit(t *testing.T) {
	for limit, want := range map[time.Duration]time.Duration{0: time.Hour, time.Minute: time.Minute, math.MaxInt64: time.Hour} {
		s := newTestSession(nil, limit)
		logIn(t, s, testNow, "OAUTHBEARER", bearerAlice)
		if got := s.ExpiryTime().Sub(testNow); got != want {
			t.Errorf("limit %v: the session lasts %v, want %v", limit, got, want)
		}
	}
}

// TestReauthentication checks when a client may authenticate again on an open connection (KIP-368).
func TestReauthentication(t *testing.T) {
	for name, tc := range map[string]struct {
		limit, after             time.Duration
		mechanism, message, want string
		authenticated            bool
	}{
		"after one second":          {time.Minute, time.Second, "PLAIN", plainAlice, "user alice", true},
		"after the session ended":   {time.Minute, time.Hour, "PLAIN", plainAlice, "user alice", true},
		"twice in one second":       {time.Minute, time.Second - 1, "PLAIN", plainAlice, "ILLEGAL_SASL_STATE", true},
		"in an endless session":     {0, time.Hour, "PLAIN", plainAlice, "ILLEGAL_SASL_STATE", true},
		"with a wrong password":     {time.Minute, time.Second, "PLAIN", plainAlice + "x", wrongPassword, false},
		"as another user":           {time.Minute, time.Second, "PLAIN", "\x00bob\x00hunter2b", "Cannot change principals", false},
		"with another mechanism":    {time.Minute, time.Second, "OAUTHBEARER", bearerAlice, "no response", false},
		"with an unknown mechanism": {time.Minute, time.Second, "GSSAPI", "", "UNSUPPORTED_SASL_MECHANISM", false},
	} {
		s, later := newTestSession(nil, tc.limit), testNow.Add(tc.after)
		for range 2 {
			logIn(t, s, testNow, "PLAIN", plainAlice)
		}
		got := logIn(t, s, later, tc.mechanism, tc.message)
		if id, ok := s.Identity(); !strings.Contains(got, tc.want) || ok != tc.authenticated || id.User != "alice" {
			t.Errorf("%s: got %q, want %q; %s is authenticated: %v", name, got, tc.want, id.User, ok)
		}
		if extended := s.ExpiryTime().Equal(later.Add(tc.limit)); extended != (tc.want == "user alice") {
			t.Errorf("%s: the session ends after %v", name, s.ExpiryTime().Sub(testNow))
		}
	}
}

// FuzzMessages checks that no input causes a panic or logs in without a secret, and that a failure
// ends the exchange. The word NONCE in the input is replaced by the broker's nonce, so that the input
// can reach the verification of the SCRAM proof.
func FuzzMessages(f *testing.F) {
	for _, tc := range firstMessages {
		f.Add(tc.message, "c=biws,r=NONCE,p="+base64.StdEncoding.EncodeToString(make([]byte, 32)))
	}
	f.Fuzz(func(t *testing.T, first, second string) {
		for _, mechanism := range newTestSession(nil, 0).MechanismNames() {
			s := newTestSession(testUsers, 0)
			if reply := logIn(t, s, testNow, mechanism, first); s.ExpectsAuthMessage() {
				nonce, _, _ := strings.Cut(reply, ",")
				sendSASLMessage(t, s, testNow, strings.Replace(second, "r=NONCE", nonce, 1))
			}
			if id, ok := s.Identity(); ok && (strings.HasPrefix(mechanism, "SCRAM") || !strings.Contains(first, "hunter2")) {
				t.Errorf("%s: logged in as %q", mechanism, id.User)
			}
			if s.ExpectsAuthMessage() {
				t.Errorf("%s expects a third message", mechanism)
			}
		}
	})
}
