//go:build !linux

package faults

func (r *faultRun) failDisk([]int) { r.logf("SKIP fail-disk: it needs Linux") }
