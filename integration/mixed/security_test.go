//go:build mixed

package mixed

import (
	"crypto/rand"
	"crypto/tls"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl"
)

// TestSecurityMatchesApache checks that the security features of Moldau behave like those of Apache
// Kafka. It starts one node of each with the same settings, sends the same requests to both, and
// compares the responses. Each subtest can run alone.
func TestSecurityMatchesApache(t *testing.T) {
	nodes := startNodePair(t)
	run := func(name string, test func(*comparison)) {
		t.Run(name, func(t *testing.T) {
			c := newComparison(t, nodes)
			defer c.reportDifferences()
			test(c)
		})
	}
	run("rights", compareAuthorization) // Runs first, because it would list the topics and groups of the other subtests.
	run("acls", compareACLRequests)
	run("users", compareUserRequests)
	run("quotas", compareQuotaRequests)
	run("tokens", compareTokenRequests)
	run("sasl", compareLogins)
	run("certificates", compareCertificates)
	run("clients", runClients)
	run("key-rotation", rotateSigningKeys)
}

// pairProducts defines the index of each product in the two-element arrays of these tests. Such an
// index is called a side: 0 is Apache Kafka, and 1 is Moldau.
var pairProducts = [2]product{apache, moldau}

// nodePair is an Apache Kafka node and a Moldau node with the same settings. Each is a separate
// cluster.
type nodePair struct {
	keystores
	addrs     [2]map[string]string // The addresses of each node, by listener name.
	provider  *identityProvider
	authority *tls.Certificate // Signs the certificates of clients.

	aliceCertificate     *tls.Certificate
	aliceCertificateFile string
}

func startNodePair(t *testing.T) *nodePair {
	p := &nodePair{provider: startIdentityProvider(t), authority: newAuthority(t)}
	p.keystores = newKeystores(t, p.authority.Leaf)
	p.aliceCertificate, p.aliceCertificateFile = newAliceCertificate(t, p.authority)
	users := append(slices.Collect(maps.Keys(aclRulesByUser())), "alice", "bob", "carol")
	settings := securitySettings + p.settings + p.provider.brokerSettings() + jaasSettings(users, saslPlaintext, saslSSL, shortSessionSSL, controllerListener) + `
listener.security.protocol.map=CONTROLLER:SASL_PLAINTEXT,PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_PLAINTEXT:SASL_PLAINTEXT,SASL_SSL:SASL_SSL,SHORT_SESSION_SSL:SASL_SSL
sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256,SCRAM-SHA-512,OAUTHBEARER
sasl.mechanism.inter.broker.protocol=PLAIN
listener.name.sasl_ssl.plain.connections.max.reauth.ms=3600000
listener.name.short_session_ssl.oauthbearer.connections.max.reauth.ms=` + fmt.Sprint(shortSession.Milliseconds()) + `
ssl.client.auth=required
ssl.principal.mapping.rules=RULE:^CN=(.*?),OU=mapped$/$1/L,DEFAULT
offsets.topic.num.partitions=1
transaction.state.log.num.partitions=1
share.coordinator.state.topic.num.partitions=1
group.consumer.session.timeout.ms=3600000
group.consumer.max.session.timeout.ms=3600000
`
	for _, side := range []int{1, 0} { // Moldau first, because it fails sooner if a setting is wrong.
		n := &node{product: pairProducts[side], roles: combined, javaOptions: []string{allowedURLs + p.provider.keysURL}}
		c := newCluster(t, staticVoters, settings, n)
		p.addrs[side] = n.listenOn(t, saslPlaintext, saslSSL, shortSessionSSL, ssl, plaintext)
		c.formatAndStart()
	}
	admin := newComparison(t, p).admin
	admin.changeMetadata(kmsg.AlterUserSCRAMCredentials, scramUserFields(t, "alice", scram256))
	admin.changeMetadata(kmsg.AlterUserSCRAMCredentials, scramUserFields(t, "alice", scram512))
	return p
}

// tlsFor returns the clients' TLS configuration, or nil if the listener has no TLS.
func (p *nodePair) tlsFor(listener string) *tls.Config {
	if strings.HasSuffix(listener, ssl) {
		return p.clientTLS
	}
	return nil
}

