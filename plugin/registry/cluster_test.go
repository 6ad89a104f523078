package registry_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/brokertest"
	"github.com/moldau-broker/moldau/plugin/registry"
	"github.com/moldau-broker/moldau/protocol/batch"
)

func numberedSchema(n int) string {
	return bodyOf(fmt.Sprintf(`{"type":"fixed","name":"F","size":%d}`, n+1))
}

// TestWritersOnAllNodes checks that racing writers get different ids, and that only one of two versions that
// exclude each other is accepted.
func TestWritersOnAllNodes(t *testing.T) {
	inBubble(t, func(t *testing.T, c *brokertest.Cluster) {
		const writers, each = 9, 5
		ids, accepted := make([]int, writers*each), make([]bool, writers)
		var all sync.WaitGroup
		for w := range writers {
			all.Go(func() {
				a := connect(t, c, w%3+1)
				status, _, _ := a.do("POST /subjects/:.race:s/versions", numberedSchema(w))
				accepted[w] = status == 200
				for n := w * each; n < (w+1)*each; n++ {
					var answer struct{ ID int }
					_, _, text := a.do(fmt.Sprintf("POST /subjects/s%d/versions", n), numberedSchema(n))
					json.Unmarshal([]byte(text), &answer)
					ids[n] = answer.ID
					connect(t, c, (w+1)%3+1).want(fmt.Sprint("GET /schemas/ids/", answer.ID), "", 200, fmt.Sprintf(`"subject":"s%d"`, n))
				}
			})
		}
		all.Wait()
		if slices.Sort(ids); ids[0] != 1 || ids[len(ids)-1] != len(ids) || len(slices.Compact(slices.Clone(ids))) != len(ids) {
			t.Errorf("the ids are %v", ids)
		}
		if n := strings.Count(fmt.Sprint(accepted), "true"); n != 1 {
			t.Errorf("%d versions that exclude each other were accepted", n)
		}
	}, brokertest.Nodes(3))
}

// onProduce returns a wrapper that passes the Produce requests with records to change. It leaves out the probe.
func onProduce(change func(b batch.Batch, send func() (kmsg.Response, error)) (kmsg.Response, error)) func(requestFunc) requestFunc {
	return func(next requestFunc) requestFunc {
		return func(ctx context.Context, to int32, req kmsg.Request) (kmsg.Response, error) {
			send := func() (kmsg.Response, error) { return next(ctx, to, req) }
			if produce, ok := req.(*kmsg.ProduceRequest); ok {
				b := batch.Batch(produce.Topics[0].Partitions[0].Records)
				if at, _ := b.AppendCondition(); at != batch.MaxConditionOffset {
					return change(b, send)
				}
			}
			return send()
		}
	}
}

var errLost = errors.New("lost on the way")

func TestWriteAtTheWorstMoment(t *testing.T) {
	for name, tc := range map[string]struct {
		otherFirst, lostRequest, lostResponse bool
		want                                  string
	}{
		"another write comes first":                           {otherFirst: true, want: "3"},
		"the request is lost":                                 {lostRequest: true, want: "2"},
		"the response is lost":                                {lostResponse: true, want: "2"},
		"another write comes first, and the request is lost":  {otherFirst: true, lostRequest: true, want: "3"},
		"another write comes first, and the response is lost": {otherFirst: true, lostResponse: true, want: "3"},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T, c *brokertest.Cluster) {
				other, happened := connect(t, c, 1), false
				other.register("s", bodyOf(`"int"`), 1)
				other.register("s", bodyOf(`"long"`), 2)
				a, _ := startAlone(t, c, onProduce(func(_ batch.Batch, send func() (kmsg.Response, error)) (kmsg.Response, error) {
					if happened {
						return send()
					}
					if happened = true; tc.otherFirst {
						other.register("s", bodyOf(`"double"`), 3)
					}
					if tc.lostRequest {
						return nil, errLost
					}
					resp, err := send()
					if tc.lostResponse {
						return nil, errLost
					}
					return resp, err
				}))
				// If this took effect twice, it would delete two versions.
				a.want("DELETE /subjects/s/versions/latest", "", 200, "="+tc.want)
				other.want("GET /subjects/s/versions?deletedOnly=true", "", 200, "=["+tc.want+"]")
				if !happened {
					t.Error("there was no fault")
				}
			})
		})
	}
}

