// Package tieredtest tests tiered storage on whole brokers, with a store in memory that can fail. It contains only
// tests. A comment that names a report, such as kafka#17659, tells in which other system the fault was found; "plugin"
// is Aiven-Open/tiered-storage-for-apache-kafka.
package tieredtest
