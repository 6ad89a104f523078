package kafkatools

import (
	"bytes"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/brokertest"
	"github.com/moldau-broker/moldau/internal/testkit/oddbatch"
	"github.com/moldau-broker/moldau/internal/testkit/slow"
)

func TestConsoleConsumerReadsVarintsAsKafkaDoes(t *testing.T) {
	slow.Test(t)
	mb := brokertest.Start(t, brokertest.Topic("t", 1), brokertest.Config("group.initial.rebalance.delay.ms=0"))
	found, err := mb.Do(t.Context(), &kmsg.MetadataRequest{Version: 12, Topics: []kmsg.MetadataRequestTopic{{Topic: new("t")}}})
	if err != nil {
		t.Fatal(err)
	}
	for range 2 {
		if _, err := mb.Do(t.Context(), &kmsg.ProduceRequest{Version: 9, Acks: -1, TimeoutMillis: 1000, Topics: []kmsg.ProduceRequestTopic{{
			Topic: "t", TopicID: found.(*kmsg.MetadataResponse).Topics[0].TopicID,
			Partitions: []kmsg.ProduceRequestTopicPartition{{Records: oddbatch.New(time.Now().UnixMilli())}},
		}}}); err != nil {
			t.Fatal(err)
		}
	}
	// The group commits only what it has printed.
	for _, c := range []struct{ count, want string }{{"2", "before odd"}, {"4", "after before odd after"}} {
		var out, errs bytes.Buffer
		args := "--bootstrap-server " + mb.Addr() + " --topic t --group g --from-beginning --timeout-ms 30000 --max-messages " + c.count
		code := Run(t.Context(), &Env{Out: &out, Err: &errs}, "kafka-console-consumer", strings.Fields(args))
		if got := strings.Join(strings.Fields(out.String()), " "); code != 0 || got != c.want {
			t.Errorf("it exits with %d, and prints %q, want %q\n%s", code, got, c.want, &errs)
		}
	}
}