// TestBrokersWithoutTheCondition checks that a registry without a broker of its own serves reads, and refuses
// writes, if the leader refuses the condition or ignores it.
func TestBrokersWithoutTheCondition(t *testing.T) {
	for name, ignores := range map[string]bool{"Apache Kafka refuses it": false, "another broker ignores it": true} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T, c *brokertest.Cluster) {
				connect(t, c, 1).register("s", bodyOf(`"int"`), 1)
				a, _ := startAlone(t, c, func(next requestFunc) requestFunc {
					return func(ctx context.Context, to int32, req kmsg.Request) (kmsg.Response, error) {
						if produce, ok := req.(*kmsg.ProduceRequest); ok {
							// Our broker treats the base offset 1 as Apache Kafka treats all but 0.
							batch.Batch(produce.Topics[0].Partitions[0].Records).SetBaseOffset(map[bool]int64{true: 0, false: 1}[ignores])
						}
						return next(ctx, to, req)
					}
				})
				a.register("s", bodyOf(`"int"`), 1)
				a.want("POST /subjects/s/versions", bodyOf(`"long"`), 42205, "conditional append")
				a.want("GET /subjects/s/versions", "", 200, "=[1]")
			})
		})
	}
}

// TestCutOffNode checks that a node without the others serves what it knows, and never denies a schema that the
// others have registered since.
func TestCutOffNode(t *testing.T) {
	for name, distance := range map[string]int{"the leader": 0, "a follower": 1} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T, c *brokertest.Cluster) {
				connect(t, c, 1).register("s", bodyOf(`"int"`), 1)
				time.Sleep(2 * time.Second)
				node := (c.Leader("_schemas", 0)-1+distance)%3 + 1
				cut, other := connect(t, c, node), connect(t, c, node%3+1)
				c.Isolate(node)
				time.Sleep(time.Minute)
				other.register("s", bodyOf(`"long"`), 2)
				cut.want("GET /schemas/ids/1", "", 200)
				cut.want("GET /subjects/s/versions/1", "", 200)
				cut.register("s", bodyOf(`"int"`), 1)
				cut.want("GET /schemas/ids/2", "", 50001)
				if status, _, answer := cut.do("POST /subjects/t/versions", bodyOf(`"string"`)); status != 500 {
					t.Errorf("a write was answered with %d %s", status, answer)
				}
				c.Heal()
				c.Settle()
				cut.want("GET /schemas/ids/2/schema", "", 200, `="long"`)
				cut.want("GET /schemas/ids/3", "", 40403)
				cut.register("t", bodyOf(`"string"`), 3)
			}, brokertest.Nodes(3))
		})
	}
}

// TestReplacedLeaderThatSeemsAlone repeats what the live faults have found: a leader was cut off before its
// metadata showed that the followers were in sync again.
func TestReplacedLeaderThatSeemsAlone(t *testing.T) {
	inBubble(t, func(t *testing.T, c *brokertest.Cluster) {
		connect(t, c, 1).register("s", bodyOf(`"int"`), 1)
		old := c.Leader("_schemas", 0)
		stale, _ := startAlone(t, c, func(next requestFunc) requestFunc {
			return func(ctx context.Context, to int32, req kmsg.Request) (kmsg.Response, error) {
				if req.Key() != int16(kmsg.Metadata) {
					return next(ctx, to, req)
				}
				resp, err := next(ctx, int32(old), req)
				if err == nil {
					resp.(*kmsg.MetadataResponse).Topics[0].Partitions[0].ISR = []int32{int32(old)}
				}
				return resp, err
			}
		})
		stale.want("GET /schemas/ids/2", "", 40403)
		c.Isolate(old)
		time.Sleep(time.Minute)
		connect(t, c, old%3+1).register("s", bodyOf(`"long"`), 2)
		stale.want("GET /schemas/ids/2", "", 50001)
	}, brokertest.Nodes(3))
}

func TestUnknownIDIsDeniedWhileAFollowerIsDown(t *testing.T) {
	inBubble(t, func(t *testing.T, c *brokertest.Cluster) {
		connect(t, c, 1).register("s", bodyOf(`"int"`), 1)
		leader := c.Leader("_schemas", 0)
		c.Kill(leader%3 + 1)
		connect(t, c, leader).want("GET /schemas/ids/2", "", 40403)
	}, brokertest.Nodes(3))
}

