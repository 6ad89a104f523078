// Package topicrestore copies one topic from a backup into a running cluster. It is the work of `moldau restore topic`.
//
// A restore creates the topic with settings that keep each record as it is, fills one partition after the other, and then
// gives the topic its original settings. In a Moldau cluster the records keep their offsets (offsets.go), and so the
// consumer groups can get theirs too (groups.go). Other clusters get the records from an ordinary producer.
//
// A restore keeps no state outside the topic. The topic's settings name the restore point, and its end offsets tell an
// interrupted restore where to resume (resume.go). Start reading at [Restore.Copy].
package topicrestore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/moldau-broker/moldau/broker/restore"
	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/client/recordtext"
	"github.com/moldau-broker/moldau/internal/retry"
	"github.com/moldau-broker/moldau/internal/units"
	"github.com/moldau-broker/moldau/protocol/batch"
	"github.com/moldau-broker/moldau/protocol/config"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// Restore is one run of a restore. One goroutine at a time may call it.
type Restore struct {
	*restore.Topic
	Name   string         // The name of the copy.
	Resume bool           // An interrupted run has created the copy.
	Client *client.Client // It must have ClientOptions.
	Log    io.Writer      // It gets warnings and the progress.

	// The results.
	Records      int64
	KeepsOffsets bool

	topicID  kafkaid.ID
	answered atomic.Int64 // The records that the cluster has accepted or rejected.
	printed  time.Time
}

var (
	// ErrStalled means that the cluster has accepted no records for several timeouts.
	ErrStalled = errors.New("the cluster rejects the records")
	// ErrOtherWriter means that the copy has records that are not from the backup.
	ErrOtherWriter = errors.New("another producer is writing to the topic")
)

// largestBatch bounds the batches of the copy. A record that was compressed may need more than its topic allowed.
const largestBatch = 64 << 20

// keepsOffsetsMark is the max.message.bytes of a copy that keeps the offsets. A later run must go on in the same way.
var keepsOffsetsMark = strconv.Itoa(largestBatch + 1)

// copySettings are the settings of the topic while it is filled. They make it accept and keep each record as it is.
// The retention stays off afterwards, because it may be what has deleted the records.
var copySettings = map[string]string{
	config.RetentionMs: "-1", config.RetentionBytes: "-1", config.CleanupPolicy: "delete", config.MessageTimestampType: "CreateTime",
	config.MaxMessageBytes: strconv.Itoa(largestBatch), config.MessageTimestampBeforeMs: "", // See sourceMark.
	config.MessageTimestampAfterMs: strconv.FormatInt(math.MaxInt64, 10), config.CompressionType: "producer",
}

// ClientOptions returns the options that the client of a Restore needs.
func ClientOptions() []kgo.Opt {
	return []kgo.Opt{
		kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.MaxBufferedBytes(2 * largestBatch),
		kgo.ProducerBatchMaxBytes(largestBatch), kgo.MaxBufferedRecords(2000),
	}
}

// CheckName returns an error if the copy would be an internal topic.
func CheckName(name string) error {
	if config.IsCoordinatorTopic(name) {
		return fmt.Errorf("the topic %s is internal, and only brokers write to it; a restore of the whole cluster brings the groups back, "+
			"and --as makes a copy to read", name)
	}
	if config.IsJournalTopic(name) { // This cluster would take the tables of another one for its own, and delete their files.
		return fmt.Errorf("the topic %s is internal; only a restore of the whole cluster brings tables and mirrors back, and --as makes a copy to read", name)
	}
	return nil
}

// patience returns how long the cluster may accept no records.
func (r *Restore) patience() time.Duration { return max(4*r.Client.Timeout, time.Second) }

