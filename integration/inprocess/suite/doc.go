// Package suite contains only tests. They run the compatibility suite (package compat) and its
// random requests (compat/differential) against in-process brokers, and check the reports.
package suite
