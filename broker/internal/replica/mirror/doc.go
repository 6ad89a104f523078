// Package mirror copies records from other clusters, the sources, into the mirror partitions that this broker leads. It fetches as a
// consumer does. Package follow decides what to do with each response, and plugin/mirror handles whole topics and groups.
//
// Each source has a router (router.go), which finds the leaders in the source's metadata. It assigns each partition (partition.go) to a
// lane (lane.go), which is a goroutine with one connection and one fetch session. After any error, the lane returns the partition to
// the router. Before the partition copies again, it fetches its own last batch (the "anchor") from the source and compares the two.
//
// A source may be hostile. Its responses use a fixed number of buffers (buffers.go), and wire.go never allocates memory according to a
// length that a response declares. The sources share only the limit of bytes per second.
package mirror
