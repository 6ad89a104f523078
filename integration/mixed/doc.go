// Package mixed tests clusters in which each node is a process of Moldau or of Apache Kafka. Both
// start from the same settings file, and Apache's tools judge the result.
//
// The tests take minutes and need the build tag "mixed". Run them with "make mixed", which builds the
// binary and fetches Apache Kafka. Begin reading in cluster_test.go, and for TLS, SASL and ACLs in
// security_test.go.
package mixed
