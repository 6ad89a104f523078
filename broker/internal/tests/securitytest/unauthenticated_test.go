package securitytest

import (
	"errors"
	"maps"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// checkAPIsNeedLogin checks that a listener disconnects a client that sends a request without having
// logged in. It tries each advertised API version, both before and after SaslHandshake.
func (bed *testbed) checkAPIsNeedLogin(address string) {
	served := bed.connect(address, nil).expect(&kmsg.ApiVersionsRequest{}, nil).(*kmsg.ApiVersionsResponse).ApiKeys
	if len(served) < 20 {
		bed.t.Errorf("%s advertises only %v", address, served)
	}
	for _, k := range served {
		key := kmsg.Key(k.ApiKey)
		if key == kmsg.ApiVersions || key == kmsg.SASLHandshake {
			continue
		}
		for version := k.MinVersion; version <= k.MaxVersion; version++ {
			req := kmsg.RequestForKey(k.ApiKey)
			req.SetVersion(version)
			bed.connect(address, nil).expectDisconnect(req)
			if key != kmsg.SASLAuthenticate {
				c := bed.connect(address, nil)
				c.expect(&kmsg.SASLHandshakeRequest{Version: 1, Mechanism: "PLAIN"}, nil)
				c.expectRejectionDuringLogin(req)
			}
		}
	}
}

// expectRejectionDuringLogin checks that the response has ILLEGAL_SASL_STATE, or is empty if it has no place for an error.
// The broker must then close the connection.
func (c *conn) expectRejectionDuringLogin(req kmsg.Request) {
	c.t.Helper()
	if req.Key() == int16(kmsg.Produce) && req.GetVersion() < 3 { // These versions are advertised, but never served.
		c.expectDisconnect(req)
		return
	}
	resp := c.send(req)
	isEmpty := len(resp.AppendTo(nil)) == len(req.ResponseKind().AppendTo(nil))
	if err := firstError(c.t, resp); !errors.Is(err, kerr.IllegalSaslState) && (err != nil || !isEmpty) {
		c.t.Errorf("%s version %d during the login: got %s", kmsg.NameForKey(req.Key()), req.GetVersion(), formatJSON(c.t, resp))
	}
	c.awaitClose()
}

// TestLargeRequestDuringLoginIsNotDecoded relies on the response, which only a decoded request gets.
func TestLargeRequestDuringLoginIsNotDecoded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startSingleNode(t, nil).connect(saslAddress, nil)
		c.expect(&kmsg.SASLHandshakeRequest{Version: 1, Mechanism: "PLAIN"}, nil)
		c.expectDisconnect(&kmsg.DescribeGroupsRequest{Groups: make([]string, 1000)})
	})
}

func TestAPIsNeedLogin(t *testing.T) {
	for name, address := range map[string]string{"on a client listener": saslAddress, "on a controller listener": controllerAddress} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { startSingleNode(t, nil).checkAPIsNeedLogin(address) })
		})
	}
}

// TestAPIsNeedLoginBeforeTheClusterExists checks that a new controller requires a login while it
// waits for the other controllers. During that time it uses different request handlers.
func TestAPIsNeedLoginBeforeTheClusterExists(t *testing.T) {
	for name, quorum := range map[string]settings{
		"with static voters":     nil,
		"with bootstrap servers": {"controller.quorum.voters": "", "controller.quorum.bootstrap.servers": "host-1:9093,host-2:9093,host-3:9093"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				const address = "host-1:9093"
				bed := newTestbed(t)
				cfg := bed.clusterNodeConfig(1)
				maps.Copy(cfg.Settings, quorum)
				// Hundreds of TLS handshakes would make the test slow.
				cfg.Settings["listener.security.protocol.map"] = "BROKER:SASL_SSL,CONTROLLER:SASL_PLAINTEXT"
				bed.startAsync(cfg)
				time.Sleep(2 * time.Second)
				bed.checkAPIsNeedLogin(address)
				for _, login := range passwordLogins("node", "wrong") {
					checkError(t, login.Name(), bed.connect(address, nil).logIn(login), kerr.SaslAuthenticationFailed)
				}
				bed.connect(address, nil).mustLogIn(userLogin("node")).expect(&kmsg.DescribeClusterRequest{Version: 1, EndpointType: 2}, nil)
			})
		})
	}
}

func TestClientWithWrongProtocolIsDisconnected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		bed := startSingleNode(t, nil)
		bed.connect(saslTLSAddress, nil).expectDisconnect(&kmsg.ApiVersionsRequest{})
		bed.checkLogged("set the client's security.protocol to SASL_SSL", 1)
		bed.connect(saslAddress, bed.clientTLS()).expectDisconnect(&kmsg.ApiVersionsRequest{})
		bed.connect(saslTLSAddress, bed.clientTLS()).expectDisconnect(metadataRequest(topic))
		bed.checkLogged("Metadata before authentication", 1)
		checkError(t, "SASL on an SSL listener", bed.connect(tlsAddress, bed.clientTLS()).logIn(userLogin("alice")), kerr.IllegalSaslState)
	})
}

func TestEndlessTLSHandshakeIsClosed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startSingleNode(t, nil).connect(tlsAddress, nil)
		began := time.Now()
		for _, b := range []byte{22, 3, 1, 16, 0, 1, 0, 0} { // The start of a handshake record of 4 KiB.
			_, err := c.Write([]byte{b})
			requireNoError(t, err)
			time.Sleep(time.Second)
		}
		c.awaitClose()
		checkEqual(t, "lifetime of the connection", time.Since(began), 10*time.Second)
	})
}

func TestLoginTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		bed := startSingleNode(t, nil)
		alice, began := bed.connectAs("alice"), time.Now()
		silent, active, raw := bed.connect(saslAddress, nil), bed.connect(saslAddress, nil), bed.connect(saslAddress, nil)
		time.Sleep(59 * time.Second)
		active.expect(&kmsg.ApiVersionsRequest{}, nil)
		raw.expect(&kmsg.SASLHandshakeRequest{Version: 0, Mechanism: "PLAIN"}, nil)
		for _, c := range []*conn{silent, active, raw} {
			c.awaitClose()
			checkEqual(t, "lifetime of the connection", time.Since(began), time.Minute)
		}
		bed.checkLogged("did not finish its SASL authentication", 3)
		alice.checkUser("alice")
	})
}
