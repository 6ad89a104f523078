//go:build mixed

package mixed

import (
	"fmt"
	"hash/crc32"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/integration"
)

// Each of these names is used as a topic name, as a group id and as a transactional id. Most ACLs of
// the test apply to the prefix "res-".
const (
	existing = "res-existing"
	unknown  = "res-unknown"
	hidden   = "hidden" // Exists, but most users must not see it in list responses.
)

// aclRulesByUser returns the ACL rules of each user in the authorization test, by user name.
func aclRulesByUser() map[string][]string {
	operations := map[string]string{
		"topic res-":            "all read write create delete alter describe describeConfigs alterConfigs",
		"group res-":            "all read delete describe describeConfigs alterConfigs",
		"transactionalId res-":  "all write describe",
		"cluster kafka-cluster": "all create alter describe clusterAction describeConfigs alterConfigs idempotentWrite",
		"delegationToken *":     "all describe",
		"user User:admin":       "all createTokens describeTokens",
	}
	sets := map[string][]string{
		"none":             nil,
		"consumer":         {"allow read topic res-", "allow read group res-"},
		"monitor":          {"allow describe topic res-", "allow describe group res-", "allow describe transactionalId res-"},
		"producer":         {"allow write topic res-", "allow write transactionalId res-"},
		"processor":        {"allow read topic res-", "allow read group res-", "allow write transactionalId res-"},
		"creator":          {"allow create cluster kafka-cluster", "allow describe topic res-"},
		"literal":          {"allow all topic " + existing, "allow all group " + existing, "allow all transactionalId " + existing},
		"wildcard":         {"allow all topic *", "allow all group *", "allow all transactionalId *"},
		"wildcard_but_one": {"allow all topic *", "deny all topic " + existing},
		"denied_by_prefix": {"allow write topic " + existing, "deny write topic res-"},
		"this_host":        {"allow all topic res- 127.0.0.1", "deny all topic res- 192.0.2.1"},
		"other_host":       {"allow all topic res- 192.0.2.1"},
		"wrong_type":       {"allow read cluster kafka-cluster", "allow clusterAction topic *", "allow write group *", "allow read transactionalId *"},
	}
	for resource := range operations {
		sets["all"] = append(sets["all"], "allow all "+resource)
	}
	for resource, names := range operations {
		for operation := range strings.FieldsSeq(names) {
			user, rule := strings.Fields(resource)[0]+"_"+operation, operation+" "+resource
			sets[user] = []string{"allow " + rule}
			if slices.Contains([]string{"all", "read", "describe", "clusterAction"}, operation) {
				sets["all_but_"+user] = append([]string{"deny " + rule}, sets["all"]...)
			}
		}
	}
	return sets
}

// harmlessValues are request values that do not change the state of the nodes. With them, an
// authorized request is only validated, or fails a check that follows the authorization.
var harmlessValues = fields{
	"ValidateOnly": true, "MemberID": "stranger", "Generation": 1, "ProducerID": 999_999, "BrokerID": 99, "VoterID": 99,
	"Partitions": 0, "Timestamp": -1, "Acks": 1, "PartitionMaxBytes": 1, "ForgottenTopics": nil,
	"IncludeAuthorizedOperations": true, "IncludeTopicAuthorizedOperations": true, "IncludeClusterAuthorizedOperations": true,
}

