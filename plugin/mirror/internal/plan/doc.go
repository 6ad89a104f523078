// Package plan makes the decisions of the mirror coordinator, without any I/O. The types with JSON tags are stored in the topic
// __moldau_mirrors. Begin with Round, which explains how group offsets are copied, and Position. These terms are not Kafka's:
//
//   - The source is the cluster that is copied. "Local" and "here" mean this cluster, which has the mirrors.
//   - A link is the topic setting that makes a topic a mirror (config.MirrorLink). A promotion removes it.
//   - In a poll, the coordinator reads the source's metadata and offsets. Each poll begins a round.
//   - A group has moved if its own consumers commit here. In a trial, it does so while it still runs at the source.
//   - A gap is a range of offsets that the source had compacted away before the mirror could copy it.
//   - A comparison is a run of `moldau mirror verify`.
package plan
