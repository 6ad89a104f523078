package group

import (
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestLargeAnswerTakesNoFurtherGroup(t *testing.T) {
	const size = 64
	s, call := newClassicGroupShard(t, size)
	group := kmsg.NewOffsetFetchRequestGroup()
	group.Group, group.Topics = "g", []kmsg.OffsetFetchRequestGroupTopic{{Topic: "t", Partitions: make([]int32, size)}}
	ask := func(req kmsg.Request) any { return s.Step(call, 1, ClientRequest{Body: req}).Replies[0].Body }
	for asked, want := range map[int]int{2: 2, maxAnswerElements/size + 1: maxAnswerElements / size} {
		fetched := ask(&kmsg.OffsetFetchRequest{Version: 9, Groups: slices.Repeat([]kmsg.OffsetFetchRequestGroup{group}, asked)})
		described := ask(&kmsg.DescribeGroupsRequest{Version: 5, Groups: slices.Repeat([]string{"g"}, asked)})
		if f, d := len(fetched.(*kmsg.OffsetFetchResponse).Groups), len(described.(*kmsg.DescribeGroupsResponse).Groups); f != want || d != want {
			t.Errorf("of %d groups, %d are fetched and %d described, want %d", asked, f, d, want)
		}
	}
}
