package config

var clientMetricsDefs = newSettingsTable([]*SettingDefinition{
	{
		Name: "interval.ms", Type: Int, Default: "300000", Class: Works,
		Doc: "How often the clients that a subscription selects push their metrics.",
	},
	{
		Name: "match", Type: List, Default: "", Class: Works,
		Doc: "Which clients a subscription selects: patterns of their ids, software and addresses. Empty selects all.",
	},
	{
		Name: "metrics", Type: List, Default: "", Class: Works,
		Doc: "Prefixes of the names of the metrics that are pushed. Empty pushes none.",
	},
})

// ClientMetricsSettings lists the settings of client metrics subscriptions (KIP-714, config resource
// type 16), sorted by name. They take effect only on brokers that have an admin listener (Moldau's
// HTTP port for metrics and health checks).
func ClientMetricsSettings() []*SettingDefinition { return clientMetricsDefs.sorted }
