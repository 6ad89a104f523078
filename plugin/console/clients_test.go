package console

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/moldau-broker/moldau/broker/brokertest"
)

func TestClientsAndRebalances(t *testing.T) {
	withSynctestCluster(t, func(t *testing.T, c *brokertest.Cluster) {
		b := openConsole(t, c)
		b.get("clients").expectText("No clients found.") // The console's own client is hidden.
		member := newKafkaClient(t, c, kgo.ClientID("billing"), kgo.ConsumerGroup("g"), kgo.ConsumeTopics("table"), kgo.DisableAutoCommit())
		c.WaitForStableGroup("g", 1)
		shop := newKafkaClient(t, c, kgo.ClientID("shop<script>"))
		shop.ProduceSync(t.Context(), &kgo.Record{Topic: "table"})

		b.get("clients").expectText("shop<script> User:ANONYMOUS", "Runbook",
			"rejected the records of 1 request", "billing User:ANONYMOUS 127.0.0.1 kgo", "Recent errors", "no record without a key")
		b.get("clients?search=shop").expectText("!billing")
		member.Close()
		b.get("groups/details?id=g").expectText("Rebalances", "a new member joined", "a member left", "billing 127.0.0.1")
		shop.Close()
	}, brokertest.Topic("table", 1, "cleanup.policy=compact"))
}
