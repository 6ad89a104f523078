package securitytest

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// createWorkloadACLs gives alice the fewest permissions that runWorkload needs.
func (c *conn) createWorkloadACLs() {
	c.applyChange(allowACLRequest(kmsg.ACLOperationWrite, kmsg.ACLResourceTypeTopic, topic))
	c.applyChange(allowACLRequest(kmsg.ACLOperationRead, kmsg.ACLResourceTypeTopic, topic))
	c.applyChange(allowACLRequest(kmsg.ACLOperationRead, kmsg.ACLResourceTypeGroup, "app"))
	c.applyChange(allowACLRequest(kmsg.ACLOperationWrite, kmsg.ACLResourceTypeTransactionalId, "app"))
}

func TestACLsSurviveRestart(t *testing.T) {
	for name, snapshotBytes := range map[string]string{"in the log": "20000000", "in a snapshot": "1"} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				bed := newTestbed(t)
				cfg := bed.singleNodeConfig(aclSettings)
				cfg.Settings["metadata.log.max.record.bytes.between.snapshots"] = snapshotBytes
				n := bed.start(cfg)
				bed.connectAs("admin").createWorkloadACLs()
				time.Sleep(11 * time.Second) // The node checks every 10 s whether a snapshot is due.
				n.stop()
				delete(cfg.Settings, "moldau.users") // The users must survive too.
				bed.start(cfg)

				bed.runWorkload(saslAddress, nil, userLogin("alice"))
				bed.checkLogged("access denied", 0)
				bob := bed.connectAs("bob")
				bob.expect(produceRequest(topic), kerr.TopicAuthorizationFailed)
				bob.expect(fetchRequest(topic), kerr.TopicAuthorizationFailed)
				bob.expect(&kmsg.HeartbeatRequest{Group: "app-group"}, kerr.GroupAuthorizationFailed)
				bob.expect(&kmsg.InitProducerIDRequest{TransactionalID: new("app-producer")}, kerr.TransactionalIDAuthorizationFailed)
			})
		})
	}
}

func TestACLChangesApplyToOpenConnections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const auditLine = "principal=User:alice host=127.0.0.1 operation=WRITE resource_type=TOPIC resource=orders reason="
		bed := startSingleNode(t, aclSettings)
		admin, alice := bed.connectAs("admin"), bed.connectAs("alice")
		create := allowACLRequest(kmsg.ACLOperationWrite, kmsg.ACLResourceTypeTopic, "ord")
		alice.expect(create, kerr.ClusterAuthorizationFailed)
		alice.expect(produceRequest(topic), kerr.TopicAuthorizationFailed)
		bed.checkLogged(auditLine+`"no ACL allows it"`, 1)

		admin.applyChange(create)
		alice.expect(produceRequest(topic), nil)
		alice.expect(fetchRequest(topic), kerr.TopicAuthorizationFailed)

		create.Creations[0].PermissionType, create.Creations[0].Host = kmsg.ACLPermissionTypeDeny, "127.0.0.2"
		admin.applyChange(create)
		alice.expect(produceRequest(topic), nil)
		create.Creations[0].Host = "127.0.0.1"
		admin.applyChange(create)
		alice.expect(produceRequest(topic), kerr.TopicAuthorizationFailed)
		bed.checkLogged(auditLine+`"an ACL denies it"`, 1)

		admin.applyChange(&kmsg.DeleteACLsRequest{Version: 3, Filters: []kmsg.DeleteACLsRequestFilter{{
			ResourceType: kmsg.ACLResourceTypeAny, ResourcePatternType: kmsg.ACLResourcePatternTypeAny,
			Operation: kmsg.ACLOperationAny, PermissionType: kmsg.ACLPermissionTypeDeny,
		}}})
		alice.expect(produceRequest(topic), nil)
	})
}

func TestAuditLinesAreLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		bed := startSingleNode(t, aclSettings)
		alice := bed.connectAs("alice")
		for range 30 {
			alice.expect(produceRequest(topic), kerr.TopicAuthorizationFailed)
		}
		bed.checkLogged("access denied", 10)
		time.Sleep(2 * time.Second)
		alice.expect(produceRequest(topic), kerr.TopicAuthorizationFailed)
		bed.checkLogged("suppressed=20", 1)
	})
}

func TestResponsesDoNotNameForbiddenTopics(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		bed := startSingleNode(t, aclSettings)
		bed.runWorkload(saslAddress, nil, userLogin("admin"))
		admin, alice := bed.connectAs("admin"), bed.connectAs("alice")
		admin.applyChange(allowACLRequest(kmsg.ACLOperationRead, kmsg.ACLResourceTypeGroup, "app"))
		id := admin.expect(metadataRequest(topic), nil).(*kmsg.MetadataResponse).Topics[0].TopicID
		for _, req := range []kmsg.Request{
			&kmsg.MetadataRequest{Version: 0},
			&kmsg.MetadataRequest{Version: 12},
			&kmsg.MetadataRequest{Version: 12, Topics: []kmsg.MetadataRequestTopic{{TopicID: id}}},
			&kmsg.DescribeTopicPartitionsRequest{ResponsePartitionLimit: 100},
			&kmsg.DescribeLogDirsRequest{Version: 4},
			&kmsg.ListConfigResourcesRequest{Version: 1},
			&kmsg.OffsetFetchRequest{Version: 7, Group: "app-group"},
			&kmsg.DeleteTopicsRequest{Version: 6, TimeoutMillis: 5000, Topics: []kmsg.DeleteTopicsRequestTopic{{TopicID: id}}},
		} {
			if text := formatJSON(t, alice.send(req)); strings.Contains(text, topic) {
				t.Errorf("%T names the topic to alice: %s", req, text)
			}
			if text := formatJSON(t, admin.send(req)); !strings.Contains(text, topic) {
				t.Errorf("%T does not name the topic to admin: %s", req, text)
			}
		}
	})
}

func TestForbiddenTopicLooksLikeMissingTopic(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		alice := startSingleNode(t, aclSettings).connectAs("alice")
		for _, newRequest := range []func(string) kmsg.Request{
			metadataRequest, produceRequest, fetchRequest, createTopicRequest,
			func(name string) kmsg.Request { return describeConfigsRequest(kmsg.ConfigResourceTypeTopic, name) },
			func(name string) kmsg.Request {
				return &kmsg.DeleteTopicsRequest{Version: 5, TopicNames: []string{name}}
			},
		} {
			req := newRequest(topic)
			existing := formatJSON(t, alice.expect(req, kerr.TopicAuthorizationFailed))
			missing := formatJSON(t, alice.send(newRequest("no-such-topic")))
			checkEqual(t, kmsg.NameForKey(req.Key()), existing, strings.ReplaceAll(missing, "no-such-topic", topic))
		}
	})
}
