package clients

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/moldau-broker/moldau/integration"
)

const (
	writers            = 2
	writerTransactions = 300 // Transactions per writer; every fifth is aborted.
	writerRecords      = 12  // Records per transaction.
	writerPartitions   = 4
)

// TestJavaTransactionsAcrossKill checks that a read_committed Java consumer gets every committed
// record once and in order, and no other record. Transactional Java producers write while the broker
// is killed and restarted three times.
func TestJavaTransactionsAcrossKill(t *testing.T) {
	integration.RequireJava(t)
	b := integration.NewBroker(t)
	b.Start(t)
	integration.CreateTopic(t, integration.NewAdminClient(t, b.Addr()), txnTopic, writerPartitions)

	var read valuesByPartition
	reader := integration.StartJava(t, read.addLine, "Reader", b.Addr(), txnTopic, "read_committed")
	var done atomic.Int64
	var all []*integration.Program
	for w := range writers {
		all = append(all, integration.StartJava(t, func(string) { done.Add(1) }, "Writer", b.Addr(), txnTopic,
			strconv.Itoa(writerPartitions), writerID(w), strconv.Itoa(writerTransactions), strconv.Itoa(writerRecords)))
	}
	for kill := range int64(3) {
		want := (kill + 1) * writers * writerTransactions / 4
		integration.WaitUntil(t, 2*time.Minute, fmt.Sprint(want, " transactions"), func() bool { return done.Load() >= want })
		b.Kill(t)
		b.Start(t)
	}
	for _, w := range all {
		w.Wait(t, 5*time.Minute)
	}
	if got := done.Load(); got != writers*writerTransactions {
		t.Errorf("%d transactions were told of, want %d", got, writers*writerTransactions)
	}
	reader.CloseStdinAndWait(t)
	for p := range int32(writerPartitions) {
		for w := range writers {
			compareLists(t, fmt.Sprintf("partition %d of %s", p, writerID(w)), read.valuesWithPrefix(p, writerID(w)+"/"), committedValues(w, p))
		}
	}
	if got, want := read.len(), writers*writerTransactions*4/5*writerRecords; got != want {
		t.Errorf("%d committed records, want %d", got, want)
	}

	// A read_uncommitted consumer must get the aborted records. Otherwise the checks above would not
	// prove that the broker filters them.
	var uncommitted valuesByPartition
	integration.StartJava(t, uncommitted.addLine, "Reader", b.Addr(), txnTopic, "read_uncommitted").CloseStdinAndWait(t)
	if got, least := uncommitted.len(), writers*writerTransactions*writerRecords; got < least {
		t.Errorf("%d records with the aborted ones, want at least %d", got, least)
	}
	b.Stop(t)
	integration.VerifyWithDumpLogTool(t, b.Dir())
}

func writerID(w int) string { return fmt.Sprint("writer-", w) }

// committedValues returns the values that writer w commits to a partition, in order.
func committedValues(w int, partition int32) (values []string) {
	for i := range writerTransactions {
		for k := int(partition); i%5 != 4 && k < writerRecords; k += writerPartitions {
			values = append(values, fmt.Sprintf("%s/%d/%d", writerID(w), i, k))
		}
	}
	return values
}

// compareLists fails the test if got and want differ, and shows the first difference.
func compareLists(t *testing.T, what string, got, want []string) {
	t.Helper()
	if slices.Equal(got, want) {
		return
	}
	at := 0
	for at < min(len(got), len(want)) && got[at] == want[at] {
		at++
	}
	t.Errorf("%s: %d values, want %d; from the %dth on %q, want %q", what, len(got), len(want), at+1,
		got[at:min(at+5, len(got))], want[at:min(at+5, len(want))])
}

// valuesByPartition collects the records that the Java program Reader prints. It is safe for
// concurrent use.
type valuesByPartition struct {
	mu struct {
		sync.Mutex
		values map[int32][]record
		count  int
		bad    []string
	}
}

type record struct {
	offset     int64
	key, value string
}

// addLine parses one output line of the Java program Reader. It stores the line as a bad line if the line
// is malformed, or if its offset is not above the previous offset of the partition.
func (v *valuesByPartition) addLine(line string) {
	v.mu.Lock()
	defer v.mu.Unlock()
	fields := strings.SplitN(line, "\t", 4)
	if len(fields) != 4 {
		v.mu.bad = append(v.mu.bad, line)
		return
	}
	p, err := strconv.ParseInt(fields[0], 10, 32)
	offset, err2 := strconv.ParseInt(fields[1], 10, 64)
	before := v.mu.values[int32(p)]
	if err != nil || err2 != nil || len(before) > 0 && offset <= before[len(before)-1].offset {
		v.mu.bad = append(v.mu.bad, line)
		return
	}
	if v.mu.values == nil {
		v.mu.values = map[int32][]record{}
	}
	v.mu.values[int32(p)] = append(before, record{offset, fields[2], fields[3]})
	v.mu.count++
}

// len returns the number of lines received, including bad lines.
func (v *valuesByPartition) len() int {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.mu.count + len(v.mu.bad)
}

// valuesWithPrefix returns the values in a partition that begin with prefix, in offset order.
func (v *valuesByPartition) valuesWithPrefix(partition int32, prefix string) (values []string) {
	v.mu.Lock()
	defer v.mu.Unlock()
	for _, r := range v.mu.values[partition] {
		if strings.HasPrefix(r.value, prefix) {
			values = append(values, r.value)
		}
	}
	return values
}

// byKey returns the values of each key in offset order. It also returns the malformed and
// out-of-order lines.
func (v *valuesByPartition) byKey() (values map[string][]string, bad []string) {
	v.mu.Lock()
	defer v.mu.Unlock()
	values = map[string][]string{}
	for _, records := range v.mu.values {
		for _, r := range records {
			values[r.key] = append(values[r.key], r.value)
		}
	}
	return values, v.mu.bad
}
