// Package runbook names the headings of docs/guide/runbook.md, so that an error can link to the steps that mend it.
// internal/conventions/runbook_test.go checks that the headings exist, and that each logged error has a link.
package runbook

import (
	"log/slog"
	"strings"
)

// Entry is a heading of the runbook.
type Entry string

// The entries to which code links.
const (
	NodeDown             Entry = "A node is down"
	NodeCannotWork       Entry = "A node runs but does not work"
	NodeLostData         Entry = "A node has lost its data"
	MajorityGone         Entry = "Two of three nodes are gone"
	DiskFull             Entry = "A disk is full"
	DiskFailed           Entry = "A disk has failed"
	FileUnreadable       Entry = "A file cannot be read"
	RecordsCorrupt       Entry = "Records are corrupt"
	ReadersStop          Entry = "Consumers stop at corrupt records"
	NoLeader             Entry = "A partition has no leader"
	RecordsTruncated     Entry = "Records were truncated"
	SchemasLost          Entry = "Schemas are lost"
	MetadataCorrupt      Entry = "The metadata log is corrupt"
	TwoLeaders           Entry = "The quorum has two leaders"
	GroupAhead           Entry = "A consumer group is ahead of its partition"
	OpenTransaction      Entry = "A transaction stays open"
	RecordsRejected      Entry = "Records of a producer are rejected"
	RepeatedRebalances   Entry = "A group rebalances again and again"
	NoCoordinator        Entry = "A coordinator does not respond"
	TooManyGroups        Entry = "There are too many groups or transactional IDs"
	BackupLate           Entry = "The backup is late"
	UploadsStopped       Entry = "Uploads to the bucket have stopped"
	OldRecordsUnreadable Entry = "Old records cannot be read"
	SharedBucket         Entry = "Two clusters use one bucket"
	TableStopped         Entry = "A table waits or has stopped"
	MirrorStopped        Entry = "A mirror has stopped"
	WrongSetting         Entry = "A setting does not work"
	Bug                  Entry = "Moldau has hit a bug"
)

// ForDiskError returns the entry for a failed write. A full disk needs free space, not a replacement.
func ForDiskError(isFull bool) Entry {
	if isFull {
		return DiskFull
	}
	return DiskFailed
}

const page = "https://github.com/moldau-broker/moldau/blob/main/docs/guide/runbook.md"

// URL returns the address of the entry. The empty entry has none.
func (e Entry) URL() string {
	if e == "" {
		return ""
	}
	return page + "#" + strings.ReplaceAll(strings.ToLower(string(e)), " ", "-")
}

// Attr returns the link for a line of the log.
func (e Entry) Attr() slog.Attr { return slog.String("runbook", e.URL()) }
