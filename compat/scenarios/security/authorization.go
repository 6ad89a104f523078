package security

import (
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/compat/scenario"
)

var authorizationScenarios = []scenario.Scenario{
	{ID: "security.authorization.hidden-topics", Level: scenario.Core, Rule: "Without Describe, Metadata does not list a topic and responds alike whether or not it exists.", Sources: []string{"KafkaApis.scala"}, Run: testUnauthorizedTopicsAreHidden},
	{ID: "security.authorization.records", Level: scenario.Core, Rule: "Produce needs Write on the topic, and Fetch needs Read.", Sources: []string{"KafkaApis.scala"}, Run: testProduceAndFetchAuthorization},
	{ID: "security.authorization.offsets", Level: scenario.Core, Rule: "OffsetCommit needs Read on the group and on the topic.", Sources: []string{"KafkaApis.scala"}, Run: testOffsetCommitAuthorization},
	{ID: "security.authorization.transactions", Level: scenario.Core, Rule: "FindCoordinator and TxnOffsetCommit check the transactional id, and TxnOffsetCommit then checks the group and the topic.", Sources: []string{"KafkaApis.scala"}, Run: testTransactionAuthorization},
	{ID: "security.authorization.cluster", Level: scenario.Core, Rule: "A user without permissions on the cluster cannot read ACLs, or change ACLs, users or quotas.", Sources: []string{"KafkaApis.scala"}, Run: testClusterAuthorization},
}

// requireDeniedThenGrantAccess checks that the broker denies a user's request with the given error. It
// then creates the ACL that the user needs for this request.
func requireDeniedThenGrantAccess(t *scenario.T, u user, a acl, want *kerr.Error, request func() int16) {
	t.WithDefaultConn(u.conn, func() {
		t.RequireErrorCode(fmt.Sprintf("without %v on the %v", a.Operation, a.ResourceType), request(), want)
	})
	createACLs(t, a)
}

func requireRequestAuthorized(t *scenario.T, u user, request func() int16) {
	t.WithDefaultConn(u.conn, func() { t.RequireNoErrorCode("with all ACLs", request()) })
}

func testUnauthorizedTopicsAreHidden(t *scenario.T) {
	u, visible, hidden := newUserWithoutACLs(t), t.CreateUniqueTopic(1), t.CreateUniqueTopic(1)
	createACLs(t, u.newAllowTopicACL(kmsg.ACLOperationDescribe, visible))
	for _, topic := range []string{hidden, t.UniqueName("missing")} {
		got := describeTopicAsUser(t, u, topic)
		t.RequireErrorCode(topic, got.ErrorCode, kerr.TopicAuthorizationFailed)
		scenario.RequireEqual(t, "topic id", got.TopicID, [16]byte{})
		scenario.RequireEqual(t, "partitions", len(got.Partitions), 0)
	}
	var listed []string
	for _, topic := range roundTrip[*kmsg.MetadataResponse](t, u.conn, kmsg.NewPtrMetadataRequest()).Topics {
		if name := scenario.ValueOrDefault(topic.Topic, ""); name == visible || name == hidden {
			listed = append(listed, name)
		}
	}
	scenario.RequireEqualLists(t, "listed topics", listed, []string{visible})
}

func testProduceAndFetchAuthorization(t *scenario.T) {
	u, topic := newUserWithoutACLs(t), t.CreateUniqueTopic(1)
	produce := func() int16 {
		return t.Produce(t.NewestAPIVersion(kmsg.Produce, 9), topic, scenario.NewBatchFromValues("v").Bytes()).ErrorCode
	}
	fetch := func() int16 { return t.Fetch(t.NewestAPIVersion(kmsg.Fetch, 12), topic, 0).ErrorCode }
	requireDeniedThenGrantAccess(t, u, u.newAllowTopicACL(kmsg.ACLOperationWrite, topic), kerr.TopicAuthorizationFailed, produce)
	requireRequestAuthorized(t, u, produce)
	scenario.RequireEqual(t, "end offset", t.EndOffset(topic), 1)
	requireDeniedThenGrantAccess(t, u, u.newAllowTopicACL(kmsg.ACLOperationRead, topic), kerr.TopicAuthorizationFailed, fetch)
	requireRequestAuthorized(t, u, fetch)
}