// requestVariants returns additional field values for some APIs, by variant name. An API is listed if
// harmlessValues are not enough for it, or if the ACLs that it requires depend on the request.
func requestVariants(c *comparison) map[kmsg.Key]map[string]fields {
	namedOrAll := map[string]fields{"": nil, "all": {"Topics": nil}}
	configs := map[string]fields{}
	for kind, name := range map[kmsg.ConfigResourceType]string{
		kmsg.ConfigResourceTypeTopic: "retention.ms", kmsg.ConfigResourceTypeBroker: "log.retention.ms",
		kmsg.ConfigResourceTypeGroupConfig: "consumer.session.timeout.ms",
	} {
		configs[name] = fields{"ResourceType": kind, "ConfigNames": name, "Name": name, "Value": "50000"}
	}
	configs["log.retention.ms"]["ResourceName"] = "1"
	voter := fields{"ClusterID": "other", "VoterDirectoryID": [16]byte{9}, "Name": controllerListener, "Host": "127.0.0.1", "Port": 1}
	return map[kmsg.Key]map[string]fields{
		kmsg.ApiVersions: {}, kmsg.SASLHandshake: {}, kmsg.SASLAuthenticate: {}, // These APIs need no ACLs.

		kmsg.Produce: {"": {"Records": encodeBatch(false)}, "transactional": {"Records": encodeBatch(true), "TransactionID": existing}},
		kmsg.Fetch:   {"": nil, "follower": {"ReplicaID": 99, "ID": 99}},
		kmsg.Metadata: { // Versions below 4 would create the unknown topic.
			"by name": {"Version": 10, "TopicID": nil}, "by id": {"Version": 13, "Topic": nil}, "all": {"Topics": nil},
			"creating": {"Topic": "res-invalid!", "TopicID": nil, "AllowAutoTopicCreation": true},
		},
		kmsg.DescribeTopicPartitions: namedOrAll, kmsg.DescribeLogDirs: namedOrAll, kmsg.ListPartitionReassignments: namedOrAll,
		kmsg.CreateTopics:     {"": createTopicsFields().with(fields{"Topics": []fields{nil}})},
		kmsg.CreatePartitions: {"": {"Count": 2, "Assignment": nil}},
		kmsg.DeleteTopics: { // compareTopicDeletion covers topics that exist.
			"unknown name": {"TopicNames": unknown, "Topic": unknown, "TopicID": nil}, "unknown id": {"Version": 6, "Topic": nil, "TopicID": [16]byte{9}},
		},
		kmsg.DescribeConfigs: configs, kmsg.AlterConfigs: configs, kmsg.IncrementalAlterConfigs: configs,
		kmsg.ListConfigResources: {"": {"ResourceTypes": kmsg.ConfigResourceTypeTopic}},

		kmsg.DescribeCluster: {"brokers": nil, "controllers": {"EndpointType": 2}},
		kmsg.DescribeQuorum:  {"": {"Topic": "__cluster_metadata"}},
		kmsg.UpdateFeatures:  {"": {"Feature": "unknown.version", "MaxVersionLevel": 1, "UpgradeType": 1}},
		kmsg.AddRaftVoter:    {"": voter}, kmsg.RemoveRaftVoter: {"": voter},

		kmsg.FindCoordinator:        {"group": nil, "transaction": {"CoordinatorType": 1}, "share": {"CoordinatorType": 2}},
		kmsg.JoinGroup:              {"": {"SessionTimeoutMillis": 1, "ProtocolType": "consumer", "Name": "range"}},
		kmsg.SyncGroup:              {"": {"ProtocolType": "consumer", "Protocol": "range"}},
		kmsg.OffsetFetch:            {"": {"MemberID": nil}, "all": {"MemberID": nil, "Topics": nil}},
		kmsg.DescribeGroups:         {"": nil, "classic": {"Groups": "res-classic"}},
		kmsg.ConsumerGroupHeartbeat: {"": {"MemberEpoch": 1, "Topics": nil}},
		kmsg.StreamsGroupHeartbeat:  {"": {"MemberEpoch": 1, "Topology": nil}},
		kmsg.WriteTxnMarkers:        {"": {"ProducerID": 888_888}},
		kmsg.InitProducerID: {
			"idempotent": {"ProducerID": -1, "TransactionalID": nil}, "transactional": {"ProducerID": -1, "TransactionTimeoutMillis": -1},
		},

		kmsg.ShareGroupHeartbeat:       {"": {"MemberEpoch": 1}},
		kmsg.InitializeShareGroupState: {"": {"StateEpoch": -1}},
		kmsg.DescribeShareGroupOffsets: namedOrAll,
		kmsg.ShareFetch:                {"": {"AcknowledgementBatches": nil, "ForgottenTopicsData": nil}},

		kmsg.DescribeACLs:                 {"": parseACL(c.T, "consumer", "any any any res-")},
		kmsg.CreateACLs:                   {"": parseACL(c.T, "consumer", "allow read topic res-")},
		kmsg.DeleteACLs:                   {"": parseACL(c.T, "none", "any any any res-")},
		kmsg.DescribeUserSCRAMCredentials: {"existing": {"Name": "alice"}, "unknown": {"Name": unknown}},
		kmsg.AlterUserSCRAMCredentials:    {"": {"Name": unknown, "Mechanism": 1, "Upsertions": nil}},
		kmsg.DescribeClientQuotas:         {"": {"Components": nil}},
		kmsg.AlterClientQuotas:            {"": userQuota},
		kmsg.DescribeDelegationToken:      {"": {"Owners": nil}},
		kmsg.CreateDelegationToken: {
			"own": {"PrincipalType": "Group"}, "for admin": {"PrincipalType": "Group", "OwnerPrincipalType": "User", "OwnerPrincipalName": "admin"},
		},
	}
}

