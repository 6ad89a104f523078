package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"math"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/moldau-broker/moldau/broker/restore"
	"github.com/moldau-broker/moldau/cmd/moldau/internal/environment"
	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/client/recordtext"
	"github.com/moldau-broker/moldau/internal/objectstore"
	"github.com/moldau-broker/moldau/internal/retry"
	"github.com/moldau-broker/moldau/internal/units"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/plugin/s3"
	"github.com/moldau-broker/moldau/protocol/batch"
	"github.com/moldau-broker/moldau/protocol/config"
)

// OpenStore opens the object store of a URL, or that of MOLDAU_REMOTE_URL if the URL is empty.
func OpenStore(url string) (objectstore.Store, error) {
	if url = cmp.Or(url, os.Getenv("MOLDAU_REMOTE_URL")); url == "" {
		var err error
		if url, err = environment.ContainerSetting(config.RemoteURL); err != nil {
			return nil, fmt.Errorf("no URL of a store is given, and the settings of this container cannot be read: %w", err)
		}
	}
	if url == "" {
		return nil, usageErrorf("no store is given; export MOLDAU_REMOTE_URL with the value of the brokers' setting %s, or give that URL as --help shows", config.RemoteURL)
	}
	store, err := s3.Open(url, vfs.OS)
	if err != nil {
		return nil, usageErrorf("the URL of the store: %w", err)
	}
	return store, nil
}

// AddChoiceFlags adds the flags that choose a cut of a backup.
func AddChoiceFlags(c *cobra.Command, choice *restore.Choice) {
	c.Flags().Func("at", "use the last restore point at or before this `time`: 2026-01-02T15:04:05Z, or an age such as 90m", func(text string) error {
		at, ok := units.ParseMoment(text, time.Now())
		if !ok {
			return errors.New("write " + units.MomentExamples)
		}
		choice.At = at
		return nil
	})
	c.Flags().StringVar(&choice.Cut, "restore-point", "", "use the restore point with this `name`, which the preview prints")
	c.Flags().BoolVar(&choice.Loose, "allow-inconsistent", false, "also accept an inconsistent restore point if it is newer; transactions in it may be incomplete")
}

// RestoreTopicCommand returns `moldau restore topic`.
func RestoreTopicCommand() *cobra.Command {
	a := &app{}
	var from string
	var choice restore.Choice
	r := new(topicRestore)
	c := &cobra.Command{
		Use: "topic NAME", Short: "Copy a topic from a backup into a running cluster", Args: requireArgs("NAME"),
		Long: "Create a topic in a running cluster, and fill it with the committed records of the topic NAME from a\n" +
			"backup, even if that topic has been deleted. Records keep their partition, order, timestamp, key, value\n" +
			"and headers. In a Moldau cluster, they also keep their offsets. If the topic keeps its name, consumer\n" +
			"group offsets are restored too, so stop the consumers first. The command only reads\n" +
			"the store. See\n" + DocsURL + "docs/guide/restore.md",
		RunE: func(cmd *cobra.Command, args []string) error {
			if (r.resume || r.onlyGroups) && choice.Cut == "" || r.resume && r.onlyGroups {
				return usageErrorf("use either --resume or --only-groups, together with the --restore-point that the first run has printed")
			}
			store, err := OpenStore(from)
			if err != nil {
				return err
			}
			r.name, r.out = cmp.Or(r.name, args[0]), cmd.OutOrStdout()
			r.isRenamed, r.connection = r.name != args[0], connectionArgs(cmd)
			if r.Topic, err = restore.OpenTopic(cmd.Context(), store, choice, args[0], r.out); err != nil {
				return err
			}
			return a.addErrorHint(r.run(cmd.Context(), a))
		},
	}
	a.addConnectionFlags(c)
	AddChoiceFlags(c, &choice)
	c.Flags().StringVar(&from, "from", "", "the `URL` of the store (default $MOLDAU_REMOTE_URL)")
	c.Flags().StringVar(&r.name, "as", "", "the `name` of the new topic (default NAME)")
	c.Flags().BoolVar(&r.resume, "resume", false, "resume after an interruption")
	c.Flags().BoolVar(&r.onlyGroups, "only-groups", false, "restore only the consumer group offsets, for a topic that has already been restored")
	c.Flags().BoolVar(&r.apply, "apply", false, "create and fill the topic")
	return ReportInJSON(c)
}

type topicRestore struct {
	*restore.Topic
	name                      string
	isRenamed                 bool
	resume, onlyGroups, apply bool
	connection                string // See connectionArgs.
	out                       io.Writer

	groups       map[string]map[int32]int64 // The offsets in the backup, by group and partition.
	client       *kgo.Client
	patience     time.Duration // How long the cluster may take no records.
	topicID      [16]byte
	keepsOffsets bool
	written      int64
	answered     atomic.Int64 // The records that the cluster has taken or refused.
	printed      time.Time
}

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

