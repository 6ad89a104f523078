// Package mirror copies records from other clusters into the mirror partitions that this broker leads. It fetches as a consumer
// does. Package follow decides what to do with each response, and plugin/mirror handles whole topics and groups.
//
// Each source cluster has a router (router.go), which finds the leaders in the source's metadata. It assigns each partition
// (partition.go) to a lane (lane.go), which is a goroutine with one connection and one fetch session. After any error, the lane
// returns the partition to the router. The partition then anchors again: it compares its last batch with the source's.
//
// A source is not trusted. Its responses use a fixed number of buffers (buffers.go), and wire.go allocates nothing by the lengths in
// them. The sources share only the limit of bytes per second.
package mirror
