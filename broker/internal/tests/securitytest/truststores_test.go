package securitytest

import (
	"crypto/tls"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker"
)

// trustStolenAuthority adds an authority to the static truststore of the nodes, and returns a client with its certificate.
func (bed *testbed) trustStolenAuthority(configs ...broker.Config) (thief *tls.Config) {
	stolen := newAuthority(bed.t)
	cert, err := stolen.IssueCertificate(time.Now(), "admin", nil)
	requireNoError(bed.t, err)
	for _, cfg := range configs {
		cfg.Settings["ssl.client.auth"] = "required"
		cfg.Settings["ssl.truststore.location"] = bed.writeFile("static.pem", slices.Concat(bed.ca.CertificatePEM(), stolen.CertificatePEM()))
	}
	return bed.mutualTLSConfig(cert)
}

func TestNodeDoesNotFallBackToItsStaticTruststore(t *testing.T) {
	const setting = "listener.name.ssl.ssl.truststore.location"
	for name, spoil := range map[string]func(path string) error{
		"the file is missing": os.Remove,
		"the file is invalid": func(path string) error { return os.WriteFile(path, []byte("no truststore"), 0o600) },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				bed := newTestbed(t)
				cfg := bed.singleNodeConfig(nil)
				thief, path := bed.trustStolenAuthority(cfg), bed.writeFile("new.pem", bed.ca.CertificatePEM())
				n := bed.start(cfg)
				bed.connectAs("admin").applyChange(alterSettingRequest(setting, path))
				n.stop()
				requireNoError(t, spoil(path))

				b, err := broker.New(cfg)
				requireNoError(t, err)
				if err := b.Run(timeoutContext(t)); err == nil || !strings.Contains(err.Error(), "moldau.accept.unsupported="+setting) {
					t.Fatalf("the node ran, and ended with %v", err)
				}

				cfg.Settings["moldau.accept.unsupported"] = setting
				bed.start(cfg)
				bed.connect(tlsAddress, thief).checkUser("CN=admin")
			})
		})
	}
}

// TestControllerListenerHasItsDynamicTruststoreWithoutQuorum starts one of three controllers, which so cannot read the metadata.
func TestControllerListenerHasItsDynamicTruststoreWithoutQuorum(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const setting, address = "listener.name.c.ssl.truststore.location", "127.0.0.1:9101"
		bed := newTestbed(t)
		var configs []broker.Config
		for _, id := range []string{"1", "2", "3"} {
			configs = append(configs, bed.newConfig(settings{
				"node.id": id, "listeners": "PLAINTEXT://127.0.0.1:900" + id + ",C://127.0.0.1:910" + id,
				"controller.listener.names": "C", "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,C:SSL",
				"controller.quorum.voters": "1@127.0.0.1:9101,2@127.0.0.1:9102,3@127.0.0.1:9103",
				"ssl.keystore.location":    bed.writeKeystore(id+".pem", bed.issueCertificate("127.0.0.1")),
			}))
		}
		thief := bed.trustStolenAuthority(configs...)
		restartAloneAfter := func(path string) *node {
			stop := bed.startCluster(configs)
			bed.connect("127.0.0.1:9001", nil).applyChange(alterBrokerRequest(1, settings{setting: path}))
			stop()
			n := bed.startAsync(configs[0])
			time.Sleep(10 * time.Second)
			return n
		}
		n := restartAloneAfter(bed.writeFile("new.pem", bed.ca.CertificatePEM()))
		bed.connect(address, thief).expectDisconnect(&kmsg.ApiVersionsRequest{})
		bed.connect(address, bed.mutualTLSConfig(bed.issueCertificate("node"))).expect(&kmsg.ApiVersionsRequest{}, nil)
		n.stop()

		restartAloneAfter("") // Deletes the setting.
		bed.connect(address, thief).expect(&kmsg.ApiVersionsRequest{}, nil)
	})
}
