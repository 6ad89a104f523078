// Package mixed tests clusters that contain both Moldau processes and Apache Kafka processes. Both
// kinds of node start from the same settings file. The tests check the results with Apache Kafka's
// tools.
//
// The tests take minutes and need the build tag "mixed". Run them with "make check WHAT=mixed ALL=1", which builds the
// binary and downloads Apache Kafka. Start reading in cluster_test.go. The tests of TLS, SASL and
// ACLs are in security_test.go.
package mixed
