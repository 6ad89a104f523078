// Package vfstest wraps a file system so that it fills up or ignores the case of names. Only tests use it.
package vfstest
