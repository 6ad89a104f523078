//go:build mixed

package mixed

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/moldau-broker/moldau/integration"
	"github.com/moldau-broker/moldau/integration/kdc"
)

// TestKerberosBetweenNodes checks that Moldau and Apache Kafka log in to each other with GSSAPI, as brokers and as
// controllers. The settings name no mechanism, because GSSAPI is Kafka's default.
func TestKerberosBetweenNodes(t *testing.T) {
	realm := kdc.Start(t, integration.FindFreeAddr(t))
	module := fmt.Sprintf(`com.sun.security.auth.module.Krb5LoginModule required useKeyTab=true storeKey=true keyTab="%s" principal="kafka/localhost";`,
		realm.AddPrincipal(t, "kafka/localhost"))
	nodes := threeCombinedNodes(moldau)
	nodes[1].product, nodes[1].javaOptions = apache, []string{"-Djava.security.krb5.conf=" + realm.ConfigFile}
	c := newCluster(t, staticVoters, `
listener.security.protocol.map=CONTROLLER:SASL_PLAINTEXT,PLAINTEXT:SASL_PLAINTEXT
listener.name.plaintext.gssapi.sasl.jaas.config=`+module+`
listener.name.controller.gssapi.sasl.jaas.config=`+module+`
sasl.kerberos.service.name=kafka
authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
super.users=User:kafka;User:admin
offsets.topic.num.partitions=4
transaction.state.log.num.partitions=4
moldau.krb5.file=`+realm.ConfigFile, nodes...)
	for _, n := range nodes { // A ticket is for the name of a host.
		text, err := os.ReadFile(n.settingsPath())
		must(t, err)
		must(t, os.WriteFile(n.settingsPath(), []byte(strings.ReplaceAll(string(text), "127.0.0.1", "localhost")), 0o600))
		n.addr = strings.Replace(n.addr, "127.0.0.1", "localhost", 1)
	}
	c.login = []kgo.Opt{realm.FranzLogin(t, "admin", realm.AddPrincipal(t, "admin"))}
	c.admin = kadm.NewClient(c.newClient())
	c.formatAndStart()
	secureCluster{cluster: c}.checkReplication()
}
