// Package tablestest tests tables (docs/internals/adr/0036-tables.md), and has only tests.
//
// traps_test.go, access_test.go, upkeep_test.go and restore_test.go run whole brokers in synctest bubbles. The files
// sim*_test.go are the seeded simulation of commits and upkeep, and planted_test.go has the faults that it must find.
// drawn_test.go plays drawn faults on whole brokers. All of them read a table with reader_test.go, as a query engine would.
package tablestest
