package export

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/brokertest"
	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/client/schemas"
	"github.com/moldau-broker/moldau/internal/objectstore"
	"github.com/moldau-broker/moldau/internal/rows/columns"
	"github.com/moldau-broker/moldau/internal/rows/datafile"
	"github.com/moldau-broker/moldau/internal/schema/typed"
	"github.com/moldau-broker/moldau/internal/tagged"
	"github.com/moldau-broker/moldau/internal/testkit/slow"
	"github.com/moldau-broker/moldau/protocol/batch"
	"github.com/moldau-broker/moldau/protocol/config"
)

// rig has a cluster with the topic t, a registry with the ids 1 and 2, and a store. It lives in a synctest bubble.
type rig struct {
	*brokertest.Cluster
	t             *testing.T
	store         *objectstore.Mem
	options       Options
	warnings      string
	registryDown  bool
	losses        []byte // For serveLog.
	start         int64  // For serveLog.
	highWatermark int64  // For serveLog.
}

func withRig(t *testing.T, partitions int, test func(*rig), opts ...brokertest.Option) {
	synctest.Test(t, func(t *testing.T) {
		r := &rig{Cluster: brokertest.Start(t, append(opts, brokertest.Topic("t", partitions))...), t: t, store: objectstore.NewMem(), highWatermark: 100}
		registry, _ := schemas.New(schemas.Options{Handler: r})
		r.options = Options{
			Topic: "t", Mode: columns.ModeSchema, FileBytes: 1 << 20, Cluster: r.newClient(), Registry: registry, Store: r.store,
			Warn: func(text string) { r.warnings += text + "\n" }, Progress: func(int64, int64) {},
		}
		test(r)
	})
}

func (r *rig) ServeHTTP(w http.ResponseWriter, req *http.Request) {
	switch {
	case req.URL.Path == "/schemas/ids/1":
		io.WriteString(w, `{"schema":"\"int\""}`)
	case req.URL.Path == "/subjects":
		io.WriteString(w, "[]")
	case r.registryDown:
		w.WriteHeader(http.StatusServiceUnavailable)
	case req.URL.Path == "/schemas/ids/2":
		io.WriteString(w, `{"schema":"\"long\""}`)
	case req.URL.Path == "/schemas/ids/77":
		io.WriteString(w, `{"schemaType":"PROTOBUF","schema":"syntax='proto3'; message M { int32 a = 1; }"}`)
	case req.URL.Path == "/schemas/ids/4":
		w.WriteHeader(http.StatusForbidden)
		io.WriteString(w, `{"error_code":40301}`)
	default:
		w.WriteHeader(http.StatusNotFound)
		io.WriteString(w, `{"error_code":40403}`)
	}
}

