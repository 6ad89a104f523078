package sasl

import (
	"crypto/subtle"
	"encoding/base64"
	"iter"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
	scramclient "github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/moldau-broker/moldau/protocol/metadata"
	"github.com/moldau-broker/moldau/protocol/scram"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// testStore is a CredentialStore with the listed SCRAM credentials. It also has two delegation tokens
// of the user alice, with the ids "valid" and "expired".
type testStore []*metadata.UserScramCredentialRecord

func (s testStore) SCRAMCredentials() iter.Seq[*metadata.UserScramCredentialRecord] {
	return slices.Values(s)
}

func (s testStore) SCRAMCredential(mechanism int8, user string) (*metadata.UserScramCredentialRecord, bool) {
	for _, c := range s {
		if c.Mechanism == mechanism && c.Name == user {
			return c, true
		}
	}
	return nil, false
}

func (testStore) DelegationToken(id string) (*metadata.DelegationTokenRecord, bool) {
	leftMs, ok := map[string]int64{"valid": 1000, "expired": -1}[id]
	return &metadata.DelegationTokenRecord{TokenID: id, Owner: "User:alice", Requester: "User:bob", ExpirationTimestamp: testNow.UnixMilli() + leftMs}, ok
}

var (
	testSalt        = []byte("0123456789abcdefghijklmno")
	saltedAlice     = must(scram.SHA256.SaltPassword("hunter2", testSalt, 4096))
	testCredentials = testStore{
		scram.SHA256.CredentialFromSaltedPassword("alice", saltedAlice, testSalt, 4096),
		scram.SHA256.CredentialFromSaltedPassword("a,=2C", saltedAlice, testSalt, 4096),
		must(scram.SHA256.CredentialFromPassword("weak", "hunter2", testSalt, 1)),
		must(scram.SHA512.CredentialFromPassword("bob", "hunter2b", testSalt, 4096)),
	}
	testUsers = NewUserAuthenticator(func() CredentialStore { return testCredentials }, "key")
)

func delegationTokenAuth(secret, id string) scramclient.Auth {
	return scramclient.Auth{User: id, Pass: base64.StdEncoding.EncodeToString(scram.DelegationTokenHMAC(secret, id)), IsToken: true}
}

// runSCRAMClient logs in with the SCRAM client of franz-go, which also verifies the broker's
// signature. It returns nil if the broker rejects the client's final message.
func runSCRAMClient(t *testing.T, s *Session, m scram.Mechanism, auth scramclient.Auth) *Identity {
	t.Helper()
	mechanism := auth.AsSha256Mechanism()
	if m == scram.SHA512 {
		mechanism = auth.AsSha512Mechanism()
	}
	client, first, err := mechanism.Authenticate(t.Context(), "")
	if err != nil {
		t.Fatal(err)
	}
	_, final, err := client.Challenge([]byte(logIn(t, s, testNow, m.String(), string(first))))
	if err != nil {
		t.Fatalf("the client rejects the first reply: %v", err)
	}
	reply, failure := s.Authenticate(t.Context(), testNow, final)
	if failure != nil {
		t.Log(failure)
		return nil
	}
	if _, _, err := client.Challenge(reply); err != nil {
		t.Errorf("the client rejects the last reply: %v", err)
	}
	id, _ := s.Identity()
	return id
}

func TestSCRAMLogin(t *testing.T) {
	for name, tc := range map[string]struct {
		mechanism scram.Mechanism
		auth      scramclient.Auth
		secret    string
		want      *Identity
	}{
		"SHA-512 with an authorization id": {scram.SHA512, scramclient.Auth{Zid: "bob", User: "bob", Pass: "hunter2b"}, "", &Identity{User: "bob"}},
		"a name with escapes":              {scram.SHA256, scramclient.Auth{User: "a,=2C", Pass: "hunter2"}, "", &Identity{User: "a,=2C"}},
		"a wrong password":                 {scram.SHA256, scramclient.Auth{User: "alice", Pass: "hunter2b"}, "", nil},
		"a user of the other mechanism":    {scram.SHA256, scramclient.Auth{User: "bob", Pass: "hunter2b"}, "", nil},
		"too few stored iterations":        {scram.SHA256, scramclient.Auth{User: "weak", Pass: "hunter2"}, "", nil},
		"a token":                          {scram.SHA256, delegationTokenAuth("key", "valid"), "key", &Identity{User: "alice", Expires: testNow.Add(time.Second), ByToken: true}},
		"an expired token":                 {scram.SHA256, delegationTokenAuth("key", "expired"), "key", nil},
		"a removed token":                  {scram.SHA256, delegationTokenAuth("key", "removed"), "key", nil},
		"a token without a secret key":     {scram.SHA256, delegationTokenAuth("", "valid"), "", nil},
		"a user as a token":                {scram.SHA256, scramclient.Auth{User: "alice", Pass: "hunter2", IsToken: true}, "key", nil},
	} {
		t.Run(name, func(t *testing.T) {
			s := newTestSession(NewUserAuthenticator(func() CredentialStore { return testCredentials }, tc.secret), 0)
			if diff := cmp.Diff(tc.want, runSCRAMClient(t, s, tc.mechanism, tc.auth), cmpopts.IgnoreUnexported(Identity{})); diff != "" {
				t.Errorf("(-want +got)\n%s", diff)
			}
		})
	}
}

// signFinalMessage appends the SCRAM proof of the user alice to a client's final message. It assumes
// that the client nonce is "abc".
func signFinalMessage(serverFirst, final string) string {
	key := scram.SHA256.HMAC(saltedAlice, "Client Key")
	subtle.XORBytes(key, key, scram.SHA256.HMAC(scram.SHA256.Hash(key), "n=alice,r=abc,"+serverFirst+","+final))
	return final + ",p=" + base64.StdEncoding.EncodeToString(key)
}

// TestSCRAMFinalMessage checks which final messages of a client the broker accepts. Each message has
// a correct proof, so a rejection must come from another check.
func TestSCRAMFinalMessage(t *testing.T) {
	for name, tc := range map[string]struct{ signed, suffix, want string }{
		"as in the RFC":              {"c=biws,r=NONCE", "", "user alice"},
		"with an extension":          {"c=biws,r=NONCE,x=y", "", "user alice"},
		"as old librdkafka sends it": {"c=biws,r=abcNONCE", "", "user alice"},
		"only the client's nonce":    {"c=biws,r=abc", "", generalFailure},
		"text before the nonce":      {"c=biws,r=xNONCE", "", generalFailure},
		"text after the nonce":       {"c=biws,r=NONCEx", "", generalFailure},
		"another GS2 header":         {"c=eSws,r=NONCE", "", generalFailure},
		"text after the proof":       {"c=biws,r=NONCE", ",x=y", generalFailure},
		"a second, empty proof":      {"c=biws,r=NONCE", ",p=", generalFailure},
	} {
		s := newTestSession(testUsers, 0)
		serverFirst := logIn(t, s, testNow, "SCRAM-SHA-256", "n,,n=alice,r=abc")
		nonce, _, _ := strings.Cut(serverFirst[2:], ",")
		final := signFinalMessage(serverFirst, strings.Replace(tc.signed, "NONCE", nonce, 1)) + tc.suffix
		if got := sendSASLMessage(t, s, testNow, final); !strings.Contains(got, tc.want) {
			t.Errorf("%s: got %q, want %q", name, got, tc.want)
		}
		if got := logIn(t, newTestSession(testUsers, 0), testNow, "SCRAM-SHA-256", "n,,n=alice,r=abc", final); !strings.Contains(got, generalFailure) {
			t.Errorf("%s, replayed on another connection: got %q", name, got)
		}
	}
}

func TestInventedSalt(t *testing.T) {
	store := testCredentials[:1]
	users := NewUserAuthenticator(func() CredentialStore { return store }, "")
	saltOf := func(user string) string {
		_, saltAndIterations, _ := strings.Cut(logIn(t, newTestSession(users, 0), testNow, "SCRAM-SHA-256", "n,,n="+user+",r=abc"), ",")
		return saltAndIterations
	}
	invented := saltOf("nobody")
	if again, other, known := saltOf("nobody"), saltOf("other"), saltOf("alice"); invented != again || invented == other || len(invented) != len(known) {
		t.Errorf("an unknown user is recognizable: %s, then %s; another one has %s, and a real one %s", invented, again, other, known)
	}
	store = testStore{scram.SHA256.CredentialFromSaltedPassword("alice", []byte("another password"), testSalt, 4096)}
	if saltOf("nobody") != invented {
		t.Error("the invented salt depends on alice's password, so a client without credentials can test guesses offline")
	}
}

func TestCheckPassword(t *testing.T) {
	for login, want := range map[[2]string]bool{
		{"alice", "hunter2"}: true, {"bob", "hunter2b"}: true, {"alice", "hunter2b"}: false, {"nobody", "hunter2"}: false,
	} {
		if _, err := testUsers.CheckPassword(t.Context(), login[0], login[1]); (err == nil) != want {
			t.Errorf("%v: error %v, want success: %v", login, err, want)
		}
	}
}
