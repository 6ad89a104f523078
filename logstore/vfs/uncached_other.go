//go:build !linux

package vfs

func bypassCache(uintptr) bool { return false }
