// Package mirror copies the mirror partitions that this broker leads from their sources, which are other clusters. It
// fetches as a consumer does. Package follow decides what happens with each answer.
//
// Each source has a router (router.go), which asks the source's metadata for the leaders. It gives each partition
// (partition.go) to a lane (lane.go): a goroutine with one connection and one fetch session. After any error, the lane
// gives the partition back. So each partition anchors again whenever its way to the source has changed.
//
// A source is not trusted. Its responses wait for one of a few buffers (buffers.go), and wire.go reads them without
// believing a length. The sources share nothing but the limit of bytes per second.
//
// What concerns whole topics and groups is in plugin/mirror.
package mirror
