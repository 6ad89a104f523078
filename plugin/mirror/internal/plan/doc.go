// Package plan makes the decisions of the mirror coordinator, without any I/O. The types with JSON tags are stored in the topic
// __moldau_mirrors. Begin with Round, which explains how group offsets are copied, and Position. These terms are not Kafka's:
//
//   - The source is the cluster that is copied. "Local" and "here" mean this cluster, which has the mirrors.
//   - A link is the topic setting that makes a topic a mirror (config.MirrorLink). A promotion removes it.
//   - In a poll, the coordinator reads the source's metadata and offsets. Each poll begins a round.
//   - A group has moved once its own consumers have committed here. The mirror then no longer changes those offsets.
//   - A gap is a range of offsets that the source had compacted away before the mirror could copy it.
//   - A comparison is a run of `moldau mirror verify`.
package plan
