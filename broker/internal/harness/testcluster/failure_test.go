package testcluster

import (
	"reflect"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// noRoom lists the APIs for which an error response cannot be built, each with the last version in
// which that is so. Their responses have no error code, or have one only for items that the request
// does not name.
var noRoom = map[kmsg.Key]int16{
	kmsg.AlterReplicaLogDirs: 2,
	kmsg.DescribeLogDirs:     2,
}

// TestEveryRequestCanFail checks that buildErrorResponse works for every API and version of Kafka
// 4.4, except those in noRoom. The response must still contain an error code after it is encoded and
// decoded.
func TestEveryRequestCanFail(t *testing.T) {
	const code = 3
	kversion.V4_4_0().EachMaxKeyVersion(func(k, maxVersion int16) {
		key := kmsg.Key(k)
		for v := int16(0); v <= maxVersion; v++ {
			q := kmsg.RequestForKey(int16(key))
			q.SetVersion(v)
			fillFields(reflect.ValueOf(q).Elem())
			// Encode and decode the request, to drop the fields that this version does not have.
			in := kmsg.RequestForKey(int16(key))
			in.SetVersion(v)
			if err := in.ReadFrom(q.AppendTo(nil)); err != nil {
				t.Fatalf("%s version %d: %v", key.Name(), v, err)
			}
			resp := buildErrorResponse(in, code)
			resp.SetVersion(v)
			out := in.ResponseKind()
			out.SetVersion(v)
			if err := out.ReadFrom(resp.AppendTo(nil)); err != nil {
				t.Fatalf("%s version %d: %v", key.Name(), v, err)
			}
			last, listed := noRoom[key]
			if want := !listed || v > last; (firstErrorCode(out) != 0) != want {
				t.Errorf("%s version %d: has the answer a code? %v, want %v: %+v", key.Name(), v, !want, want, out)
			}
		}
	})
}

// fillFields sets the strings, numbers, IDs, pointers and slices of a request to non-zero values,
// recursively.
func fillFields(v reflect.Value) {
	switch v.Kind() {
	case reflect.Struct:
		for i := range v.NumField() {
			if name := v.Type().Field(i).Name; name != "UnknownTags" && name != "Version" {
				fillFields(v.Field(i))
			}
		}
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		fillFields(v.Index(0))
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		fillFields(v.Elem())
	case reflect.String:
		v.SetString("x")
	case reflect.Array: // Arrays are UUIDs.
		v.Index(0).SetUint(1)
	case reflect.Int8, reflect.Int16, reflect.Int32, reflect.Int64:
		v.SetInt(1)
	}
}

// TestFailureNamesTheSame checks that an error response names the same topics, partitions or groups
// as its request.
func TestFailureNamesTheSame(t *testing.T) {
	code := kerr.NotLeaderForPartition.Code
	id := kafkaid.ID{1}
	for name, tc := range map[string]struct {
		req  kmsg.Request
		want kmsg.Response
	}{
		"Produce": {
			&kmsg.ProduceRequest{Version: 13, Topics: []kmsg.ProduceRequestTopic{
				{TopicID: id, Partitions: []kmsg.ProduceRequestTopicPartition{{Partition: 1}, {Partition: 4}}},
			}},
			&kmsg.ProduceResponse{Version: 13, Topics: []kmsg.ProduceResponseTopic{
				{TopicID: id, Partitions: []kmsg.ProduceResponseTopicPartition{failedProducePartition(1, code), failedProducePartition(4, code)}},
			}},
		},
		"a name that stands for a group": {
			&kmsg.DescribeGroupsRequest{Version: 5, Groups: []string{"g", "h"}},
			&kmsg.DescribeGroupsResponse{Version: 5, Groups: []kmsg.DescribeGroupsResponseGroup{
				failedDescribedGroup("g", code), failedDescribedGroup("h", code),
			}},
		},
		"numbers that stand for partitions": {
			&kmsg.AddPartitionsToTxnRequest{Version: 3, Topics: []kmsg.AddPartitionsToTxnRequestTopic{{Topic: "a", Partitions: []int32{7}}}},
			&kmsg.AddPartitionsToTxnResponse{Version: 3, ErrorCode: code, Topics: []kmsg.AddPartitionsToTxnResponseTopic{
				{Topic: "a", Partitions: []kmsg.AddPartitionsToTxnResponseTopicPartition{{Partition: 7, ErrorCode: code}}},
			}},
		},
		"another name of the list": {
			&kmsg.FindCoordinatorRequest{Version: 4, CoordinatorKeys: []string{"g"}},
			&kmsg.FindCoordinatorResponse{Version: 4, ErrorCode: code, Coordinators: []kmsg.FindCoordinatorResponseCoordinator{
				{Key: "g", ErrorCode: code},
			}},
		},
	} {
		t.Run(name, func(t *testing.T) {
			if diff := cmp.Diff(tc.want, buildErrorResponse(tc.req, code), cmp.AllowUnexported(kmsg.Tags{})); diff != "" {
				t.Error(diff)
			}
		})
	}
}

func failedProducePartition(n int32, code int16) kmsg.ProduceResponseTopicPartition {
	p := kmsg.NewProduceResponseTopicPartition()
	p.Partition, p.ErrorCode, p.BaseOffset, p.LogAppendTime, p.LogStartOffset = n, code, -1, -1, -1
	return p
}

func failedDescribedGroup(group string, code int16) kmsg.DescribeGroupsResponseGroup {
	g := kmsg.NewDescribeGroupsResponseGroup()
	g.Group, g.ErrorCode = group, code
	return g
}
