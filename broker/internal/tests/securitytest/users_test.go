package securitytest

import (
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/auth/jaas"
	"github.com/moldau-broker/moldau/internal/testkit/slow"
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

func setPasswordRequest(t testing.TB, user, password string, m scram.Mechanism) kmsg.Request {
	salt := []byte("a salt of 18 bytes")
	salted, err := m.SaltPassword(password, salt, scram.MinIterations)
	requireNoError(t, err)
	return &kmsg.AlterUserSCRAMCredentialsRequest{Upsertions: []kmsg.AlterUserSCRAMCredentialsRequestUpsertion{{
		Name: user, Mechanism: int8(m), Iterations: scram.MinIterations, Salt: salt, SaltedPassword: salted,
	}}}
}

func (c *conn) setPassword(user, password string) {
	for _, m := range scram.Mechanisms {
		c.applyChange(setPasswordRequest(c.t, user, password, m))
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
	slow.Test(t)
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

func TestLoginFailsIfItsUserIsDeletedMeanwhile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		bed := startSingleNode(t, nil)
		c, login := bed.connect(saslAddress, nil), userLogin("alice")
		c.expect(&kmsg.SASLHandshakeRequest{Version: 1, Mechanism: login.Name()}, nil)
		session, message, err := login.Authenticate(t.Context(), "")
		requireNoError(t, err)
		message, err = c.exchangeSASLMessages(message, 1)
		requireNoError(t, err)
		_, message, err = session.Challenge(message)
		requireNoError(t, err)

		bed.connectAs("admin").deleteUser("alice")
		_, err = c.exchangeSASLMessages(message, 1)
		checkError(t, "the last message", err, kerr.SaslAuthenticationFailed)
	})
}

// TestNoTokenOutlivesItsUser sends requests while the controller has the deletion, and no broker knows it yet.
func TestNoTokenOutlivesItsUser(t *testing.T) {
	slow.Test(t)
	synctest.Test(t, func(t *testing.T) {
		bed := newTestbed(t)
		configs := bed.clusterConfigs()
		var isSlow atomic.Bool
		for i := range configs {
			disk := vfs.NewFaultFS(configs[i].FS)
			disk.SetBeforeSyncHook(func(vfs.FileSystemCall) {
				if isSlow.Load() {
					time.Sleep(10 * time.Millisecond)
				}
			})
			configs[i].FS, configs[i].Settings["delegation.token.secret.key"] = disk, "a secret"
		}
		bed.startCluster(configs)
		admin := bed.connectToBroker(1, "admin")
		admin.setPassword("alice", passwordOf("alice"))
		time.Sleep(time.Second)
		var requests sync.WaitGroup
		for id := 1; id <= 3; id++ {
			c := bed.connectToBroker(id, "alice")
			requests.Go(func() {
				time.Sleep(time.Millisecond)
				c.expect(createTokenRequest(), kerr.ClusterAuthorizationFailed)
			})
		}
		isSlow.Store(true)
		admin.applyChange(deleteUserRequest("alice", scram.SHA256))
		isSlow.Store(false)
		requests.Wait()
		time.Sleep(time.Second)
		checkEqual(t, "tokens", admin.countTokens(), 0)
	})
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
	slow.Test(t)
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

func TestEditOfTheListIsAppliedOnce(t *testing.T) {
	slow.Test(t)
	synctest.Test(t, func(t *testing.T) {
		bed := newTestbed(t)
		configs := bed.clusterConfigs()
		var nodes []*node
		for _, cfg := range configs {
			cfg.Settings["moldau.users"] = formatUsers("node", "admin", "bob", "dave")
			nodes = append(nodes, bed.startAsync(cfg))
		}
		for _, n := range nodes {
			bed.awaitReady(n)
		}
		restartWith := func(i int, users string) {
			nodes[i].stop()
			configs[i].Settings["moldau.users"] = users
			nodes[i] = bed.start(configs[i])
			time.Sleep(time.Second) // The other nodes read the changes.
		}
		edited := formatUsers("node", "admin", "carol") + ",bob:leaked"
		restartWith(0, edited)
		bed.checkLogged("a user was changed", 3)
		admin := bed.connectToBroker(1, "admin")
		admin.deleteUser("carol")
		admin.setPassword("bob", passwordOf("bob"))
		admin.setPassword("dave", passwordOf("dave"))

		restartWith(1, edited)
		bed.checkLogged("a user was changed", 3)
		bed.connectToBroker(2, "bob")
		bed.connectToBroker(2, "dave")
		checkError(t, "login of carol", bed.connect("host-2:9092", bed.clientTLS()).logIn(userLogin("carol")), kerr.SaslAuthenticationFailed)

		// An entry that leaves the list and comes back is a new edit, although its user was already gone.
		restartWith(2, formatUsers("node", "admin")+",bob:leaked")
		restartWith(0, formatUsers("node", "admin")+",bob:leaked")
		restartWith(0, edited)
		bed.connectToBroker(3, "carol")
	})
}

func TestOnlyVoterKeepsItsUserForOtherBrokers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		bed := newTestbed(t)
		configs := bed.clusterConfigs()[:2]
		for _, cfg := range configs {
			cfg.Settings["controller.quorum.voters"] = "1@host-1:9093"
		}
		configs[1].Settings["process.roles"], configs[1].Settings["listeners"] = "broker", "BROKER://:9092"
		bed.startCluster(configs)
		admin := bed.connectToBroker(2, "admin")
		admin.expect(deleteUserRequest("node", scram.SHA512), kerr.UnacceptableCredential)
		admin.expect(setPasswordRequest(t, "node", "other", scram.SHA512), kerr.UnacceptableCredential)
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
