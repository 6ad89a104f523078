//go:build !invariants

package protocol

func poisonFreedBuffer([]byte) {}