// comparison collects the differences between Moldau and Apache Kafka that one subtest finds.
type comparison struct {
	*testing.T
	*nodePair
	admin       *pairClient
	count       int
	differences map[[2]string][]string // The names of the cases that got each pair of answers.
}

func newComparison(t *testing.T, p *nodePair) *comparison {
	c := &comparison{T: t, nodePair: p, differences: map[[2]string][]string{}}
	c.admin = c.connect(saslPlaintext, plainLogin("admin"))
	return c
}

// intendedDifferences lists the cases in which Moldau must differ from Apache Kafka. Each entry has
// the documented reason, and a text that Moldau's response must contain.
var intendedDifferences = map[string]struct{ reason, moldauSays string }{
	"SCRAM with an unknown user":  {"deviations.md#scram-unknown-user", secondMessageFails},
	"SCRAM with an unknown token": {"deviations.md#scram-unknown-user", secondMessageFails},
	"an expired token logs in":    {"deviations.md#expired-token-login", "SASL_AUTHENTICATION_FAILED"},
	"create for a group as owner": {"deviations.md#token-owner-is-user", "INVALID_PRINCIPAL_TYPE"},
}

// shareFetchOfUnknownTopic matches the names of the cases in which Apache Kafka fails a whole
// ShareFetch because of an unknown topic id (deviations.md#share-unknown-topic-id).
var shareFetchOfUnknownTopic = regexp.MustCompile(`^ShareFetch\(\) v\d+ unknown `)

const secondMessageFails = "SASLAuthenticate {}; SASLAuthenticate {ErrorCode=SASL_AUTHENTICATION_FAILED}"

func (c *comparison) compare(name string, answers [2]string) {
	c.count++
	switch d, intended := intendedDifferences[name]; {
	case shareFetchOfUnknownTopic.MatchString(name) && strings.Contains(answers[0], "UNKNOWN_SERVER_ERROR") && strings.Contains(answers[1], "UNKNOWN_TOPIC_ID"):
	case intended && (answers[0] == answers[1] || !strings.Contains(answers[1], d.moldauSays)):
		c.differences[answers] = append(c.differences[answers], name+" (must differ as in "+d.reason+")")
	case !intended && answers[0] != answers[1]:
		c.differences[answers] = append(c.differences[answers], name)
	}
}

// reportDifferences fails the test if the nodes had unexpected differences. It prints each pair of responses
// once, with up to four of the cases that got it.
func (c *comparison) reportDifferences() {
	var groups []string
	for answers, names := range c.differences {
		slices.Sort(names)
		var sample []string
		for chunk := range slices.Chunk(names, (len(names)+3)/4) {
			sample = append(sample, chunk[0])
		}
		for len(answers[0]) > 400 && strings.HasPrefix(answers[1], answers[0][:100]) { // Skip a long common prefix.
			answers = [2]string{answers[0][50:], answers[1][50:]}
		}
		groups = append(groups, fmt.Sprintf("%s (%d in all)\n  Apache: %.400s\n  Moldau: %.400s", strings.Join(sample, " | "), len(names), answers[0], answers[1]))
	}
	c.Logf("%d comparisons", c.count)
	if slices.Sort(groups); len(groups) > 0 {
		c.Errorf("%d kinds of differences:\n%s", len(groups), strings.Join(groups, "\n"))
	}
}

// perNode is a request value that differs between the two nodes, such as the id of a topic. Each node
// is sent its own element.
type perNode [2]any

// extractPerNode extracts one value from the response of each node.
func extractPerNode[R kmsg.Response](resps [2]kmsg.Response, value func(R) any) perNode {
	return perNode{value(resps[0].(R)), value(resps[1].(R))}
}

type versionRange struct{ oldest, newest int16 }

// pairClient sends each request to both nodes as one user. It reconnects after a node has closed the connection.
type pairClient struct {
	c        *comparison
	listener string
	login    sasl.Mechanism // nil without SASL.
	conns    [2]*rawConn
	versions map[kmsg.Key]versionRange // The API versions that both nodes support.
}

