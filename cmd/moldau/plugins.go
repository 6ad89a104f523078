package main

import (
	"github.com/moldau-broker/moldau/broker"
	"github.com/moldau-broker/moldau/plugin/balancer"
	"github.com/moldau-broker/moldau/plugin/console"
	"github.com/moldau-broker/moldau/plugin/kerberos"
	"github.com/moldau-broker/moldau/plugin/mirror"
	"github.com/moldau-broker/moldau/plugin/registry"
	"github.com/moldau-broker/moldau/plugin/s3"
	"github.com/moldau-broker/moldau/plugin/tables"
)

// plugins lists everything that this command adds to the Kafka broker. Settings turn the features on, and a feature
// that is off costs nothing at run time. Services start in this order, and stop in reverse.
//
// To add a plug-in, write a package below plugin/ and add a line here. plugin/balancer/doc.go explains how.
func plugins() []broker.Plugin {
	return []broker.Plugin{
		s3.Plugin(),             // S3 buckets and encryption: moldau.remote.url, moldau.tables.url.
		registry.Plugin(),       // The schema registry: moldau.registry.listener.
		tables.Plugin(),         // Iceberg tables of topics: moldau.tables.url.
		mirror.Plugin(),         // Copies of other clusters' topics: moldau.mirror.sources.
		console.Plugin(version), // The web console on the admin listener: moldau.console.
		balancer.Plugin(),       // Automatic reassignment of partitions: moldau.balancer.
		kerberos.Plugin(),       // The SASL mechanism GSSAPI: sasl.enabled.mechanisms.
	}
}
