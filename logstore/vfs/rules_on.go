//go:build windowsrules

package vfs

const memHasWindowsRules = true
