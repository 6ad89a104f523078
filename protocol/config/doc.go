// Package config has Kafka's settings: the names, types, defaults, ranges and synonyms of
// broker, topic, group and client metrics settings, and what Moldau does with each.
// DescribeConfigs, CreateTopics, AlterConfigs, server.properties and `moldau config` all
// use these tables.
//
// Begin with def.go (definitions and the parsing of values), then topic.go and broker.go
// (the tables), then resolve.go (which value wins if a setting is set in several places).
// The package is pure: it reads no files and keeps no state.
//
// This package does not apply settings (see package broker) or store dynamic settings (see
// coordinator/controller).
package config
