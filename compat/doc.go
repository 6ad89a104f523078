// Package compat tests how closely a broker behaves like Apache Kafka. README.md in this folder is the guide.
//
// A scenario is a small test case with a stable ID and a rule in one sentence. Most scenarios send raw requests
// over a plain connection, because they check exact versions, error codes and bytes. A Runner runs the scenarios
// and returns a Report. Apache Kafka is the reference: if Kafka fails a scenario, the scenario is wrong. No other
// broker, Moldau included, has exceptions in the scenarios.
//
// Start reading at run.go. The scenarios are in compat/scenarios, with one folder for each area, and package
// compat/scenario is the framework for writing them. Command compat/cmd/moldau-compat runs them from the command
// line, and package compat/compattest from a Go test.
//
// This module does not import the broker. The tests that run the scenarios against in-process brokers are in
// integration/inprocess. The test suites of client libraries are in separate folders, such as compat/franz-go.
package compat
