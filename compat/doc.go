// Package compat tests how closely a broker behaves like Apache Kafka.
//
// The package runs scenarios against the broker. A scenario is a small test case with a stable
// ID and one sentence that describes Kafka's behavior. Scenarios send raw requests over a
// plain connection, because they check exact versions, error codes and bytes. A Runner runs
// the scenarios and returns a Report. Two reports can be compared.
//
// Apache Kafka is the reference: if Kafka 4.4 fails a scenario, the scenario is wrong. A
// scenario may also accept behavior in which Moldau deliberately differs from Kafka
// (docs/reference/deviations.md). The report marks such a result as a deviation, or as a failure if
// Runner.Strict is set.
//
// The scenarios are in compat/scenarios, with one folder for each area (the first word of a
// scenario ID). Start reading at compat/scenarios/produce. Package compat/scenario is the
// framework for writing scenarios, and compat/cmd/moldau-compat runs them from the command
// line.
//
// This module does not import the broker. The tests that run the scenarios against in-process
// brokers are in integration/inprocess. The test suites of client libraries are in separate
// folders, such as compat/franz-go.
package compat
