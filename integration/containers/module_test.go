package containers

import (
	"strings"
	"testing"
	"time"

	"github.com/testcontainers/testcontainers-go"
	"github.com/testcontainers/testcontainers-go/modules/kafka"
)

// TestModule checks that the Kafka module of testcontainers-go can start the image in place of
// Confluent's image, and that a client can then use the broker.
func TestModule(t *testing.T) {
	for name, opts := range map[string][]testcontainers.ContainerCustomizer{
		"as it is":          nil,
		"with a cluster id": {kafka.WithClusterID("4L6g3nShT-eMCtK--X86sw")},
		"with topics":       {testcontainers.WithEnv(map[string]string{"KAFKA_CREATE_TOPICS": "numbers:1:1"})},
	} {
		t.Run(name, func(t *testing.T) {
			began := time.Now()
			c, err := kafka.Run(t.Context(), imageName(), opts...)
			took := time.Since(began)
			if c != nil {
				removeAtCleanup(t, c)
			}
			if err != nil {
				t.Fatal(err)
			}
			t.Logf("kafka.Run took %v", took)
			brokers, err := c.Brokers(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			produce(t, brokers[0], "numbers", 0, 100)
			consume(t, brokers[0], "numbers", 100)
			checkStartScriptLog(t, logOf(t, c), formatted)

			// The broker must stop within ten seconds, because Docker kills the container after that
			// time.
			began = time.Now()
			timeout := stopIn
			if err := c.Stop(t.Context(), &timeout); err != nil {
				t.Fatal(err)
			}
			if log := logOf(t, c); time.Since(began) >= stopIn || !strings.Contains(log, "broker stopped") {
				t.Errorf("the broker did not stop by itself, in %v:\n%s", time.Since(began), log)
			}
		})
	}
}
