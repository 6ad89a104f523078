package scenario

import (
	"reflect"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestPlaceholdersOfAFailedPartitionAreDetails(t *testing.T) {
	type partition = kmsg.ProduceResponseTopicPartition
	for _, tc := range []struct {
		got, want partition
		text      string
		detail    bool
	}{
		{partition{ErrorCode: 48}, partition{ErrorCode: 48, BaseOffset: -1}, "BaseOffset: got 0, want -1", true},
		{partition{ErrorCode: 47}, partition{ErrorCode: 48, BaseOffset: -1}, "BaseOffset: got 0, want -1", false},
		{partition{}, partition{LogAppendTime: -1}, "LogAppendTime: got 0, want -1", false},
		{partition{ErrorCode: 3}, partition{ErrorCode: 3, Partition: -1}, "Partition: got 0, want -1", false},
		{partition{ErrorCode: 59}, partition{ErrorCode: 59, LogStartOffset: 5}, "LogStartOffset: got 0, want 5", false},
		{partition{}, partition{ErrorMessage: new("why")}, `ErrorMessage: got null, want "why"`, true},
		{
			partition{ErrorCode: 87},
			partition{ErrorCode: 87, ErrorRecords: []kmsg.ProduceResponseTopicPartitionErrorRecord{}},
			"ErrorRecords: got null, want []", true,
		},
	} {
		all := fieldDifferences("", reflect.ValueOf(tc.got), reflect.ValueOf(tc.want))
		if want := (fieldDifference{tc.text, tc.detail}); !slices.Contains(all, want) {
			t.Errorf("got %+v, want %+v among them", all, want)
		}
	}
}
