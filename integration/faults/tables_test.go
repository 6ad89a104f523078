package faults

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net/http"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/moldau-broker/moldau/integration"
	"github.com/moldau-broker/moldau/integration/cluster"
	"github.com/moldau-broker/moldau/integration/history"
	"github.com/moldau-broker/moldau/integration/testbed"
)

// This file has the variant with tables: each topic of the load has one, in an S3 server that fails all the time.

var faultsTables = flag.String("faults.tables", "", "give the topics tables, and judge them with this python of compat/tables/install")

// faultyS3 is a bucket in a directory. It refuses calls, loses answers, stores objects late, changes bytes, and has outages.
type faultyS3 struct {
	buckets testbed.Buckets
	ended   context.Context

	mu        sync.Mutex
	random    *rand.Rand // Nil without faults.
	downUntil time.Time
	faults    map[string]int
}

// startLake starts the store of the tables, and returns the arguments that the nodes need for it.
func (r *faultRun) startLake(dir string) []string {
	r.lake = &faultyS3{
		buckets: testbed.Buckets{Dir: dir}, ended: r.t.Context(),
		random: rand.New(rand.NewPCG(*faultsSeed, 1)), faults: map[string]int{},
	}
	return []string{"--set", "moldau.tables.url=s3://lake?endpoint=" + testbed.ServeS3(r.t, r.lake)}
}

func (s *faultyS3) drawFault() (fault string, delay time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.random == nil {
		return "", 0
	}
	if s.random.IntN(1500) == 0 {
		s.downUntil = time.Now().Add(time.Duration(s.random.Int64N(int64(10 * time.Second))))
	}
	if kinds := []string{"refused", "lost answer", "late", "slow", "wrong byte"}; time.Now().Before(s.downUntil) {
		fault = "outage"
	} else if n := s.random.IntN(150); n < len(kinds) {
		fault = kinds[n]
	}
	s.faults[fault]++
	return fault, time.Duration(s.random.Int64N(int64(3 * time.Second)))
}

func (s *faultyS3) ServeHTTP(w http.ResponseWriter, req *http.Request) {
	body, err := io.ReadAll(req.Body)
	if err != nil {
		return
	}
	fault, delay := s.drawFault()
	switch fault {
	case "refused", "outage":
		w.WriteHeader(http.StatusServiceUnavailable)
		return
	case "late":
		w.Header().Set("Content-Length", "0")
		w.Header().Set("Connection", "close")
		w.WriteHeader(http.StatusInternalServerError)
		http.NewResponseController(w).Flush()
		fallthrough
	case "slow":
		select {
		case <-time.After(delay):
		case <-s.ended.Done():
			return
		}
	}
	content, err := s.buckets.Execute(req, body)
	switch {
	case fault == "lost answer" || fault == "late":
		panic(http.ErrAbortHandler)
	case fault == "wrong byte" && len(content) > 0 && !req.URL.Query().Has("list-type"):
		content[len(content)/2] ^= 1
	}
	testbed.RespondS3(w, req, content, err)
}

func (r *faultRun) runUntilSuccess(args ...string) (out []byte) {
	cluster.Retry(r.t, "moldau "+strings.Join(args, " "), func(ctx context.Context) (err error) {
		if out, err = r.Command(ctx, args...).CombinedOutput(); err != nil {
			return fmt.Errorf("%w: %s", err, out)
		}
		return nil
	})
	return out
}

func (r *faultRun) enableTables() {
	for _, pipeline := range r.load.History.Processed {
		for _, first := range []history.Partition{pipeline.In[0], pipeline.Out[0]} {
			if topic := strings.TrimSuffix(string(first), "-0"); !slices.Contains(r.tables, topic) {
				r.tables = append(r.tables, topic)
				r.runUntilSuccess("topics", "alter", topic, "--set", "moldau.table=text", "--set", "moldau.table.interval.ms=1000")
			}
		}
	}
}

// checkTables lets PyIceberg compare each snapshot that a table has ever had with the committed records. CheckHistory
// has compared these with what the producers were told.
func (r *faultRun) checkTables() {
	r.lake.mu.Lock()
	r.lake.random = nil
	faults := maps.Clone(r.lake.faults)
	r.lake.mu.Unlock()
	if r.logf("calls to the store, by their faults: %v", faults); len(faults) < 6 {
		r.t.Error("the store has not had each kind of fault")
	}
	for _, topic := range r.tables {
		r.runUntilSuccess("tables", "flush", topic)
		ledger := map[string]map[int64]string{}
		for name, records := range r.load.History.Final {
			if partition, ok := strings.CutPrefix(string(name), topic+"-"); ok {
				ledger[partition] = map[int64]string{}
				for _, record := range records {
					ledger[partition][record.Offset] = record.Value
				}
			}
		}
		var status []struct{ Location string }
		r.must(json.Unmarshal(r.runUntilSuccess("tables", "status", topic, "--format", "json"), &status))
		text, _ := json.Marshal(ledger)
		judge := exec.CommandContext(r.t.Context(), *faultsTables, integration.RepoPath("compat/tables/snapshots.py"), "s3://lake",
			filepath.Join(r.lake.buckets.Dir, "lake"), status[0].Location)
		judge.Stdin = strings.NewReader(string(text))
		out, err := judge.CombinedOutput()
		if r.logf("%s: %s", topic, out); err != nil {
			r.t.Errorf("the table of %s: %v", topic, err)
		}
		out, err = r.Command(r.t.Context(), "tables", "verify", topic).Output()
		if r.logf("%s: %s", topic, out); err != nil {
			r.t.Errorf("moldau tables verify %s: %v", topic, err)
		}
	}
}