// Copy creates and fills the topic.
func (r *Restore) Copy(ctx context.Context) error {
	r.printed = time.Now()
	have, err := r.createOrResume(ctx)
	if err != nil {
		return err
	}
	for partition, end := range have {
		if err := r.checkLastRecord(ctx, partition, end); err != nil {
			return err
		}
	}
	if err = r.chooseWay(ctx, have); err == nil {
		err = r.copyAll(ctx, have)
	}
	if err == nil {
		err = r.restoreSettings(ctx)
	}
	if err != nil {
		return fmt.Errorf("the topic %s is not complete: %w; keep producers away from it, and continue with --resume --restore-point %s", r.Name, err, r.RestorePoint)
	}
	return nil
}

// createOrResume returns how many records each partition has already.
func (r *Restore) createOrResume(ctx context.Context) (map[int32]int64, error) {
	ctx, cancel := context.WithTimeout(ctx, r.Client.Timeout)
	defer cancel()
	if !r.Resume {
		settings := map[string]*string{}
		for name, value := range copySettings {
			settings[name] = &value
		}
		settings[config.MessageTimestampBeforeMs] = new(r.sourceMark())
		// Only the controller can count the brokers, because clients do not see those that are down.
		replicas := r.Replicas
		if replicas < config.SafeReplicas {
			replicas = -1
		}
		_, err := r.Client.CreateTopic(ctx, r.Partitions, replicas, settings, r.Name)
		if replicas != -1 && errors.Is(err, kerr.InvalidReplicationFactor) {
			_, err = r.Client.CreateTopic(ctx, r.Partitions, -1, settings, r.Name)
		}
		if errors.Is(err, kerr.TopicAlreadyExists) {
			return nil, fmt.Errorf("the topic %s exists, and a restore never overwrites data; choose another name with --as, "+
				"or continue after an interruption with --resume and the --restore-point that the first run has printed", r.Name)
		}
		return nil, err
	}
	described, err := r.Client.DescribeTopicConfigs(ctx, r.Name)
	if err != nil {
		return nil, err
	}
	ends, err := r.Client.ListEndOffsets(ctx, r.Name)
	if err := cmp.Or(err, ends.Error()); err != nil {
		return nil, err
	}
	has := func(name, value string) bool {
		return len(described) == 1 && slices.ContainsFunc(described[0].Configs, func(c kadm.Config) bool {
			return c.Key == name && c.MaybeValue() == value
		})
	}
	if !has(config.MessageTimestampBeforeMs, r.sourceMark()) || len(ends[r.Name]) != int(r.Partitions) {
		return nil, fmt.Errorf("the topic %s is not an unfinished restore of this topic from this restore point; choose another name with --as", r.Name)
	}
	r.KeepsOffsets = has(config.MaxMessageBytes, keepsOffsetsMark)
	have := map[int32]int64{}
	ends.Each(func(o kadm.ListedOffset) { have[o.Partition] = o.Offset })
	return have, nil
}

// chooseWay lets a copy that has not begun keep the offsets, if the cluster can do that.
func (r *Restore) chooseWay(ctx context.Context, have map[int32]int64) (err error) {
	if r.KeepsOffsets || slices.ContainsFunc(slices.Collect(maps.Values(have)), func(end int64) bool { return end > 0 }) {
		return nil
	}
	if r.KeepsOffsets, err = r.canKeepOffsets(ctx); !r.KeepsOffsets {
		return err
	}
	return r.alterSettings(ctx, r.patience(), []kadm.AlterConfig{{Op: kadm.SetConfig, Name: config.MaxMessageBytes, Value: &keepsOffsetsMark}})
}

func (r *Restore) printProgress(records int64) {
	if time.Since(r.printed) >= 5*time.Second {
		r.printed = time.Now()
		fmt.Fprintf(r.Log, "  copied %d of at most %s\n", records, units.Count(r.Offsets, "record"))
	}
}

