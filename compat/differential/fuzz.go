package differential

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/compat/scenario"
)

// Fuzzer sends the same random requests to two brokers and compares the responses. A sequence of
// such requests is a test case, also called a world.
type Fuzzer struct {
	// The field Here is the address of the broker under test. The field There is the address of
	// Apache Kafka.
	Here, There string
	// Seed is the random seed from which the test cases are generated. First is the index of
	// the first test case to run.
	Seed  uint64
	First int
	// Worlds limits the number of test cases, and Duration limits the running time. Zero means
	// no limit.
	Worlds   int
	Duration time.Duration
	// Steps is the number of requests in each test case. Default 40.
	Steps int
	// APIs lists the APIs for which requests are generated. Empty means all APIs. The requests that
	// set up a test case may use other APIs.
	APIs []string
	// Patience is how long to wait for the two brokers' responses to match, because a change
	// may become visible with a short delay. Default 3 s.
	Patience time.Duration
	// KeepGoing makes the run continue after an unexpected difference, that is, one not listed
	// in known.go.
	KeepGoing bool
	// Out receives the differences found, and a progress line once a minute.
	Out io.Writer
}

// ResponseDifference is a field in which two responses differ.
type ResponseDifference struct {
	Seed        uint64
	World       int
	API         kmsg.Key
	Version     int16
	Path        string // Path of the field that differs.
	Here, There string // The field's value on the broker under test and on Kafka.

	HereAnswer, ThereAnswer string
	Lines                   []TranscriptEntry // The requests and responses that led to the difference.
	Known                   *KnownDifference

	sent    kmsg.Request // The request to Apache Kafka.
	answers [2]kmsg.Response
	near    [2]messageTreeNode // The struct that contains the differing field, in each response.
	line    int                // Index in Lines of the request whose responses differ.
}

// deduplicationKey returns a key that is equal for similar differences, so that they can be grouped.
func (d *ResponseDifference) deduplicationKey() string {
	return fmt.Sprintf("%s%s: %s, not %s", d.API.Name(), d.Path, elideLongValue(d.Here), elideLongValue(d.There))
}

// elideLongValue returns "…" if s is long or contains a structure or list. It returns other values,
// such as error codes, unchanged.
func elideLongValue(s string) string {
	if strings.ContainsAny(s, "{[") || len(s) > 60 {
		return "…"
	}
	return s
}

// FuzzStats holds the statistics of a fuzzing run.
type FuzzStats struct {
	Worlds, Requests int
	Known            map[string]int
	Found            map[string]int // Number of differences, by deduplicationKey.
	APIs             map[string]int // Number of requests, by API.
	KafkaVaried      int            // Number of differences that disappeared because Kafka changed its response in a replay.
}

// Run generates and runs test cases until it reaches the maximum number of test cases (f.Worlds) or
// the time limit (f.Duration).
func (f Fuzzer) Run(ctx context.Context) (*FuzzStats, error) {
	f.Steps, f.Patience = cmp.Or(f.Steps, 40), cmp.Or(f.Patience, 3*time.Second)
	offered, err := f.commonAPIVersions(ctx)
	if err != nil {
		return nil, err
	}
	if err := f.waitForCoordinators(ctx); err != nil {
		return nil, err
	}
	r := &fuzzRun{
		Fuzzer: f, offered: offered, tag: strconv.FormatInt(time.Now().UnixMilli(), 36), printed: time.Now(),
		tally: FuzzStats{Known: map[string]int{}, Found: map[string]int{}, APIs: map[string]int{}},
	}
	begin := time.Now()
	for n := f.First; f.Worlds == 0 || n < f.First+f.Worlds; n++ {
		if f.Duration > 0 && time.Since(begin) > f.Duration || ctx.Err() != nil {
			break
		}
		if err := r.runTestCase(ctx, n); err != nil {
			if errors.Is(err, context.Canceled) {
				break
			}
			return &r.tally, fmt.Errorf("seed %d, world %d: %w", f.Seed, n, err)
		}
		if len(r.tally.Found) > 0 && !f.KeepGoing {
			break
		}
		r.printProgress(time.Since(begin))
	}
	return &r.tally, nil
}

