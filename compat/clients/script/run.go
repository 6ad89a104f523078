// Package script defines and runs the end-to-end test scripts for Go clients.
package script

import (
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"reflect"
	"runtime"
	"strings"
	"sync"
	"time"
)

// limit is the timeout of a script. If it expires, the script fails, and the error message
// says what the script was waiting for.
const limit = 60 * time.Second

// ErrNotApplicable means that a client library does not support a feature that a test needs. Use
// NewNotApplicableError to add the reason.
var ErrNotApplicable = errors.New("not applicable")

// Result is the result of one test script. It is printed as one line of JSON.
type Result struct {
	Script        string   `json:"script"`
	OK            bool     `json:"ok"`
	Seconds       float64  `json:"seconds"`
	Error         string   `json:"error,omitempty"`
	NotApplicable string   `json:"not_applicable,omitempty"`
	Without       []string `json:"without,omitempty"` // Parts that the client does not support.
}

// TestRun holds the state of one running script. The script stops at its first failure.
type TestRun struct {
	id      string
	corrupt bool

	mu struct {
		sync.Mutex

		waitsFor string
		result   Result
	}
}

// UniqueName returns a unique name for a topic or group.
func (r *TestRun) UniqueName(what string) string { return "clients-" + r.id + "-" + what }

// SetWaitReason records what the script is currently waiting for, so that a failure message can
// include it.
func (r *TestRun) SetWaitReason(what string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.mu.waitsFor = what
}

// Fail ends the script with a failure.
func (r *TestRun) Fail(format string, args ...any) {
	r.mu.Lock()
	r.mu.result.Error = fmt.Sprintf(format, args...) + " (last waited for " + r.mu.waitsFor + ")"
	r.mu.Unlock()
	runtime.Goexit()
}

// RequireNoError ends the script if err is not nil.
func (r *TestRun) RequireNoError(err error) {
	if errors.Is(err, ErrNotApplicable) {
		r.mu.Lock()
		r.mu.result.NotApplicable = strings.TrimSuffix(err.Error(), ": "+ErrNotApplicable.Error())
		r.mu.Unlock()
		runtime.Goexit()
	}
	if err != nil {
		r.Fail("%v", err)
	}
}

// CheckOptionalStep checks the error of an optional step of the test script. It returns true if err
// is nil. If err is ErrNotApplicable, it records that the client does not support the step and
// returns false. Any other error fails the script.
func (r *TestRun) CheckOptionalStep(what string, err error) bool {
	if errors.Is(err, ErrNotApplicable) {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.mu.result.Without = append(r.mu.result.Without, what)
		return false
	}
	r.RequireNoError(err)
	return true
}

// RequireEqual fails the script unless got equals want. With the --corrupt flag, it deliberately
// compares against a wrong value, to prove that the script can fail.
func (r *TestRun) RequireEqual(what string, got, want any) {
	if r.corrupt {
		want = corruptExpectedValue(want)
	}
	if !reflect.DeepEqual(got, want) {
		r.Fail("%s: got %s, want %s", what, formatTruncatedValue(got), formatTruncatedValue(want))
	}
}

// WaitUntil calls the condition function repeatedly until it returns true. It fails the test script
// if the timeout expires first.
func (r *TestRun) WaitUntil(what string, within time.Duration, done func() bool) {
	r.SetWaitReason(what)
	for end := time.Now().Add(within); !done(); time.Sleep(20 * time.Millisecond) {
		if time.Now().After(end) {
			r.Fail("waited %v for %s", within, what)
		}
	}
}

// corruptExpectedValue returns a different value of the same type.
func corruptExpectedValue(value any) any {
	switch v := value.(type) {
	case bool:
		return !v
	case int:
		return v + 1
	case int64:
		return v + 1
	case string:
		return v + "?"
	case []byte:
		return append([]byte("?"), v...)
	case []int64:
		return append([]int64{-1}, v...)
	case []string:
		return append([]string{"?"}, v...)
	default:
		return "?"
	}
}

func formatTruncatedValue(value any) string {
	text := fmt.Sprintf("%v", value)
	if b, ok := value.([]byte); ok {
		text = fmt.Sprintf("%q", b)
	}
	if len(text) > 200 {
		text = fmt.Sprintf("%.180s... (%d characters)", text, len(text))
	}
	return text
}

// generatePayload returns bytes that compress well if seed is even, and random bytes if it is odd.
func generatePayload(seed, size int) []byte {
	if seed%2 == 0 {
		unit := fmt.Sprintf("record %d, ", seed)
		return []byte(strings.Repeat(unit, size/len(unit)+1))[:size]
	}
	random, value := rand.NewChaCha8([32]byte{byte(seed), byte(seed >> 8)}), make([]byte, size)
	_, _ = random.Read(value) // Read never returns an error.
	return value
}

// testScript is a client test function together with its name.
type testScript struct {
	name string
	run  func(Client, *TestRun)
}

func (o testScript) execute(dial func(string) (Client, error), bootstrap string, corrupt bool) Result {
	r := &TestRun{id: fmt.Sprintf("%010x", rand.Uint64()>>24), corrupt: corrupt}
	r.mu.result.Script = o.name
	r.SetWaitReason("a first answer of " + bootstrap)
	begin, done := time.Now(), make(chan struct{})
	go func() {
		defer close(done)
		client, err := dial(bootstrap)
		r.RequireNoError(err)
		o.run(client, r)
		r.mu.Lock()
		defer r.mu.Unlock()
		r.mu.result.OK = true
	}()
	select {
	case <-done:
	case <-time.After(limit):
		r.mu.Lock()
		r.mu.result.Error = fmt.Sprintf("not done after %v: waited for %s", limit, r.mu.waitsFor)
		r.mu.Unlock()
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.mu.result.Seconds = time.Since(begin).Round(10 * time.Millisecond).Seconds()
	return r.mu.result
}

// Main is the entry point of each client's test program. It runs the test scripts selected by the
// command-line flags, and prints each result as one line of JSON.
func Main(dial func(bootstrap string) (Client, error)) {
	bootstrap := flag.String("bootstrap", "", "HOST:PORT of a broker")
	name := flag.String("script", "all", "which script to run")
	corrupt := flag.Bool("corrupt", false, "compare with wrong values: every script must fail")
	flag.Parse()
	out, ran := json.NewEncoder(os.Stdout), false
	for _, o := range all {
		if *bootstrap != "" && (*name == "all" || *name == o.name) {
			ran = true
			if err := out.Encode(o.execute(dial, *bootstrap, *corrupt)); err != nil {
				fmt.Fprintln(os.Stderr, "run: the result cannot be printed:", err)
				os.Exit(1)
			}
		}
	}
	if !ran {
		fmt.Fprintln(os.Stderr, "usage: run --bootstrap HOST:PORT [--script all|NAME]; the names are those of script/scripts.go")
		os.Exit(2)
	}
}
