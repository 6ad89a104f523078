package cli

import (
	"encoding/binary"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/brokertest"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// The length of a record has a bit above the 32nd, which Kafka ignores and franz-go cannot parse.
func TestConsumeLeavesNoRecordOutInSilence(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mb := brokertest.Start(t, brokertest.Topic("t", 1))
		builder := batch.NewBuilder(batch.DefaultHeaderFields(0, 0))
		builder.Append(time.Now().UnixMilli(), nil, []byte("hidden"))
		b := builder.Build()
		b = slices.Concat(b[:batch.HeaderLen], []byte{b[batch.HeaderLen] | 0x80, 0x80, 0x80, 0x80, 0x10}, b[batch.HeaderLen+1:])
		binary.BigEndian.PutUint32(b[8:], uint32(len(b)-12))
		b.UpdateCRC()
		name := "t"
		found, err := mb.Do(t.Context(), &kmsg.MetadataRequest{Version: 12, Topics: []kmsg.MetadataRequestTopic{{Topic: &name}}})
		if err != nil {
			t.Fatal(err)
		}
		answer, err := mb.Do(t.Context(), &kmsg.ProduceRequest{Version: 9, Acks: -1, TimeoutMillis: 1000, Topics: []kmsg.ProduceRequestTopic{
			{Topic: name, TopicID: found.(*kmsg.MetadataResponse).Topics[0].TopicID, Partitions: []kmsg.ProduceRequestTopicPartition{{Records: b}}},
		}})
		if err != nil || answer.(*kmsg.ProduceResponse).Topics[0].Partitions[0].ErrorCode != 0 {
			t.Fatalf("%+v, %v", answer, err)
		}
		mb.Produce("t", brokertest.Record{Value: []byte("last")})
		var out, warnings strings.Builder
		cmd := consumeCommand(&app{bootstrap: mb.Addr(), timeout: 30 * time.Second, dial: mb.Dial})
		cmd.SetArgs([]string{"t"})
		cmd.SetOut(&out)
		cmd.SetErr(&warnings)
		if err := cmd.ExecuteContext(t.Context()); err == nil || !strings.Contains(err.Error(), "unable to consume offset 0") {
			t.Errorf("%q, %q, %v", out.String(), warnings.String(), err)
		}
	})
}
