// Package inprocess runs brokers in the test's own process and talks to them with
// clients that the broker's module must not depend on, such as sarama and kafka-go. It
// is a module of its own, so that a program that imports the broker does not get these clients.
//
// The tests in this directory are the examples of docs/guide/brokertest.md. The subdirectory "suite"
// runs the compatibility suite, and "lives" runs scenarios that span restarts and long periods
// of time.
package inprocess
