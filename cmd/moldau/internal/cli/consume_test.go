package cli

import (
	"cmp"
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/brokertest"
	"github.com/moldau-broker/moldau/internal/testkit/oddbatch"
)

func TestConsumeReadsVarintsAsKafkaDoes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mb := brokertest.Start(t, brokertest.Topic("t", 1))
		mb.Produce("t", brokertest.Record{Value: []byte("first")})
		b := oddbatch.New(time.Now().UnixMilli())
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
		for _, c := range []struct{ flags, want string }{
			{"", "first before odd after last"},
			{"--from 2", "odd after last"},
			{"--from 3", "after last"},
			{"--group g --max-messages 3", "first before odd"},
			{"--group g", "after last"},
		} {
			if out, err := consume(strings.Fields(c.flags)...); strings.Join(strings.Fields(out), " ") != c.want || err != nil {
				t.Errorf("with %q: %q, %v", c.flags, out, err)
			}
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
