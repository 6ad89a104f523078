package kafkatools

import (
	"bytes"
	"context"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/brokertest"
	"github.com/moldau-broker/moldau/internal/client"
)

func TestTransactionsToolWithOpenTransactions(t *testing.T) {
	mb := brokertest.Start(t, brokertest.Topic("sold", 1))
	expect := func(command, want string) {
		t.Helper()
		var out bytes.Buffer
		code := Run(t.Context(), &Env{Out: &out, Err: &out}, "kafka-transactions", strings.Fields("--bootstrap-server "+mb.Addr()+" "+command))
		_, rows, _ := strings.Cut(out.String(), "\n")
		if code != 0 || !regexp.MustCompile("^"+want+"$").MatchString(strings.Join(strings.Fields(rows), " ")) {
			t.Errorf("%s exits with %d, and prints\n%swant %s", command, code, &out, want)
		}
	}
	for _, id := range []string{"first", "second"} {
		cl, err := kgo.NewClient(kgo.SeedBrokers(mb.Addr()), kgo.TransactionalID(id), kgo.TransactionTimeout(time.Minute))
		if err == nil {
			defer cl.Close()
			err = cl.BeginTransaction()
		}
		if err == nil {
			err = cl.ProduceSync(t.Context(), &kgo.Record{Topic: "sold", Timestamp: time.Now().Add(-time.Hour)}).FirstErr()
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	expect("list", `first 1 \d+ Ongoing second 1 \d+ Ongoing`)
	expect("describe --transactional-id first", `1 first \d+ 0 Ongoing 60000 \d{13} \d+ sold-0`)
	expect("find-hanging --broker-id 1", "")
	expect("forceTerminateTransaction --transactionalId first", "")
	expect("describe-producers --topic sold --partition 0", `\d+ 1 0 -1 \d{13} None \d+ 0 -1 0 \d{13} 1`)

	// The coordinator seems to have forgotten the second one.
	mb.On(kmsg.ListTransactions).Handle(func(_ context.Context, r *brokertest.Request) (kmsg.Response, error) {
		return r.Body.ResponseKind(), nil
	})
	expect("find-hanging --topic sold", `sold 0 \d+ 0 -1 1 \d{13} 60`)
	expect("find-hanging --topic sold --max-transaction-timeout 90", "")
	cl, err := client.NewClient(time.Minute, kgo.SeedBrokers(mb.Addr()))
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	cl.QuorumTimeout = time.Minute
	if h, err := cl.Examine(t.Context()); err != nil || !strings.Contains(h.First(client.Problem), "1 hanging transaction") {
		t.Errorf("the status is %+v, %v", h, err)
	}
	expect("abort --topic sold --partition 0 --start-offset 1", "")
	expect("find-hanging --topic sold", "")
}
