//go:build !linux

package vfs

func bypassCache(uintptr) bool { return false }

func takesAlignedPages(uintptr) bool { return false }
