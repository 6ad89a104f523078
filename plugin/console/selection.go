package console

import (
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/client/serde"
	"github.com/moldau-broker/moldau/internal/units"
	"github.com/moldau-broker/moldau/plugin/console/internal/records"
	"github.com/moldau-broker/moldau/plugin/console/internal/ui"
	"github.com/moldau-broker/moldau/protocol/config"
)

const hiddenRecordsMessage = "Records are hidden, because " + config.ConsoleRecords + " is false."

// topicRecordsQuery describes which records of a topic an HTTP request asks for.
type topicRecordsQuery struct {
	records.Query

	fetch records.FetchFunc
	// laterRanges are those of the partitions beyond maxBrowsedPartitions. applyPagingParams sets them.
	laterRanges []records.OffsetRange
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
	sel.fetch = t.newFetchFunc(v.kafka)
	fields, err := serde.ParseFieldFilter(v.formValue("field"))
	if err != nil {
		return sel, newFieldError("field", "%v.", err)
	}
	switch number, err := v.parseIntParam("partition", 32); {
	case err != nil:
		return sel, err
	case number >= int64(len(t.partitions)):
		return sel, &fieldError{kerr.UnknownTopicOrPartition, "partition"}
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
		Key: v.formValue("key"), Value: v.formValue("value"), Header: v.formValue("header"), Fields: fields,
		KeyFormat: records.DisplayFormat(v.formValue("key-as")), ValueFormat: records.DisplayFormat(v.formValue("value-as")),
	}
	registry, err := v.registry()
	v.warnIfLoadFailed("Schemas", err)
	sel.Decoder = serde.NewDecoder(t.name, registry, v.registryTimeout())
	return sel, nil
}

func (t topic) newFetchFunc(cl *client.Client) records.FetchFunc {
	return records.NewLeaderFetchFunc(cl.Raw, kmsg.MetadataResponseTopic{Topic: &t.name, TopicID: t.id, Partitions: t.partitions})
}

// resolveStartOffsets converts the request parameter "from" to the offset at which the selected
// records start in each partition. from is an offset, a time, "newest", "beginning" or empty.
func (v *userRequest) resolveStartOffsets(from string, partitions []client.TopicPartition) (int64ByPartition, error) {
	if at, ok := parseTime(from, time.Now()); ok {
		return v.loadOffsetsAtTimestamp(partitions, at.UnixMilli()), nil
	}
	offset, err := strconv.ParseUint(removeThousandsSeparators(from), 10, 63)
	if err != nil && !slices.Contains([]string{"", "newest", "beginning"}, from) {
		return nil, newFieldError("from", "Records cannot begin at %q. Use newest, beginning, an offset, or %s.", from, timeExamples)
	}
	offsets := int64ByPartition{}
	for _, p := range partitions {
		offsets[p] = int64(offset)
	}
	return offsets, nil
}

var groupedNumber = regexp.MustCompile(`^[+-]?\d{1,3}(,\d{3})+$`)

// removeThousandsSeparators turns "1,500", as the pages write it, into "1500". It keeps other commas, because "1,5h" is not 15 hours.
func removeThousandsSeparators(text string) string {
	if groupedNumber.MatchString(text) {
		return strings.ReplaceAll(text, ",", "")
	}
	return text
}

const timeExamples = `a time such as "2026-01-31 14:00" or "7d ago"`

// parseTime is units.ParseMoment, but a time without a zone is in UTC, as the pages say.
func parseTime(text string, now time.Time) (time.Time, bool) {
	for _, missing := range []string{"", "Z", " 00:00Z"} {
		if at, ok := units.ParseMoment(text+missing, now); ok {
			return at, true
		}
	}
	return time.Time{}, false
}

// A cursor is a URL parameter with one offset per partition. For example, "0-15.1-7" means offset
// 15 in partition 0 and offset 7 in partition 1. The cursor "start" holds lower bounds, and the
// cursor "end" holds upper bounds.

// maxBrowsedPartitions is the maximum number of partitions that a list of records reads at one time. The
// page's URL holds an offset for each of them, and the URL must stay below the 8 KiB that proxies
// accept. The next partitions follow when these are read; the parameter "first" is the first of them.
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

func splitRanges(ranges []records.OffsetRange) (now, later []records.OffsetRange) {
	n := min(len(ranges), maxBrowsedPartitions)
	return ranges[:n], ranges[n:]
}

// applyPagingParams limits the selected offsets to the request's paging parameters "start" and "end". It
// shows a warning if the page omits partitions.
func (v *userRequest) applyPagingParams(sel *topicRecordsQuery) {
	if sel.unavailablePartitions > 0 {
		v.notices = append(v.notices, ui.NoticeBox(ui.Warning, "This page leaves out "+ui.FormatCountWithNoun(sel.unavailablePartitions, "unavailable partition")+"."))
	}
	first, _ := strconv.Atoi(v.formValue("first")) // An invalid number means 0.
	sel.Ranges = slices.DeleteFunc(sel.Ranges, func(r records.OffsetRange) bool { return r.End == 0 || int(r.Partition) < first })
	sel.Ranges, sel.laterRanges = splitRanges(sel.Ranges)
	if len(sel.laterRanges) > 0 && (!sel.Filter.HasConditions() || v.formValue("tail") != "") {
		v.notices = append(v.notices, ui.NoticeBox(ui.Warning, fmt.Sprintf("This page reads the partitions %d to %d. The others follow after their last page, or enter a partition.",
			sel.Ranges[0].Partition, sel.Ranges[len(sel.Ranges)-1].Partition)))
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