// fuzzRun holds the state of one call to Fuzzer.Run.
type fuzzRun struct {
	Fuzzer
	offered apiVersionRanges
	tag     string
	serial  int
	tally   FuzzStats
	printed time.Time
}

func (r *fuzzRun) runSteps(ctx context.Context, steps []RequestStep, count bool) (*ResponseDifference, []TranscriptEntry, error) {
	r.serial++
	base := time.Now().Add(-10 * time.Hour).UnixMilli()
	w := newTestCaseRun(r.Here, r.There, fmt.Sprintf("fz%s-%d-", r.tag, r.serial), base, r.Patience, func(d *ResponseDifference) {
		if count {
			r.tally.Known[d.Known.Name]++
		}
	})
	d, err := w.runSteps(ctx, steps)
	return d, w.lines, err
}

func (r *fuzzRun) runTestCase(ctx context.Context, n int) error {
	steps := r.GenerateTestCase(n, r.offered)
	d, lines, err := r.runSteps(ctx, steps, true)
	asked := len(lines)
	if errors.Is(err, context.DeadlineExceeded) && ctx.Err() == nil {
		r.tally.Found[tooLong]++
		_, err := fmt.Fprintf(r.Out, "\n%s: seed %d, world %d, after %d of %d steps\n", tooLong, r.Seed, n, asked, len(steps))
		return err
	}
	if err != nil {
		return err
	}
	r.tally.Worlds++
	r.tally.Requests += asked
	for _, s := range steps[:min(asked, len(steps))] {
		r.tally.APIs[s.API.Name()]++
	}
	if d == nil || d.Known != nil {
		return nil
	}
	d.Seed, d.World = r.Seed, n
	steps = steps[:asked] // The steps after the difference are not needed.
	if matchesKafkaOnReplay(d, func() (*ResponseDifference, []TranscriptEntry, error) { return r.runSteps(ctx, steps, false) }) {
		r.tally.KafkaVaried++
		_, err := fmt.Fprintf(r.Out, "\nKafka agreed on replay:%s", d)
		return err
	}
	sig := d.deduplicationKey()
	r.tally.Found[sig]++
	if r.tally.Found[sig] > 1 { // Shrink only the first test case with this key, although later ones may have another cause.
		_, err := fmt.Fprintf(r.Out, "\nagain %s (seed %d, world %d)\n  %s\n  here:    %s\n  control: %s\n", sig, d.Seed, d.World,
			truncateString(d.Lines[d.line].Request, 400), truncateString(d.HereAnswer, 400), truncateString(d.ThereAnswer, 400))
		return err
	}
	return r.reportDifference(ctx, steps, d)
}

// tooLong is the message reported when a test case exceeds its time limit.
const tooLong = "a world took longer than its limit"

// shrinkLimit is the maximum time spent on shrinking a failing test case.
const shrinkLimit = time.Minute

// reportDifference prints a difference between the two brokers. It first shrinks the test case by
// removing requests that are not needed to reproduce the difference.
func (r *fuzzRun) reportDifference(ctx context.Context, steps []RequestStep, d *ResponseDifference) error {
	least, until := d, time.Now().Add(shrinkLimit)
	shrinkTestCase(steps, 80, func(some []RequestStep) bool {
		if time.Now().After(until) {
			return false
		}
		again, _, err := r.runSteps(ctx, some, false)
		if err != nil || again == nil || again.deduplicationKey() != d.deduplicationKey() {
			return false
		}
		least = again
		return true
	})
	least.Seed, least.World = d.Seed, d.World
	_, err := io.WriteString(r.Out, least.String())
	return err
}

