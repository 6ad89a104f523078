//go:build !linux && !darwin

package vfs

func prepareMapping(uintptr) bool { return false }
