package securitytest

import (
	"fmt"
	"log/slog"
	"maps"
	"net"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker"
	"github.com/moldau-broker/moldau/internal/testkit/slow"
	"github.com/moldau-broker/moldau/protocol/scram"
)

// clusterNodeConfig returns the config of one node of a three-node cluster. It uses the settings from
// docs/guide/cluster.md and docs/guide/security.md.
func (bed *testbed) clusterNodeConfig(id int) broker.Config {
	host := fmt.Sprint("host-", id)
	cfg := bed.newConfig(settings{
		"node.id":                    strconv.Itoa(id),
		"process.roles":              "broker,controller",
		"controller.quorum.voters":   "1@host-1:9093,2@host-2:9093,3@host-3:9093",
		"controller.listener.names":  "CONTROLLER",
		"advertised.listeners":       "BROKER://" + host + ":9092",
		"default.replication.factor": "3",
		"min.insync.replicas":        "2",

		"listeners":                      "BROKER://:9092,CONTROLLER://:9093",
		"listener.security.protocol.map": "BROKER:SASL_SSL,CONTROLLER:SASL_SSL",
		"inter.broker.listener.name":     "BROKER",
		"ssl.keystore.location":          bed.writeKeystore(host+".pem", bed.issueCertificate(host)),
		"ssl.truststore.location":        bed.writeFile("ca.pem", bed.ca.CertificatePEM()),
		"moldau.users":                   formatUsers("node", "admin"),
		"authorizer.class.name":          standardAuthorizer,
		"super.users":                    "User:node;User:admin",
	})
	cfg.ListenFunc = func(network, port string) (net.Listener, error) { return bed.listen(network, host+port) }
	return cfg
}

// clusterConfigs returns the configs of three nodes with short SASL sessions. The internal topics
// have one partition, which keeps the tests fast.
func (bed *testbed) clusterConfigs() (configs []broker.Config) {
	for id := 1; id <= 3; id++ {
		cfg := bed.clusterNodeConfig(id)
		maps.Copy(cfg.Settings, reauthSettings)
		maps.Copy(cfg.Settings, settings{"offsets.topic.num.partitions": "1", "transaction.state.log.num.partitions": "1"})
		cfg.Logger = cfg.Logger.With(slog.Int("test_node", id))
		configs = append(configs, cfg)
	}
	return configs
}

// startCluster starts all nodes concurrently and waits until they are ready. The returned function
// stops them concurrently.
func (bed *testbed) startCluster(configs []broker.Config) (stop func()) {
	bed.t.Helper()
	var nodes []*node
	for _, cfg := range configs {
		nodes = append(nodes, bed.startAsync(cfg))
	}
	stop = func() {
		var stopping sync.WaitGroup
		for _, n := range nodes {
			stopping.Go(n.stop)
		}
		stopping.Wait()
	}
	bed.t.Cleanup(stop)
	for _, n := range nodes {
		bed.awaitReady(n)
	}
	return stop
}

func (bed *testbed) connectToBroker(id int, user string) *conn {
	bed.t.Helper()
	return bed.connect(fmt.Sprintf("host-%d:9092", id), bed.clientTLS()).mustLogIn(userLogin(user))
}

// prepareWorkload creates the test topic, the user alice and her ACLs in a three-node cluster.
func (bed *testbed) prepareWorkload() {
	salt := []byte("a salt of 18 bytes")
	salted, err := scram.SHA256.SaltPassword(passwordOf("alice"), salt, scram.MinIterations)
	requireNoError(bed.t, err)
	admin := bed.connectToBroker(1, "admin")
	admin.applyChange(&kmsg.AlterUserSCRAMCredentialsRequest{Upsertions: []kmsg.AlterUserSCRAMCredentialsRequestUpsertion{{
		Name: "alice", Mechanism: int8(scram.SHA256), Iterations: scram.MinIterations, Salt: salt, SaltedPassword: salted,
	}}})
	admin.applyChange(createTopicRequest(topic))
	admin.createWorkloadACLs()
	time.Sleep(time.Second) // The other nodes read the changes.
}

