package brokertest_test

import (
	"context"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"go.uber.org/goleak"

	"github.com/moldau-broker/moldau/broker/brokertest"
)

func TestMain(m *testing.M) {
	goleak.VerifyTestMain(m)
}

func failOnError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// client returns a new franz-go client of the cluster. The client consumes from the beginning.
func client(t *testing.T, mb *brokertest.Cluster, opts ...kgo.Opt) *kgo.Client {
	t.Helper()
	cl, err := kgo.NewClient(append([]kgo.Opt{
		kgo.SeedBrokers(mb.Addrs()...), kgo.Dialer(mb.Dial),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()),
	}, opts...)...)
	failOnError(t, err)
	t.Cleanup(cl.Close)
	return cl
}

// groupClient returns a client that consumes a topic as a member of a group.
func groupClient(t *testing.T, mb *brokertest.Cluster, group, topic string, opts ...kgo.Opt) *kgo.Client {
	t.Helper()
	// Auto-commit is disabled because it blocks on a mutex during a rebalance. The fake clock of
	// synctest does not advance while a goroutine waits for a mutex.
	return client(t, mb, append([]kgo.Opt{kgo.ConsumerGroup(group), kgo.ConsumeTopics(topic), kgo.DisableAutoCommit()}, opts...)...)
}

// produce writes one record and waits for it.
func produce(t *testing.T, cl *kgo.Client, topic, value string) *kgo.Record {
	t.Helper()
	r := kgo.KeySliceRecord(nil, []byte(value))
	r.Topic = topic
	failOnError(t, cl.ProduceSync(t.Context(), r).FirstErr())
	return r
}

// consume reads until there are n records and returns their values.
func consume(t *testing.T, cl *kgo.Client, n int) []string {
	t.Helper()
	var got []string
	for len(got) < n {
		fs := cl.PollFetches(t.Context())
		failOnError(t, fs.Err())
		fs.EachRecord(func(r *kgo.Record) { got = append(got, string(r.Value)) })
	}
	return got
}

// topicValues returns the values of a topic's records, ordered by partition and offset and separated by
// spaces.
func topicValues(mb *brokertest.Cluster, topic string) string {
	var out []string
	for _, r := range mb.Records(topic) {
		out = append(out, string(r.Value))
	}
	return strings.Join(out, " ")
}

// recordingTB is a testing.TB that records log messages and failures instead of reporting them.
type recordingTB struct {
	testing.TB // Provides the methods that this type does not override.

	mu       sync.Mutex
	failed   bool
	said     []string
	cleanups []func()
}

// runWithFakeTB runs f with a fake testing.TB and then runs the cleanups of f. The result tells whether f
// failed and what it logged.
func runWithFakeTB(t *testing.T, f func(testing.TB)) *recordingTB {
	t.Helper()
	r := &recordingTB{TB: t}
	done := make(chan struct{})
	go func() {
		defer close(done)
		f(r)
	}()
	<-done
	for i := len(r.cleanups) - 1; i >= 0; i-- {
		r.cleanups[i]()
	}
	return r
}

func (r *recordingTB) addMessage(failed bool, text string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.failed = r.failed || failed
	r.said = append(r.said, text)
}

func (r *recordingTB) output() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return strings.Join(r.said, "\n")
}

func (r *recordingTB) Helper()                      {}
func (r *recordingTB) Cleanup(f func())             { r.cleanups = append(r.cleanups, f) }
func (r *recordingTB) Failed() bool                 { r.mu.Lock(); defer r.mu.Unlock(); return r.failed }
func (r *recordingTB) Log(args ...any)              { r.addMessage(false, fmt.Sprint(args...)) }
func (r *recordingTB) Error(args ...any)            { r.addMessage(true, fmt.Sprint(args...)) }
func (r *recordingTB) Errorf(f string, args ...any) { r.addMessage(true, fmt.Sprintf(f, args...)) }
func (r *recordingTB) Fatal(args ...any)            { r.Error(args...); runtime.Goexit() }
func (r *recordingTB) Fatalf(f string, args ...any) { r.Errorf(f, args...); runtime.Goexit() }

// exampleT stands in for the *testing.T that an example does not get. A failure panics.
type exampleT struct {
	testing.TB

	ctx      context.Context
	cleanups []func()
}

// newExampleT returns a testing.TB, and the function that ends its test.
func newExampleT() (_ testing.TB, done func()) {
	ctx, cancel := context.WithCancel(context.Background())
	t := &exampleT{ctx: ctx}
	return t, func() {
		cancel()
		for _, cleanup := range slices.Backward(t.cleanups) {
			cleanup()
		}
	}
}

func (t *exampleT) Context() context.Context        { return t.ctx }
func (t *exampleT) Cleanup(f func())                { t.cleanups = append(t.cleanups, f) }
func (*exampleT) Helper()                           {}
func (*exampleT) Failed() bool                      { return false }
func (*exampleT) Fatal(args ...any)                 { panic(fmt.Sprint(args...)) }
func (*exampleT) Fatalf(format string, args ...any) { panic(fmt.Sprintf(format, args...)) }
func (*exampleT) Errorf(format string, args ...any) { panic(fmt.Sprintf(format, args...)) }
