// Package inprocess runs brokers in the test's own process and talks to them with
// clients that the broker's module must not depend on, such as sarama and kafka-go. It
// is a module of its own, so that a program that imports the broker does not get these clients.
//
// The tests of this folder are the examples of docs/brokertest.md. Folder suite plays the
// compatibility suite, folder lives plays scenarios over restarts and long times.
package inprocess