// String formats the difference and the steps that lead to it.
func (d *ResponseDifference) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "\n%s (seed %d, world %d)\n", d.deduplicationKey(), d.Seed, d.World)
	fmt.Fprintf(&b, "  here:    %s\n  control: %s\n", truncateString(d.near[0].String(), 400), truncateString(d.near[1].String(), 400))
	for i, l := range d.Lines {
		fmt.Fprintf(&b, "  %2d. %s\n", l.Number, truncateForReport(l.Request))
		switch {
		case i == d.line:
			fmt.Fprintf(&b, "      here:    %s\n      control: %s\n", truncateForReport(d.HereAnswer), truncateForReport(d.ThereAnswer))
		case l.Answered:
			fmt.Fprintf(&b, "      → %s\n", truncateForReport(l.Answer))
		default:
			fmt.Fprintln(&b, "      → waits")
		}
	}
	return b.String()
}

func truncateForReport(s string) string { return truncateString(s, 3000) }

func truncateString(s string, n int) string {
	if len(s) <= n {
		return s
	}
	return s[:n] + "…"
}

// printProgress prints the progress at most once a minute.
func (r *fuzzRun) printProgress(since time.Duration) {
	if time.Since(r.printed) < time.Minute {
		return
	}
	r.printed = time.Now()
	fmt.Fprintf(r.Out, "%s: %d worlds, %d requests, %d differences, %d known\n",
		since.Round(time.Second), r.tally.Worlds, r.tally.Requests, len(r.tally.Found), sumMapValues(r.tally.Known))
}

func sumMapValues(m map[string]int) (n int) {
	for _, v := range m {
		n += v
	}
	return n
}

// String formats the summary of a run.
func (t *FuzzStats) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "%d worlds, %d requests\n", t.Worlds, t.Requests)
	for _, api := range slices.Sorted(maps.Keys(t.APIs)) {
		fmt.Fprintf(&b, "  %6d  %s\n", t.APIs[api], api)
	}
	fmt.Fprintf(&b, "known differences: %d\n", sumMapValues(t.Known))
	for _, k := range known {
		if n := t.Known[k.Name]; n > 0 {
			fmt.Fprintf(&b, "  %6d  %s (%s)\n", n, k.Name, k.Reference)
		}
	}
	fmt.Fprintf(&b, "differences in which Kafka agreed on replay: %d\n", t.KafkaVaried)
	fmt.Fprintf(&b, "unexplained differences: %d\n", len(t.Found))
	for _, sig := range slices.Sorted(maps.Keys(t.Found)) {
		fmt.Fprintf(&b, "  %6d  %s\n", t.Found[sig], sig)
	}
	return b.String()
}

// apiVersionRanges has the lowest and highest version of each API that both brokers advertise.
type apiVersionRanges map[kmsg.Key][2]int16

func (f Fuzzer) commonAPIVersions(ctx context.Context) (apiVersionRanges, error) {
	here, err := advertisedVersions(ctx, f.Here)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", f.Here, err)
	}
	there, err := advertisedVersions(ctx, f.There)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", f.There, err)
	}
	both := apiVersionRanges{}
	for key, h := range here {
		if t, ok := there[key]; ok {
			lo, hi := max(h[0], t[0]), min(h[1], t[1], kmsg.RequestForKey(key.Int16()).MaxVersion())
			if lo <= hi {
				both[key] = [2]int16{lo, hi}
			}
		}
	}
	return both, nil
}

func advertisedVersions(ctx context.Context, addr string) (apiVersionRanges, error) {
	c, err := scenario.Dial(ctx, addr, "fuzz")
	if err != nil {
		return nil, err
	}
	defer func() { _ = c.Close() }()
	req := kmsg.NewPtrApiVersionsRequest()
	req.Version, req.ClientSoftwareName, req.ClientSoftwareVersion = 3, "fuzz", "1"
	resp, err := c.RoundTrip(req)
	if err != nil {
		return nil, err
	}
	all := apiVersionRanges{}
	for _, k := range resp.(*kmsg.ApiVersionsResponse).ApiKeys {
		if kmsg.RequestForKey(k.ApiKey) != nil {
			all[kmsg.Key(k.ApiKey)] = [2]int16{k.MinVersion, k.MaxVersion}
		}
	}
	return all, nil
}

// newRand returns the seeded random number generator for the test case with the given index.
func (f Fuzzer) newRand(world int) *rand.Rand { return rand.New(rand.NewPCG(f.Seed, uint64(world))) }
