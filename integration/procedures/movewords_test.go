package procedures

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/moldau-broker/moldau/integration"
	"github.com/moldau-broker/moldau/integration/cluster"
)

// wordStream makes lines for WordCount.java. Each has a word that shows a repetition, and one of its own that shows a loss.
type wordStream struct{ lines int }

func (a *apacheSource) newWordStream() *wordStream {
	a.create("lines", 2)
	a.create("counts", 2)
	return new(wordStream)
}

func (w *wordStream) feed(s *shell, n int) {
	cl := s.newClient(kgo.ProducerLinger(0))
	defer cl.Close()
	for range n {
		w.lines++
		s.write(cl, "lines", "", 1, func(_ int, r *kgo.Record) {
			r.Key, r.Value = nil, fmt.Append(nil, "often-", w.lines%3, " once-", w.lines)
		})
		<-time.After(loadInterval / 10)
	}
}

func (w *wordStream) feedUntil(s *shell, isEnough func() bool) {
	for end := time.Now().Add(cluster.HealIn); !isEnough(); <-time.After(10 * loadInterval) {
		if w.feed(s, 40); time.Now().After(end) {
			s.t.Fatal("Kafka Streams does not count")
		}
	}
}

// startCounting starts the application without local state, so that it needs its changelog.
func (s *shell) startCounting() (stop func()) {
	var isRunning atomic.Bool
	onLine := func(line string) { isRunning.CompareAndSwap(false, line == "state RUNNING") }
	app := s.startWordCountApp(onLine, s.t.TempDir(), "num.stream.threads=1", "commit.interval.ms=200",
		"repartition.purge.interval.ms=500", "producer.transaction.timeout.ms=60000")
	integration.WaitUntil(s.t, 5*time.Minute, "Kafka Streams", isRunning.Load) // A JVM starts slowly on a busy machine.
	return func() { app.CloseStdinAndWait(s.t) }
}

// readCounts returns the committed results, each as "WORD COUNT".
func (s *shell) readCounts() []string {
	return strings.FieldsFunc(s.run(`kcat -b $B -C -t counts -e -q -X fetch.wait.max.ms=10 -f '%k %s\n'`), func(r rune) bool { return r == '\n' })
}

// wantCounts runs the application until no count is below that of the topic lines. If isExact is true, the results for each
// word must be 1, 2, 3 and so on, up to that count.
func (s *shell) wantCounts(isExact bool) {
	want, total := map[string]int{}, 0
	for word := range strings.FieldsSeq(s.run("kcat -b $B -C -t lines -e -q")) {
		want[word]++
		total++
	}
	before, stop := len(s.readCounts()), s.startCounting()
	cluster.Retry(s.t, "the counts", func(context.Context) error {
		got := map[string]int{}
		for _, result := range s.readCounts() {
			word, count, _ := strings.Cut(result, " ")
			got[word], _ = strconv.Atoi(count)
		}
		for word, n := range want {
			if got[word] < n {
				<-time.After(10 * loadInterval)
				return fmt.Errorf("%s was counted %d times, want %d", word, got[word], n)
			}
		}
		return nil
	})
	stop()
	results, seen := s.readCounts(), map[string]int{}
	s.t.Logf("the input has %d words; Kafka Streams has written %d results before the move, and %d in all", total, before, len(results))
	if before == 0 {
		s.t.Error("no results of the source are here")
	}
	for _, result := range results {
		word, _, _ := strings.Cut(result, " ")
		if seen[word]++; isExact && (result != fmt.Sprint(word, " ", seen[word]) || seen[word] > want[word]) {
			s.t.Fatalf("the result number %d for a word that the input has %d times is %q", seen[word], want[word], result)
		}
	}
}
