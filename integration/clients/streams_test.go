package clients

import (
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/moldau-broker/moldau/integration"
)

const (
	streamsInput, streamsOutput = "lines", "counts"
	streamsPartitions           = 4
	streamsLines                = 3000 // Lines in each of the three parts of the input.
	streamsWords                = 5    // Words per line.
	streamsVocabulary           = 200
)

// TestStreamsExactlyOnceAcrossKill checks that a Kafka Streams word count with exactly_once_v2 counts
// every word exactly once. The input has three parts. The test kills the broker during the second
// part, and the application during the third. For each word, the committed output must be exactly 1,
// 2, 3 and so on, up to the number of its occurrences.
func TestStreamsExactlyOnceAcrossKill(t *testing.T) {
	integration.RequireJava(t)
	b := integration.NewBroker(t)
	b.Start(t)
	adm := integration.NewAdminClient(t, b.Addr())
	integration.CreateTopic(t, adm, streamsInput, streamsPartitions)
	integration.CreateTopic(t, adm, streamsOutput, streamsPartitions)
	state := filepath.Join(t.TempDir(), "state")
	run := func() *integration.Program {
		return integration.StartJava(t, func(string) {}, "WordCount", b.Addr(), "word-count", streamsInput, streamsOutput, state)
	}
	var out valuesByPartition
	reader := integration.StartJava(t, out.addLine, "Reader", b.Addr(), streamsOutput, "read_committed")
	app := run()

	rng := rand.New(rand.NewPCG(1, 2))
	want := map[string]int{}
	const wordsOfPart = streamsLines * streamsWords
	counted := func(words int) {
		t.Helper()
		isCounted := integration.Condition(fmt.Sprint(words, " words to be counted"), func() bool { return out.len() >= words })
		if err := integration.Poll(3*time.Minute, integration.Often, isCounted); err != nil {
			t.Fatalf("%v; %d are", err, out.len())
		}
	}
	produceLines(t, b.Addr(), rng, want)
	counted(wordsOfPart)

	produceLines(t, b.Addr(), rng, want)
	counted(wordsOfPart + wordsOfPart/10)
	b.Kill(t)
	b.Start(t)
	counted(2 * wordsOfPart)

	produceLines(t, b.Addr(), rng, want)
	counted(2*wordsOfPart + wordsOfPart/10)
	app.Kill()
	if out.len() >= 3*wordsOfPart {
		t.Log("the application was done before it was killed")
	}
	app = run()
	counted(3 * wordsOfPart)
	app.CloseStdinAndWait(t)
	reader.CloseStdinAndWait(t) // The reader also gets any surplus records before it exits.

	checkCounts(t, &out, want)
	b.Stop(t)
	integration.VerifyWithDumpLogTool(t, b.Dir())
}

// produceLines produces one part of the input, as lines of random words. It adds the occurrences of
// each word to count.
func produceLines(t *testing.T, addr string, rng *rand.Rand, count map[string]int) {
	t.Helper()
	cl, err := kgo.NewClient(kgo.SeedBrokers(addr), kgo.AlwaysRetryEOF(), kgo.DefaultProduceTopic(streamsInput),
		kgo.RecordPartitioner(kgo.RoundRobinPartitioner()))
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	var rs []*kgo.Record
	for range streamsLines {
		words := make([]string, streamsWords)
		for i := range words {
			words[i] = "w" + strconv.Itoa(int(float64(streamsVocabulary)*rng.Float64()*rng.Float64())) // Some words are more frequent than others.
			count[words[i]]++
		}
		rs = append(rs, kgo.StringRecord(strings.Join(words, " ")))
	}
	if err := cl.ProduceSync(t.Context(), rs...).FirstErr(); err != nil {
		t.Fatal(err)
	}
}

// checkCounts checks that the output for each word is exactly 1, 2, 3 and so on, up to want[word].
func checkCounts(t *testing.T, out *valuesByPartition, want map[string]int) {
	t.Helper()
	got, bad := out.byKey()
	for _, line := range bad {
		t.Errorf("the reader told %q", line)
	}
	for word, n := range want {
		counts := make([]string, n)
		for i := range counts {
			counts[i] = strconv.Itoa(i + 1)
		}
		compareLists(t, "counts of "+word, got[word], counts)
	}
	for word := range got {
		if want[word] == 0 {
			t.Errorf("%s was counted and never produced", word)
		}
	}
}
