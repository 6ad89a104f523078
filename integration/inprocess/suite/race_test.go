//go:build race

package suite_test

// patience multiplies the time limit of each scenario, because the race detector slows the broker
// down. A scenario that tries every API version sends hundreds of requests. On a busy machine, such a
// scenario exceeded its limit of 20 s.
const patience = 6
