package cli

import (
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/brokertest"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// The length of a record has a bit above the 32nd, which Kafka ignores and franz-go cannot parse.
func TestConsumeLeavesNoRecordOutInSilence(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mb := brokertest.Start(t, brokertest.Topic("t", 1))
		mb.Produce("t", brokertest.Record{Value: []byte("first")})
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
		consume := func(flags ...string) (string, error) {
			var out strings.Builder
			cmd := consumeCommand(&app{bootstrap: mb.Addr(), timeout: 30 * time.Second, dial: mb.Dial})
			cmd.SilenceUsage, cmd.SilenceErrors = true, true
			cmd.SetArgs(append(flags, "t"))
			cmd.SetOut(&out)
			err := cmd.ExecuteContext(t.Context())
			return out.String(), err
		}
		out, err := consume()
		if text := fmt.Sprint(err); out != "first\n" || !strings.Contains(text, "offset 1") || !strings.HasSuffix(text, "`moldau export`") {
			t.Errorf("from the beginning: %q, %v", out, err)
		}
		if out, err := consume("--max-messages", "1"); out != "first\n" || err != nil {
			t.Errorf("up to the record: %q, %v", out, err)
		}
		if out, err := consume("--from", "2"); out != "last\n" || err != nil {
			t.Errorf("after the record: %q, %v", out, err)
		}
	})
}

func TestFollowSaysOnceThatATransactionHoldsItBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mb := brokertest.Start(t, brokertest.Topic("t", 1))
		cl, err := kgo.NewClient(kgo.SeedBrokers(mb.Addr()), kgo.Dialer(mb.Dial), kgo.TransactionalID("tx"))
		if err != nil {
			t.Fatal(err)
		}
		defer cl.Close()
		if err := cmp.Or(cl.BeginTransaction(), cl.ProduceSync(t.Context(), &kgo.Record{Topic: "t", Value: []byte("open")}).FirstErr()); err != nil {
			t.Fatal(err)
		}
		var out, notes strings.Builder
		cmd := consumeCommand(&app{bootstrap: mb.Addr(), timeout: 30 * time.Second, dial: mb.Dial})
		cmd.SetArgs([]string{"t", "--follow"})
		cmd.SetOut(&out)
		cmd.SetErr(&notes)
		ctx, cancel := context.WithTimeout(t.Context(), 15*time.Second)
		defer cancel()
		if err := cmd.ExecuteContext(ctx); err != nil || out.Len() > 0 || strings.Count(notes.String(), "holds back up to 1 record") != 1 {
			t.Errorf("printed %q and %q: %v", &out, &notes, err)
		}
	})
}