func (r *rig) must(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

func (r *rig) newClient(opts ...kgo.Opt) *client.Client {
	cl, err := client.NewClient(30*time.Second, append([]kgo.Opt{kgo.SeedBrokers(r.Addrs()...), kgo.Dialer(r.Dial)}, opts...)...)
	r.must(err)
	r.t.Cleanup(cl.Close)
	return cl
}

// pass lets the time of the bubble pass.
func pass(d time.Duration) { time.Sleep(d) }

func value(id byte) []byte { return []byte{0, 0, 0, 0, id, 2} }

func (r *rig) add(partition int32, id byte, count int) {
	r.Produce("t", slices.Repeat([]brokertest.Record{{Partition: partition, Key: []byte("a key of some length"), Value: value(id)}}, count)...)
}

// transact writes a record in a transaction, and returns the function that ends it.
func (r *rig) transact(id string) func(kgo.TransactionEndTry) {
	cl := r.newClient(kgo.TransactionalID(id), kgo.RecordPartitioner(kgo.ManualPartitioner())).Raw
	r.must(cl.BeginTransaction())
	r.must(cl.ProduceSync(r.t.Context(), &kgo.Record{Topic: "t", Value: value(1)}).FirstErr())
	return func(end kgo.TransactionEndTry) {
		r.must(cl.EndTransaction(r.t.Context(), end))
		time.Sleep(time.Second)
	}
}

func (r *rig) fails(want string) {
	r.t.Helper()
	if _, err := Run(r.t.Context(), r.options); err == nil || !strings.Contains(err.Error(), want) {
		r.t.Fatalf("got %v, want an error with %q", err, want)
	}
}

// offsetsOf returns "partition/offset" for each record.
func offsetsOf(records []brokertest.Record) (offsets []string) {
	for _, record := range records {
		offsets = append(offsets, fmt.Sprintf("%d/%d", record.Partition, record.Offset))
	}
	return offsets
}

// gives runs the export, and reads all Parquet files of the place, as a query does. They must have one schema.
func (r *rig) gives(want ...string) *State {
	r.t.Helper()
	s, err := Run(r.t.Context(), r.options)
	r.must(err)
	var got []string
	for _, key := range r.store.Keys() {
		if !strings.HasSuffix(key, ".parquet") {
			continue
		}
		file, _ := objectstore.GetAll(r.t.Context(), r.store, key)
		if text, _ := s.Schema.MarshalJSON(); !bytes.Contains(file, text) {
			r.t.Errorf("%s has another schema", key)
		}
		for b, err := range datafile.Read(datafile.File{ReaderAt: bytes.NewReader(file), Size: int64(len(file))}, s.Schema) {
			r.must(err)
			for row := range b.Rows() {
				got = append(got, fmt.Sprintf("%d/%d", row.Partition, row.Offset))
			}
		}
	}
	slices.Sort(got)
	if want = slices.Sorted(slices.Values(want)); !slices.Equal(got, want) || s.Rows != int64(len(want)) || !slices.Contains(r.store.Keys(), successKey) {
		r.t.Fatalf("the files %v have the rows %v, and %d are counted; want %v", r.store.Keys(), got, s.Rows, want)
	}
	return s
}

func (r *rig) moveTo(store *objectstore.Mem) { r.store, r.options.Store = store, store }

// TestDeathAtEachCall lets a run die at each call to the store, before and after the call takes effect. The next run
// must complete the export. The schema changes in the middle, so the deaths also hit the rewriting of files.
func TestDeathAtEachCall(t *testing.T) {
	slow.Test(t)
	withRig(t, 2, func(r *rig) {
		r.add(0, 1, 40)
		r.add(1, 2, 5)
		r.options.FileBytes = 700
		want, deaths := offsetsOf(r.Records("t")), 0
		for isDead := true; isDead; deaths++ {
			r.moveTo(objectstore.NewMem())
			calls := 0
			r.options.Store = r.store.With(func(objectstore.Call) objectstore.Fault {
				if calls++; calls <= deaths/2 {
					return objectstore.Fault{}
				}
				return objectstore.Fault{Err: objectstore.ErrDenied, Applied: deaths%2 == 1 && calls == deaths/2+1}
			})
			_, err := Run(r.t.Context(), r.options)
			isDead, r.options.Store = err != nil, r.store
			r.gives(want...)
		}
		if deaths < 40 || !strings.Contains(r.warnings, "written again") || !strings.Contains(r.warnings, "resuming") {
			r.t.Errorf("%d deaths, and the warnings %s", deaths, r.warnings)
		}
	})
}

func TestAnInterruptSavesTheRowsAndKeepsTheEnds(t *testing.T) {
	withRig(t, 1, func(r *rig) {
		big := brokertest.Record{Value: make([]byte, 500_000)}
		for range 30 {
			r.Produce("t", big)
		}
		want := offsetsOf(r.Records("t"))
		r.options.Mode, r.options.FileBytes = columns.ModeRaw, 1<<30
		ctx, cancel := context.WithCancel(r.t.Context())
		defer cancel()
		r.options.Progress = func(done, _ int64) {
			if done > 0 {
				cancel()
			}
		}
		if _, err := Run(ctx, r.options); !errors.Is(err, context.Canceled) {
			r.t.Fatal(err)
		}
		r.Produce("t", big)
		if s := r.gives(want...); len(s.Files) != 2 {
			r.t.Errorf("the files are %v", s.Files)
		}
		r.gives(want...)
	})
}

func TestTransactions(t *testing.T) {
	withRig(t, 1, func(r *rig) {
		r.transact("a")(kgo.TryAbort)
		r.transact("b")(kgo.TryCommit)
		r.transact("c")(kgo.TryAbort)
		r.gives("0/2") // It ends with an aborted record and a marker.

		end := r.transact("d")
		r.add(0, 1, 1)
		r.moveTo(objectstore.NewMem())
		if r.gives("0/2"); !strings.Contains(r.warnings, "a transaction is open") {
			r.t.Errorf("the warnings are %q", r.warnings)
		}
		time.Sleep(2 * time.Second)
		r.moveTo(objectstore.NewMem())
		r.options.Until = Moment{"1s", time.Now().Add(-time.Second)}
		r.fails("still open")
		end(kgo.TryCommit)
		r.gives("0/2", "0/6", "0/7")
	})
}

func TestRangesThatMeetHaveEachRecordOnce(t *testing.T) {
	withRig(t, 2, func(r *rig) {
		at := func(minute int) time.Time { return time.Now().Add(time.Duration(minute-60) * time.Minute) }
		for _, minute := range []int{1, 10, 5, 19, 20, 12} {
			r.Produce("t", brokertest.Record{Time: at(minute), Value: value(1)})
		}
		moments := []Moment{{}, {"a", at(10)}, {"b", at(20)}, {"c", at(30)}, {}}
		for i, want := range [][]string{{"0/0"}, {"0/1", "0/2", "0/3"}, {"0/4", "0/5"}, nil} {
			r.moveTo(objectstore.NewMem())
			r.options.From, r.options.Until = moments[i], moments[i+1]
			if s := r.gives(want...); s.RowsOutOfTime != []int64{0, 1, 1, 0}[i] || len(s.Files) != 1 {
				r.t.Errorf("range %d has %d rows out of time, and the files %v", i, s.RowsOutOfTime, s.Files)
			}
		}
	})
}

func TestARegistryThatIsDownMakesNoErrorRow(t *testing.T) {
	withRig(t, 1, func(r *rig) {
		for _, id := range []byte{1, 2, 3} {
			r.add(0, id, 1)
		}
		r.registryDown = true
		r.fails("error 503")
		r.registryDown = false
		if s := r.gives("0/0", "0/1", "0/2"); s.ErrorRows != 1 || !strings.Contains(s.FirstError, "offset 2 of partition 0: no usable schema") {
			r.t.Errorf("%d errors; the first is %q", s.ErrorRows, s.FirstError)
		}
	})
}

func TestDeletedRecordsAreNeverPassedInSilence(t *testing.T) {
	withRig(t, 1, func(r *rig) {
		r.add(0, 1, 1)
		r.add(0, 2, 3)
		r.registryDown = true
		r.fails("registry")
		r.registryDown = false
		var first kadm.Offsets
		first.AddOffset("t", 0, 3, -1)
		_, err := r.options.Cluster.DeleteRecords(r.t.Context(), first)
		r.must(err)
		r.fails("offsets 1 to 2 of partition 0")
		r.options.AllowGaps = true
		if s := r.gives("0/0", "0/3"); !slices.Equal(s.Gaps, []Gap{{0, 1, 3, false}}) {
			r.t.Errorf("the gaps are %v", s.Gaps)
		}
		r.moveTo(objectstore.NewMem())
		r.options.From = Moment{"1h", time.Now().Add(-time.Hour)}
		if r.gives("0/3"); !strings.Contains(r.warnings, "retention may have deleted") {
			r.t.Errorf("the warnings are %q", r.warnings)
		}
	})
}

func TestForeignPlacesAreRefused(t *testing.T) {
	withRig(t, 1, func(r *rig) {
		r.add(0, 1, 1)
		r.must(objectstore.PutBytes(r.t.Context(), r.store, "part-1.parquet", nil))
		r.fails(`holds "part-1.parquet"`)
		r.must(objectstore.PutBytes(r.t.Context(), r.store, successKey, nil))
		r.fails("another program")

		r.moveTo(objectstore.NewMem())
		s, same := r.gives("0/0"), r.options
		r.options.Mode = columns.ModeRaw
		r.fails("another export (with --mode")
		r.options = same
		r.options.From = Moment{"1h", time.Now().Add(-time.Hour)}
		r.fails("another export (from")
		r.options = same
		r.must(r.store.Delete(r.t.Context(), s.Files[0].Name))
		r.fails("is missing")
		r.DeleteTopic("t")
		r.fails("does not exist")
		r.CreateTopic("t", 1)
		r.fails("an earlier topic")
	})
}

func TestValuesWithoutSchemasLeaveThePlaceEmpty(t *testing.T) {
	withRig(t, 1, func(r *rig) {
		r.Produce("t", brokertest.Record{}, brokertest.Record{Value: []byte("text")})
		if r.fails("none of the first values"); len(r.store.Keys()) > 0 {
			r.t.Errorf("the place has %v", r.store.Keys())
		}
		r.options.KeepUndecoded = true
		r.gives("0/0", "0/1")
	})
}

// TestALaterRunTakesOver freezes a run before each of its calls to the store, while another does the whole export, or
// the half of it. The first run then goes on, or dies after that call.
func TestALaterRunTakesOver(t *testing.T) {
	slow.Test(t)
	withRig(t, 1, func(r *rig) {
		r.add(0, 1, 15)
		r.add(0, 2, 1) // The first file is written again, and deleted.
		r.options.FileBytes = 700
		want, takeovers := offsetsOf(r.Records("t")), 0
		for frozenAt, wasFrozen := 1, true; wasFrozen; frozenAt++ {
			for _, c := range []struct{ dies, otherDies bool }{{false, false}, {false, true}, {true, false}, {true, true}} {
				r.moveTo(objectstore.NewMem())
				first, other, calls, isUpload := r.options, r.options, 0, false
				other.Store = r.store.With(func(call objectstore.Call) (f objectstore.Fault) {
					if c.otherDies && call.Key == successKey && call.Op == objectstore.OpPut {
						f.Err = objectstore.ErrDenied
					}
					return f
				})
				first.Store = r.store.With(func(call objectstore.Call) (f objectstore.Fault) {
					if calls++; calls == frozenAt {
						isUpload = call.Op == objectstore.OpPut && isPartName(call.Key)
						if _, err := Run(r.t.Context(), other); err != nil && !c.otherDies {
							r.t.Errorf("call %d: the later run ends with %v", frozenAt, err)
						}
					} else if calls > frozenAt && c.dies {
						f.Err = objectstore.ErrDenied
					} else if calls > frozenAt && !c.otherDies && call.Op == objectstore.OpPut && isPartName(call.Key) {
						r.t.Errorf("call %d: the first run begins an upload beside _SUCCESS", frozenAt)
					}
					return f
				})
				if _, err := Run(r.t.Context(), first); errors.Is(err, errTakenOver) {
					takeovers++
				}
				wasFrozen, r.warnings = calls >= frozenAt, ""
				if r.gives(want...); strings.Contains(r.warnings, "rows twice") != (isUpload && c.dies && !c.otherDies) {
					r.t.Errorf("call %d, %+v: the warnings are %q", frozenAt, c, r.warnings)
				}
			}
		}
		if takeovers < 10 {
			r.t.Errorf("only %d runs were taken over", takeovers)
		}
	})
}

func TestALateRecordInAQuietPartition(t *testing.T) {
	withRig(t, 1, func(r *rig) {
		midnight := Moment{"midnight", time.Now().Add(-time.Hour)}
		add := func(d time.Duration) { r.Produce("t", brokertest.Record{Time: midnight.Time.Add(d), Value: value(1)}) }
		add(-time.Hour)
		r.options.Until = midnight
		if s := r.gives("0/0"); !s.Partitions[0].IsOpenEnded || !strings.Contains(r.warnings, "come late") {
			r.t.Errorf("the partitions are %v, and the warnings %q", s.Partitions, r.warnings)
		}
		add(-time.Minute)
		add(time.Minute)
		r.options.Until, r.options.After = Moment{}, r.store
		r.moveTo(objectstore.NewMem())
		r.gives("0/1", "0/2")
		r.options.After = r.store
		r.fails("another --after")
		r.options.After = objectstore.NewMem()
		r.fails("has no _SUCCESS")
	})
}

func TestASeriesBeginsInAQuietPartition(t *testing.T) {
	withRig(t, 1, func(r *rig) {
		r.add(0, 1, 1)
		r.options.From = Moment{"soon", time.Now().Add(time.Second)}
		if r.gives(); !strings.Contains(r.warnings, "no record is as new as --from") {
			r.t.Errorf("the warnings are %q", r.warnings)
		}
	})
}

func TestASeriesKeepsItsColumns(t *testing.T) {
	withRig(t, 1, func(r *rig) {
		r.add(0, 2, 1)
		r.gives("0/0")
		r.add(0, 1, 1)
		r.options.After = r.store
		r.moveTo(objectstore.NewMem())
		if kind := r.gives("0/1").Schema.Fields[0].Kind; kind != typed.Long {
			r.t.Errorf("the column has become %v", kind)
		}
		r.options.After, r.options.Mode = r.store, columns.ModeRaw
		r.moveTo(objectstore.NewMem())
		if r.gives(); !strings.Contains(r.warnings, "another --mode") {
			r.t.Errorf("the warnings are %q", r.warnings)
		}
	})
}

func TestAMirrorHasTheIDsOfItsSource(t *testing.T) {
	withRig(t, 1, func(r *rig) {
		link := config.MirrorLink{Source: "east", Cluster: "c", SinceMs: 1}
		r.On(kmsg.DescribeConfigs).Handle(func(_ context.Context, req *brokertest.Request) (kmsg.Response, error) {
			resp := req.Body.ResponseKind().(*kmsg.DescribeConfigsResponse)
			resp.Resources = []kmsg.DescribeConfigsResponseResource{{
				ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: "t",
				Configs: []kmsg.DescribeConfigsResponseResourceConfig{{Name: config.Mirror, Value: new(link.String())}},
			}}
			return resp, nil
		})
		if r.gives(); !strings.Contains(r.warnings, "a mirror of the source east") {
			r.t.Errorf("the warnings are %q", r.warnings)
		}
	})
}

func TestMarkersAreNoBoundaries(t *testing.T) {
	withRig(t, 1, func(r *rig) {
		start := time.Now().Add(-100 * time.Hour)
		day := func(n int) Moment { return Moment{fmt.Sprint(n), start.Add(time.Duration(n) * 24 * time.Hour)} }
		cl := r.newClient(kgo.TransactionalID("replay")).Raw
		for n := range 3 {
			r.must(cl.BeginTransaction())
			r.must(cl.ProduceSync(r.t.Context(), &kgo.Record{Topic: "t", Value: value(1), Timestamp: day(n).Time}).FirstErr())
			r.must(cl.EndTransaction(r.t.Context(), kgo.TryCommit))
			time.Sleep(time.Second)
		}
		for n := range 3 {
			r.moveTo(objectstore.NewMem())
			r.options.From, r.options.Until = day(n), day(n+1)
			if s := r.gives(fmt.Sprint("0/", 2*n)); s.Partitions[0].IsOpenEnded != (n == 2) {
				r.t.Errorf("day %d has the partitions %v", n, s.Partitions)
			}
		}
	})
}

// TestTwoHistoriesAreNeverJoined resumes one export, and continues another, after an unclean election.
func TestTwoHistoriesAreNeverJoined(t *testing.T) {
	withRig(t, 1, func(r *rig) {
		r.makeUnclean("")
		r.add(0, 1, 1)
		r.Stop(2)
		r.add(0, 1, 2)
		r.gives("0/0", "0/1", "0/2")
		complete := r.store
		r.moveTo(objectstore.NewMem())
		r.options.From = Moment{"later", time.Now().Add(time.Second)}
		r.gives()
		empty := r.store
		r.options.From = Moment{}
		r.add(0, 2, 1)
		r.moveTo(objectstore.NewMem())
		r.registryDown = true
		r.fails("registry")
		r.registryDown = false

		r.Stop(1)
		r.Restart(2)
		time.Sleep(time.Minute)
		r.add(0, 1, 10)
		r.fails("another history from offset 1")
		r.moveTo(objectstore.NewMem())
		r.options.After = complete
		r.fails("another history from offset 1")
		r.moveTo(objectstore.NewMem())
		r.options.After = empty
		r.fails("another history from offset 1")
	}, brokertest.Nodes(5))
}

func TestLeadersThatFail(t *testing.T) {
	withRig(t, 3, func(r *rig) {
		for p := range int32(3) {
			r.add(p, 1, 5)
		}
		want := offsetsOf(r.Records("t"))
		refusals := r.On(kmsg.Fetch).Client("kgo").Times(4).Fail(kerr.NotLeaderForPartition.Code)
		r.options.Progress = func(done, _ int64) {
			if done == 0 {
				r.Kill(r.Leader("t", 0))
			}
		}
		r.gives(want...)
		r.WaitForRequests(refusals, 4)
	}, brokertest.Nodes(3))
}

// TestEmptyAnswers checks that the export never takes an empty answer for a proof that there are no records.
// The isolated broker still believes that it leads, and reports an old end.
func TestAnIsolatedLeaderDoesNotShortenTheExport(t *testing.T) {
	withRig(t, 1, func(r *rig) {
		r.add(0, 1, 1)
		old := r.Leader("t", 0)
		r.Isolate(old)
		pass(time.Minute)
		r.add(0, 1, 1)
		for range 40 { // The client draws the brokers that it asks.
			r.moveTo(objectstore.NewMem())
			r.options.Cluster = r.newClient(kgo.SeedBrokers(r.Addrs()[old-1]))
			r.gives("0/0", "0/1")
		}
		r.Heal()
	}, brokertest.Nodes(3))
}

func TestEmptyAnswers(t *testing.T) {
	withRig(t, 1, func(r *rig) {
		r.add(0, 1, 2)
		throttle, stable, follower := int32(1), int64(2), int32(-1)
		r.On(kmsg.Fetch).Handle(func(_ context.Context, req *brokertest.Request) (kmsg.Response, error) {
			resp := req.Body.ResponseKind().(*kmsg.FetchResponse)
			resp.ThrottleMillis = throttle
			resp.Topics = []kmsg.FetchResponseTopic{{Partitions: []kmsg.FetchResponseTopicPartition{{LastStableOffset: stable, PreferredReadReplica: follower}}}}
			return resp, nil
		})
		r.fails("stays at offset 0 of 2")
		throttle, stable = 0, 1
		r.fails("may have lost records")
		stable, follower = 2, 0
		r.fails("replica.selector.class")
		follower = -1
		r.fails("most likely because compaction has removed them: offsets 0 to 1")
		r.options.AllowGaps = true
		if s := r.gives(); !slices.Equal(s.Gaps, []Gap{{0, 0, 2, true}}) {
			r.t.Errorf("the gaps are %v", s.Gaps)
		}
	})
}

func TestASchemaThatTheLoginMayNotRead(t *testing.T) {
	withRig(t, 1, func(r *rig) {
		for _, id := range []byte{1, 4, 1} {
			r.add(0, id, 1)
		}
		r.fails("may not read")
		r.options.AllowDenied = true
		if s := r.gives("0/0", "0/1", "0/2"); s.ErrorRows != 1 {
			r.t.Errorf("there are %d errors", s.ErrorRows)
		}
	})
}

// serveLog lets each Fetch get those of the batches that reach its offset.
func (r *rig) serveLog(batches *[]batch.Batch, aborted *[]kmsg.FetchResponseTopicPartitionAbortedTransaction) {
	r.On(kmsg.Fetch).Handle(func(_ context.Context, req *brokertest.Request) (kmsg.Response, error) {
		p := kmsg.NewFetchResponseTopicPartition()
		for _, b := range *batches {
			if len(p.RecordBatches) > 0 || b.NextOffset() > req.Body.(*kmsg.FetchRequest).Topics[0].Partitions[0].FetchOffset {
				p.RecordBatches = append(p.RecordBatches, b...)
			}
		}
		if req.Body.(*kmsg.FetchRequest).Topics[0].Partitions[0].FetchOffset < r.start {
			p.RecordBatches, p.ErrorCode = nil, kerr.OffsetOutOfRange.Code
		}
		p.AbortedTransactions, p.HighWatermark, p.LogStartOffset = *aborted, r.highWatermark, r.start
		p.UnknownTags.Set(tagged.Losses, r.losses)
		resp := req.Body.ResponseKind().(*kmsg.FetchResponse)
		resp.Topics = []kmsg.FetchResponseTopic{{Partitions: []kmsg.FetchResponseTopicPartition{p}}}
		return resp, nil
	})
}

// newBatch returns a batch that is transactional unless the producer is -1.
func newBatch(offset, producer int64, records int) batch.Batch {
	fields := batch.DefaultHeaderFields(offset, 0)
	if producer >= 0 {
		fields.ProducerID, fields.ProducerEpoch, fields.BaseSequence, fields.Transactional = producer, 0, 0, true
	}
	b := batch.NewBuilder(fields)
	for range records {
		b.Append(1, nil, value(1))
	}
	return b.Build()
}

// newBatchAt returns a batch of one record that has the time of a moment.
func newBatchAt(offset int64, m Moment) batch.Batch {
	b := batch.NewBuilder(batch.DefaultHeaderFields(offset, 0))
	b.Append(m.Time.UnixMilli(), nil, value(1))
	return b.Build()
}

// The first export ends between a record and its marker. The marker is lost, and written again.
func TestATransactionThatEndsInTheOtherWay(t *testing.T) {
	type listed = []kmsg.FetchResponseTopicPartitionAbortedTransaction
	for name, c := range map[string]struct {
		before, after listed
		isCompacted   bool
		rows          []string
		isFork        bool
	}{
		"committed, then aborted": {nil, listed{{ProducerID: 7}}, false, []string{"0/0", "0/1"}, true},
		"aborted, then committed": {listed{{ProducerID: 7}}, nil, false, []string{"0/1"}, true},
		"aborted again":           {listed{{ProducerID: 7}}, listed{{ProducerID: 7}}, false, []string{"0/1"}, false},
		"aborted, then compacted": {listed{{ProducerID: 7}}, nil, true, []string{"0/1"}, false},
	} {
		t.Run(name, func(t *testing.T) {
			withRig(t, 1, func(r *rig) {
				r.add(0, 1, 2)
				batches, aborted := []batch.Batch{newBatch(0, 7, 1), newBatch(1, -1, 2)}, c.before
				r.serveLog(&batches, &aborted)
				r.gives(c.rows...)
				r.add(0, 1, 1)
				if aborted, r.options.After = c.after, r.store; c.isCompacted {
					batches = batches[1:]
				}
				if r.moveTo(objectstore.NewMem()); c.isFork {
					r.fails("another history from offset 0")
				} else {
					r.gives("0/2")
				}
			})
		})
	}
}

// The first export ends between a record and its commit marker. Then the leader has an abort there, and does not list it.
func TestAnAbortThatTheLeaderHasForgotten(t *testing.T) {
	for _, isLost := range []bool{true, false} { // Otherwise compaction has removed the commit, and the abort is a later one.
		withRig(t, 1, func(r *rig) {
			r.add(0, 1, 2)
			batches := []batch.Batch{newBatch(0, 7, 1), newBatch(1, -1, 1)}
			r.serveLog(&batches, new([]kmsg.FetchResponseTopicPartitionAbortedTransaction))
			r.gives("0/0", "0/1")
			r.Restart(1)
			r.add(0, 1, 1)
			r.On(kmsg.OffsetForLeaderEpoch).Handle(func(_ context.Context, req *brokertest.Request) (kmsg.Response, error) {
				resp := req.Body.ResponseKind().(*kmsg.OffsetForLeaderEpochResponse)
				p := kmsg.OffsetForLeaderEpochResponseTopicPartition{EndOffset: map[bool]int64{true: 2, false: 100}[isLost]}
				resp.Topics = []kmsg.OffsetForLeaderEpochResponseTopic{{Topic: "t", Partitions: []kmsg.OffsetForLeaderEpochResponseTopicPartition{p}}}
				return resp, nil
			})
			batches = []batch.Batch{batches[1], newBatch(2, -1, 1), batch.NewEndTxnMarker(batch.HeaderFields{BaseOffset: 3, ProducerID: 7}, false, 0, 1)}
			r.options.After = r.store
			if r.moveTo(objectstore.NewMem()); isLost {
				r.fails("another history from offset 0")
			} else {
				r.gives("0/2")
			}
		})
	}
}

// An id means another schema in each context.
func TestAnExportKeepsItsContext(t *testing.T) {
	withRig(t, 1, func(r *rig) {
		r.add(0, 1, 1)
		r.options.SchemaContext = ".a"
		r.gives("0/0")
		r.options.SchemaContext = ".b"
		r.fails(`another export (with --schema-context ".a")`)
		r.options.SchemaContext, r.options.After = "", r.store
		if r.moveTo(objectstore.NewMem()); r.gives().Context != ".a" {
			r.t.Error("the next export of the series has another context")
		}
	})
	withRig(t, 1, func(r *rig) {
		r.add(0, 1, 1)
		r.add(0, 2, 1)
		r.registryDown = true
		r.fails("registry")
		r.registryDown, r.options.SchemaContext = false, ".a"
		r.fails("has used schemas of the default context")
		r.options.SchemaContext = "."
		r.gives("0/0", "0/1")
	})
}

func TestNoRecordOfABatchIsPassedInSilence(t *testing.T) {
	withRig(t, 1, func(r *rig) {
		r.add(0, 1, 3)
		sound := newBatch(0, -1, 3)
		withLength := func(varint ...byte) []batch.Batch { // That of the first record, which has one byte.
			b := slices.Concat(sound[:batch.HeaderLen], varint, sound[batch.HeaderLen+1:])
			binary.BigEndian.PutUint32(b[8:], uint32(len(b)-12))
			b.UpdateCRC()
			return []batch.Batch{b}
		}
		batches := withLength(2)
		r.serveLog(&batches, new([]kmsg.FetchResponseTopicPartitionAbortedTransaction))
		r.fails("partition 0")
		batches = withLength(sound[batch.HeaderLen]|0x80, 0x80, 0x80, 0x80, 0x10) // Kafka ignores a bit above the 32nd.
		r.gives("0/0", "0/1", "0/2")
	})
}

// A broker that is not Moldau sends a batch with a corrupt offset.
func TestABatchOutOfOrder(t *testing.T) {
	withRig(t, 1, func(r *rig) {
		r.add(0, 1, 4)
		var batches []batch.Batch
		r.serveLog(&batches, new([]kmsg.FetchResponseTopicPartitionAbortedTransaction))
		for _, offsets := range [][]int64{{0, 0, 2, 3}, {0, 3, 2, 3}, {0, 1, 2, 1 << 24}} {
			batches = nil
			for _, offset := range offsets {
				batches = append(batches, newBatch(offset, -1, 1))
			}
			r.fails("is corrupt")
		}
	})
}

func TestEitherBoundaryInACompactedTopicWarns(t *testing.T) {
	withRig(t, 1, func(r *rig) {
		_, err := r.options.Cluster.CreateTopic(r.t.Context(), 1, 1, map[string]*string{"cleanup.policy": new("compact")}, "c")
		r.must(err)
		r.WaitForTopic("c")
		now := Moment{"now", time.Now()}
		for _, m := range [][2]Moment{{now, {}}, {{}, now}} {
			r.moveTo(objectstore.NewMem())
			r.options.Topic, r.options.From, r.options.Until, r.warnings = "c", m[0], m[1], ""
			if r.gives(); !strings.Contains(r.warnings, "compaction") {
				r.t.Errorf("%v: the warnings are %q", m, r.warnings)
			}
		}
	})
}

// Compaction has removed offset 1, and offset 3 is lost.
func TestLostRecordsAreAGap(t *testing.T) {
	withRig(t, 1, func(r *rig) {
		r.add(0, 1, 6)
		batches := []batch.Batch{newBatch(0, -1, 1), newBatch(2, -1, 1), newBatch(4, -1, 1), newBatch(5, -1, 2)}
		r.losses = []byte{7: 3, 15: 4}
		r.serveLog(&batches, new([]kmsg.FetchResponseTopicPartitionAbortedTransaction))
		r.fails("offsets 3 to 3 of partition 0")
		r.options.AllowGaps = true
		if s := r.gives("0/0", "0/2", "0/4", "0/5"); !slices.Equal(s.Gaps, []Gap{{0, 3, 4, false}}) {
			r.t.Errorf("the gaps are %v", s.Gaps)
		}
	})
}

// The offsets 1 and 2 are lost, and the broker has written a marker in the place of the second.
func TestAMarkerInALossIsPartOfTheGap(t *testing.T) {
	withRig(t, 1, func(r *rig) {
		r.add(0, 1, 4)
		batches := []batch.Batch{newBatch(0, -1, 1), batch.NewEndTxnMarker(batch.HeaderFields{BaseOffset: 2, ProducerID: 7}, true, 0, 1), newBatch(3, -1, 1)}
		r.losses = []byte{7: 1, 15: 3}
		r.serveLog(&batches, new([]kmsg.FetchResponseTopicPartitionAbortedTransaction))
		r.fails("offsets 1 to 2 of partition 0")
	})
}

func TestACompactedTopicThatGrowsMeanwhileWarns(t *testing.T) {
	withRig(t, 1, func(r *rig) {
		_, err := r.options.Cluster.CreateTopic(r.t.Context(), 1, 1, map[string]*string{"cleanup.policy": new("compact")}, "c")
		r.must(err)
		r.WaitForTopic("c")
		record := brokertest.Record{Key: []byte("k"), Value: value(1)}
		r.Produce("c", record)
		r.options.Topic = "c"
		if r.gives("0/0"); r.warnings != "" {
			r.t.Errorf("a quiet topic has the warnings %q", r.warnings)
		}
		r.moveTo(objectstore.NewMem())
		r.options.Progress = func(int64, int64) { r.Produce("c", record) }
		if r.gives("0/0"); !strings.Contains(r.warnings, "may lack the keys") {
			r.t.Errorf("the warnings are %q", r.warnings)
		}
	})
}

// An end behind a gap has no epoch. Only the start of the log shows that it has another history.
func TestAfterAGap(t *testing.T) {
	withRig(t, 1, func(r *rig) {
		r.add(0, 1, 1)
		r.gives("0/0")
		r.add(0, 1, 2)
		var first kadm.Offsets
		first.AddOffset("t", 0, 3, -1)
		_, err := r.options.Cluster.DeleteRecords(r.t.Context(), first)
		r.must(err)
		next := func() { r.options.After = r.store; r.moveTo(objectstore.NewMem()) }
		next()
		r.fails("offsets 1 to 2 of partition 0")
		r.options.AllowGaps = true
		r.gives()
		next()
		r.gives() // An empty export hands the knowledge on.
		next()
		r.add(0, 1, 1)
		if s := r.gives("0/3"); len(s.Gaps) > 0 {
			r.t.Errorf("the gaps are %v", s.Gaps)
		}

		r.moveTo(objectstore.NewMem())
		r.On(kmsg.ListOffsets).Handle(func(_ context.Context, req *brokertest.Request) (kmsg.Response, error) {
			p := kmsg.NewListOffsetsResponseTopicPartition()
			if p.Offset = 4; req.Body.(*kmsg.ListOffsetsRequest).Topics[0].Partitions[0].Timestamp == client.Earliest {
				p.Offset = 2
			}
			resp := req.Body.ResponseKind().(*kmsg.ListOffsetsResponse)
			resp.Topics = []kmsg.ListOffsetsResponseTopic{{Topic: "t", Partitions: []kmsg.ListOffsetsResponseTopicPartition{p}}}
			return resp, nil
		})
		r.fails("begins at offset 2, and had deleted all below 3")
	})
}

// The first export has a row of a transaction, the second passes a gap, and neither reaches the marker.
func TestATransactionAcrossAGapThatEndsInTheOtherWay(t *testing.T) {
	withRig(t, 1, func(r *rig) {
		next := func(records int) { r.add(0, 1, records); r.options.After = r.store; r.moveTo(objectstore.NewMem()) }
		batches := []batch.Batch{newBatch(0, 7, 1), newBatch(2, -1, 1), newBatch(3, -1, 1)}
		var aborted []kmsg.FetchResponseTopicPartitionAbortedTransaction
		r.add(0, 1, 1)
		r.serveLog(&batches, &aborted)
		r.gives("0/0")
		next(2)
		var first kadm.Offsets
		first.AddOffset("t", 0, 2, -1)
		_, err := r.options.Cluster.DeleteRecords(r.t.Context(), first)
		r.must(err)
		r.start, r.options.AllowGaps = 2, true
		if s := r.gives("0/2"); len(s.Gaps) != 1 {
			r.t.Fatalf("the gaps are %v", s.Gaps)
		}
		next(1)
		aborted = append(aborted, kmsg.FetchResponseTopicPartitionAbortedTransaction{ProducerID: 7})
		r.fails("another history from offset 0")
	})
}

// The first leader has compacted the last batch of an epoch away, and the second has not.
func TestALeaderThatIsCompactedLessIsNoOtherHistory(t *testing.T) {
	withRig(t, 1, func(r *rig) {
		r.add(0, 1, 2)
		later := newBatch(2, -1, 1)
		later.SetLeaderEpoch(2)
		r.highWatermark = 3
		batches := []batch.Batch{newBatch(0, -1, 1), later}
		r.serveLog(&batches, new([]kmsg.FetchResponseTopicPartitionAbortedTransaction))
		r.gives("0/0")
		r.add(0, 1, 1)
		batches, r.options.After = []batch.Batch{batches[0], newBatch(1, -1, 1), later}, r.store
		r.moveTo(objectstore.NewMem())
		r.gives("0/2")
	})
}

func TestAfterWithOldMetadata(t *testing.T) {
	withRig(t, 1, func(r *rig) {
		s := r.gives()
		s.Partitions = append(s.Partitions, Partition{Partition: 1})
		text, _ := encodeState(s)
		r.must(objectstore.PutBytes(r.t.Context(), r.store, successKey, text))
		r.options.After = r.store
		r.moveTo(objectstore.NewMem())
		r.fails("has 2 partitions")
	})
}

// A disk was put back from a snapshot, so the same epoch has other records.
func TestAnotherBatchInTheSameEpoch(t *testing.T) {
	withRig(t, 1, func(r *rig) {
		r.add(0, 1, 2)
		batches := []batch.Batch{newBatch(0, -1, 2)}
		r.serveLog(&batches, new([]kmsg.FetchResponseTopicPartitionAbortedTransaction))
		r.gives("0/0", "0/1")
		r.add(0, 1, 1)
		batches, r.options.After = []batch.Batch{newBatch(0, -1, 3)}, r.store
		r.moveTo(objectstore.NewMem())
		r.fails("another history from offset 1")
	})
}

// The node has also restarted since, so the export's epoch begins only behind its end.
func TestAnOlderEpochAtTheEnd(t *testing.T) {
	withRig(t, 1, func(r *rig) {
		r.add(0, 1, 2)
		batches := []batch.Batch{newBatch(0, -1, 2)}
		binary.BigEndian.PutUint32(batches[0][12:], 2)
		r.serveLog(&batches, new([]kmsg.FetchResponseTopicPartitionAbortedTransaction))
		r.gives("0/0", "0/1")
		r.add(0, 1, 1)
		batches, r.options.After = []batch.Batch{newBatch(0, -1, 3)}, r.store
		r.moveTo(objectstore.NewMem())
		r.fails("another history from offset 1")
	})
}

func TestALogThatBeginsWithAMarkerMayLackTheBeginningOfTheRange(t *testing.T) {
	withRig(t, 1, func(r *rig) {
		r.transact("a")(kgo.TryCommit)
		r.add(0, 1, 1)
		var first kadm.Offsets
		first.AddOffset("t", 0, 1, -1)
		_, err := r.options.Cluster.DeleteRecords(r.t.Context(), first)
		r.must(err)
		r.options.From = Moment{"1h", time.Now().Add(-time.Hour)}
		if r.gives("0/2"); !strings.Contains(r.warnings, "retention may have deleted") {
			r.t.Errorf("the warnings are %q", r.warnings)
		}
	})
}

func TestAnEmptyRangeChecksTheHistory(t *testing.T) {
	withRig(t, 1, func(r *rig) {
		r.add(0, 1, 2)
		batches := []batch.Batch{newBatch(0, -1, 2)}
		r.serveLog(&batches, new([]kmsg.FetchResponseTopicPartitionAbortedTransaction))
		r.gives("0/0", "0/1")
		binary.BigEndian.PutUint32(batches[0][12:], 1)
		r.options.After = r.store
		r.moveTo(objectstore.NewMem())
		r.fails("another history from offset 1")
		binary.BigEndian.PutUint64(batches[0], 2) // Now the batch only follows a gap.
		r.moveTo(objectstore.NewMem())
		r.gives()
	})
}

// The leader has restarted, and knows only that the log was never compacted.
func TestLostRecordsAtTheEdgesOfARange(t *testing.T) {
	withRig(t, 1, func(r *rig) {
		r.add(0, 1, 2)
		time.Sleep(time.Minute)
		since := Moment{"now", time.Now()}
		r.add(0, 1, 1)
		batches := []batch.Batch{newBatch(0, -1, 1), newBatchAt(2, since)}
		r.losses = []byte{8: 0x7f, 15: 0}
		r.serveLog(&batches, new([]kmsg.FetchResponseTopicPartitionAbortedTransaction))
		r.options.From = since
		r.fails("offsets 1 to 1 of partition 0")

		r.moveTo(objectstore.NewMem())
		r.options.From, batches[1] = Moment{}, batch.NewEmptyBatch(batch.DefaultHeaderFields(2, 0), 0, batch.NoTimestamp)
		r.fails("offsets 1 to 2 of partition 0")
	})
}

// ListOffsets finds offset 0, as it does with the markers of a backfill. Offset 1 is lost.
func TestALossBeforeOlderRecordsIsNoBoundary(t *testing.T) {
	withRig(t, 1, func(r *rig) {
		now := Moment{"now", time.Now()}
		r.add(0, 1, 4)
		batches := []batch.Batch{newBatch(0, -1, 1), newBatch(2, -1, 1), newBatchAt(3, now)}
		r.losses = []byte{7: 1, 15: 2}
		r.serveLog(&batches, new([]kmsg.FetchResponseTopicPartitionAbortedTransaction))
		r.options.Until, r.options.AllowGaps = now, true
		if s := r.gives("0/0", "0/2"); len(s.Gaps) != 1 {
			r.t.Errorf("the gaps are %v", s.Gaps)
		}
		r.moveTo(objectstore.NewMem())
		r.options.From, r.options.Until = now, Moment{}
		r.gives("0/3")
	})
}

func TestAnotherBatchThatCompactionHasReduced(t *testing.T) {
	thin := func(b batch.Batch) batch.Batch {
		b, _ = b.FilterRecords(func(i int32) bool { return i > 0 }, batch.NoTimestamp)
		return b
	}
	later := batch.NewBuilder(batch.DefaultHeaderFields(0, 0))
	later.Append(2, nil, value(1))
	later.Append(2, nil, value(1))
	for name, tc := range map[string]struct {
		now    []batch.Batch
		isFork bool
	}{
		"the same":     {[]batch.Batch{thin(newBatch(0, -1, 2)), newBatch(2, -1, 1)}, false},
		"other bounds": {[]batch.Batch{thin(newBatch(0, -1, 3))}, true},
		"a later time": {[]batch.Batch{thin(later.Build()), newBatch(2, -1, 1)}, true},
	} {
		t.Run(name, func(t *testing.T) {
			withRig(t, 1, func(r *rig) {
				r.add(0, 1, 2)
				batches := []batch.Batch{newBatch(0, -1, 2)}
				r.serveLog(&batches, new([]kmsg.FetchResponseTopicPartitionAbortedTransaction))
				r.gives("0/0", "0/1")
				r.add(0, 1, 1)
				batches, r.options.After = tc.now, r.store
				if r.moveTo(objectstore.NewMem()); tc.isFork {
					r.fails("another history from offset 1")
				} else {
					r.gives("0/2")
				}
			})
		})
	}
}

// The node goes back to a snapshot, and is filled again, while a run waits for an answer.
func TestAnotherHistoryDuringARun(t *testing.T) {
	withRig(t, 1, func(r *rig) {
		r.add(0, 1, 4)
		isRestored := false
		r.On(kmsg.Fetch).Handle(func(_ context.Context, req *brokertest.Request) (kmsg.Response, error) {
			p, offset := kmsg.NewFetchResponseTopicPartition(), req.Body.(*kmsg.FetchRequest).Topics[0].Partitions[0].FetchOffset
			switch p.HighWatermark = 4; {
			case isRestored:
				p.RecordBatches = newBatch(0, -1, 4)
			case offset < 2:
				p.RecordBatches = newBatch(0, -1, 2)
			default:
				isRestored = true
				return nil, errors.New("the node is down")
			}
			resp := req.Body.ResponseKind().(*kmsg.FetchResponse)
			resp.Topics = []kmsg.FetchResponseTopic{{Partitions: []kmsg.FetchResponseTopicPartition{p}}}
			return resp, nil
		})
		r.fails("another history from offset 1")
	})
}

// The first run ends before it has read anything, and the log is cut below its start.
func TestAStartFromALostHistory(t *testing.T) {
	withRig(t, 1, func(r *rig) {
		r.add(0, 1, 1)
		time.Sleep(time.Second)
		r.options.From = Moment{"now", time.Now()}
		r.add(0, 2, 1)
		r.registryDown = true
		r.fails("registry")
		r.registryDown = false
		r.serveLog(&[]batch.Batch{newBatchAt(0, r.options.From), newBatchAt(1, r.options.From)}, new([]kmsg.FetchResponseTopicPartitionAbortedTransaction))
		r.fails("another history from offset 0")
	})
}

func TestAReplacedFileThatMayComeBackWarns(t *testing.T) {
	withRig(t, 1, func(r *rig) {
		r.add(0, 1, 40)
		r.add(0, 2, 5)
		hasFailed := false
		r.options.FileBytes, r.options.Store = 700, r.store.With(func(c objectstore.Call) (f objectstore.Fault) {
			if isPartName(c.Key) && !hasFailed {
				hasFailed, f.Err = true, errors.New("gateway timeout")
			}
			return f
		})
		if r.gives(offsetsOf(r.Records("t"))...); !strings.Contains(r.warnings, "may come back") {
			r.t.Errorf("the warnings are %q", r.warnings)
		}
	})
}

// Apache Kafka searches only the first segment that has had a record as new as the time.
func TestASearchThatStopsAtDeletedRecords(t *testing.T) {
	withRig(t, 1, func(r *rig) {
		r.add(0, 1, 3)
		var first kadm.Offsets
		first.AddOffset("t", 0, 1, -1)
		_, err := r.options.Cluster.DeleteRecords(r.t.Context(), first)
		r.must(err)
		r.On(kmsg.ListOffsets).Handle(func(ctx context.Context, req *brokertest.Request) (kmsg.Response, error) {
			resp, err := req.Serve(ctx)
			if err == nil && req.Body.(*kmsg.ListOffsetsRequest).Topics[0].Partitions[0].Timestamp >= 0 {
				resp.(*kmsg.ListOffsetsResponse).Topics[0].Partitions[0].Offset = -1
			}
			return resp, err
		})
		r.options.From = Moment{"1h", time.Now().Add(-time.Hour)}
		r.gives("0/1", "0/2")
	})
}

func TestBatchWithMoreRecordsThanOffsetsIsRefused(t *testing.T) {
	withRig(t, 1, func(r *rig) {
		r.add(0, 1, 2)
		b := batch.NewBuilder(batch.DefaultHeaderFields(0, 0))
		for range 3 {
			b.Append(1, nil, value(1))
		}
		batches := []batch.Batch{b.Build()}
		batches[0][26] = 1 // The last offset delta.
		batches[0].UpdateCRC()
		r.serveLog(&batches, new([]kmsg.FetchResponseTopicPartitionAbortedTransaction))
		r.fails("has 3 records, but only 2 offsets")
	})
}

// All records of a batch claim the same offset. The export stops within it, and compaction then removes its first records.
func TestAStopWithinABatchWithWrongOffsets(t *testing.T) {
	withRig(t, 1, func(r *rig) {
		r.add(0, 1, 6)
		b := batch.NewBuilder(batch.DefaultHeaderFields(0, 0))
		for _, id := range []byte{1, 1, 1, 3, 3, 3} {
			b.Append(1, nil, value(id))
			b.Skip(-1)
		}
		b.Skip(6)
		batches := []batch.Batch{b.Build()}
		r.serveLog(&batches, new([]kmsg.FetchResponseTopicPartitionAbortedTransaction))
		r.registryDown, r.options.FileBytes = true, 1
		r.fails("error 503")
		compacted, err := batches[0].FilterRecords(func(index int32) bool { return index >= 3 }, batch.NoTimestamp)
		r.must(err)
		r.registryDown, batches[0] = false, compacted
		if s := r.gives("0/0", "0/1", "0/2"); s.ErrorRows != 3 {
			r.t.Errorf("%d of the last three records have rows", s.ErrorRows)
		}
	})
}

// No leader checks an end without an epoch, and one with old messages confirms any epoch.
func TestForkAtMessagesWithoutAnEpoch(t *testing.T) {
	for _, epochs := range [][2]int32{{-1, -1}, {-1, 0}, {0, -1}} {
		withRig(t, 1, func(r *rig) {
			r.add(0, 1, 2)
			batches := []batch.Batch{newBatch(0, -1, 2)}
			batches[0].SetLeaderEpoch(epochs[0])
			r.serveLog(&batches, new([]kmsg.FetchResponseTopicPartitionAbortedTransaction))
			r.gives("0/0", "0/1")
			r.add(0, 1, 1)
			batches[0].SetLeaderEpoch(epochs[1])
			batches, r.options.After = append(batches, newBatch(2, -1, 1)), r.store
			if r.moveTo(objectstore.NewMem()); epochs[0] == epochs[1] {
				r.gives("0/2")
			} else {
				r.fails("another history from offset 1")
			}
		})
	}
}

// The run has stopped at the log start, so it has no epoch. The next leader has the deleted offsets again.
func TestARunAtTheLogStartDoesNotGoOnInALongerLog(t *testing.T) {
	withRig(t, 1, func(r *rig) {
		r.add(0, 1, 3)
		var first kadm.Offsets
		first.AddOffset("t", 0, 2, -1)
		_, err := r.options.Cluster.DeleteRecords(r.t.Context(), first)
		r.must(err)
		batches := []batch.Batch{newBatch(0, -1, 3)}
		r.serveLog(&batches, new([]kmsg.FetchResponseTopicPartitionAbortedTransaction))
		r.fails("came from a follower")
		r.On(kmsg.ListOffsets).Handle(func(_ context.Context, req *brokertest.Request) (kmsg.Response, error) {
			resp := req.Body.ResponseKind().(*kmsg.ListOffsetsResponse)
			resp.Topics = []kmsg.ListOffsetsResponseTopic{{Topic: "t", Partitions: []kmsg.ListOffsetsResponseTopicPartition{{Offset: 0}}}}
			return resp, nil
		})
		r.fails("begins at offset 0, and had deleted all below 2")
		r.start = 2 // Nothing shows the fork now.
		r.fails("failed permanently")
	})
}

// The log was cut behind the last row, and has newer records at the offsets of the range.
func TestRowsPastUntilAreCounted(t *testing.T) {
	withRig(t, 1, func(r *rig) {
		until := Moment{"u", time.Now().Add(-time.Hour)}
		r.Produce("t", brokertest.Record{Time: until.Time.Add(-time.Minute), Value: value(1)})
		batches := []batch.Batch{newBatchAt(0, until)}
		r.serveLog(&batches, new([]kmsg.FetchResponseTopicPartitionAbortedTransaction))
		r.options.Until = until
		if s := r.gives("0/0"); s.RowsPastUntil != 1 || s.RowsOutOfTime != 0 {
			r.t.Errorf("%d rows are past the end, and %d out of order", s.RowsPastUntil, s.RowsOutOfTime)
		}
	})
}

// answerOffsets makes ListOffsets give other offsets for some timestamps. The key 0 stands for all times.
func (r *rig) answerOffsets(offsets map[int64]int64) {
	r.On(kmsg.ListOffsets).Handle(func(ctx context.Context, req *brokertest.Request) (kmsg.Response, error) {
		resp, err := req.Serve(ctx)
		if at, has := offsets[min(req.Body.(*kmsg.ListOffsetsRequest).Topics[0].Partitions[0].Timestamp, 0)]; has && err == nil {
			resp.(*kmsg.ListOffsetsResponse).Topics[0].Partitions[0].Offset = at
		}
		return resp, err
	})
}

func TestALogThatBeginsWithAGapMayLackTheBeginningOfTheRange(t *testing.T) {
	withRig(t, 1, func(r *rig) {
		r.add(0, 1, 3)
		r.options.From = Moment{"now", time.Now()}
		r.answerOffsets(map[int64]int64{client.Earliest: 1, 0: 2})
		r.start = 1
		r.serveLog(&[]batch.Batch{newBatchAt(2, r.options.From)}, new([]kmsg.FetchResponseTopicPartitionAbortedTransaction))
		if r.gives("0/2"); !strings.Contains(r.warnings, "retention may have deleted") {
			r.t.Errorf("the warnings are %q", r.warnings)
		}
	})
}

// The export needs no right to read the topic's settings.
func TestGapsShowThatATopicIsCompacted(t *testing.T) {
	withRig(t, 1, func(r *rig) {
		r.add(0, 1, 3)
		r.serveLog(&[]batch.Batch{newBatch(0, -1, 1), newBatch(2, -1, 1)}, new([]kmsg.FetchResponseTopicPartitionAbortedTransaction))
		r.options.Progress = func(int64, int64) { r.add(0, 1, 1) }
		if r.gives("0/0", "0/2"); !strings.Contains(r.warnings, "may lack the keys") {
			r.t.Errorf("the warnings are %q", r.warnings)
		}
	})
}

func TestUntilThatPassesDuringTheStartWarns(t *testing.T) {
	withRig(t, 1, func(r *rig) {
		r.add(0, 1, 1)
		r.options.Until = Moment{"soon", time.Now().Add(time.Second)}
		r.On(kmsg.ListOffsets).Handle(func(ctx context.Context, req *brokertest.Request) (kmsg.Response, error) {
			defer time.Sleep(2 * time.Second)
			return req.Serve(ctx)
		})
		if r.gives("0/0"); !strings.Contains(r.warnings, "is in the future") {
			r.t.Errorf("the warnings are %q", r.warnings)
		}
	})
}

func TestALogThatIsShorterThanTheRowsStopsForGood(t *testing.T) {
	withRig(t, 1, func(r *rig) {
		r.add(0, 1, 3)
		r.add(0, 2, 1)
		r.registryDown = true
		r.fails("registry")
		r.start = 100
		r.serveLog(new([]batch.Batch), new([]kmsg.FetchResponseTopicPartitionAbortedTransaction))
		r.fails("does not have that offset") // The leader has it, so a follower has answered.
		r.answerOffsets(map[int64]int64{client.Latest: 1})
		r.fails("another history from offset 1")
		r.fails("failed permanently")
	})
}

func TestAnUploadThatMayStillArriveWarns(t *testing.T) {
	withRig(t, 1, func(r *rig) {
		r.add(0, 1, 1)
		r.options.Store = r.store.With(func(c objectstore.Call) (f objectstore.Fault) {
			if isPartName(c.Key) {
				f.Err = errors.New("gateway timeout")
			}
			return f
		})
		if r.fails("gateway timeout"); !strings.Contains(r.warnings, "may still carry it out") {
			r.t.Errorf("the warnings are %q", r.warnings)
		}
	})
}

// A few kB of a producer could make a file that the export cannot read again.
// lateNotes fails the nth upload of a note, and carries it out only when arrive is called.
type lateNotes struct {
	objectstore.Store

	n      int
	arrive func() error
}

func (s *lateNotes) Put(ctx context.Context, key string, body io.ReaderAt, size int64) error {
	if key == successKey {
		return objectstore.ErrDenied
	}
	if !isNoteName(key) {
		return s.Store.Put(ctx, key, body, size)
	}
	if s.n--; s.n != 0 {
		return s.Store.Put(ctx, key, body, size)
	}
	s.arrive = func() error { return s.Store.Put(context.WithoutCancel(ctx), key, body, size) }
	return errors.New("timeout")
}

func TestANoteThatArrivesLateReplacesNoNewerOne(t *testing.T) {
	withRig(t, 2, func(r *rig) {
		r.add(0, 1, 40)
		r.add(1, 2, 5) // The files of the first schema are replaced.
		r.options.FileBytes = 700
		for n := 1; ; n++ {
			r.moveTo(objectstore.NewMem())
			late := &lateNotes{Store: r.store, n: n}
			r.options.Store = late
			if r.fails(objectstore.ErrDenied.Error()); late.arrive == nil {
				break
			}
			r.must(late.arrive())
			r.options.Store = r.store
			r.gives(offsetsOf(r.Records("t"))...)
		}
	})
}

func TestAHugeCompressedRecordIsARowWithAnError(t *testing.T) {
	withRig(t, 1, func(r *rig) {
		cl := r.newClient(kgo.ProducerBatchCompression(kgo.ZstdCompression()), kgo.ProducerBatchMaxBytes(200<<20), kgo.BrokerMaxWriteBytes(200<<20)).Raw
		r.must(cl.ProduceSync(r.t.Context(), &kgo.Record{Topic: "t", Value: make([]byte, 101<<20)}).FirstErr())
		r.Produce("t", brokertest.Record{Value: []byte{0, 0, 0, 0, 77, 0, 2 << 3, 1}}) // It has an unknown field.
		r.add(0, 3, 1)                                                                 // This error has its bytes.
		if s := r.gives("0/0", "0/1", "0/2"); s.ErrorRows != 2 || s.PartialRows != 1 || !strings.Contains(s.FirstError, "has none of them") {
			r.t.Errorf("%d rows have an error, and %d are partial; the first error is %q", s.ErrorRows, s.PartialRows, s.FirstError)
		}
	})
}

func TestAPartitionHasNoLeaderAtTheStart(t *testing.T) {
	withRig(t, 1, func(r *rig) {
		r.add(0, 1, 1)
		refusals := r.On(kmsg.ListOffsets).Client("kgo").Times(25).Fail(kerr.LeaderNotAvailable.Code)
		r.gives("0/0")
		r.WaitForRequests(refusals, 25)
	})
}

func TestAFileThatHasChangedIsNotWrittenAgain(t *testing.T) {
	withRig(t, 1, func(r *rig) {
		r.add(0, 1, 1)
		r.add(0, 2, 1)
		r.options.Warn = func(text string) {
			for _, key := range r.store.Keys() {
				if strings.Contains(text, "written again") && strings.HasSuffix(key, ".parquet") {
					file, _ := objectstore.GetAll(r.t.Context(), r.store, key)
					r.must(objectstore.PutBytes(r.t.Context(), r.store, key, slices.Concat([]byte("X"), file[1:]))) // No checksum of a page covers it.
				}
			}
		}
		r.options.FileBytes = 1
		r.fails("has changed")
	})
}

func TestABootstrapBrokerThatHangs(t *testing.T) {
	withRig(t, 1, func(r *rig) {
		r.Pause(1)
		for range 20 { // The client draws its first broker.
			began := time.Now()
			if _, _, err := findTopic(r.t.Context(), r.newClient(), client.AnyBroker, "t"); err != nil || time.Since(began) > 5*time.Second {
				r.t.Fatalf("after %v: %v", time.Since(began), err)
			}
		}
	}, brokertest.Nodes(3))
}