func (r *topicRestore) run(ctx context.Context, a *app) error {
	if client.IsCoordinatorTopic(r.name) {
		return fmt.Errorf("the topic %s is internal, and only brokers write to it; a restore of the whole cluster brings the groups back, "+
			"and --as makes a copy to read", r.name)
	}
	if config.IsJournalTopic(r.name) { // This cluster would take the tables of another one for its own, and delete their files.
		return fmt.Errorf("the topic %s is internal; only a restore of the whole cluster brings tables and mirrors back, and --as makes a copy to read", r.name)
	}
	fmt.Fprintf(r.out, "Restore point %s contains the topic as of %s: %s with %s.\n", r.Cut, r.Time.UTC().Format(time.RFC3339), units.Count(r.Partitions, "partition"), units.Count(r.Offsets, "offset"))
	AddFact(r.out, "restore_point", r.Cut)
	AddFact(r.out, "topic", r.name)
	if !r.Whole {
		fmt.Fprintln(r.out, "WARNING: the restore point is inconsistent, so transactions may be incomplete.")
	}
	if r.WasMirror {
		fmt.Fprintln(r.out, "WARNING: the topic was a mirror. If that lagged, transactions may be incomplete, and a compacted topic may lack tombstones.")
	}
	for _, loss := range r.Losses {
		fmt.Fprintln(r.out, loss)
	}
	if config.IsTiered(r.Settings) {
		fmt.Fprintln(r.out, "WARNING: the topic was tiered, and its copy is not. The disks need space for all of it, unless you enable tiering during the restore.")
	}
	if config.AsksForTable(r.Settings[config.Table]) {
		fmt.Fprintf(r.out, "The original topic had a table, but the copy will not. To create one, run afterwards: moldau topics alter %s --set %s=%s%s\n",
			r.name, config.Table, r.Settings[config.Table], r.connection)
	}
	if r.resume && len(r.Losses) > 0 { // The first run may have begun at an earlier offset, so its count says nothing.
		return fmt.Errorf("the store has lost records, so the copy cannot continue; delete the topic %s and begin again", r.name)
	}
	if err := r.readGroups(ctx); err != nil {
		return err
	}
	if !r.apply {
		fmt.Fprintf(r.out, "Nothing was changed. To restore this into the topic %s, run this command again with --apply.\n", r.name)
		return nil
	}
	cl, err := a.newClient(ctx, kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.MaxBufferedBytes(2*largestBatch),
		kgo.ProducerBatchMaxBytes(largestBatch), kgo.MaxBufferedRecords(2000))
	if err != nil {
		return err
	}
	defer cl.Close()
	r.client, r.printed, r.patience = cl.Raw, time.Now(), max(4*a.timeout, time.Second)
	if r.onlyGroups {
		err = r.checkIsCopy(ctx, cl)
	} else {
		err = r.copyTopic(ctx, a.timeout)
	}
	if err != nil || !r.keepsOffsets || r.isRenamed && !r.onlyGroups {
		return err
	}
	return r.commitGroups(ctx, cl, a.timeout)
}

// copyTopic creates and fills the topic.
func (r *topicRestore) copyTopic(ctx context.Context, timeout time.Duration) error {
	have, err := r.createOrResume(ctx, timeout)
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
		err = r.restoreSettings(ctx, timeout)
	}
	if err != nil {
		return fmt.Errorf("the topic %s is not complete: %w; keep producers away from it, and continue with --resume --restore-point %s", r.name, err, r.Cut)
	}
	fmt.Fprintf(r.out, "Restored %s to the topic %s.\n", units.Count(r.written, "record"), r.name)
	AddFact(r.out, "records", r.written)
	AddFact(r.out, "keeps_offsets", r.keepsOffsets)
	if r.keepsOffsets {
		fmt.Fprintln(r.out, "The records kept their original offsets.")
	} else {
		fmt.Fprintln(r.out, "WARNING: the offsets begin at 0 and have no gaps, so they may differ from the old ones. Only "+
			"Moldau lets a copy keep them. So the groups do not get their offsets; reset them to a timestamp with "+
			"`moldau groups reset-offsets`.")
	}
	command := []string{"moldau topics alter", r.name}
	for _, name := range []string{config.RetentionMs, config.RetentionBytes} {
		if value, ok := r.Settings[name]; ok {
			command = append(command, "--set", name+"="+value)
		} else {
			command = append(command, "--unset", name)
		}
	}
	fmt.Fprintf(r.out, "The topic has retention.ms=-1 and retention.bytes=-1, so no records expire. To restore its original retention, run:\n  %s%s\n", strings.Join(command, " "), r.connection)
	return nil
}

