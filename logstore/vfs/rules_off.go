//go:build !windowsrules

package vfs

// memHasWindowsRules is true with the build tag "windowsrules"; see windowsMemDisk.
const memHasWindowsRules = false
