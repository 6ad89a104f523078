//go:build apache

package killedjobs

import (
	"bytes"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/moldau-broker/moldau/logstore"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/batch"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// TestApacheStartsAfterKilledJobs checks that Apache Kafka has every record after a kill at any step of a job that replaces
// the files of a log. Each job runs once, and its data directory is copied before each change. Every copy then becomes a
// partition of one node, so that a single start of Apache Kafka recovers them all.
func TestApacheStartsAfterKilledJobs(t *testing.T) {
	jobs := map[string]*jobLog{}
	for name, run := range map[string]func(*jobLog){
		"compaction": (*jobLog).compact, "refill": (*jobLog).refill, "rebuild": (*jobLog).rebuild, "salvage": (*jobLog).salvage,
	} {
		jobs[name] = newJobLog(t, name == "compaction")
		run(jobs[name])
		jobs[name].copyDirectory()
	}

	k := newKafka(t)
	k.start()
	admin := kadm.NewClient(k.newClient())
	topicIDs := map[string]string{}
	for name, job := range jobs {
		created, err := admin.CreateTopic(k.timeoutContext(), int32(len(job.copies)), 1, nil, name)
		must(t, err)
		topicIDs[name] = strings.NewReplacer("+", "-", "/", "_", "=", "").Replace(created.ID.String())
	}
	admin.Close()
	k.kill()
	checkpoints := map[string][]string{}
	for name, job := range jobs {
		for step, files := range job.copies {
			must(t, os.RemoveAll(filepath.Join(k.dataDir, fmt.Sprintf("%s-%d", name, step))))
			files.install(t, k.dataDir, name, step, topicIDs[name], checkpoints)
		}
	}
	for name, lines := range checkpoints {
		must(t, os.WriteFile(filepath.Join(k.dataDir, name), fmt.Appendf(nil, "0\n%d\n%s", len(lines), strings.Join(lines, "")), 0o600))
	}
	k.start()

	for name, job := range jobs {
		got, absent := k.readCopies(name, job), 0
		for step, files := range job.copies {
			if files.hasLog() {
				if diff := job.diff(got[int32(step)], step == len(job.copies)-1); diff != "" {
					t.Errorf("%s, step %d, with the files %v (-want +got):\n%s", name, step, slices.Sorted(maps.Keys(files)), diff)
				}
			} else if absent++; name != "rebuild" {
				t.Errorf("%s, step %d: the log has no directory", name, step)
			}
			// Between the two renames of a rebuild, Apache Kafka finds no log and copies the leader's. It must leave both of ours alone.
			for path, want := range files {
				if strings.Contains(path, "-stray/") {
					if content, err := os.ReadFile(installedPath(k.dataDir, path, name, step)); err != nil || string(content) != want {
						t.Errorf("%s, step %d: Apache Kafka has changed %s: %v", name, step, path, err)
					}
				}
			}
		}
		t.Logf("%s: %d states of the directory, %d of them without a log", name, len(job.copies), absent)
	}
}

// readCopies returns the committed records of each partition that has a log, by offset.
func (k *kafka) readCopies(topic string, job *jobLog) map[int32]map[int64]string {
	got, unfinished := map[int32]map[int64]string{}, map[int32]bool{}
	for step, files := range job.copies {
		if got[int32(step)] = map[int64]string{}; files.hasLog() {
			unfinished[int32(step)] = true
		}
	}
	// Until a job has replaced a corrupt batch, Apache Kafka serves that batch, and the consumer must pass it.
	consumer := k.newClient(kgo.ConsumeTopics(topic), kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.DisableFetchCRCValidation())
	defer consumer.Close()
	for ctx := k.timeoutContext(); len(unfinished) > 0 && ctx.Err() == nil; {
		consumer.PollFetches(ctx).EachRecord(func(r *kgo.Record) {
			if got[r.Partition][r.Offset] = string(r.Value); r.Offset == job.lastOffset {
				delete(unfinished, r.Partition)
			}
		})
	}
	return got
}

// jobLog is a log with committed and aborted transactions in several segments, on which one job runs.
type jobLog struct {
	*testing.T
	fs    *vfs.FaultFS
	store *logstore.Store
	log   *logstore.Log

	batches    []byte           // All of them, as another replica has them.
	committed  map[int64]string // The values by offset.
	lastOffset int64
	// Before the job has ended, a reader may or may not get the records with these offsets. Afterwards it gets none of removed,
	// and all of repaired.
	removed, repaired []int64

	copies []directoryCopy
}

func newJobLog(t *testing.T, isCompacted bool) *jobLog {
	j := &jobLog{T: t, fs: vfs.NewFaultFS(vfs.OS), committed: map[int64]string{}}
	var err error
	j.store, err = logstore.Open(logstore.Options{Dir: t.TempDir(), FS: j.fs})
	must(t, err)
	t.Cleanup(func() {
		j.fs.SetBeforeCallHook(nil)
		must(t, j.store.CloseWithoutFlush())
	})
	j.log, err = j.store.CreateLog("job", 0, kafkaid.ID{1}, logstore.Config{SegmentBytes: 1000, Compact: isCompacted, MinCleanableRatio: -1})
	must(t, err)
	for txn := range int32(20) { // The two producers take turns, so a transaction is open at each roll.
		j.appendRecord(int64(txn%2), txn/2, txn%3 != 1)
		if txn > 0 {
			j.appendMarker(int64((txn-1)%2), (txn-1)%3 != 1)
		}
	}
	j.appendMarker(1, 19%3 != 1)
	j.appendRecord(batch.NoProducerID, batch.NoSequence, true)
	j.log.SetHighWatermark(j.log.EndOffset())
	must(t, j.log.Flush())
	must(t, j.store.RunMaintenance(time.Now()))
	must(t, j.store.RunMaintenance(time.Now().Add(time.Hour))) // It writes the checkpoints.
	return j
}

func valueAt(offset int64) string { return fmt.Sprintf("value %03d", offset) }

func (j *jobLog) appendRecord(producerID int64, sequence int32, isCommitted bool) {
	offset := j.log.EndOffset()
	fields := batch.DefaultHeaderFields(0, 0)
	if producerID != batch.NoProducerID {
		fields.ProducerID, fields.ProducerEpoch, fields.BaseSequence, fields.Transactional = producerID, 0, sequence, true
	}
	builder := batch.NewBuilder(fields)
	builder.Append(time.Now().UnixMilli(), fmt.Append(nil, offset%7), []byte(valueAt(offset)))
	j.append(builder.Build())
	if j.lastOffset = offset; isCommitted {
		j.committed[offset] = valueAt(offset)
	}
}

func (j *jobLog) appendMarker(producerID int64, isCommit bool) {
	fields := batch.DefaultHeaderFields(0, 0)
	fields.ProducerID, fields.ProducerEpoch = producerID, 0
	j.append(batch.NewEndTxnMarker(fields, isCommit, 0, time.Now().UnixMilli()))
}

func (j *jobLog) append(b batch.Batch) {
	b.SetBaseOffset(j.log.EndOffset())
	j.batches = append(j.batches, b...)
	must(j.T, j.log.AppendAsFollower(time.Now(), b))
}

// corrupt changes a committed record in each of the first two segments, lets a scrub find them, and returns their offsets.
func (j *jobLog) corrupt() (offsets []int64) {
	segments, err := filepath.Glob(filepath.Join(j.log.Dir(), "*.log"))
	must(j.T, err)
	for _, path := range segments[:2] {
		content, err := os.ReadFile(path)
		must(j.T, err)
		for _, offset := range slices.Sorted(maps.Keys(j.committed)) {
			if at := bytes.Index(content, []byte(valueAt(offset))); at >= 0 {
				content[at], offsets = 'V', append(offsets, offset)
				break
			}
		}
		must(j.T, os.WriteFile(path, content, 0o600))
	}
	for next := int64(0); next >= 0; {
		next, err = j.log.Scrub(next, logstore.ScrubOptions{})
		must(j.T, err)
	}
	return offsets
}

func (j *jobLog) compact() {
	newest := map[int64]int64{}
	for _, offset := range slices.Sorted(maps.Keys(j.committed)) {
		if older, ok := newest[offset%7]; ok && offset < j.log.ActiveBaseOffset() {
			j.removed = append(j.removed, older)
		}
		newest[offset%7] = offset
	}
	j.beginCopying()
	j.store.CompactNow(j.Context(), logstore.CleanerConfig{})
}

func (j *jobLog) refill() {
	j.repaired = j.corrupt()
	j.beginCopying()
	for _, gap := range j.log.CorruptRanges() {
		must(j.T, j.log.Refill(gap, func(yield func([]byte, error) bool) { yield(j.batches, nil) }))
	}
}

func (j *jobLog) rebuild() {
	j.repaired = j.corrupt()
	j.beginCopying()
	rebuild, err := logstore.NewRebuild(j.log, 0)
	must(j.T, err)
	for b, rest, err := batch.ParseStored(j.batches); err == nil; b, rest, err = batch.ParseStored(rest) {
		must(j.T, rebuild.Log().AppendAsFollower(time.Now(), b))
	}
	must(j.T, rebuild.Switch())
	must(j.T, rebuild.Close())
}

func (j *jobLog) salvage() {
	j.removed = j.corrupt()
	j.beginCopying()
	for range j.removed {
		salvage, err := j.log.PlanSalvage()
		must(j.T, err)
		must(j.T, salvage.Prepare())
		_, err = salvage.Install()
		must(j.T, err)
		salvage.Close()
	}
}

// diff compares the records that a consumer has read with those that the log must have.
func (j *jobLog) diff(got map[int64]string, hasEnded bool) string {
	want, exempt := maps.Clone(j.committed), j.removed
	if !hasEnded {
		exempt = slices.Concat(j.removed, j.repaired)
	}
	for _, offset := range exempt {
		if delete(want, offset); !hasEnded {
			delete(got, offset)
		}
	}
	return cmp.Diff(want, got)
}

func (j *jobLog) beginCopying() {
	j.fs.SetBeforeCallHook(func(call vfs.FileSystemCall) {
		if call.IsMutation() {
			j.copyDirectory()
		}
	})
}

// copyDirectory keeps what a kill would leave now, unless that is the same as at the last call.
func (j *jobLog) copyDirectory() {
	files, dir := directoryCopy{}, os.DirFS(j.store.Dir())
	must(j.T, fs.WalkDir(dir, ".", func(path string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() || entry.Name() == logstore.JournalFile {
			return err
		}
		content, err := fs.ReadFile(dir, path)
		files[path] = string(content)
		return err
	}))
	if n := len(j.copies); n == 0 || !maps.Equal(files, j.copies[n-1]) {
		j.copies = append(j.copies, files)
	}
}

// directoryCopy has the files of a data directory by their paths, without the journals, which Apache Kafka does not read.
type directoryCopy map[string]string

func (files directoryCopy) hasLog() bool { return files["job-0/partition.metadata"] != "" }

// install makes the copy a partition in a data directory. It adds the partition's lines to the checkpoints, by file name.
func (files directoryCopy) install(t *testing.T, dataDir, topic string, partition int, topicID string, checkpoints map[string][]string) {
	for path, content := range files {
		switch {
		case path == "job-0/partition.metadata":
			content = "version: 0\ntopic_id: " + topicID
		case !strings.Contains(path, "/"):
			for line := range strings.Lines(content) {
				if offset, ok := strings.CutPrefix(line, "job 0 "); ok && strings.HasSuffix(path, "-checkpoint") {
					checkpoints[path] = append(checkpoints[path], fmt.Sprintf("%s %d %s", topic, partition, offset))
				}
			}
			continue
		}
		path = installedPath(dataDir, path, topic, partition)
		must(t, os.MkdirAll(filepath.Dir(path), 0o700))
		must(t, os.WriteFile(path, []byte(content), 0o600))
	}
}

// installedPath gives each copy its own partition, and its own folders for a rebuild and for quarantined records.
func installedPath(dataDir, path, topic string, partition int) string {
	if name, ok := strings.CutPrefix(path, "job-0/"); ok {
		return filepath.Join(dataDir, fmt.Sprintf("%s-%d", topic, partition), name)
	}
	return filepath.Join(dataDir, fmt.Sprintf("%s%d%s", topic, partition, path))
}
