//go:build mixed

package mixed

import (
	"bytes"
	"crypto/tls"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

// TestSecurityMixedCluster checks that Moldau and Apache Kafka nodes work together in a cluster with
// ACLs and with SASL_SSL on every listener. Nodes log in to controllers with PLAIN.
func TestSecurityMixedCluster(t *testing.T) {
	t.Run("Moldau leads a mixed quorum", func(t *testing.T) {
		nodes := threeCombinedNodes(moldau)
		nodes[1].product = apache
		c := newSecureCluster(t, "SCRAM-SHA-512", nodes)
		// Moldau must be the first controller, because it creates the SCRAM user.
		nodes[1].addSettings(t, "controller.quorum.election.timeout.ms=60000")
		c.start(nodes...)
		c.checkReplication()
		c.checkAdminRequests()
	})
	t.Run("Apache is the only controller", func(t *testing.T) {
		nodes := []*node{{product: apache, roles: combined}, {product: moldau, roles: broker}, {product: moldau, roles: broker}}
		c := newSecureCluster(t, "PLAIN", nodes)
		c.start(nodes...)
		c.checkReplication()
		c.checkAdminRequests()
	})
}

// newSecureCluster configures and formats the nodes for SASL_SSL, but does not start them. The
// brokers log in to each other with the given SASL mechanism.
func newSecureCluster(t *testing.T, mechanism string, nodes []*node) secureCluster {
	stores := newKeystores(t, nil)
	c := newCluster(t, staticVoters, securitySettings+stores.settings+jaasSettings([]string{"alice"}, saslSSL, controllerListener)+`
listener.security.protocol.map=CONTROLLER:SASL_SSL,SASL_SSL:SASL_SSL
sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256,SCRAM-SHA-512
sasl.mechanism.inter.broker.protocol=`+mechanism+`
offsets.topic.num.partitions=4
transaction.state.log.num.partitions=4
moldau.users=admin:`+password, nodes...)
	c.login = []kgo.Opt{kgo.DialTLSConfig(stores.clientTLS), kgo.SASL(plainLogin("admin"))}
	c.admin = kadm.NewClient(c.newClient())
	for _, n := range nodes {
		n.listenOn(t, saslSSL)
		n.format(t)
	}
	return secureCluster{c, stores.clientTLS}
}

type secureCluster struct {
	*cluster
	clientTLS *tls.Config
}

// checkReplication checks that a partition is replicated byte for byte with each node as its leader. It
// writes the records in transactions and reads them in groups.
func (c secureCluster) checkReplication() {
	for _, leader := range c.nodes {
		topic := fmt.Sprint("led-by-", leader.id)
		c.createTopic(topic, leader.id, leader.id%3+1, (leader.id+1)%3+1)
		committed := c.runTransactions(topic)
		c.consumeInGroups(topic, committed)
		if got := c.awaitISR(topic, 1, 2, 3); got != leader.id {
			c.Errorf("node %d leads %s", got, topic)
		}
		readLog := func(n *node) []byte {
			content, err := os.ReadFile(filepath.Join(n.dataDir(), topic+"-0", "00000000000000000000.log"))
			must(c.T, err)
			return content
		}
		for _, n := range c.nodes {
			eventually(c.T, func() error {
				if !bytes.Equal(readLog(leader), readLog(n)) {
					return fmt.Errorf("%v has not copied the log of %v", n, leader)
				}
				return nil
			})
		}
	}
}

// checkAdminRequests checks that each node forwards the admin requests of ordinary users to the controller.
// The created ACLs, SCRAM users and delegation tokens must then work on all nodes.
func (c secureCluster) checkAdminRequests() {
	alice := plainLogin("alice")
	operator := parseACL(c.T, "alice", "allow alter cluster kafka-cluster")
	c.sendAndCheck(c.nodes[0], plainLogin("admin"), kmsg.CreateACLs, operator, "")
	c.awaitACL(operator)
	for _, entry := range c.nodes {
		user := fmt.Sprint("user", entry.id)
		auth := scram.Auth{User: user, Pass: password}
		c.sendAndCheck(entry, alice, kmsg.AlterUserSCRAMCredentials, scramUserFields(c.T, user, scram512), "")
		acl := parseACL(c.T, user, "allow all topic "+user+"- 127.0.0.1")
		c.sendAndCheck(entry, alice, kmsg.CreateACLs, acl, "")
		c.awaitACL(acl)
		token := tokenAuth(c.sendAndCheck(entry, auth.AsSha512Mechanism(), kmsg.CreateDelegationToken, fields{"Renewers": nil}, ""))
		if token.User == "" {
			continue // The failed request is already reported.
		}
		for _, n := range c.nodes {
			for kind, login := range map[string]sasl.Mechanism{"password": auth.AsSha512Mechanism(), "token": token.AsSha256Mechanism()} {
				c.sendAndCheck(n, login, kmsg.CreateTopics, createTopicsFields(fmt.Sprint(user, "-", kind, n.id)), "")
				c.sendAndCheck(n, login, kmsg.CreateTopics, createTopicsFields("forbidden"), "TOPIC_AUTHORIZATION_FAILED")
			}
			c.sendAndCheck(n, auth.AsSha512Mechanism(), kmsg.CreateACLs, acl, "CLUSTER_AUTHORIZATION_FAILED")
			c.sendAndCheck(n, token.AsSha512Mechanism(), kmsg.CreateDelegationToken, fields{"Renewers": nil}, "DELEGATION_TOKEN_REQUEST_NOT_ALLOWED")
		}
	}
}

// sendAndCheck sends a request to a node and checks that the response has the error named wantError, or no
// error if wantError is empty. It retries the login, because a new credential may not have reached
// the node yet.
func (c secureCluster) sendAndCheck(n *node, login sasl.Mechanism, key kmsg.Key, values fields, wantError string) kmsg.Response {
	c.Helper()
	var w *rawConn
	eventually(c.T, func() error {
		if w = dial(c.T, n.addr, c.clientTLS); w.logIn(login) != nil {
			w.Close()
			return fmt.Errorf("the login to %v failed: %q", n, w.transcript)
		}
		return nil
	})
	defer w.Close()
	resp, err := w.roundTrip(newRequest(key, values.with(fields{"Version": min(2, key.Request().MaxVersion())})))
	if err != nil {
		c.Fatalf("%s through %v: %v", key.Name(), n, err)
	}
	if got := summarizeResponse(resp, nil); hasError(got) != (wantError != "") || !strings.Contains(got, wantError) {
		c.Errorf("%s through %v with %s: %s, want the error %q", key.Name(), n, login.Name(), got, wantError)
	}
	return resp
}

// awaitACL waits until all nodes have an ACL.
func (c secureCluster) awaitACL(acl fields) {
	c.Helper()
	for _, n := range c.nodes {
		eventually(c.T, func() error {
			if len(c.sendAndCheck(n, plainLogin("admin"), kmsg.DescribeACLs, acl, "").(*kmsg.DescribeACLsResponse).Resources) == 0 {
				return fmt.Errorf("%v lacks the ACL %v", n, acl)
			}
			return nil
		})
	}
}
