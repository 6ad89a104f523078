// Package releasetest checks that the tree opens all that each release has stored: data directories, buckets, backups, tables,
// mirrors and schemas. The binary of each release has written its archives in testdata; see docs/internals/releases.md.
package releasetest
