package api

import (
	"reflect"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestErrorResponseRepeatsTheRequest(t *testing.T) {
	code := kerr.IllegalSaslState.Code
	offsets := newErrorResponse(&kmsg.ListOffsetsRequest{Topics: []kmsg.ListOffsetsRequestTopic{
		{Topic: "orders", Partitions: []kmsg.ListOffsetsRequestTopicPartition{{Partition: 7}}},
	}}, code).(*kmsg.ListOffsetsResponse)
	if topic := offsets.Topics[0]; topic.Topic != "orders" || topic.Partitions[0].Partition != 7 || topic.Partitions[0].ErrorCode != code {
		t.Errorf("ListOffsets: %+v", offsets)
	}
	groups := newErrorResponse(&kmsg.DescribeGroupsRequest{Groups: []string{"billing"}}, code).(*kmsg.DescribeGroupsResponse)
	if group := groups.Groups[0]; group.Group != "billing" || group.ErrorCode != code {
		t.Errorf("DescribeGroups: %+v", groups)
	}
}

// TestErrorResponseOfEveryAPI checks that no request makes the reflection panic. Clients that have not
// authenticated can reach it.
func TestErrorResponseOfEveryAPI(t *testing.T) {
	for key := int16(0); key <= kmsg.MaxKey; key++ {
		if req := kmsg.RequestForKey(key); req != nil {
			giveEachListAnElement(reflect.ValueOf(req).Elem())
			req.SetVersion(req.MaxVersion())
			encoded := newErrorResponse(req, kerr.IllegalSaslState.Code).AppendTo(nil)
			if err := req.ResponseKind().ReadFrom(encoded); err != nil {
				t.Errorf("%s: %v", kmsg.NameForKey(key), err)
			}
		}
	}
}

func giveEachListAnElement(v reflect.Value) {
	if v.Kind() == reflect.Slice {
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		giveEachListAnElement(v.Index(0))
	}
	for i := 0; v.Kind() == reflect.Struct && i < v.NumField(); i++ {
		giveEachListAnElement(v.Field(i))
	}
}
