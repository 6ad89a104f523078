package api_test

import (
	"context"
	"fmt"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/api"
	"github.com/moldau-broker/moldau/broker/internal/harness/memnet"
	"github.com/moldau-broker/moldau/broker/internal/server"
	"github.com/moldau-broker/moldau/internal/testkit"
	"github.com/moldau-broker/moldau/protocol/batch"
)

const addr = "host1:9092" // The address in the node's broker registration.

// startServer starts a server for env on an in-memory network, and returns that network.
func startServer(t *testing.T, env *api.HandlerEnv) *memnet.Network {
	t.Helper()
	network := memnet.New()
	s, err := server.New(server.Config{
		Listeners: []server.Listener{{Name: "PLAINTEXT", Protocol: "PLAINTEXT", Bind: addr}},
		Handler:   env, Listen: network.Listen, Buffers: env.Buffers,
	})
	if err != nil {
		t.Fatal(err)
	}
	if err := s.Start("PLAINTEXT"); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		if err := s.Shutdown(ctx); err != nil {
			t.Error(err)
		}
	})
	return network
}

// TestClient checks that franz-go can produce and consume over an in-memory connection. The producer
// uses franz-go's defaults: idempotence and acks=all.
func TestClient(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		env, topic := api.NewNode(t)
		topic("t", 3)
		network := startServer(t, env)
		client, err := kgo.NewClient(
			kgo.SeedBrokers(addr), kgo.Dialer(network.Dial), kgo.DefaultProduceTopic("t"),
			kgo.ConsumeTopics("t"), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()),
			kgo.RecordPartitioner(kgo.RoundRobinPartitioner()),
		)
		if err != nil {
			t.Fatal(err)
		}
		defer client.Close()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		const n = 300
		go func() {
			for i := range n {
				client.Produce(ctx, kgo.StringRecord(fmt.Sprint("value ", i)), func(_ *kgo.Record, err error) {
					if err != nil {
						t.Error(err)
					}
				})
				if i%50 == 0 {
					time.Sleep(time.Second) // Make the consumer wait for more records.
				}
			}
		}()
		seen := map[string]bool{}
		for len(seen) < n {
			fetches := client.PollFetches(ctx)
			if err := fetches.Err(); err != nil {
				t.Fatalf("after %d records: %v", len(seen), err)
			}
			fetches.EachRecord(func(r *kgo.Record) {
				if seen[string(r.Value)] {
					t.Errorf("%q twice", r.Value)
				}
				seen[string(r.Value)] = true
			})
		}
		if err := client.Flush(ctx); err != nil { // The last record may be consumed before it is acknowledged.
			t.Error(err)
		}
	})
}

// connectToServer starts a server and returns a connection to it.
func connectToServer(t *testing.T, env *api.HandlerEnv) net.Conn {
	t.Helper()
	nc, err := startServer(t, env).Dial(t.Context(), "tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	return nc
}

// readResponse decodes the next response from nc into resp. It must have the given correlation id.
func readResponse(t *testing.T, nc net.Conn, correlation int32, resp kmsg.Response) {
	t.Helper()
	if _, err := testkit.ReadResponse(nc, correlation, resp); err != nil {
		t.Fatal(err)
	}
}

func produceOf(acks int16, value string) *kmsg.ProduceRequest {
	b := batch.NewBuilder(batch.DefaultHeaderFields(0, -1))
	b.Append(time.Now().UnixMilli(), nil, []byte(value))
	req := kmsg.NewPtrProduceRequest()
	req.Version, req.Acks, req.TimeoutMillis = 9, acks, 1000
	p := kmsg.NewProduceRequestTopicPartition()
	p.Records = b.Build()
	req.Topics = []kmsg.ProduceRequestTopic{{Topic: "t", Partitions: []kmsg.ProduceRequestTopicPartition{p}}}
	return req
}

// TestPipelinedProduce sends 200 Produce requests without waiting for responses. It checks that the
// offsets and the responses are in the order of the requests. It covers case P15 in
// docs/evidence/cases.md.
func TestPipelinedProduce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		env, topic := api.NewNode(t)
		topic("t", 1)
		nc := connectToServer(t, env)
		defer nc.Close()
		const n = 200
		go func() {
			var all []byte
			for i := range int32(n) {
				all = append(all, testkit.EncodeRequest(produceOf(-1, fmt.Sprint(i)), i)...)
			}
			nc.Write(all)
		}()
		for i := range int32(n) {
			resp := kmsg.NewPtrProduceResponse()
			resp.Version = 9
			readResponse(t, nc, i, resp)
			if p := resp.Topics[0].Partitions[0]; p.ErrorCode != 0 || p.BaseOffset != int64(i) {
				t.Fatalf("request %d: %+v", i, p)
			}
		}
	})
}

// TestNoAcksOverTheWire checks that a Produce request with acks=0 appends its record and gets no
// response. The first response on the connection must belong to the next request. It covers case P01
// in docs/evidence/cases.md.
func TestNoAcksOverTheWire(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		env, topic := api.NewNode(t)
		topic("t", 1)
		nc := connectToServer(t, env)
		defer nc.Close()
		metadata := kmsg.NewPtrMetadataRequest()
		metadata.Version = 12
		nc.Write(append(testkit.EncodeRequest(produceOf(0, "a"), 1), testkit.EncodeRequest(metadata, 2)...))
		resp := kmsg.NewPtrMetadataResponse()
		resp.Version = 12
		readResponse(t, nc, 2, resp)
		nc.Write(testkit.EncodeRequest(produceOf(-1, "b"), 3))
		second := kmsg.NewPtrProduceResponse()
		second.Version = 9
		readResponse(t, nc, 3, second)
		if base := second.Topics[0].Partitions[0].BaseOffset; base != 1 {
			t.Errorf("the record behind it has offset %d", base)
		}
	})
}
