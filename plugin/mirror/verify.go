package mirror

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/client/compare"
	"github.com/moldau-broker/moldau/internal/tagged/mirrorstate"
	"github.com/moldau-broker/moldau/plugin/mirror/internal/plan"
)

const (
	// jobPatience is how long a run of `moldau mirror verify` continues after its client last asked for its progress.
	jobPatience  = 30 * time.Second
	progressTime = time.Second
	maxJobs      = 4
)

// verifyJobs has the running jobs of `moldau mirror verify`. They run in the coordinator, because only the brokers have the source's credentials.
type verifyJobs struct {
	running sync.WaitGroup

	mu struct {
		sync.Mutex

		byName   map[string]*verifyJob
		isClosed bool
	}
}

type verifyJob struct {
	done     chan struct{}
	patience *time.Timer
	progress atomic.Pointer[mirrorstate.Progress] // Without the findings.

	// The job's results. Read them only after done is closed.
	findings []compare.Finding
	err      error
}

// close rejects new jobs, and waits for the running ones. The caller must have canceled their context, term.life.
func (j *verifyJobs) close() {
	j.mu.Lock()
	j.mu.isClosed = true
	for _, job := range j.mu.byName {
		job.patience.Stop()
	}
	j.mu.Unlock()
	j.running.Wait()
}

func (j *verifyJobs) find(life context.Context, name string, work func(context.Context, *verifyJob) ([]compare.Finding, error)) (*verifyJob, error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	switch job := j.mu.byName[name]; {
	case j.mu.isClosed:
		return nil, errTermEnded
	case job != nil:
		job.patience.Reset(jobPatience)
		return job, nil
	case len(j.mu.byName) >= maxJobs:
		return nil, errors.New("too many comparisons are running")
	case j.mu.byName == nil:
		j.mu.byName = map[string]*verifyJob{}
	}
	ctx, cancel := context.WithCancel(life)
	job := &verifyJob{done: make(chan struct{}), patience: time.AfterFunc(jobPatience, func() { cancel(); j.forget(name) })}
	job.progress.Store(new(mirrorstate.Progress))
	j.mu.byName[name] = job
	j.running.Go(func() {
		defer close(job.done)
		defer cancel()
		job.findings, job.err = work(ctx, job)
	})
	return job, nil
}

func (j *verifyJobs) forget(name string) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if job := j.mu.byName[name]; job != nil {
		job.patience.Stop()
		delete(j.mu.byName, name)
	}
}

// verify starts or finds a job of `moldau mirror verify`, waits up to progressTime, and replies with its progress. Other commands can run meanwhile.
func (r *runner) verify(ctx context.Context, c mirrorstate.Command, reply *mirrorstate.Reply) error {
	w := plan.World{Name: r.name, Local: r.localTopics()}
	topics, err := selectMirrors(w, union(c.Topics))
	if err == nil && len(topics) == 0 {
		err = notFoundError("this cluster has no mirror of the source " + r.name)
	}
	if err != nil {
		return err
	}
	job, err := r.jobs.find(r.life, c.Job, func(ctx context.Context, job *verifyJob) ([]compare.Finding, error) {
		return r.compareTopics(ctx, w, topics, job)
	})
	if err != nil {
		return err
	}
	select {
	case <-job.done:
		r.jobs.forget(c.Job)
		reply.Progress = new(*job.progress.Load())
		reply.Progress.Done = true
		for _, f := range job.findings {
			reply.Progress.Findings = append(reply.Progress.Findings, mirrorstate.Finding{
				Topic: f.Topic, Partition: f.Partition, From: f.From, To: f.To, Text: f.Text, Unchecked: f.Unchecked,
			})
		}
		return job.err
	case <-time.After(progressTime):
	case <-ctx.Done():
	}
	reply.Progress = job.progress.Load()
	return nil
}