func TestClusterReplicatesAcrossSessions(t *testing.T) {
	slow.Test(t)
	synctest.Test(t, func(t *testing.T) {
		bed := newTestbed(t)
		bed.startCluster(bed.clusterConfigs())
		bed.prepareWorkload()
		time.Sleep(maxSession)
		bed.runWorkload("host-2:9092", bed.clientTLS(), userLogin("alice"))
		// The records were written with acks=all, so each replica in the ISR has them.
		described := bed.connectToBroker(3, "alice").expect(metadataRequest(topic), nil).(*kmsg.MetadataResponse)
		checkEqual(t, "ISR", slices.Sorted(slices.Values(described.Topics[0].Partitions[0].ISR)), []int32{1, 2, 3})
		bed.checkLogged("the SASL session expired", 0)
		bed.checkLogged("access denied", 0)
	})
}

// TestClusterForwardsRequestsAsTheClient checks that the controller authorizes a forwarded request
// with the client's principal. Two of the three brokers must forward requests, and they connect to
// the controller as the super user "node".
func TestClusterForwardsRequestsAsTheClient(t *testing.T) {
	slow.Test(t)
	synctest.Test(t, func(t *testing.T) {
		bed := newTestbed(t)
		bed.startCluster(bed.clusterConfigs())
		bed.prepareWorkload()
		allowCreate := allowACLRequest(kmsg.ACLOperationCreate, kmsg.ACLResourceTypeTopic, "alice-")
		bed.connectToBroker(2, "admin").applyChange(allowCreate)
		time.Sleep(time.Second)
		for id := 1; id <= 3; id++ {
			alice := bed.connectToBroker(id, "alice")
			alice.checkUser("alice")
			alice.expect(createTopicRequest(fmt.Sprint("alice-", id)), nil)
			alice.expect(createTopicRequest("forbidden"), kerr.TopicAuthorizationFailed)
			alice.expect(allowCreate, kerr.ClusterAuthorizationFailed)
		}
		bed.checkLogged("principal=User:alice host=127.0.0.1 operation=CREATE resource_type=TOPIC resource=forbidden", 3)
	})
}

func TestClusterSurvivesFullRestart(t *testing.T) {
	slow.Test(t)
	synctest.Test(t, func(t *testing.T) {
		bed := newTestbed(t)
		configs := bed.clusterConfigs()
		stop := bed.startCluster(configs)
		bed.prepareWorkload()
		before := bed.newClient("host-1:9092", bed.clientTLS(), kgo.SASL(userLogin("alice")))
		closeBefore := sync.OnceFunc(before.Close)
		defer closeBefore()
		produce(t, before, "before")
		closeBefore()
		stop()

		bed.startCluster(configs)
		after := bed.newClient("host-3:9092", bed.clientTLS(), kgo.SASL(userLogin("alice")), kgo.ConsumeTopics(topic))
		defer after.Close()
		produce(t, after, "after")
		checkConsumed(t, after, "before", "after")
		bed.connectToBroker(2, "alice").expect(createTopicRequest("forbidden"), kerr.TopicAuthorizationFailed)
	})
}

// TestClusterLogsInWithBearerTokens checks that nodes can log in to each other with OAUTHBEARER
// tokens from a file. The first token expires before the workload begins, so the nodes must read the
// file again.
func TestClusterLogsInWithBearerTokens(t *testing.T) {
	slow.Test(t)
	synctest.Test(t, func(t *testing.T) {
		const lifetime = 15 * time.Second
		bed := newTestbed(t)
		path := bed.writeFile("token", []byte(signBearerToken(lifetime)))
		configs := bed.clusterConfigs()
		for _, cfg := range configs {
			maps.Copy(cfg.Settings, bed.oauthSettings())
			maps.Copy(cfg.Settings, settings{
				"sasl.mechanism.inter.broker.protocol": "OAUTHBEARER",
				"sasl.mechanism.controller.protocol":   "OAUTHBEARER",
				"sasl.oauthbearer.token.endpoint.url":  "file:" + filepath.ToSlash(path),
				"sasl.oauthbearer.clock.skew.seconds":  "0",
				"super.users":                          "User:alice;User:admin",
			})
			cfg.Settings["moldau.oauthbearer.allowed.urls"] += ",file:" + filepath.ToSlash(path)
		}
		bed.startCluster(configs)
		synctest.Wait() // No node reads the file while it is replaced.
		bed.writeFile("token", []byte(signBearerToken(time.Hour)))
		time.Sleep(lifetime)
		bed.prepareWorkload()
		bed.runWorkload("host-2:9092", bed.clientTLS(), userLogin("admin"))
	})
}
