package config

// miscBrokerSettings lists the broker settings that fit no other category.
func miscBrokerSettings() []*SettingDefinition {
	return []*SettingDefinition{
		{
			Name: "config.providers", Type: List, Update: ClusterWide, Class: Works,
			Doc: "Names of providers for references such as ${env:NAME} in static settings: Kafka's providers for files, directories and variables.",
		},
		{
			Name: "delete.records.purgatory.purge.interval.requests", Type: Int, Default: "1",
			Doc: "Setting of Kafka's purgatories, which do not exist here.",
		},
		{
			Name: "kafka.metrics.polling.interval.secs", Type: Int, Default: "10",
			Doc: "Setting of Kafka's JMX metrics; see /metrics on the admin listener instead.",
		},
		{
			Name: "kafka.metrics.reporters", Type: List,
			Doc: "Setting of Kafka's JMX metrics; see /metrics on the admin listener instead.",
		},
		{
			Name: "metric.reporters", Type: List, Default: "org.apache.kafka.common.metrics.JmxReporter", Update: ClusterWide,
			Doc: "Setting of Kafka's JMX metrics; see /metrics on the admin listener instead.",
		},
		{
			Name: "metrics.num.samples", Type: Int, Default: "2",
			Doc: "Setting of Kafka's JMX metrics; see /metrics on the admin listener instead.", check: minValidator(1),
		},
		{
			Name: "metrics.recording.level", Type: String, Default: "INFO",
			Doc: "Setting of Kafka's JMX metrics; see /metrics on the admin listener instead.",
		},
		{
			Name: "metrics.sample.window.ms", Type: Long, Default: "30000",
			Doc: "Setting of Kafka's JMX metrics; see /metrics on the admin listener instead.", check: minValidator(1),
		},
		{
			Name: "producer.purgatory.purge.interval.requests", Type: Int, Default: "1000",
			Doc: "Setting of Kafka's purgatories, which do not exist here.",
		},
		{
			Name: "telemetry.max.bytes", Type: Int, Default: "1048576", Class: Works,
			Doc: "The most bytes of metrics that a client may push in one request, before and after decompression.", check: minValidator(1),
		},
	}
}