// encodeBatch returns a batch with one empty record.
func encodeBatch(transactional bool) []byte {
	const crcEnd, lengthEnd = 21, 12
	now := time.Now().UnixMilli()
	b := kmsg.RecordBatch{
		Magic: 2, FirstTimestamp: now, MaxTimestamp: now, ProducerID: -1, ProducerEpoch: -1, FirstSequence: -1,
		NumRecords: 1, Records: (&kmsg.Record{Length: 6}).AppendTo(nil),
	}
	if transactional {
		b.Attributes, b.ProducerID, b.ProducerEpoch, b.FirstSequence = 0x10, 999_999, 0, 0
	}
	draft := b.AppendTo(nil)
	b.Length, b.CRC = int32(len(draft)-lengthEnd), int32(crc32.Checksum(draft[crcEnd:], crc32.MakeTable(crc32.Castagnoli)))
	return b.AppendTo(nil)
}

// resourceFields returns the request fields that name the resources of a request. The parameter other is used
// as the group id and as the transactional id.
func resourceFields(topic string, topicID any, other string) fields {
	return fields{
		"Topic": topic, "TopicID": topicID, "SubscribedTopicNames": topic, "ResourceName": topic,
		"Group": other, "Groups": other, "TransactionalID": other, "TransactionalIDs": other, "CoordinatorKey": other, "CoordinatorKeys": other,
		"GroupID": other, "GroupIDs": other,
	}
}

func createdTopicID(r *kmsg.CreateTopicsResponse) any { return r.Topics[0].TopicID }

// createResources creates the topics, groups, transactions and the delegation token for the
// authorization test. It returns sets of request fields that name existing or unknown resources.
func createResources(admin *pairClient) map[string]fields {
	admin.mustSend(kmsg.CreateTopics, createTopicsFields(hidden))
	all := resourceFields(existing, extractPerNode(admin.changeMetadata(kmsg.CreateTopics, createTopicsFields(existing)), createdTopicID), existing)
	all["HMAC"] = extractPerNode(admin.mustSend(kmsg.CreateDelegationToken, fields{"Renewers": nil}), tokenHMAC)
	admin.mustSend(kmsg.Produce, all.with(fields{"Acks": -1, "Records": encodeBatch(false)}))
	admin.mustSend(kmsg.FindCoordinator, all)
	admin.mustSend(kmsg.FindCoordinator, all.with(fields{"CoordinatorType": 1}))
	admin.mustSend(kmsg.DescribeShareGroupOffsets, all.with(fields{"Partitions": 0})) // This request creates __share_group_state.
	bothTopics := []fields{{"Topic": existing}, {"Topic": hidden}}
	for _, name := range []string{existing, hidden, "res-classic"} {
		admin.mustSend(kmsg.OffsetCommit, fields{"Version": 8, "Group": name, "Generation": -1, "Topics": bothTopics})
		producer := admin.mustSend(kmsg.InitProducerID, fields{"TransactionalID": name, "TransactionTimeoutMillis": 900_000})
		admin.mustSend(kmsg.AddPartitionsToTxn, fields{
			"Version": 3, "TransactionalID": name, "Topics": bothTopics, "Partitions": 0,
			"ProducerID": extractPerNode(producer, func(r *kmsg.InitProducerIDResponse) any { return r.ProducerID }),
		})
	}
	// Add a member, because a group with a member cannot be deleted, nor can its offsets.
	admin.mustSend(kmsg.ConsumerGroupHeartbeat, all.with(fields{"MemberID": "member", "RebalanceTimeoutMillis": 900_000, "Topics": []fields{}}))
	return map[string]fields{
		"existing":      all,
		"unknown":       resourceFields(unknown, [16]byte{9}, unknown).with(fields{"HMAC": unknown}),
		"unknown topic": all.with(resourceFields(unknown, [16]byte{9}, existing)),
	}
}

