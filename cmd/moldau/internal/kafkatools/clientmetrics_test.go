package kafkatools

import "testing"

func TestClientMetrics(t *testing.T) {
	const tool = "kafka-client-metrics $C "
	s := newSecuredToolRunner(t)
	s.expectExactly(tool+"--alter --name a --metrics x,y --metrics z --interval 1000 --match client_id=c", "Altered client metrics config for a.\n")
	s.expect(tool+"--alter --name a --interval=", 0, "Altered")
	s.expectExactly(tool+"--describe", "Client metrics configs for a are:\n  interval.ms=300000\n  match=client_id=c\n  metrics=x,y,z\n")
	s.expectExactly(tool+"--list", "a\n")
	s.expect(tool+"--alter --generate-name --interval 99", 1, "command : Invalid value 99 for interval.ms")
	s.expect(tool+"--alter --interval 100", 1, "One of --name or --generate-name")
	s.expect(tool+"--delete", 1, "name must be specified")
	s.expectExactly(tool+"--delete --name a", "Deleted client metrics config for a.\n")
	s.expect(tool+"--describe --name a", 0, "doesn't exist")
}
