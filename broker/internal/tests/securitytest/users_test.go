package securitytest

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/auth/jaas"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/scram"
)

func deleteUserRequest(user string, m scram.Mechanism) kmsg.Request {
	return &kmsg.AlterUserSCRAMCredentialsRequest{Deletions: []kmsg.AlterUserSCRAMCredentialsRequestDeletion{{Name: user, Mechanism: int8(m)}}}
}

func (c *conn) deleteUser(user string) {
	for _, m := range scram.Mechanisms {
		c.applyChange(deleteUserRequest(user, m))
	}
}

func (c *conn) setPassword(user, password string) {
	for _, m := range scram.Mechanisms {
		salt := []byte("a salt of 18 bytes")
		salted, err := m.SaltPassword(password, salt, scram.MinIterations)
		requireNoError(c.t, err)
		c.applyChange(&kmsg.AlterUserSCRAMCredentialsRequest{Upsertions: []kmsg.AlterUserSCRAMCredentialsRequestUpsertion{{
			Name: user, Mechanism: int8(m), Iterations: scram.MinIterations, Salt: salt, SaltedPassword: salted,
		}}})
	}
}

// checkLogins checks that the login with each password mechanism has the wanted result.
func (bed *testbed) checkLogins(address, user, password string, want error) {
	bed.t.Helper()
	for _, login := range passwordLogins(user, password) {
		checkError(bed.t, fmt.Sprint(login.Name(), " login of ", user, " with ", password), bed.connect(address, bed.clientTLS()).logIn(login), want)
	}
}

func TestDeletedOrChangedUserLosesAllAccess(t *testing.T) {
	for name, change := range map[string]func(*conn){
		"deleted": func(admin *conn) { admin.deleteUser("alice") },
		"changed": func(admin *conn) { admin.setPassword("alice", "new") },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				bed := newTestbed(t)
				// The image converts the variables of the Helm chart to such a module.
				cfg := bed.singleNodeConfig(settings{"listener.name.sasl_ssl.plain.sasl.jaas.config": jaas.PlainModule + ` required moldauUsers="true";`})
				n := bed.start(cfg)
				token, tokenOfBob := bed.connectAs("alice").createToken(), bed.connectAs("bob").createToken()
				var open []*conn
				for _, login := range append(passwordLogins("alice", passwordOf("alice")), tokenLogin(token)) {
					open = append(open, bed.connect(saslTLSAddress, bed.clientTLS()).mustLogIn(login))
				}
				bob := bed.connect(saslAddress, nil).mustLogIn(tokenLogin(tokenOfBob))
				hurried := bed.connectAs("alice")

				change(bed.connectAs("admin"))
				hurried.expectDisconnect(createTokenRequest())
				bed.checkLogins(saslTLSAddress, "alice", passwordOf("alice"), kerr.SaslAuthenticationFailed)
				checkError(t, "login with the token", bed.connect(saslAddress, nil).logIn(tokenLogin(token)), kerr.SaslAuthenticationFailed)
				time.Sleep(10 * time.Second)
				for _, c := range open {
					c.expectDisconnect(metadataRequest(topic))
				}
				bob.expect(metadataRequest(topic), nil)

				n.stop()
				bed.start(cfg)
				bed.checkLogins(saslTLSAddress, "alice", passwordOf("alice"), kerr.SaslAuthenticationFailed)
				bed.checkLogged(`differs from moldau.users" user=alice`, 1)
			})
		})
	}
}

func TestLastUserStaysDeleted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		bed := newTestbed(t)
		cfg := bed.singleNodeConfig(settings{"moldau.users": formatUsers("admin")})
		n := bed.start(cfg)
		bed.connect(saslAddress, nil).mustLogIn(passwordLogins("admin", passwordOf("admin"))[0]).deleteUser("admin")
		n.stop()
		n = bed.start(cfg)
		bed.checkLogins(saslTLSAddress, "admin", passwordOf("admin"), kerr.SaslAuthenticationFailed)
		n.stop()
		cfg.Settings["moldau.users"] = "admin:new"
		bed.start(cfg)
		bed.checkLogins(saslTLSAddress, "admin", "new", nil)
	})
}