func testOffsetCommitAuthorization(t *scenario.T) {
	u, topic, group := newUserWithoutACLs(t), t.CreateUniqueTopic(1), t.NewGroupID()
	commit := func() int16 {
		return scenario.RequireOneElement(t, "partitions", t.CommitOffsets(t.NewestAPIVersion(kmsg.OffsetCommit, 8), group, topic, scenario.OffsetToCommit{}))
	}
	requireDeniedThenGrantAccess(t, u, u.newAllowACL(kmsg.ACLOperationRead, kmsg.ACLResourceTypeGroup, group), kerr.GroupAuthorizationFailed, commit)
	requireDeniedThenGrantAccess(t, u, u.newAllowTopicACL(kmsg.ACLOperationRead, topic), kerr.TopicAuthorizationFailed, commit)
	requireRequestAuthorized(t, u, commit)
}

func testTransactionAuthorization(t *scenario.T) {
	u, topic, group, id := newUserWithoutACLs(t), t.CreateUniqueTopic(1), t.NewGroupID(), t.NewTransactionalID()
	find := func() int16 {
		return scenario.RoundTrip[*kmsg.FindCoordinatorResponse](t, 2, &kmsg.FindCoordinatorRequest{CoordinatorType: 1, CoordinatorKey: id}).ErrorCode
	}
	commit := func() int16 {
		resp := scenario.RoundTrip[*kmsg.TxnOffsetCommitResponse](t, 2, &kmsg.TxnOffsetCommitRequest{
			TransactionalID: id, Group: group,
			Topics: []kmsg.TxnOffsetCommitRequestTopic{{Topic: topic, Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{{}}}},
		})
		return scenario.RequireOneElement(t, "partitions", scenario.RequireOneElement(t, "topics", resp.Topics).Partitions).ErrorCode
	}
	requireDeniedThenGrantAccess(t, u, u.newAllowACL(kmsg.ACLOperationDescribe, kmsg.ACLResourceTypeTransactionalId, id), kerr.TransactionalIDAuthorizationFailed, find)
	requireRequestAuthorized(t, u, find)
	requireDeniedThenGrantAccess(t, u, u.newAllowACL(kmsg.ACLOperationWrite, kmsg.ACLResourceTypeTransactionalId, id), kerr.TransactionalIDAuthorizationFailed, commit)
	requireDeniedThenGrantAccess(t, u, u.newAllowACL(kmsg.ACLOperationRead, kmsg.ACLResourceTypeGroup, group), kerr.GroupAuthorizationFailed, commit)
	requireDeniedThenGrantAccess(t, u, u.newAllowTopicACL(kmsg.ACLOperationRead, topic), kerr.TopicAuthorizationFailed, commit)
}

func testClusterAuthorization(t *scenario.T) {
	u := newUserWithoutACLs(t)
	a := u.newAllowTopicACL(kmsg.ACLOperationAll, t.UniqueName("t"))
	t.WithDefaultConn(u.conn, func() {
		denied := kerr.ClusterAuthorizationFailed
		t.RequireErrorCode("DescribeAcls", describeACLs(t, a).ErrorCode, denied)
		t.RequireErrorCode("CreateAcls", tryCreateACL(t, a).ErrorCode, denied)
		t.RequireErrorCode("DeleteAcls", deleteACL(t, a).ErrorCode, denied)
		t.RequireErrorCode("AlterUserScramCredentials", upsertSCRAMCredentials(t, scramCredentialForLogin(t, u.Login)), denied)
		t.RequireErrorCode("AlterClientQuotas", alterQuota(t, quotaEntity{"user": u.User}, quotaChange{Key: produceRate, Remove: true}), denied)
	})
}