func (r *runner) compareTopics(ctx context.Context, w plan.World, topics []string, job *verifyJob) ([]compare.Finding, error) {
	began := time.Now()
	source, err := r.connectToSource(r.name)
	if err != nil {
		return nil, err
	}
	defer source.Close()
	settings, err := readSettings(ctx, source, topics, plan.SettingsToRead)
	if err != nil {
		return nil, err
	}
	var partitions []compare.Mirrored
	for _, name := range topics {
		copied, _ := plan.CopiedSettings(valuesOf(settings[name]))
		for i := range w.Local[name].Partitions {
			partitions = append(partitions, compare.Mirrored{
				Topic: name, Partition: i, Link: w.Local[name].Link,
				IsWhole: copied != nil && !plan.Compacts(copied), IsPolicyUnknown: copied == nil,
			})
		}
	}
	reports := r.askLeaders(ctx, false) // Ask the leaders before reading any record, so that the comparison covers all offsets in their reports.
	findings, err := compare.Mirrors(ctx, source, r.local, partitions, func(p compare.Progress) {
		job.progress.Store(&mirrorstate.Progress{Partitions: len(partitions), DonePartitions: p.DonePartitions, Bytes: p.DoneBytes})
	})
	if err == nil {
		findings = append(findings, r.compareReplicas(ctx, topics, partitions)...)
		err = ctx.Err()
	}
	if err == nil {
		err = r.noteCompared(ctx, began, reports, partitions, findings)
	}
	return findings, err
}

// compareReplicas compares the local replicas with each other in the topics whose compaction was turned off, because each replica may
// have removed different records. After an error, it returns a finding for each partition of those topics.
func (r *runner) compareReplicas(ctx context.Context, topics []string, all []compare.Mirrored) (findings []compare.Finding) {
	var partitions []compare.Partition
	release, err := r.takeTurn(ctx)
	if err == nil {
		topics = slices.DeleteFunc(slices.Clone(topics), func(name string) bool { return r.topics[name] == nil || !r.topics[name].WasCompacted })
		if release(); len(topics) == 0 {
			return nil
		}
		partitions, err = compare.ListPartitions(ctx, r.local, topics...)
	}
	isCompacted := map[string]bool{}
	for _, p := range all {
		isCompacted[p.Topic] = !p.IsWhole && !p.IsPolicyUnknown
	}
	for i, p := range partitions {
		partitions[i].IsCompacted = p.IsCompacted && isCompacted[p.Topic] // Go by the source's cleanup.policy, because a local broker may still report the old one.
	}
	if err == nil {
		findings, err = compare.Replicas(ctx, r.local, partitions, func(compare.Progress) {})
	}
	for i, f := range findings {
		findings[i].Text = fmt.Sprintf("the replicas of the mirror on the brokers %v: %s", f.Brokers, f.Text)
	}
	for _, p := range all {
		if err != nil && slices.Contains(topics, p.Topic) {
			findings = append(findings, compare.Finding{Topic: p.Topic, Partition: p.Partition, Text: "the replicas of the mirror: " + err.Error(), Unchecked: true})
		}
	}
	return findings
}

// noteCompared stores which partitions have passed `moldau mirror verify`. A partition that could not be read counts as failed.
func (r *runner) noteCompared(ctx context.Context, began time.Time, reports plan.Reports, partitions []compare.Mirrored, findings []compare.Finding) error {
	release, err := r.takeTurn(ctx)
	if err != nil {
		return err
	}
	defer release()
	if err := r.noteMirrors(r.world()); err != nil {
		return err
	}
	differs := map[client.TopicPartition]bool{}
	for _, f := range findings {
		differs[client.TopicPartition{Topic: f.Topic, Partition: f.Partition}] = true
	}
	var changed []string
	for _, p := range partitions {
		if r.topics[p.Topic].OnCompared(began, time.Now(), reports.Of(p.Topic, p.Partition, p.Link.SinceMs), !differs[p.TopicPartition]) {
			changed = append(changed, p.Topic)
		}
	}
	w := r.world()
	for _, name := range slices.Compact(slices.Clone(changed)) {
		r.topics[name].WasCompacted = r.topics[name].WasCompacted && len(w.Unverified([]string{name})) > 0
	}
	return r.storeTopics(changed)
}
