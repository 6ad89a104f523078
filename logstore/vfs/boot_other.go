//go:build !linux && !darwin && !windows

package vfs

func bootID() string { return "" }
