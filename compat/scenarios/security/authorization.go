package security

import (
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/compat/scenario"
)

var authorizationScenarios = []scenario.Scenario{
	{ID: "security.authorization.hidden-topics", Says: "Without Describe, Metadata does not list a topic and answers alike whether or not it exists.", Run: testHiddenTopics},
	{ID: "security.authorization.records", Says: "Produce needs Write on the topic, and Fetch needs Read.", Run: testRecordRights},
	{ID: "security.authorization.offsets", Says: "OffsetCommit needs Read on the group and on the topic.", Run: testOffsetRights},
	{ID: "security.authorization.transactions", Says: "FindCoordinator and TxnOffsetCommit check the transactional id, and TxnOffsetCommit then checks the group and the topic.", Refs: []string{"case S11"}, Run: testTransactionRights},
	{ID: "security.authorization.cluster", Says: "A user without rights on the cluster cannot read ACLs, or change ACLs, users or quotas.", Run: testClusterRights},
}

// requireACLNeeded checks that a user's request fails with the given error, and then creates the
// ACL that the request lacks.
func requireACLNeeded(t *scenario.T, u user, a acl, want *kerr.Error, request func() int16) {
	t.RunOnConn(u.conn, func() {
		t.RequireErrorCode(fmt.Sprintf("without %v on the %v", a.Operation, a.ResourceType), request(), want)
	})
	createACLs(t, a)
}

func requireAllowed(t *scenario.T, u user, request func() int16) {
	t.RunOnConn(u.conn, func() { t.RequireNoErrorCode("with all ACLs", request()) })
}

func testHiddenTopics(t *scenario.T) {
	u, visible, hidden := newUserWithoutRights(t), t.NewTopic(1), t.NewTopic(1)
	createACLs(t, u.allowTopic(kmsg.ACLOperationDescribe, visible))
	for _, topic := range []string{hidden, t.UniqueName("missing")} {
		got := describeTopic(t, u, topic)
		t.RequireErrorCode(topic, got.ErrorCode, kerr.TopicAuthorizationFailed)
		scenario.RequireEqual(t, "topic id", got.TopicID, [16]byte{})
		scenario.RequireEqual(t, "partitions", len(got.Partitions), 0)
	}
	var listed []string
	for _, topic := range roundTrip[*kmsg.MetadataResponse](t, u.conn, kmsg.NewPtrMetadataRequest()).Topics {
		if name := scenario.ValueOr(topic.Topic, ""); name == visible || name == hidden {
			listed = append(listed, name)
		}
	}
	scenario.RequireEqualLists(t, "listed topics", listed, []string{visible})
}

func testRecordRights(t *scenario.T) {
	u, topic := newUserWithoutRights(t), t.NewTopic(1)
	produce := func() int16 {
		return t.Produce(t.NewestVersion(kmsg.Produce, 9), topic, scenario.BatchOfValues("v").Bytes()).ErrorCode
	}
	fetch := func() int16 { return t.Fetch(t.NewestVersion(kmsg.Fetch, 12), topic, 0).ErrorCode }
	requireACLNeeded(t, u, u.allowTopic(kmsg.ACLOperationWrite, topic), kerr.TopicAuthorizationFailed, produce)
	requireAllowed(t, u, produce)
	scenario.RequireEqual(t, "end offset", t.EndOffset(topic), 1)
	requireACLNeeded(t, u, u.allowTopic(kmsg.ACLOperationRead, topic), kerr.TopicAuthorizationFailed, fetch)
	requireAllowed(t, u, fetch)
}

func testOffsetRights(t *scenario.T) {
	u, topic, group := newUserWithoutRights(t), t.NewTopic(1), t.NewGroupID()
	commit := func() int16 {
		return scenario.RequireSingle(t, "partitions", t.CommitOffsets(t.NewestVersion(kmsg.OffsetCommit, 8), group, topic, scenario.OffsetToCommit{}))
	}
	requireACLNeeded(t, u, u.allow(kmsg.ACLOperationRead, kmsg.ACLResourceTypeGroup, group), kerr.GroupAuthorizationFailed, commit)
	requireACLNeeded(t, u, u.allowTopic(kmsg.ACLOperationRead, topic), kerr.TopicAuthorizationFailed, commit)
	requireAllowed(t, u, commit)
}

func testTransactionRights(t *scenario.T) {
	u, topic, group, id := newUserWithoutRights(t), t.NewTopic(1), t.NewGroupID(), t.NewTransactionalID()
	find := func() int16 {
		return scenario.RoundTrip[*kmsg.FindCoordinatorResponse](t, 2, &kmsg.FindCoordinatorRequest{CoordinatorType: 1, CoordinatorKey: id}).ErrorCode
	}
	commit := func() int16 {
		resp := scenario.RoundTrip[*kmsg.TxnOffsetCommitResponse](t, 2, &kmsg.TxnOffsetCommitRequest{
			TransactionalID: id, Group: group,
			Topics: []kmsg.TxnOffsetCommitRequestTopic{{Topic: topic, Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{{}}}},
		})
		return scenario.RequireSingle(t, "partitions", scenario.RequireSingle(t, "topics", resp.Topics).Partitions).ErrorCode
	}
	requireACLNeeded(t, u, u.allow(kmsg.ACLOperationDescribe, kmsg.ACLResourceTypeTransactionalId, id), kerr.TransactionalIDAuthorizationFailed, find)
	requireAllowed(t, u, find)
	requireACLNeeded(t, u, u.allow(kmsg.ACLOperationWrite, kmsg.ACLResourceTypeTransactionalId, id), kerr.TransactionalIDAuthorizationFailed, commit)
	requireACLNeeded(t, u, u.allow(kmsg.ACLOperationRead, kmsg.ACLResourceTypeGroup, group), kerr.GroupAuthorizationFailed, commit)
	requireACLNeeded(t, u, u.allowTopic(kmsg.ACLOperationRead, topic), kerr.TopicAuthorizationFailed, commit)
}

func testClusterRights(t *scenario.T) {
	u := newUserWithoutRights(t)
	a := u.allowTopic(kmsg.ACLOperationAll, t.UniqueName("t"))
	t.RunOnConn(u.conn, func() {
		denied := kerr.ClusterAuthorizationFailed
		t.RequireErrorCode("DescribeAcls", describeACLs(t, a).ErrorCode, denied)
		t.RequireErrorCode("CreateAcls", tryCreateACL(t, a).ErrorCode, denied)
		t.RequireErrorCode("DeleteAcls", deleteACL(t, a).ErrorCode, denied)
		t.RequireErrorCode("AlterUserScramCredentials", setCredentials(t, credentialFor(t, u.Login)), denied)
		t.RequireErrorCode("AlterClientQuotas", alterQuota(t, entity{"user": u.User}, quotaChange{Key: produceRate, Remove: true}), denied)
	})
}
