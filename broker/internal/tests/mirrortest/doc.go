// Package mirrortest tests mirrors between clusters of whole brokers, in a testing/synctest bubble. It has only tests.
//
// The tests named TestTrapN play cases that other products have got wrong. sim_test.go draws faults for two clusters
// from a seed, and planted_test.go breaks the broker to show that its checks find each break.
package mirrortest
