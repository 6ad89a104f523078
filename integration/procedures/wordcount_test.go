package procedures

import (
	"context"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/moldau-broker/moldau/integration"
)

// wordCount feeds one word to a Kafka Streams application that counts exactly once, and reads its results. They
// must be 1, 2, 3 and so on.
type wordCount struct {
	*shell

	app         *integration.Program
	stopFeeding func()
	fed         atomic.Int64
	counted     atomic.Int64
	longest     atomic.Int64 // The longest time between two results, in nanoseconds.
}

// startWordCountApp counts the topic lines into the topic counts, with its state in a directory. It passes
// each line of the application's output to line.
func (s *shell) startWordCountApp(line func(string), stateDir string, settings ...string) *integration.Program {
	args := append([]string{strings.Join(s.Addrs(), ","), "word-count", "lines", "counts", stateDir}, settings...)
	return integration.StartJava(s.t, line, "WordCount", args...)
}

// startWordCount starts the application with more settings, and feeds it.
func (s *shell) startWordCount(settings ...string) *wordCount {
	s.createTopic("lines", 1, 3)
	s.createTopic("counts", 1, 3)
	w := &wordCount{shell: s, app: s.startWordCountApp(func(string) {}, filepath.Join(s.dir, "state"), append([]string{
		"group.protocol=classic", "num.stream.threads=1", "commit.interval.ms=500", "producer.transaction.timeout.ms=60000",
	}, settings...)...)}

	cl, err := kgo.NewClient(append([]kgo.Opt{
		kgo.SeedBrokers(s.Addrs()...), kgo.MetadataMinAge(100 * time.Millisecond), kgo.AlwaysRetryEOF(),
		kgo.DefaultProduceTopic("lines"), kgo.ConsumeTopics("counts"), kgo.FetchIsolationLevel(kgo.ReadCommitted()),
	}, s.Login...)...)
	s.must(err)
	feeding, stop := context.WithCancel(s.t.Context())
	var feeder, reader sync.WaitGroup
	feeder.Go(func() { w.feed(feeding, cl) })
	reader.Go(func() { w.read(cl) })
	w.stopFeeding = func() { stop(); feeder.Wait() }
	s.t.Cleanup(func() {
		cl.Close()
		w.stopFeeding()
		reader.Wait()
	})
	return w
}

func (w *wordCount) feed(ctx context.Context, cl *kgo.Client) {
	for ctx.Err() == nil {
		if err := cl.ProduceSync(w.t.Context(), kgo.StringRecord("word")).FirstErr(); err != nil {
			w.t.Errorf("feeding Kafka Streams: %v", err)
			return
		}
		w.fed.Add(1)
		<-time.After(2 * loadInterval)
	}
}

func (w *wordCount) read(cl *kgo.Client) {
	for last := time.Now(); w.t.Context().Err() == nil; {
		for r := range cl.PollFetches(w.t.Context()).RecordsAll() {
			if want := strconv.FormatInt(w.counted.Add(1), 10); string(r.Value) != want {
				w.t.Errorf("Kafka Streams has counted %s, want %s", r.Value, want)
				return
			}
			w.longest.Store(max(w.longest.Load(), int64(time.Since(last))))
			last = time.Now()
		}
	}
}

func (w *wordCount) takeLongestPause() time.Duration {
	return time.Duration(w.longest.Swap(0)).Round(time.Millisecond)
}

// awaitProgress waits until all words that are fed by now are counted.
func (w *wordCount) awaitProgress() {
	w.t.Helper()
	want := max(w.fed.Load(), 1)
	integration.WaitUntil(w.t, 5*time.Minute, "Kafka Streams", func() bool { // The JVM may still be starting.
		return w.counted.Load() >= want || w.t.Failed()
	})
}

// finish checks that each word was counted once, and that no thread of the application has failed.
func (w *wordCount) finish() {
	w.stopFeeding()
	w.awaitProgress()
	if w.counted.Load() != w.fed.Load() || strings.Contains(w.app.Log.String(), "a thread ended") {
		w.t.Errorf("Kafka Streams has counted %d of %d words, or has lost a thread", w.counted.Load(), w.fed.Load())
	}
	w.t.Logf("Kafka Streams has counted %d words", w.counted.Load())
}
