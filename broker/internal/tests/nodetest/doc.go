// Package nodetest tests whole nodes through package broker: how they start and stop, form clusters, and
// live with corrupt directories. Most tests run in a synctest bubble, with the network and the disks in
// memory. singlenode_test.go has the helpers for one node, and quorum_test.go those for a cluster.
package nodetest