// compareAuthorization checks that Moldau and Apache Kafka authorize requests in the same way. Each test
// user calls every API that both nodes serve, for existing and for unknown resources.
func compareAuthorization(c *comparison) {
	targets := createResources(c.admin)
	var acls []fields
	users := map[string]*pairClient{"anonymous": c.connect(plaintext, nil)}
	for user, rules := range aclRulesByUser() {
		acls = append(acls, parseACLs(c.T, user, rules...)...)
		users[user] = c.connect(saslPlaintext, plainLogin(user))
	}
	c.admin.changeMetadata(kmsg.CreateACLs, fields{"Creations": acls})
	for key, answers := range compareAPIsPerUser(c, users, targets) {
		if len(answers) < 2 {
			c.Errorf("%s tests no rights, because Apache Kafka always answers %v; correct it in requestVariants", key.Name(), answers)
		}
	}
	// These users lack CLUSTER_ACTION, because authorized inter-node requests would disturb the
	// quorum.
	controllerUsers := map[string]*pairClient{}
	for _, user := range []string{"none", "cluster_describe", "cluster_alter", "topic_all", "all_but_cluster_clusterAction"} {
		controllerUsers[user+" on the controller"] = c.connect(controllerListener, plainLogin(user))
	}
	compareAPIsPerUser(c, controllerUsers, targets)
	compareTopicDeletion(c, users)
}

// compareAPIsPerUser sends the oldest and the newest version of each API as each user, and compares the
// responses of the two nodes. It returns Apache Kafka's distinct responses for each API.
func compareAPIsPerUser(c *comparison, users map[string]*pairClient, targets map[string]fields) map[kmsg.Key]map[string]bool {
	names, answers := slices.Sorted(maps.Keys(users)), map[kmsg.Key]map[string]bool{}
	first, special := users[names[0]], requestVariants(c)
	for _, key := range slices.Sorted(maps.Keys(first.versions)) {
		variants, ok := special[key]
		if !ok {
			variants = map[string]fields{"": nil}
		}
		for name, values := range distinctRequests(first, key, variants, targets) {
			if answers[key] == nil {
				answers[key] = map[string]bool{}
			}
			for _, user := range names {
				both := users[user].compare(name+" as "+user, key, values)
				answers[key][both[0]] = true
				if slices.Contains(both[:], errNoResponse.Error()) {
					c.Errorf("%s as %s: %q; the other users are skipped", name, user, both)
					break
				}
			}
		}
	}
	return answers
}

// distinctRequests returns a request for each combination of variant, target and version (oldest or
// newest), by case name. It omits requests that encode to the same bytes as an earlier one.
func distinctRequests(p *pairClient, key kmsg.Key, variants, targets map[string]fields) map[string]fields {
	versions := p.versions[key]
	if key == kmsg.Produce {
		versions.oldest = 3 // Both nodes advertise version 0, but neither serves it.
	}
	requests, seen := map[string]fields{}, map[string]bool{}
	for _, variant := range slices.Sorted(maps.Keys(variants)) {
		for _, resource := range slices.Sorted(maps.Keys(targets)) {
			for _, version := range []int16{versions.oldest, versions.newest} {
				values := harmlessValues.with(targets[resource]).with(fields{"Version": version}).with(variants[variant])
				if encoded := string(integration.EncodeRequest(p.requestFor(0, key, values))); !seen[encoded] {
					seen[encoded] = true
					requests[fmt.Sprintf("%s(%s) v%d %s", key.Name(), variant, values["Version"], resource)] = values
				}
			}
		}
	}
	return requests
}

// compareTopicDeletion compares the responses when each user deletes a topic, by name and by id.
// After each successful deletion it creates the topic again.
func compareTopicDeletion(c *comparison, users map[string]*pairClient) {
	const topic = "res-deleted"
	id := extractPerNode(c.admin.mustSend(kmsg.CreateTopics, createTopicsFields(topic)), createdTopicID)
	for user, client := range users {
		for _, field := range []string{"Topic", "TopicID"} {
			values := fields{field: resourceFields(topic, id, "")[field]}
			for side, answer := range client.compare("DeleteTopics by "+field+" as "+user, kmsg.DeleteTopics, values) {
				if !hasError(answer) {
					resp, err := c.admin.send(side, kmsg.CreateTopics, createTopicsFields(topic))
					must(c.T, err)
					id[side] = createdTopicID(resp.(*kmsg.CreateTopicsResponse))
				}
			}
		}
	}
}
