//go:build !race

package suite_test

// patience multiplies the time limit of each scenario. Without the race detector, the normal limit is
// enough.
const patience = 1
