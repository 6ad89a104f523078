// Package suite contains only tests. They run the Kafka compatibility suite (package compat) against
// in-process brokers. They do the same with the random requests of package
// compat/differential.
package suite
