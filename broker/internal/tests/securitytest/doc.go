// Package securitytest tests TLS, SASL, ACLs, quotas and delegation tokens on whole brokers. It has
// only tests. They run in synctest bubbles, with the network and the data directories in memory.
//
// Begin with testbed_test.go, which starts nodes, and conn_test.go, which sends single requests.
package securitytest