// createOrResume returns how many records each partition has already.
func (r *topicRestore) createOrResume(ctx context.Context, timeout time.Duration) (map[int32]int64, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	admin := kadm.NewClient(r.client)
	if !r.resume {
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
		_, err := admin.CreateTopic(ctx, r.Partitions, replicas, settings, r.name)
		if replicas != -1 && errors.Is(err, kerr.InvalidReplicationFactor) {
			_, err = admin.CreateTopic(ctx, r.Partitions, -1, settings, r.name)
		}
		if errors.Is(err, kerr.TopicAlreadyExists) {
			return nil, fmt.Errorf("the topic %s exists, and a restore never overwrites data; choose another name with --as, "+
				"or continue after an interruption with --resume and the --restore-point that the first run has printed", r.name)
		}
		return nil, err
	}
	described, err := admin.DescribeTopicConfigs(ctx, r.name)
	if err != nil {
		return nil, err
	}
	ends, err := admin.ListEndOffsets(ctx, r.name)
	if err := cmp.Or(err, ends.Error()); err != nil {
		return nil, err
	}
	has := func(name, value string) bool {
		return len(described) == 1 && slices.ContainsFunc(described[0].Configs, func(c kadm.Config) bool {
			return c.Key == name && c.MaybeValue() == value
		})
	}
	if !has(config.MessageTimestampBeforeMs, r.sourceMark()) || len(ends[r.name]) != int(r.Partitions) {
		return nil, fmt.Errorf("the topic %s is not an unfinished restore of this topic from this restore point; choose another name with --as", r.name)
	}
	r.keepsOffsets = has(config.MaxMessageBytes, keepsOffsetsMark)
	have := map[int32]int64{}
	ends.Each(func(o kadm.ListedOffset) { have[o.Partition] = o.Offset })
	return have, nil
}

// chooseWay lets a copy that has not begun keep the offsets, if the cluster can do that.
func (r *topicRestore) chooseWay(ctx context.Context, have map[int32]int64) (err error) {
	if r.keepsOffsets || slices.ContainsFunc(slices.Collect(maps.Values(have)), func(end int64) bool { return end > 0 }) {
		return nil
	}
	if r.keepsOffsets, err = r.canKeepOffsets(ctx); !r.keepsOffsets {
		return err
	}
	return r.alterSettings(ctx, r.patience, []kadm.AlterConfig{{Op: kadm.SetConfig, Name: config.MaxMessageBytes, Value: &keepsOffsetsMark}})
}

func (r *topicRestore) printProgress(records int64) {
	if time.Since(r.printed) >= 5*time.Second {
		r.printed = time.Now()
		fmt.Fprintf(r.out, "  copied %d of at most %s\n", records, units.Count(r.Offsets, "record"))
	}
}

var errCopyStalled = errors.New("the cluster rejects the records")

// copyAll gives up when records have waited for r.patience, and none was answered. kgo.RecordDeliveryTimeout cannot
// do that: it counts from a record's timestamp, so old records would fail before they are sent.
func (r *topicRestore) copyAll(ctx context.Context, have map[int32]int64) error {
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	go func() {
		const checks = 10
		for idle, answered := 0, int64(0); retry.Sleep(ctx, r.patience/checks) == nil; {
			if n := r.answered.Load(); n > answered || r.client.BufferedProduceRecords() == 0 {
				idle, answered = 0, n
			} else if idle++; idle > checks {
				stop(fmt.Errorf("%w, for %v now", errCopyStalled, r.patience))
			}
		}
	}()
	copyOne := r.copyPartition
	if r.keepsOffsets {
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
func (r *topicRestore) copyPartition(ctx context.Context, partition int32, have int64) error {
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
			fmt.Fprintf(r.out, "WARNING: partition %d has timestamps after the year 2262, first at offset %d of the copy. The copy changes them; a restore of the cluster does not.\n",
				partition, offset)
		}
		record := cloneRecord(timestampMs, from)
		record.Topic, record.Partition = r.name, partition
		r.client.Produce(ctx, record, func(got *kgo.Record, err error) {
			if r.answered.Add(1); err == nil && got.Offset != offset {
				err = fmt.Errorf("record %d of partition %d got the offset %d; delete the topic and begin again", offset, partition, got.Offset)
			}
			if err != nil {
				failure.CompareAndSwap(nil, &err)
			}
		})
		if offset%1000 == 0 {
			r.printProgress(r.written + offset)
		}
		return ctx.Err()
	})
	err = cmp.Or(err, r.client.Flush(ctx))
	if failed := failure.Load(); failed != nil {
		return *failed
	}
	if r.written += next; err == nil && have > next {
		return fmt.Errorf("partition %d has %d records, and the backup only %d", partition, have, next)
	}
	return err
}

// restoreSettings gives the topic its old settings, without those about retention, tiering and moves, and without a table.
func (r *topicRestore) restoreSettings(ctx context.Context, timeout time.Duration) error {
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
	return r.alterSettings(ctx, timeout, changes)
}

func (r *topicRestore) alterSettings(ctx context.Context, timeout time.Duration, changes []kadm.AlterConfig) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	results, err := kadm.NewClient(r.client).AlterTopicConfigs(ctx, changes, r.name)
	if err == nil && results[0].Err != nil {
		err = fmt.Errorf("its settings were rejected: %w %s", results[0].Err, results[0].ErrMessage)
	}
	return err
}
