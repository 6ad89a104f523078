package api

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/rpc"
)

// TestTooManyElements checks that a request may have maxElements array elements, but no more. The
// limit exists because a few bytes of a request can cause a large response.
func TestTooManyElements(t *testing.T) {
	lookUp := kmsg.NewPtrMetadataRequest()
	lookUp.Version = 13
	produce := kmsg.NewPtrProduceRequest()
	produce.Version = 12
	epochs := kmsg.NewPtrOffsetForLeaderEpochRequest()
	epochs.Version, epochs.ReplicaID = 4, -1
	for name, tc := range map[string]struct {
		request kmsg.Request
		fill    func(n int)
		fits    int
	}{
		"nameless topics": {lookUp, func(n int) { lookUp.Topics = make([]kmsg.MetadataRequestTopic, n) }, maxElements},
		"topics":          {produce, func(n int) { produce.Topics = make([]kmsg.ProduceRequestTopic, n) }, maxElements},
		"nested": {
			epochs, func(n int) {
				epochs.Topics = make([]kmsg.OffsetForLeaderEpochRequestTopic, 2)
				epochs.Topics[1].Partitions = make([]kmsg.OffsetForLeaderEpochRequestTopicPartition, n)
			}, maxElements - 2,
		},
		"nested, counted": {
			produce, func(n int) {
				produce.Topics = make([]kmsg.ProduceRequestTopic, 2)
				produce.Topics[1].Partitions = make([]kmsg.ProduceRequestTopicPartition, n)
			}, maxElements - 2,
		},
	} {
		t.Run(name, func(t *testing.T) {
			n := newNode(t, 1)
			tc.fill(tc.fits)
			if _, err := n.Serve(t.Context(), rawRequestOf(tc.request)); err != nil {
				t.Errorf("%d: %v", tc.fits, err)
			}
			tc.fill(tc.fits + 1)
			if _, err := n.Serve(t.Context(), rawRequestOf(tc.request)); !isErrorOfType[*decodeError](err) {
				t.Errorf("%d: %v, want a decodeError", tc.fits+1, err)
			}
		})
	}
}

// TestCharge checks that reserveResponseMemory reserves twice the size of each piece of a response,
// and returns the error when the reservation is refused.
func TestCharge(t *testing.T) {
	var asked int64
	refused := errors.New("no memory")
	call := &rpc.Request{Reserve: func(n int64) error {
		if asked += n; asked > 10<<20 {
			return refused
		}
		return nil
	}}
	piece := kmsg.NewDescribeConfigsResponseResource()
	piece.ResourceName = string(make([]byte, 1<<20))
	var err error
	pieces := 0
	for err == nil && pieces < 100 {
		err = reserveResponseMemory(call, &piece)
		pieces++
	}
	if !errors.Is(err, refused) || pieces != 5 && pieces != 6 {
		t.Errorf("%v after %d pieces of 1 MiB that are twice in memory, want 10 MiB to be refused", err, pieces)
	}
}

func TestFetchedOffsetsAreSizedAsByReflection(t *testing.T) {
	g := &kmsg.OffsetFetchResponseGroup{Group: "group", Topics: make([]kmsg.OffsetFetchResponseGroupTopic, 2, 3)}
	g.Topics[1].Topic, g.Topics[1].Partitions = "topic", make([]kmsg.OffsetFetchResponseGroupTopicPartition, 2, 5)
	g.Topics[1].Partitions[1].Metadata = new("metadata")
	if got, want := fetchedOffsetsMemoryBytes(g), totalMemoryBytes(g); got != want {
		t.Errorf("%d bytes, want %d", got, want)
	}
}

// hugeResponseGroups is a group coordinator that returns very large responses.
type hugeResponseGroups struct{ stubGroups }

var muchToTell = strings.Repeat("x", rpc.ChargeStep)

func (g hugeResponseGroups) CallShard(ctx context.Context, name string, in any) (any, error) {
	out, err := g.stubGroups.CallShard(ctx, name, in)
	switch resp := out.(type) {
	case *kmsg.DescribeGroupsResponse:
		resp.Groups[0].State = muchToTell
	case *kmsg.OffsetFetchResponse:
		resp.Groups[0].Topics[0].Partitions[0].Metadata = &muchToTell
	}
	return out, err
}

// TestAnswersAreCharged checks the APIs whose responses can be much larger than their requests. Each
// must reserve memory while it builds the response, and must stop if the reservation is refused.
func TestAnswersAreCharged(t *testing.T) {
	configs := kmsg.NewPtrDescribeConfigsRequest()
	configs.Version = 4
	producers := kmsg.NewPtrDescribeProducersRequest()
	producers.Topics = []kmsg.DescribeProducersRequestTopic{{Topic: "none", Partitions: make([]int32, 2000)}}
	for range 20 {
		configs.Resources = append(configs.Resources, kmsg.DescribeConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeBroker, ResourceName: "1"})
	}
	resources := kmsg.NewPtrListConfigResourcesRequest()
	resources.Version = 1
	refused := errors.New("no memory")
	for name, req := range map[string]kmsg.Request{
		"DescribeGroups":      authzCaseNamed(t, "DescribeGroups").req(),
		"OffsetFetch":         authzCaseNamed(t, "OffsetFetch").req(),
		"DescribeConfigs":     configs,
		"DescribeProducers":   producers,
		"ListConfigResources": resources,
	} {
		n := newNode(t, 1)
		n.createTopic("t", 1, 1)
		n.Groups = hugeResponseGroups{}
		if name == "ListConfigResources" {
			for i := range 40 {
				n.createTopic(fmt.Sprintf("%0200d", i), byte(i+2), 1)
			}
		}
		call := rawRequestOf(req)
		call.Charge(rpc.ChargeStep / 2) // The response itself must add the rest of a rpc.ChargeStep.
		if name == "ListConfigResources" {
			call.Charge(rpc.ChargeStep/2 - 10_000)
		}
		asked := 0
		call.Reserve = func(bytes int64) error {
			asked++
			if bytes < rpc.ChargeStep {
				t.Errorf("%s: %d bytes asked for at a time", name, bytes)
			}
			return refused
		}
		if _, err := n.Serve(t.Context(), call); !errors.Is(err, refused) || asked != 1 {
			t.Errorf("%s: %v, asked %d times", name, err, asked)
		}
	}
}
