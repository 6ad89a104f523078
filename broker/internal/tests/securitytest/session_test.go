package securitytest

import (
	"io"
	"net/http"
	"regexp"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	scramclient "github.com/twmb/franz-go/pkg/sasl/scram"
)

// maxSession is the lifetime of a SASL session on a broker that uses reauthSettings.
const maxSession = 10 * time.Second

var reauthSettings = settings{"connections.max.reauth.ms": "10000"}

func TestSessionExpiresWithoutReauthentication(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		bed := startSingleNode(t, reauthSettings)
		alice, bob := bed.connectAs("alice"), bed.connectAs("bob")
		checkEqual(t, "session lifetime", alice.sessionLifetime, maxSession)
		time.Sleep(maxSession - time.Millisecond)
		bob.expect(metadataRequest(topic), nil)
		alice.mustLogIn(userLogin("alice"))
		time.Sleep(2 * time.Millisecond)
		bob.expectDisconnect(metadataRequest(topic))
		alice.expect(metadataRequest(topic), nil)

		time.Sleep(2 * maxSession) // An idle client may also log in again after its session has expired.
		alice.mustLogIn(userLogin("alice")).checkUser("alice")
	})
}

func TestFailedReauthenticationEndsTheSession(t *testing.T) {
	for name, tc := range map[string]struct {
		login sasl.Mechanism
		want  error
	}{
		"the user differs":      {userLogin("admin"), kerr.SaslAuthenticationFailed},
		"the mechanism differs": {plain.Auth{User: "alice", Pass: passwordOf("alice")}.AsMechanism(), io.EOF},
		"the password is wrong": {scramclient.Auth{User: "alice", Pass: "wrong"}.AsSha256Mechanism(), kerr.SaslAuthenticationFailed},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				alice := startSingleNode(t, reauthSettings).connectAs("alice")
				checkError(t, "second login", alice.logIn(tc.login), tc.want)
				alice.expectDisconnect(metadataRequest(topic))
			})
		})
	}
}

func TestWaitingFetchEndsWithTheSession(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		alice := startSingleNode(t, reauthSettings).connectAs("alice")
		began := time.Now()
		alice.expect(fetchRequest(topic), nil)
		checkEqual(t, "duration of the fetch", time.Since(began), maxSession)
	})
}

func TestSessionEndsWithTheBearerToken(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		bed := newTestbed(t)
		bed.start(bed.singleNodeConfig(bed.oauthSettings()))
		alice := bed.connect(saslAddress, nil).mustLogIn(bearerLogin(5 * time.Second))
		alice.expect(metadataRequest(topic), nil)
		time.Sleep(5*time.Second + time.Millisecond)
		alice.expectDisconnect(metadataRequest(topic))
	})
}

func TestClientReauthenticatesWithoutErrors(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		bed := startSingleNode(t, reauthSettings)
		client := bed.newClient(saslTLSAddress, bed.clientTLS(), kgo.SASL(userLogin("alice")), kgo.ConsumeTopics(topic))
		defer client.Close()
		for i := range 10 {
			produce(t, client, strconv.Itoa(i))
			checkConsumed(t, client, strconv.Itoa(i))
			time.Sleep(maxSession / 3)
		}
		bed.checkLogged("connection closed: broken peer", 0)
	})
}

func TestMetricsCountFailedLogins(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		bed := startSingleNode(t, settings{"connections.max.reauth.ms": "10000", "moldau.admin.listener": "localhost:9464"})
		wrong := scramclient.Auth{User: "alice", Pass: "wrong"}.AsSha256Mechanism()
		for range 3 {
			checkError(t, "first login", bed.connect(saslAddress, nil).logIn(wrong), kerr.SaslAuthenticationFailed)
		}
		for range 2 {
			checkError(t, "second login", bed.connectAs("alice").logIn(wrong), kerr.SaslAuthenticationFailed)
		}
		bob := bed.connectAs("bob")
		time.Sleep(maxSession + time.Second)
		bob.expectDisconnect(metadataRequest(topic))
		synctest.Wait()

		web := &http.Client{Transport: &http.Transport{DialContext: bed.dial, DisableKeepAlives: true}}
		resp, err := web.Get("http://localhost:9464/metrics/confluent")
		requireNoError(t, err)
		defer resp.Body.Close()
		page, err := io.ReadAll(resp.Body)
		requireNoError(t, err)
		counted := regexp.MustCompile(`(?m)^kafka_server_socketservermetrics_((?:failed|expired)_\w+).* ([1-9]\d*)$`)
		got := map[string]string{}
		for _, m := range counted.FindAllStringSubmatch(string(page), -1) {
			got[m[1]] = m[2]
		}
		checkEqual(t, "metrics", got, map[string]string{
			"failed_authentication_total": "3", "failed_reauthentication_total": "2", "expired_connections_killed_count": "1",
		})
	})
}