// copyAll gives up when records have waited for r.patience, and none was answered. kgo.RecordDeliveryTimeout cannot
// do that: it counts from a record's timestamp, so old records would fail before they are sent.
func (r *Restore) copyAll(ctx context.Context, have map[int32]int64) error {
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	go func() {
		const checks = 10
		for idle, answered := 0, int64(0); retry.Sleep(ctx, r.patience()/checks) == nil; {
			if n := r.answered.Load(); n > answered || r.Client.Raw.BufferedProduceRecords() == 0 {
				idle, answered = 0, n
			} else if idle++; idle > checks {
				stop(fmt.Errorf("%w, for %v now", ErrStalled, r.patience()))
			}
		}
	}()
	copyOne := r.copyPartition
	if r.KeepsOffsets {
		copyOne = r.copyWithOffsets
	}
	for partition := range r.Partitions {
		if err := copyOne(ctx, partition, have[partition]); err != nil {
			return cmp.Or(context.Cause(ctx), err)
		}
	}
	return nil
}

// copyPartition writes all records but the first ones. The n-th record must get the offset n, so that a later run can
// tell from the end offset where to go on.
func (r *Restore) copyPartition(ctx context.Context, partition int32, have int64) error {
	var failure atomic.Pointer[error]
	var next int64
	warned := false
	err := r.ForEachRecord(ctx, partition, func(_, timestampMs int64, from *batch.Record) error {
		offset := next
		if next++; offset < have {
			return nil
		}
		if err := failure.Load(); err != nil {
			return *err
		}
		if timestampMs > recordtext.LastTimestampMs && !warned {
			warned = true
			fmt.Fprintf(r.Log, "WARNING: partition %d has timestamps after the year 2262, first at offset %d of the copy. The copy changes them; a restore of the cluster does not.\n",
				partition, offset)
		}
		record := client.CloneRecord(timestampMs, from)
		record.Topic, record.Partition = r.Name, partition
		r.Client.Raw.Produce(ctx, record, func(got *kgo.Record, err error) {
			if r.answered.Add(1); err == nil && got.Offset != offset {
				err = fmt.Errorf("record %d of partition %d got the offset %d; delete the topic and begin again", offset, partition, got.Offset)
			}
			if err != nil {
				failure.CompareAndSwap(nil, &err)
			}
		})
		if offset%1000 == 0 {
			r.printProgress(r.Records + offset)
		}
		return ctx.Err()
	})
	err = cmp.Or(err, r.Client.Raw.Flush(ctx))
	if failed := failure.Load(); failed != nil {
		return *failed
	}
	if r.Records += next; err == nil && have > next {
		return fmt.Errorf("partition %d has %d records, and the backup only %d", partition, have, next)
	}
	return err
}

// restoreSettings gives the topic its old settings, without those about retention, tiering and moves, and without a table.
func (r *Restore) restoreSettings(ctx context.Context) error {
	names := maps.Clone(copySettings)
	maps.Copy(names, r.Settings)
	var changes []kadm.AlterConfig
	for name := range names {
		switch value, ok := r.Settings[name]; {
		case name == config.RetentionMs, name == config.RetentionBytes, name == config.TableRetention, strings.HasSuffix(name, ".throttled.replicas"):
		case strings.HasPrefix(name, "remote."), strings.HasPrefix(name, "local."), name == config.Table: // The cluster may refuse them.
		case ok:
			changes = append(changes, kadm.AlterConfig{Op: kadm.SetConfig, Name: name, Value: &value})
		default:
			changes = append(changes, kadm.AlterConfig{Op: kadm.DeleteConfig, Name: name})
		}
	}
	return r.alterSettings(ctx, r.Client.Timeout, changes)
}

func (r *Restore) alterSettings(ctx context.Context, timeout time.Duration, changes []kadm.AlterConfig) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	results, err := r.Client.AlterTopicConfigs(ctx, changes, r.Name)
	if err == nil && results[0].Err != nil {
		err = fmt.Errorf("its settings were rejected: %w %s", results[0].Err, results[0].ErrMessage)
	}
	return err
}
