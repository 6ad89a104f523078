package securitytest

import (
	"crypto/tls"
	"fmt"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl"

	"github.com/moldau-broker/moldau/broker/offline"
	"github.com/moldau-broker/moldau/internal/testkit/slow"
	"github.com/moldau-broker/moldau/protocol/scram"
)

// forEachMechanism runs test for each SASL mechanism, with and without TLS. The login argument has
// the credentials of the user alice.
func forEachMechanism(t *testing.T, test func(bed *testbed, address string, config *tls.Config, login sasl.Mechanism)) {
	for _, login := range append(passwordLogins("alice", passwordOf("alice")), bearerLogin(time.Hour)) {
		for name, address := range map[string]string{"without TLS": saslAddress, "with TLS": saslTLSAddress} {
			t.Run(login.Name()+" "+name, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					bed := newTestbed(t)
					bed.start(bed.singleNodeConfig(bed.oauthSettings()))
					var config *tls.Config
					if address == saslTLSAddress {
						config = bed.clientTLS()
					}
					test(bed, address, config, login)
				})
			})
		}
	}
}

func TestClientsWorkWithEachMechanism(t *testing.T) {
	slow.Test(t)
	forEachMechanism(t, func(bed *testbed, address string, config *tls.Config, login sasl.Mechanism) {
		bed.connect(address, config).mustLogIn(login).checkUser("alice")
		bed.runWorkload(address, config, login)
	})
}

func TestRawMessagesAfterHandshakeVersion0(t *testing.T) {
	slow.Test(t)
	forEachMechanism(t, func(bed *testbed, address string, config *tls.Config, login sasl.Mechanism) {
		c := bed.connect(address, config)
		requireNoError(bed.t, c.logInWithHandshake(login, 0))
		c.checkUser("alice")
	})
}

func TestWrongPasswordAndUnknownUserFailAlike(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		bed := startSingleNode(t, settings{"connection.failed.authentication.delay.ms": "300"})
		failLogin := func(login sasl.Mechanism) string {
			checkError(t, "raw "+login.Name(), bed.connect(saslAddress, nil).logInWithHandshake(login, 0), io.EOF)
			c, began := bed.connect(saslAddress, nil), time.Now()
			err := c.logIn(login)
			checkError(t, login.Name(), err, kerr.SaslAuthenticationFailed)
			checkEqual(t, "delay of "+login.Name(), time.Since(began), 300*time.Millisecond)
			c.expectDisconnect(&kmsg.ApiVersionsRequest{})
			return fmt.Sprint(err)
		}
		unknownUser := passwordLogins("nobody", passwordOf("bob"))
		for i, wrongPassword := range passwordLogins("alice", passwordOf("bob")) {
			checkEqual(t, "response to an unknown user", failLogin(unknownUser[i]), failLogin(wrongPassword))
		}
	})
}

func TestDisabledMechanismIsRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		bed := startSingleNode(t, settings{"listener.name.sasl_plaintext.sasl.enabled.mechanisms": "SCRAM-SHA-512"})
		c := bed.connect(saslAddress, nil)
		checkError(t, "SCRAM-SHA-256", c.logIn(userLogin("alice")), kerr.UnsupportedSaslMechanism)
		c.expectDisconnect(&kmsg.ApiVersionsRequest{})
		bed.connect(saslAddress, nil).expect(&kmsg.SASLHandshakeRequest{Version: 1, Mechanism: "PLAIN"}, kerr.UnsupportedSaslMechanism)
		bed.connect(saslTLSAddress, bed.clientTLS()).mustLogIn(userLogin("alice"))
	})
}

func TestFormatCreatesUsersOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		bed := newTestbed(t)
		cfg := bed.singleNodeConfig(nil)
		delete(cfg.Settings, "moldau.users")
		carol, err := scram.SHA256.CredentialFromPassword("carol", passwordOf("carol"), []byte("a salt of 18 bytes"), scram.MinIterations)
		requireNoError(t, err)
		_, err = offline.Format(cfg, offline.FirstVoters{}, carol)
		requireNoError(t, err)
		n := bed.start(cfg)
		bed.connectAs("carol").applyChange(&kmsg.AlterUserSCRAMCredentialsRequest{
			Deletions: []kmsg.AlterUserSCRAMCredentialsRequestDeletion{{Name: "carol", Mechanism: int8(scram.SHA256)}},
		})
		n.stop()
		bed.start(cfg)
		checkError(t, "login of the deleted user", bed.connect(saslAddress, nil).logIn(userLogin("carol")), kerr.SaslAuthenticationFailed)
	})
}
