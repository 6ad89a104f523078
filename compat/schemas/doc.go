// Package schemas holds the schema registry against real clients. It has only tests; the script run starts them.
//
// It is a module of its own, because Confluent's serializers for Go need cgo and many dependencies.
package schemas
