// Package config defines Kafka's broker, topic, group and client metrics settings. For each setting,
// it has the name, type, default, range and synonyms, and how far Moldau supports it.
// DescribeConfigs, CreateTopics, AlterConfigs, the parsing of server.properties and `moldau settings`
// all use these definitions.
//
// Begin with def.go (definitions and the parsing of values), then topic.go and broker.go (the
// tables), then resolve.go (which value wins if a setting is set in several places) and review.go (which
// values cause a warning or a refusal). The package keeps no state.
// Only ResolveProviderReferences reads files and environment variables.
//
// This package does not apply settings (see package settings) or store dynamic settings (see
// coordinator/controller).
package config
