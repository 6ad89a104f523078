package explain

import (
	"strings"
	"testing"

	"github.com/moldau-broker/moldau/internal/tagged/activity"
)

func TestDescribeTopics(t *testing.T) {
	produce, commit := request("Produce", "t", "", "", 1), request("OffsetCommit", "t", "", "", 1)
	commit.Group = "g"
	fetch := func(partition int32) activity.Event {
		e := request("Fetch", "t", "", "", 1)
		e.Bytes, e.PartitionsWithRecords = 1, activity.PartitionSet(0).With(partition)
		return e
	}
	events := func(e ...activity.Event) []activity.Event { return e }
	a, b := []byte("secret a"), []byte("secret b")
	keyed := []Record{{0, 0, a}, {0, 1, a}, {1, 0, b}}
	committed := func(offsets map[int32]int64) Topic {
		return Topic{Records: keyed, Committed: map[string]map[int32]int64{"g": offsets}}
	}
	for name, tc := range map[string]struct {
		topic         Topic
		events        []activity.Event
		want, wantNot string
	}{
		"nothing was sent":                  {Topic{}, events(request("Metadata", "t", "", "", 1)), "without a flush", "received"},
		"records went to another topic":     {Topic{}, events(request("Metadata", "t", "", "", 1), request("Produce", "u", "", "", 1)), "No client has written to it", "flush"},
		"the producer was denied":           {Topic{}, events(request("Metadata", "t", "", "TOPIC_AUTHORIZATION_FAILED", 1)), "No client has written", "flush"},
		"records were sent and are gone":    {Topic{}, events(produce), "0 records", "No client"},
		"a large topic":                     {Topic{IsTooLarge: true}, events(fetch(0)), "many records", "No client"},
		"each key has one partition":        {Topic{Records: keyed}, events(produce), "No client has received", "order"},
		"a key has two partitions":          {Topic{Records: []Record{{0, 0, a}, {1, 0, a}}}, events(produce), "Partitions 0 and 1 have records with the same key", "secret"},
		"no keys in one partition":          {Topic{Records: []Record{{0, 0, nil}, {0, 1, nil}}}, events(produce), "2 records", "order"},
		"no keys in two partitions":         {Topic{Records: []Record{{0, 0, nil}, {1, 0, nil}}}, events(produce), "spread over 2 partitions", "same key"},
		"the test has written the records":  {Topic{Records: []Record{{0, 0, nil}, {1, 0, nil}}}, nil, "2 records", "order"},
		"all partitions were read":          {Topic{Records: keyed}, events(fetch(0), fetch(1)), `went to client "app".`, "none"},
		"a group has not read a partition":  {Topic{Records: keyed}, events(fetch(1), commit), "none of those in partition 0.", "without a group"},
		"a high partition is not tracked":   {Topic{Records: []Record{{activity.MaxPartitionsInSet, 0, a}}}, events(fetch(activity.MaxPartitionsInSet)), "went to", "none"},
		"members follow each other":         {Topic{Records: keyed}, append(membership("+a -a +b"), commit), "3 records", "members"},
		"members share a group":             {Topic{Records: keyed}, append(membership("+a +b -a -b"), commit), "2 members at once", "committed"},
		"nothing is committed":              {committed(map[int32]int64{}), events(commit), "committed no offset", "plus one"},
		"everything is committed":           {committed(map[int32]int64{0: 2, 1: 1}), events(commit), "committed 3 of 3 records", "plus one"},
		"one partition is one record short": {committed(map[int32]int64{0: 1, 1: 1}), events(commit), "committed 2 of 3 records", "plus one"},
		"each is one record short":          {committed(map[int32]int64{0: 1, 1: 0}), events(commit), "plus one", "no offset"},
	} {
		tc.topic.Name, tc.topic.Partitions = "t", 2
		if got := describeTopics([]Topic{tc.topic}, tc.events); !strings.Contains(got, tc.want) || strings.Contains(got, tc.wantNot) {
			t.Errorf("%s: want %q and not %q in:\n%s", name, tc.want, tc.wantNot, got)
		}
	}
	if got := Story(events(produce), 1, []Topic{{Name: "t", Records: keyed}}, nil, 9); strings.Contains(got, "No client") {
		t.Errorf("a story with missing events says what no client did:\n%s", got)
	}
}
