package security

import (
	"crypto/rand"
	"crypto/tls"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/compat/scenario"
)

var tlsScenarios = []scenario.Scenario{
	{ID: "security.tls.versions", Level: scenario.Core, Rule: "A TLS listener serves TLS 1.2 and TLS 1.3.", Sources: []string{"KIP-573"}, Since: "2.6", Run: testTLSVersions},
	{ID: "security.tls.old-versions", Level: scenario.Detail, Rule: "A TLS listener rejects TLS 1.0 and TLS 1.1.", Sources: []string{"KIP-553"}, Since: "2.5", Run: testRejectsOldTLSVersions},
	{ID: "security.tls.plaintext-client", Level: scenario.Core, Rule: "A TLS listener does not respond to a request that is not encrypted.", Sources: []string{"SslTransportLayer.java"}, Run: testTLSRejectsPlaintextClient},
	{ID: "security.tls.large-batch", Level: scenario.Core, Rule: "A batch that fills many TLS records is produced and fetched unchanged.", Sources: []string{"SslTransportLayer.java"}, Run: testLargeBatchOverTLS},
}

func testTLSVersions(t *scenario.T) {
	for _, version := range []uint16{tls.VersionTLS12, tls.VersionTLS13} {
		config := t.TLSConfig()
		config.MinVersion, config.MaxVersion = version, version
		c, err := t.TryDialTLS(config)
		requireErrorIs(t, tls.VersionName(version), err, nil)
		requireAPIVersionsSucceeds(t, c)
	}
}

func testRejectsOldTLSVersions(t *scenario.T) {
	config := t.TLSConfig()
	config.MinVersion, config.MaxVersion = tls.VersionTLS10, tls.VersionTLS11
	if _, err := t.TryDialTLS(config); err == nil || t.Context().Err() != nil {
		t.Fatalf("the broker did not reject the handshake")
	}
}

func testTLSRejectsPlaintextClient(t *scenario.T) {
	t.TLSConfig() // Skips the scenario if the listener does not use TLS.
	c, err := t.TryDialTLS(nil)
	requireErrorIs(t, "connect", err, nil)
	t.SendRequest(c, 0, kmsg.NewPtrApiVersionsRequest())
	// The broker may send a TLS alert before it closes the connection. An alert is not a valid frame.
	if _, err := c.ReadFrame(); err == nil {
		t.Fatalf("the broker answered without TLS")
	}
	t.RequireConnClosed(c)
}

func testLargeBatchOverTLS(t *scenario.T) {
	t.TLSConfig() // Skips the scenario if the listener does not use TLS.
	topic, value := t.CreateUniqueTopic(1), strings.Repeat(rand.Text(), 20_000)
	t.MustProduce(topic, scenario.NewBatchFromValues(value))
	scenario.RequireEqualLists(t, "values", scenario.RecordValues(t.ReadRecords(topic, 0)), []string{value})
}
