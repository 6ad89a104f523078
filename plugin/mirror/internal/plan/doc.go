// Package plan decides what the coordinator of mirrors does. It is pure.
//
//   - topics.go: which topics are made, grown and changed.
//   - rounds.go: when the offsets that were read at the source may be committed here (M5).
//   - groups.go and position.go: which groups have moved here.
//   - commits.go: which offsets are committed. needs.go: which records their groups still need.
//   - disputes.go: which offsets here may be wrong. doubts.go: what the source has shown against a promotion.
//   - history.go: what the leaders of partitions are told, and how far their logs are trimmed.
//   - trust.go: which partitions are known to have all records, and which need a comparison.
//   - promote.go: whether a planned promotion would lose nothing (M6).
//   - acls.go: which ACLs are made and deleted.
//
// The types with JSON tags are stored in the topic __moldau_mirrors.
package plan
