package faults

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/moldau-broker/moldau/integration/cluster"
)

// This file has the variant with a store: the topics of the load are tiered, and the cluster has a backup.

var faultsStore = flag.Bool("faults.store", false, "tier the topics to a directory, and back the cluster up there")

// storeDown is the fault that needs a store.
const storeDown = "store-down"

// fitsStoreFlag reports whether a fault can be drawn. A scrub needs the same old batches on all disks.
func fitsStoreFlag(kind string) bool {
	if *faultsStore {
		return kind != "rot-and-scrub"
	}
	return kind != storeDown
}

// createStore makes the store in dir, and returns the arguments that the nodes need for it.
func (r *faultRun) createStore(dir string) []string {
	r.store = filepath.Join(dir, "store")
	r.must(os.Mkdir(r.store, 0o700))
	return []string{
		"--set", "moldau.remote.url=file://" + r.store, "--set", "moldau.backup.enable=true", "--set", "moldau.backup.interval.ms=1000",
		"--set", "log.retention.check.interval.ms=1000", "--set", "log.initial.task.delay.ms=0",
	}
}

// tierTopics keeps only the active segment of the load's topics on the disks.
func (r *faultRun) tierTopics() {
	var topics []string
	for _, p := range r.Partitions(r.t) {
		if !strings.HasPrefix(p.Topic, "__") && !slices.Contains(topics, p.Topic) {
			topics = append(topics, p.Topic)
		}
	}
	results, err := kadm.NewClient(r.Client).AlterTopicConfigs(r.t.Context(), []kadm.AlterConfig{
		{Name: "remote.storage.enable", Value: new("true")}, {Name: "local.retention.bytes", Value: new("0")},
		{Name: "internal.segment.bytes", Value: new("16384")},
	}, topics...)
	for _, result := range results {
		err = errors.Join(err, result.Err)
	}
	r.must(err)
}

// backupStatus is a part of the output of moldau cluster status.
type backupStatus struct {
	AgeSeconds       float64 `json:"age_seconds"`
	Problem, Summary string
}

// awaitBackup waits until a broker reports a state of the backup that fits.
func (r *faultRun) awaitBackup(what string, fits func(backupStatus) bool) {
	cluster.Retry(r.t, what, func(ctx context.Context) error {
		var status struct{ Backup *backupStatus }
		// The command also fails if it finds a risk.
		out, failure := r.Command(ctx, "cluster", "status", "--format", "json").Output()
		if err := json.Unmarshal(out, &status); err != nil {
			return errors.Join(failure, err)
		}
		if status.Backup == nil || !fits(*status.Backup) {
			return fmt.Errorf("the backup says: %+v", status.Backup)
		}
		return nil
	})
}

func (r *faultRun) awaitConsistentRestorePoint() {
	began := time.Now()
	r.awaitBackup("a new consistent restore point", func(s backupStatus) bool {
		return strings.HasPrefix(s.Summary, "the newest consistent backup") && s.AgeSeconds < time.Since(began).Seconds()
	})
}

// takeStoreDown hides the object that marks the store, as an unmounted volume does. Meanwhile a leader is killed.
func (r *faultRun) takeStoreDown(nodes []int) {
	r.awaitConsistentRestorePoint()
	mark, hidden := filepath.Join(r.store, "cluster"), r.store+".mark"
	r.must(os.Rename(mark, hidden))
	r.awaitBackup("the outage", func(s backupStatus) bool { return strings.Contains(s.Problem, "the store has lost its object") })
	r.killAndRestart(nodes[:1])
	r.must(os.Rename(hidden, mark))
}

// checkStore checks that the final readers needed the store, and that the backup has caught up and is intact.
func (r *faultRun) checkStore() {
	tiered := 0
	for _, p := range r.Partitions(r.t) {
		_, err := os.Stat(filepath.Join(r.ReplicaDir(p, p.Leader), fmt.Sprintf("%020d.log", 0)))
		if errors.Is(err, os.ErrNotExist) && cluster.IsTiered(r.ReplicaDir(p, p.Leader)) {
			tiered++
		}
	}
	if tiered == 0 {
		r.t.Error("no segment has left a leader's disk, so the run proves nothing about the store")
	}
	r.awaitConsistentRestorePoint()
	out, err := exec.CommandContext(r.t.Context(), r.Nodes[0].Bin, "remote", "verify", "file://"+r.store).CombinedOutput()
	if r.logf("%d partitions begin in the store\n%s", tiered, out); err != nil {
		r.t.Errorf("moldau remote verify: %v", err)
	}
}
