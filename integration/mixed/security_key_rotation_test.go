//go:build mixed

package mixed

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/integration"
)

// shortSessionSSL is a SASL_SSL listener on which clients must authenticate again after shortSession.
const (
	shortSessionSSL = "SHORT_SESSION_SSL"
	shortSession    = 3 * time.Second
)

// rotateSigningKeys checks that no write fails when the identity provider replaces its signing key
// twice. A Java and a Go producer write to each node meanwhile. At the end, the nodes must reject the
// first key, because the provider publishes only its two newest keys.
func rotateSigningKeys(c *comparison) {
	const topic = "key-rotation"
	c.admin.changeMetadata(kmsg.CreateTopics, createTopicsFields(topic))
	c.admin.changeMetadata(kmsg.CreateACLs, parseACL(c.T, "alice", "allow write topic "+topic))
	produce := startProducers(c.T, c.nodePair, c.casesForBothNodes(shortSessionSSL, oauthBearer, topic))
	produceUntil := func(done func() bool) {
		eventually(c.T, func() error {
			if produce(); !done() {
				return errors.New("the producers have not renewed their tokens and sessions")
			}
			return nil
		})
	}
	produce()
	first := c.provider.key.Load()
	for range 2 {
		switchSigningKey(c)
		// Wait for two token requests from Java. The second request shows that Java has installed a
		// token that is signed with the new key.
		requests := c.provider.javaRequests.Load()
		produceUntil(func() bool { return c.provider.javaRequests.Load() >= requests+2 })
		oldSessionsEnd := time.Now().Add(shortSession)
		produceUntil(func() bool { return time.Now().After(oldSessionsEnd) })
		produce()
	}
	for side, p := range pairProducts {
		if got := c.runScript(side, shortSessionSSL, logIn(bearerLogin(first.aliceToken))); !strings.Contains(got, "invalid_token") {
			c.Errorf("%s does not reject a token of the withdrawn key: %s", p, got)
		}
	}
	c.compareScripts(shortSessionSSL, map[string]loginScript{"a JWT of a withdrawn key": logIn(bearerLogin(first.aliceToken))})
}

// switchSigningKey makes the provider sign with a new key. Apache Kafka fetches the keys only after
// it has rejected a token with an unknown key. So the function first logs in to Apache Kafka until it
// accepts the new key. Moldau gets no such help: it must accept the first token.
func switchSigningKey(c *comparison) {
	next := c.provider.newKey(c.T)
	c.provider.publishKeys(c.T, c.provider.key.Load(), next)
	for _, listener := range []string{saslPlaintext, saslSSL, shortSessionSSL} {
		eventually(c.T, func() error {
			if got := c.runScript(0, listener, logIn(bearerLogin(next.aliceToken))); !strings.Contains(got, "PrincipalName=alice") {
				return fmt.Errorf("%s of %s rejects the new key: %s", listener, apache, got)
			}
			return nil
		})
	}
	c.provider.key.Store(next)
}

// startProducers starts a Java and a franz-go producer for each run. The returned function writes one
// record with every producer, and fails the test if a write fails.
func startProducers(t *testing.T, p *nodePair, runs []clientCase) (produce func()) {
	ctx, cancel := context.WithTimeout(t.Context(), 2*patience)
	t.Cleanup(cancel)
	var producers []*kgo.Client
	for _, r := range runs {
		producer, err := kgo.NewClient(franzOptions(r)...)
		must(t, err)
		t.Cleanup(producer.Close)
		producers = append(producers, producer)
	}
	java := p.clientCommand(ctx, p.javaProgram("-Dproduce.input=true"), runs)
	input, err := java.StdinPipe()
	must(t, err)
	output, err := java.StdoutPipe()
	must(t, err)
	integration.StartProcess(t, java)
	results := bufio.NewScanner(output)
	return func() {
		_, err := fmt.Fprintln(input, "java")
		must(t, err)
		for i, r := range runs {
			if err := producers[i].ProduceSync(ctx, kgo.StringRecord("franz-go")).FirstErr(); err != nil {
				t.Fatalf("franz-go could not write to %s: %v", pairProducts[r.side], err)
			}
			if !results.Scan() || results.Text() != "written" {
				t.Fatalf("Java could not write to %s: %s", pairProducts[r.side], results.Text())
			}
		}
	}
}