func (c *comparison) connect(listener string, login sasl.Mechanism) *pairClient {
	p := &pairClient{c: c, listener: listener, login: login, versions: map[kmsg.Key]versionRange{}}
	served := p.mustSend(kmsg.ApiVersions, nil)
	for _, a := range served[0].(*kmsg.ApiVersionsResponse).ApiKeys {
		for _, m := range served[1].(*kmsg.ApiVersionsResponse).ApiKeys {
			if a.ApiKey == m.ApiKey {
				p.versions[kmsg.Key(a.ApiKey)] = versionRange{max(a.MinVersion, m.MinVersion), min(a.MaxVersion, m.MaxVersion)}
			}
		}
	}
	return p
}

// requestFor builds the request for one of the two nodes. Unless values sets a version, it uses the
// newest version that both nodes support.
func (p *pairClient) requestFor(side int, key kmsg.Key, values fields) kmsg.Request {
	own := fields{"Version": p.versions[key].newest}.with(values)
	for name, value := range own {
		if both, ok := value.(perNode); ok {
			own[name] = both[side]
		}
	}
	return newRequest(key, own)
}

func (p *pairClient) send(side int, key kmsg.Key, values fields) (kmsg.Response, error) {
	if p.conns[side] == nil {
		p.conns[side] = dial(p.c.T, p.c.addrs[side][p.listener], p.c.tlsFor(p.listener))
		if w := p.conns[side]; p.login != nil && w.logIn(p.login) != nil {
			p.c.Fatalf("the login to %s of %s failed: %q", p.listener, pairProducts[side], w.transcript)
		}
	}
	resp, err := p.conns[side].roundTrip(p.requestFor(side, key, values))
	if err != nil {
		p.conns[side] = nil
	}
	return resp, err
}

// compare sends a request to both nodes and compares the summaries of the responses. It returns the
// summaries.
func (p *pairClient) compare(name string, key kmsg.Key, values fields) [2]string {
	answers := [2]string{summarizeResponse(p.send(0, key, values)), summarizeResponse(p.send(1, key, values))}
	p.c.compare(name, answers)
	return answers
}

// compareEach sends each variant of a request to both nodes, in name order, and compares the
// responses. Then it waits until both nodes have applied the metadata changes.
func (p *pairClient) compareEach(key kmsg.Key, base fields, variants map[string]fields) {
	for _, name := range slices.Sorted(maps.Keys(variants)) {
		p.compare(name, key, base.with(variants[name]))
	}
	p.c.awaitMetadata()
}

// mustSend sends a request that must succeed on both nodes. It retries after coordinator errors,
// because a coordinator may still be loading.
func (p *pairClient) mustSend(key kmsg.Key, values fields) (resps [2]kmsg.Response) {
	for side := range resps {
		eventually(p.c.T, func() (err error) {
			resps[side], err = p.send(side, key, values)
			if answer := summarizeResponse(resps[side], err); hasError(answer) {
				err = fmt.Errorf("%s on %s: %s", key.Name(), pairProducts[side], answer)
				if !strings.Contains(answer, "COORDINATOR") {
					p.c.Fatal(err)
				}
			}
			return err
		})
	}
	return resps
}

// changeMetadata sends a request that changes the metadata and must succeed on both nodes. It waits until
// both nodes have applied the change.
func (p *pairClient) changeMetadata(key kmsg.Key, values fields) [2]kmsg.Response {
	resps := p.mustSend(key, values)
	p.c.awaitMetadata()
	return resps
}

// awaitMetadata waits until both brokers have applied all earlier metadata changes. It creates an ACL
// as a marker and waits until both return it. The marker is an ACL because Apache Kafka applies ACLs
// after topics, users, quotas and tokens.
func (c *comparison) awaitMetadata() {
	marker := parseACL(c.T, "marker", "allow read group "+rand.Text())
	c.admin.mustSend(kmsg.CreateACLs, marker)
	eventually(c.T, func() error {
		for _, resp := range c.admin.mustSend(kmsg.DescribeACLs, marker) {
			if len(resp.(*kmsg.DescribeACLsResponse).Resources) == 0 {
				return errors.New("DescribeAcls does not return a new ACL")
			}
		}
		return nil
	})
}