func TestStartAppliesChangesOfTheList(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		bed := newTestbed(t)
		cfg := bed.singleNodeConfig(nil)
		n := bed.start(cfg)
		bed.connectAs("admin").setPassword("unlisted", "u")
		n.stop()
		cfg.Settings["moldau.users"] = formatUsers("admin", "carol") + ",alice:new"
		n = bed.start(cfg)
		bed.checkLogins(saslTLSAddress, "alice", passwordOf("alice"), kerr.SaslAuthenticationFailed)
		bed.checkLogins(saslTLSAddress, "bob", passwordOf("bob"), kerr.SaslAuthenticationFailed)
		bed.checkLogins(saslTLSAddress, "alice", "new", nil)
		bed.checkLogins(saslTLSAddress, "carol", passwordOf("carol"), nil)
		bed.checkLogins(saslTLSAddress, "unlisted", "u", nil)
		bed.checkLogged("a user was changed", 3)

		n.stop()
		delete(cfg.Settings, "moldau.users")
		bed.start(cfg)
		bed.connectAs("carol")
		bed.checkLogged("the setting is gone", 3)
	})
}

func TestNodesWithAnOldListUndoNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		bed := newTestbed(t)
		configs := bed.clusterConfigs()
		var nodes []*node
		for _, cfg := range configs {
			cfg.Settings["moldau.users"] = formatUsers("node", "admin", "bob")
			nodes = append(nodes, bed.startAsync(cfg))
		}
		for _, n := range nodes {
			bed.awaitReady(n)
		}
		restart := func(i int) {
			nodes[i].stop()
			nodes[i] = bed.start(configs[i])
			time.Sleep(time.Second) // The other nodes read the changes.
			for id := 1; id <= 3; id++ {
				bed.connectToBroker(id, "carol")
				login := bed.connect(fmt.Sprintf("host-%d:9092", id), bed.clientTLS()).logIn(userLogin("bob"))
				checkError(t, "login of the removed user", login, kerr.SaslAuthenticationFailed)
			}
		}
		configs[0].Settings["moldau.users"] = formatUsers("node", "admin", "carol")
		restart(0)
		restart(1)
		configs[2].FS = vfs.NewMemFS()
		restart(2)
		configs[1].Settings["moldau.users"] = configs[0].Settings["moldau.users"]
		restart(1)
		bed.checkLogged("a user was changed", 2)
		bed.connectToBroker(1, "admin").expect(deleteUserRequest("node", scram.SHA512), kerr.UnacceptableCredential)
	})
}

// TestSeparateRolesApplyTheirLists also checks that the nodes can move to another user.
func TestSeparateRolesApplyTheirLists(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		bed := newTestbed(t)
		configs := bed.clusterConfigs()
		controller, broker := configs[0], configs[1]
		for _, s := range []settings{controller.Settings, broker.Settings} {
			s["controller.quorum.voters"], s["super.users"] = "1@host-1:9093", "User:node;User:next"
		}
		delete(controller.Settings, "advertised.listeners")
		controller.Settings["process.roles"], controller.Settings["listeners"] = "controller", "CONTROLLER://:9093"
		broker.Settings["process.roles"], broker.Settings["listeners"] = "broker", "BROKER://:9092"
		controller.Settings["moldau.users"], broker.Settings["moldau.users"] = formatUsers("node", "bob"), formatUsers("node", "alice")
		c, b := bed.start(controller), bed.start(broker)
		time.Sleep(time.Second)
		bed.connectToBroker(2, "alice")

		c.stop()
		controller.Settings["moldau.users"] = formatUsers("node", "next")
		bed.start(controller)
		time.Sleep(5 * time.Second)
		bed.checkLogins("host-2:9092", "bob", passwordOf("bob"), kerr.SaslAuthenticationFailed)

		b.stop()
		broker.Settings["moldau.users"] = formatUsers("next", "alice")
		bed.start(broker)
		bed.connectToBroker(2, "node")
		bed.checkLogged("because nodes may need it", 1)
	})
}