func TestAcknowledgedSchemaSurvivesAPowerCut(t *testing.T) {
	inBubble(t, func(t *testing.T, c *brokertest.Cluster) {
		a := connect(t, c, 1)
		a.register("s", bodyOf(`"int"`), 1)
		c.Crash()
		c.Restart()
		a.register("s", bodyOf(`"long"`), 2)
	}, brokertest.Config("moldau.log.sync=false"))
}

// TestLostRecords checks that a registry notices that the broker has lost the end of the topic, and does not give
// the lost ids again.
func TestLostRecords(t *testing.T) {
	for name, written := range map[string]int{"the log is shorter": 0, "the log has grown again": 3} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T, c *brokertest.Cluster) {
				a, _ := startAlone(t, c, nil)
				a.register("kept", bodyOf(`"int"`), 1)
				before := c.Snapshot()
				a.register("lost", bodyOf(`"long"`), 2)
				c.Restore(before)
				for range written {
					c.Produce("_schemas", rawRecord(`{"keytype":"NOOP","magic":0}`, "NULL"))
				}
				a.want("GET /subjects", "", 200, `=["kept"]`)
				a.register("new", bodyOf(`"string"`), 3)
			})
		})
	}
}

// TestTakeover checks that the registry only reads while Confluent's has a member in its group.
func TestTakeover(t *testing.T) {
	inBubble(t, func(t *testing.T, c *brokertest.Cluster) {
		join := &kmsg.JoinGroupRequest{
			Group: "schema-registry", SessionTimeoutMillis: 10_000, RebalanceTimeoutMillis: 10_000, ProtocolType: "sr", Protocols: []kmsg.JoinGroupRequestProtocol{{Name: "v0"}},
		}
		for code := int16(-1); code != 0; time.Sleep(100 * time.Millisecond) {
			c.Do(t.Context(), &kmsg.FindCoordinatorRequest{CoordinatorKeys: []string{join.Group}})
			resp, err := c.Do(t.Context(), join)
			if err != nil {
				t.Fatal(err)
			}
			code, join.MemberID = resp.(*kmsg.JoinGroupResponse).ErrorCode, resp.(*kmsg.JoinGroupResponse).MemberID
		}
		a := connect(t, c, 1)
		c.Produce("_schemas", storedSchema("s", 1, 41, `"int"`))
		a.register("s", bodyOf(`"int"`), 41)
		a.want("POST /subjects/s/versions", bodyOf(`"long"`), 42205, "another one runs")
		time.Sleep(time.Minute) // The member's session ends.
		a.register("s", bodyOf(`"long"`), 42)
	}, schemasTopic)
}

func TestResetAndSnapshot(t *testing.T) {
	inBubble(t, func(t *testing.T, c *brokertest.Cluster) {
		a := connect(t, c, 1)
		a.register("s", bodyOf(`"int"`), 1)
		saved := c.Snapshot()
		c.Reset()
		a.want("GET /subjects", "", 200, "=[]")
		if topics := c.Topics(); len(topics) > 0 {
			t.Errorf("a read has created %v", topics)
		}
		connect(t, brokertest.Fork(t, saved), 1).want("GET /subjects", "", 200, `=["s"]`)
	})
}

func TestNoGoroutineWhileOff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		isRunning := func() bool {
			synctest.Wait()
			stacks := make([]byte, 4<<20)
			all := string(stacks[:runtime.Stack(stacks, true)])
			return strings.Contains(all, "plugin/registry.") || strings.Contains(all, "plugin/internal/journal.")
		}
		c := brokertest.Start(t, brokertest.With(registry.Plugin()), brokertest.Config("moldau.registry.listener="),
			brokertest.Topic("free", 1), brokertest.Topic("checked", 1, "confluent.value.schema.validation=true"))
		c.Produce("free", brokertest.Record{Value: withID(1)})
		if isRunning() {
			t.Error("the registry has a goroutine while it is off")
		}
		wantProduce(t, c, "checked", kerr.InvalidRecord, brokertest.Record{Value: withID(1)})
		if !isRunning() {
			t.Error("the leader of a checked topic does not follow the schemas")
		}
	})
}
