package console

import (
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/service/console/records"
	"github.com/moldau-broker/moldau/internal/service/console/ui"
	"github.com/moldau-broker/moldau/protocol/config"
)

const hiddenRecordsMessage = "Records are hidden, because " + config.ConsoleRecords + " is false."

// topicRecordsQuery describes which records of a topic an HTTP request asks for.
type topicRecordsQuery struct {
	records.Query

	fetch records.FetchFunc
	// unavailablePartitions counts the selected partitions whose offsets are unknown because no leader
	// answers.
	unavailablePartitions int
}

// buildTopicRecordsQuery determines which records of a topic the request asks for. It fails if the
// console is configured to hide records. This is the only place that must enforce that setting,
// because every page that shows records calls this function.
func (v *userRequest) buildTopicRecordsQuery(t topic) (sel topicRecordsQuery, _ error) {
	if !v.showsRecords {
		return sel, newHTTPError(http.StatusForbidden, hiddenRecordsMessage)
	}
	sel.fetch = records.NewLeaderFetchFunc(v.kafka.Raw, kmsg.MetadataResponseTopic{Topic: &t.name, TopicID: t.id, Partitions: t.partitions})
	switch number, err := v.parseIntParam("partition", 32); {
	case err != nil:
		return sel, err
	case number >= int64(len(t.partitions)):
		return sel, kerr.UnknownTopicOrPartition
	case number >= 0:
		t.partitions = t.partitions[number : number+1]
	}
	partitions := onlinePartitions(t)
	starts, ends := v.loadOffsetsAtTimestamp(partitions, client.Earliest), v.loadOffsetsAtTimestamp(partitions, client.Latest)
	from := strings.TrimSpace(v.formValue("from"))
	wanted, err := v.resolveStartOffsets(from, partitions)
	if err != nil {
		return sel, err
	}
	counts := wanted.subtractFromEndOffsets(ends)
	for _, p := range partitions {
		if starts.getOrNil(p) != nil && counts.getOrNil(p) != nil {
			sel.Ranges = append(sel.Ranges, records.OffsetRange{Partition: p.Partition, Start: max(starts[p], ends[p]-counts[p]), End: ends[p]})
		}
	}
	sel.unavailablePartitions = len(t.partitions) - len(sel.Ranges)
	sel.NewestFirst, sel.BudgetBytes = from == "" || from == "newest", records.DefaultBudgetBytes
	sel.Filter = records.Filter{
		Key: v.formValue("key"), Value: v.formValue("value"), Header: v.formValue("header"),
		KeyFormat: records.DisplayFormat(v.formValue("key-as")), ValueFormat: records.DisplayFormat(v.formValue("value-as")),
	}
	return sel, nil
}

// resolveStartOffsets converts the request parameter "from" to the offset at which the selected
// records start in each partition. from is an offset, a time, "newest", "beginning" or empty.
func (v *userRequest) resolveStartOffsets(from string, partitions []client.TopicPartition) (int64ByPartition, error) {
	if at, ok := parseTime(from, time.Now()); ok {
		return v.loadOffsetsAtTimestamp(partitions, at.UnixMilli()), nil
	}
	offset, err := strconv.ParseUint(strings.ReplaceAll(from, ",", ""), 10, 63)
	if err != nil && !slices.Contains([]string{"", "newest", "beginning"}, from) {
		return nil, newHTTPError(http.StatusBadRequest, "Records cannot begin at %q. Use newest, beginning, an offset, or %s.", from, timeExamples)
	}
	offsets := int64ByPartition{}
	for _, p := range partitions {
		offsets[p] = int64(offset)
	}
	return offsets, nil
}

const timeExamples = `a time such as "2026-01-31 14:00" (UTC) or "15m ago"`

// parseTime parses a point in time. It refuses times before 1970, because negative timestamps have special
// meanings in ListOffsets.
func parseTime(text string, now time.Time) (time.Time, bool) {
	if age, ok := strings.CutSuffix(text, " ago"); ok {
		d, err := time.ParseDuration(age)
		return now.Add(-d), err == nil && now.Add(-d).Unix() >= 0
	}
	for _, layout := range []string{"2006-01-02 15:04:05Z07:00", time.DateTime, "2006-01-02 15:04", time.DateOnly} {
		if at, err := time.Parse(layout, strings.Replace(text, "T", " ", 1)); err == nil {
			return at, at.Unix() >= 0
		}
	}
	return time.Time{}, false
}

// A cursor is a URL parameter with one offset per partition. For example, "0-15.1-7" means offset
// 15 in partition 0 and offset 7 in partition 1. The cursor "start" holds lower bounds, and the
// cursor "end" holds upper bounds.

// maxBrowsedPartitions is the maximum number of partitions that one list of records reads from. The
// page's URL holds an offset for each partition, and the URL must stay below the 8 KiB that proxies
// accept.
const maxBrowsedPartitions = 256

func offsetRangeStart(r records.OffsetRange) int64 { return r.Start }
func offsetRangeEnd(r records.OffsetRange) int64   { return r.End }

func formatPageCursor(ranges []records.OffsetRange, offset func(records.OffsetRange) int64) string {
	parts := make([]string, len(ranges))
	for i, r := range ranges {
		parts[i] = fmt.Sprintf("%d-%d", r.Partition, offset(r))
	}
	return strings.Join(parts, ".")
}

// parsePageCursor ignores invalid parts.
func parsePageCursor(text string) map[int32]int64 {
	offsets := map[int32]int64{}
	for part := range strings.SplitSeq(text, ".") {
		var partition int32
		var offset int64
		if _, err := fmt.Sscanf(part, "%d-%d", &partition, &offset); err == nil && offset >= 0 {
			offsets[partition] = offset
		}
	}
	return offsets
}

// applyPagingParams limits the selected offsets to the request's paging parameters "start" and "end". It
// shows a warning if the page omits partitions.
func (v *userRequest) applyPagingParams(sel *topicRecordsQuery) {
	if sel.unavailablePartitions > 0 {
		v.notices = append(v.notices, ui.NoticeBox(ui.Warning, "This page leaves out "+ui.FormatCountWithNoun(sel.unavailablePartitions, "unavailable partition")+"."))
	}
	sel.Ranges = slices.DeleteFunc(sel.Ranges, func(r records.OffsetRange) bool { return r.End == 0 })
	if len(sel.Ranges) > maxBrowsedPartitions {
		sel.Ranges = sel.Ranges[:maxBrowsedPartitions]
		v.notices = append(v.notices, ui.NoticeBox(ui.Warning,
			fmt.Sprintf("This page reads partitions up to %d. Enter a partition to read another one.", sel.Ranges[len(sel.Ranges)-1].Partition)))
	}
	starts, ends := parsePageCursor(v.formValue("start")), parsePageCursor(v.formValue("end"))
	for i := range sel.Ranges {
		r := &sel.Ranges[i]
		r.Start = max(r.Start, starts[r.Partition])
		if end, ok := ends[r.Partition]; ok {
			r.End = min(r.End, end)
		}
	}
}
