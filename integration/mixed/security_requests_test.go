//go:build mixed

package mixed

import (
	"encoding/base64"
	"errors"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

func compareACLRequests(c *comparison) {
	c.admin.changeMetadata(kmsg.CreateACLs, fields{"Creations": parseACLs(c.T, "dave",
		"allow read topic a-b", "deny write topic a-", "allow all topic *", "allow read group a-b 192.0.2.1", "allow alter cluster kafka-cluster")})
	c.admin.compareEach(kmsg.CreateACLs, parseACL(c.T, "erin", "allow read topic e"), map[string]fields{
		"create an ACL":                         nil,
		"create an ACL again in version 1":      {"Version": 1},
		"create an ACL twice in a request":      {"ResourceName": "twice", "Creations": []fields{nil, nil}},
		"create no ACL":                         {"Creations": nil},
		"create an invalid and a valid ACL":     {"Creations": []fields{{"ResourceName": ""}, {"ResourceName": "valid"}}},
		"create for any resource type":          {"ResourceType": kmsg.ACLResourceTypeAny},
		"create for an unknown resource type":   {"ResourceType": kmsg.ACLResourceTypeUnknown},
		"create for a future resource type":     {"ResourceType": 99},
		"create for any operation":              {"Operation": kmsg.ACLOperationAny},
		"create for a future operation":         {"Operation": 99},
		"create for any permission":             {"PermissionType": kmsg.ACLPermissionTypeAny},
		"create with the pattern MATCH":         {"ResourcePatternType": kmsg.ACLResourcePatternTypeMatch},
		"create with a star as prefix":          {"ResourcePatternType": kmsg.ACLResourcePatternTypePrefixed, "ResourceName": "*"},
		"create for a cluster of another name":  {"ResourceType": kmsg.ACLResourceTypeCluster},
		"create for a principal without a type": {"Principal": "erin"},
		"create for a group of principals":      {"Principal": "Group:erin"},
		"create for an empty host":              {"Host": ""},
		"create for a range of hosts":           {"Host": "192.0.2.0/24"},
	})
	all := parseACL(c.T, "dave", "any any any *").with(fields{"ResourceName": nil, "Host": nil, "ResourcePatternType": kmsg.ACLResourcePatternTypeAny})
	matching := fields{"ResourceName": "a-b", "ResourcePatternType": kmsg.ACLResourcePatternTypeMatch}
	c.admin.compareEach(kmsg.DescribeACLs, all, map[string]fields{
		"describe the ACLs of a user":    nil,
		"describe the created ACLs":      {"Principal": "User:erin"},
		"describe a name for all users":  {"Principal": nil, "ResourceName": "a-b"},
		"describe an empty name":         {"ResourceName": ""},
		"describe the ACLs that match":   matching,
		"describe prefixes in version 1": {"Version": 1, "ResourcePatternType": kmsg.ACLResourcePatternTypePrefixed},
		"describe a host":                {"Host": "192.0.2.1"},
		"describe an implied operation":  {"Operation": kmsg.ACLOperationDescribe},
		"describe denials":               {"PermissionType": kmsg.ACLPermissionTypeDeny},
		"describe an unknown operation":  {"Operation": kmsg.ACLOperationUnknown},
		"describe a future operation":    {"Operation": 99},
	})
	c.admin.compareEach(kmsg.DeleteACLs, all, map[string]fields{
		"delete without a filter":         {"Filters": nil},
		"delete a name without ACLs":      {"ResourceName": unknown},
		"delete an unknown operation":     {"Operation": kmsg.ACLOperationUnknown},
		"delete a future operation":       {"Operation": 99},
		"delete with overlapping filters": {"Filters": []fields{{"ResourceType": kmsg.ACLResourceTypeGroup}, matching}},
	})
	c.admin.compare("describe the remaining ACLs", kmsg.DescribeACLs, all)
}

func compareUserRequests(c *comparison) {
	one := []fields{nil}
	c.admin.changeMetadata(kmsg.AlterUserSCRAMCredentials, scramUserFields(c.T, "deleted", scram256))
	c.admin.compareEach(kmsg.AlterUserSCRAMCredentials, scramUserFields(c.T, "frank", scram256), map[string]fields{
		"create a user":                      nil,
		"create a second mechanism":          scramUserFields(c.T, "frank", scram512),
		"create no user":                     {"Upsertions": nil},
		"create an empty and a valid name":   {"Upsertions": []fields{{"Name": ""}, {"Name": "valid"}}},
		"create both mechanisms at once":     {"Name": "both", "Upsertions": []fields{nil, {"Mechanism": 2}}},
		"create with mechanism 0":            {"Mechanism": 0},
		"create with mechanism 3":            {"Mechanism": 3},
		"create with too few iterations":     {"Iterations": 4095},
		"create with the most iterations":    {"Iterations": 16384},
		"create with too many iterations":    {"Iterations": 16385},
		"create without a salt":              {"Name": "unsalted", "Salt": nil},
		"create without a password":          {"Name": "open", "SaltedPassword": nil},
		"delete and create a user at once":   {"Deletions": one},
		"delete a user":                      {"Deletions": one, "Upsertions": nil, "Name": "deleted"},
		"delete a user that does not exist":  {"Deletions": one, "Upsertions": nil, "Name": unknown},
		"delete a mechanism that is missing": {"Deletions": one, "Upsertions": nil, "Name": "valid", "Mechanism": 2},
	})
	c.admin.compareEach(kmsg.DescribeUserSCRAMCredentials, fields{"Name": "frank"}, map[string]fields{
		"describe all users":                {"Users": nil},
		"describe an empty list of users":   {"Users": []fields{}},
		"describe a user twice":             {"Users": []fields{nil, nil}},
		"describe a user and a deleted one": {"Users": []fields{nil, {"Name": "deleted"}}},
		"describe a user without a name":    {"Name": ""},
	})
}

// userQuota describes a producer quota for a user. The quota is so high that it never throttles a
// test.
var userQuota = fields{"Type": "user", "Name": "grace", "Key": "producer_byte_rate", "Value": 1e9}

func compareQuotaRequests(c *comparison) {
	address := fields{"Type": "ip", "Name": "192.0.2.1", "Key": "connection_creation_rate"}
	c.admin.compareEach(kmsg.AlterClientQuotas, userQuota, map[string]fields{
		"a quota for a user":               nil,
		"a quota for the default user":     {"Name": nil},
		"a quota for a client id":          {"Type": "client-id", "Key": "request_percentage", "Value": 12.5, "Version": 0},
		"a quota for a user and client id": {"Entity": []fields{nil, {"Type": "client-id", "Name": nil}}, "Key": "controller_mutation_rate"},
		"a quota for an address":           address,
	})
	c.admin.compareEach(kmsg.AlterClientQuotas, userQuota.with(fields{"ValidateOnly": true, "Name": "heidi"}), map[string]fields{
		"a quota that is only validated":  nil,
		"a quota for a host name":         address.with(fields{"Name": "localhost"}),
		"a quota for a user and address":  {"Entity": []fields{nil, address}},
		"a quota for an empty name":       {"Name": ""},
		"a quota for an unknown type":     {"Type": "topic"},
		"a quota without an entity":       {"Entity": nil},
		"a quota with a type twice":       {"Entity": []fields{nil, nil}},
		"a quota with an entity twice":    {"Entries": []fields{nil, nil}},
		"a quota with a key twice":        {"Ops": []fields{nil, nil}},
		"a quota with an unknown key":     {"Key": "speed"},
		"a quota of zero":                 {"Value": 0},
		"a negative quota":                {"Value": -1},
		"a byte rate with a fraction":     {"Value": 1.5},
		"a byte rate above 64 bits":       {"Value": 1e19},
		"a byte rate for an address":      address.with(fields{"Key": "consumer_byte_rate"}),
		"a connection rate above 32 bits": address.with(fields{"Value": 3e9}),
		"a connection rate for a user":    {"Key": "connection_creation_rate"},
		"remove a missing quota":          {"Remove": true},
		"remove an unknown key":           {"Remove": true, "Key": "speed"},
	})
	c.admin.compareEach(kmsg.DescribeClientQuotas, fields{"EntityType": "user", "MatchType": kmsg.QuotasMatchTypeAny}, map[string]fields{
		"describe all quotas":                 {"Components": nil},
		"describe nothing strictly":           {"Components": nil, "Strict": true},
		"describe all users":                  nil,
		"describe all users strictly":         {"Strict": true},
		"describe all addresses":              {"EntityType": "ip"},
		"describe a user":                     {"MatchType": kmsg.QuotasMatchTypeExact, "Match": "grace"},
		"describe the default user":           {"MatchType": kmsg.QuotasMatchTypeDefault},
		"describe users with client ids":      {"Components": []fields{nil, {"EntityType": "client-id"}}},
		"describe users with addresses":       {"Components": []fields{nil, {"EntityType": "ip"}}},
		"describe a type twice":               {"Components": []fields{nil, nil}},
		"describe an unknown type":            {"EntityType": "topic"},
		"describe an empty type":              {"EntityType": ""},
		"describe exactly but without a name": {"MatchType": kmsg.QuotasMatchTypeExact},
		"describe any user but with a name":   {"Match": "grace"},
		"describe with an unknown match type": {"MatchType": 9},
	})
	c.admin.changeMetadata(kmsg.AlterClientQuotas, userQuota.with(fields{"Name": nil, "Remove": true}))
	c.admin.compare("describe the remaining quotas", kmsg.DescribeClientQuotas, fields{"Components": nil})
}

func tokenHMAC(r *kmsg.CreateDelegationTokenResponse) any { return r.HMAC }

func tokenAuth(created kmsg.Response) scram.Auth {
	token := created.(*kmsg.CreateDelegationTokenResponse)
	return scram.Auth{User: token.TokenID, Pass: base64.StdEncoding.EncodeToString(token.HMAC), IsToken: true}
}

func compareTokenRequests(c *comparison) {
	const hourMs = 3_600_000
	owner, bob := c.connect(saslPlaintext, plainLogin("alice")), fields{"PrincipalType": "User", "PrincipalName": "bob"}
	created := c.admin.changeMetadata(kmsg.CreateDelegationToken, bob.with(fields{"OwnerPrincipalType": "User", "OwnerPrincipalName": "alice"}))
	token := fields{"HMAC": extractPerNode(created, tokenHMAC), "RenewTimeMillis": 2 * hourMs, "ExpiryPeriodMillis": 2 * hourMs}
	compareLogin := func(name string) {
		auths := [2]scram.Auth{tokenAuth(created[0]), tokenAuth(created[1])}
		c.compare(name, [2]string{
			c.runScript(0, saslPlaintext, logIn(auths[0].AsSha256Mechanism())), c.runScript(1, saslPlaintext, logIn(auths[1].AsSha256Mechanism())),
		})
	}
	compareLogin("a token logs in and may not create tokens")
	for role, client := range map[string]*pairClient{
		"the owner": owner, "the requester": c.admin, "the renewer": c.connect(saslPlaintext, plainLogin("bob")),
		"a stranger": c.connect(saslPlaintext, plainLogin("carol")), "an anonymous client": c.connect(plaintext, nil),
	} {
		client.compare(role+" renews", kmsg.RenewDelegationToken, token)
		client.compare(role+" sets the expiry time", kmsg.ExpireDelegationToken, token)
		c.awaitMetadata()
		client.compareEach(kmsg.DescribeDelegationToken, bob, map[string]fields{
			role + " describes all tokens": {"Owners": nil}, role + " describes no owner": {"Owners": []fields{}},
			role + " describes by renewer": nil, role + " describes by owner in version 1": {"PrincipalName": "alice", "Version": 1},
		})
	}
	owner.compareEach(kmsg.RenewDelegationToken, token, map[string]fields{
		"renew by the default period": {"RenewTimeMillis": -1}, "renew by zero": {"RenewTimeMillis": 0},
		"renew beyond the limit": {"RenewTimeMillis": 500 * hourMs}, "renew without an HMAC": {"HMAC": nil},
	})
	owner.compare("expire beyond the limit", kmsg.ExpireDelegationToken, token.with(fields{"ExpiryPeriodMillis": 500 * hourMs}))
	owner.changeMetadata(kmsg.ExpireDelegationToken, token.with(fields{"ExpiryPeriodMillis": 0}))
	expiredMs := time.Now().UnixMilli()
	eventually(c.T, func() error {
		if time.Now().UnixMilli() == expiredMs {
			return errors.New("the token is in its last millisecond")
		}
		return nil
	})
	compareLogin("an expired token logs in")
	owner.compare("renew an expired token", kmsg.RenewDelegationToken, token)
	owner.compare("expire an expired token", kmsg.ExpireDelegationToken, token)
	owner.compare("remove an expired token", kmsg.ExpireDelegationToken, token.with(fields{"ExpiryPeriodMillis": -1}))
	c.awaitMetadata() // The controller of Apache Kafka looks tokens up in a cache, which may get the removal after the response.
	owner.compare("renew a removed token", kmsg.RenewDelegationToken, token)
	c.admin.compareEach(kmsg.CreateDelegationToken, bob, map[string]fields{
		"create in version 1":            {"Version": 1, "MaxLifetimeMillis": -1},
		"create for three hours":         {"MaxLifetimeMillis": 3 * hourMs},
		"create beyond the limit":        {"MaxLifetimeMillis": 500 * hourMs},
		"create for an empty owner":      {"OwnerPrincipalType": "User", "OwnerPrincipalName": ""},
		"create for a group as owner":    {"OwnerPrincipalType": "Group", "OwnerPrincipalName": "staff"},
		"create with a group as renewer": {"PrincipalType": "Group"},
	})
}
