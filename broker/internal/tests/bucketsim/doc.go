// Package bucketsim plays rival leaders of one tiered partition against each other. It contains only tests.
//
// The leaders are real manifest.Writer values. Nobody tells an old one to stop, and the store fails, answers late, and
// applies calls that it has reported as failed. That is far harsher than a cluster, in which rivals are rare, so this is
// where each rule of the protocol has its planted fault. Package sim runs the same code in whole clusters.
package bucketsim
