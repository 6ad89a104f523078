package config

// miscBrokerSettings lists the broker settings that fit no other category.
func miscBrokerSettings() []*SettingDefinition {
	return []*SettingDefinition{
		{
			Name: "config.providers", Type: List, Update: ClusterWide, Class: Works, FileOnly: true,
			Doc: "Names of providers for references such as ${env:NAME} in static settings: Kafka's providers for files, directories and variables.",
		},
		{
			Name: "delete.records.purgatory.purge.interval.requests", Type: Int, Default: "1", Class: Inert,
			Doc: "Setting of Kafka's purgatories, which do not exist here.",
		},
		{
			Name: "kafka.metrics.polling.interval.secs", Type: Int, Default: "10", Class: Inert,
			Doc: "Setting of Kafka's JMX metrics; see /metrics on the admin listener instead.",
		},
		{
			Name: "kafka.metrics.reporters", Type: List, Class: Ignored,
			Doc:     "Java classes that report metrics.",
			Instead: noReporters,
		},
		{
			Name: "metric.reporters", Type: List, Default: "org.apache.kafka.common.metrics.JmxReporter", Class: Ignored, Update: ClusterWide,
			Doc:     "Java classes that report metrics.",
			Instead: noReporters,
		},
		{
			Name: "metrics.num.samples", Type: Int, Default: "2", Class: Inert,
			Doc: "Setting of Kafka's JMX metrics; see /metrics on the admin listener instead.", check: minValidator(1),
		},
		{
			Name: "metrics.recording.level", Type: String, Default: "INFO", Class: Inert,
			Doc: "Setting of Kafka's JMX metrics; see /metrics on the admin listener instead.",
		},
		{
			Name: "metrics.sample.window.ms", Type: Long, Default: "30000", Class: Inert,
			Doc: "Setting of Kafka's JMX metrics; see /metrics on the admin listener instead.", check: minValidator(1),
		},
		{
			Name: "producer.purgatory.purge.interval.requests", Type: Int, Default: "1000", Class: Inert,
			Doc: "Setting of Kafka's purgatories, which do not exist here.",
		},
		{
			Name: "telemetry.max.bytes", Type: Int, Default: "1048576", Class: Works,
			Doc: "The most bytes of metrics that a client may push in one request, before and after decompression.", check: minValidator(1),
		},
	}
}
