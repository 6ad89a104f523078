package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/migration"
	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/objectstore"
	"github.com/moldau-broker/moldau/internal/retry"
	"github.com/moldau-broker/moldau/protocol/config"
)

// RemoteImportCommand returns `moldau remote import`.
func RemoteImportCommand() *cobra.Command {
	a, r := &app{}, new(remoteImport)
	c := &cobra.Command{
		Use: "import [URL]", Short: "Copy the records that Apache Kafka has tiered into Moldau's store", Args: cobra.MaximumNArgs(1),
		Long: "Fetch the records that a running cluster of Apache Kafka has in its remote storage, and store them with\n" +
			"the same offsets, so that its nodes can switch to Moldau. You can interrupt the command; the next run\n" +
			"resumes from there. Without --apply it only shows what is missing.\n\n" +
			"  --apply            copy, and change nothing in the cluster\n" +
			"  --apply --pause    copy, pause Kafka's uploads, and copy the rest; then switch the nodes\n" +
			"  --apply --finish   when all brokers run Moldau: let it upload; there is no way back\n" +
			"  --apply --cancel   when all brokers run Apache Kafka: let it upload again\n\n" +
			"See\n" + DocsURL + "docs/guide/migrate-tiered.md",
		RunE: func(cmd *cobra.Command, args []string) error {
			if r.parallel < 1 || r.pause && (r.finish || r.cancel) || r.finish && r.cancel {
				return usageErrorf("give at most one of --pause, --finish and --cancel, and a --parallel of at least 1")
			}
			store, err := OpenStore(cmp.Or(args...))
			if err != nil {
				return err
			}
			if r.cl, err = a.newClient(cmd.Context()); err != nil {
				return err
			}
			defer r.cl.Close()
			r.log, r.identify = cmd.ErrOrStderr(), r.cl.IdentifyNode
			return a.addErrorHint(r.run(cmd.Context(), store, cmd.OutOrStdout(), a.format == "json"))
		},
	}
	a.addConnectionFlags(c)
	c.Flags().BoolVar(&r.apply, "apply", false, "make the changes")
	c.Flags().BoolVar(&r.pause, "pause", false, "also pause the uploads of all tiered topics, so that the copy stays complete")
	c.Flags().BoolVar(&r.finish, "finish", false, "delete "+config.ApacheTieringTopic+", and end the pause")
	c.Flags().BoolVar(&r.cancel, "cancel", false, "end the pause, and stay with Apache Kafka")
	c.Flags().IntVar(&r.parallel, "parallel", 4, "how many partitions to copy at a time; each needs up to 200 MB of memory")
	return a.addFormatFlag(c)
}

// remoteImport is one run of the command. remotecopy.go has the part that copies.
type remoteImport struct {
	apply, pause, finish, cancel bool
	parallel                     int

	cl       *client.Client
	identify func(ctx context.Context, id int32, address string) (product string, err error)
	log      io.Writer
	bucket   *migration.Bucket
	progress importProgress

	// The cluster as of the last survey.
	metadata   *kmsg.MetadataResponse
	topics     map[string]map[string]client.Setting // The tiered ones.
	partitions []*migration.TieredPartition
}

// pausedSettings stop the uploads of a topic, and with them the local retention (KIP-950).
var pausedSettings = map[string]string{config.RemoteCopyDisable: "true", config.LocalRetentionMs: "-2", config.LocalRetentionBytes: "-2"}

func (r *remoteImport) run(ctx context.Context, store objectstore.Store, out io.Writer, asJSON bool) error {
	m, err := r.cl.ReadMetadata(ctx, client.AnyBroker, []string{})
	if err != nil {
		return err
	}
	if m.ClusterID == nil {
		return errors.New("the cluster has no id")
	}
	if r.bucket, err = migration.OpenBucket(ctx, objectstore.Patient(store, 4), *m.ClusterID); err != nil {
		return err
	}
	if err := r.survey(ctx); err != nil {
		return err
	}
	var next string
	switch {
	case r.finish || r.cancel:
		next, err = r.endPause(ctx)
	case r.apply:
		err = r.copyAndPause(ctx)
	}
	if err != nil {
		return err
	}
	if err := r.print(out, asJSON, cmp.Or(next, r.nextStep())); err != nil || !r.apply || !r.pause || r.isComplete() {
		return err
	}
	return fmt.Errorf("%w: the import is not complete; run it again", errMoveStopped)
}

// survey reads the state of the cluster and of the bucket.
func (r *remoteImport) survey(ctx context.Context) error {
	err := importCalls.Do(ctx, func() (err error) {
		ctx, cancel := context.WithTimeout(ctx, r.cl.Timeout)
		defer cancel()
		if r.metadata, err = r.cl.ReadMetadata(ctx, client.AnyBroker, nil); err != nil {
			return err
		}
		if r.topics, err = readTieredTopics(ctx, r.cl, r.metadata); err == nil {
			r.partitions, err = readTieredPartitions(ctx, r.cl, r.metadata, func(topic string) bool { return r.topics[topic] != nil })
		}
		return err
	})
	if err != nil {
		return err
	}
	return r.bucket.Read(ctx, r.partitions)
}

func readTieredTopics(ctx context.Context, cl *client.Client, m *kmsg.MetadataResponse) (map[string]map[string]client.Setting, error) {
	names := slices.AppendSeq([]string{config.RemoteStorageEnable, config.SegmentBytes, config.SegmentMs}, maps.Keys(pausedSettings))
	topics := map[string]map[string]client.Setting{}
	for some := range slices.Chunk(m.Topics, topicsPerRequest) {
		var resources []client.Resource
		for _, t := range some {
			resources = append(resources, client.TopicResource(*t.Topic))
		}
		found, err := cl.ReadSettings(ctx, client.AnyBroker, resources, names...)
		if err != nil {
			return nil, err
		}
		for topic, settings := range found {
			if config.IsTiered(map[string]string{config.RemoteStorageEnable: settings[config.RemoteStorageEnable].Value}) {
				topics[topic.Name] = settings
			}
		}
	}
	return topics, nil
}

func readTieredPartitions(ctx context.Context, cl *client.Client, m *kmsg.MetadataResponse, want func(topic string) bool) (list []*migration.TieredPartition, _ error) {
	offsets, err := cl.ReadTieredOffsets(ctx, m, func(p client.TopicPartition) bool { return want(p.Topic) })
	for _, o := range offsets {
		list = append(list, &migration.TieredPartition{Topic: o.Topic, TopicID: o.TopicID, Partition: o.Partition, Start: o.Start, Needed: o.RemoteEnd})
	}
	return list, err
}

func (r *remoteImport) isPaused(topic string) bool {
	return config.IsCopyDisabled(map[string]string{config.RemoteCopyDisable: r.topics[topic][config.RemoteCopyDisable].Value})
}

func (r *remoteImport) hasApacheTopic() bool {
	return slices.ContainsFunc(r.metadata.Topics, func(t kmsg.MetadataResponseTopic) bool { return *t.Topic == config.ApacheTieringTopic })
}

// isComplete reports whether the nodes may switch to Moldau.
func (r *remoteImport) isComplete() bool {
	return !slices.ContainsFunc(r.partitions, func(p *migration.TieredPartition) bool {
		return p.Missing() > 0 || !r.isPaused(p.Topic) || !r.hasApacheTopic()
	})
}

// settlePasses bounds the copies after the pause. Only an upload or a deletion that had begun before it needs a second.
const settlePasses = 3

// copyAndPause copies first, so that the disks grow only while the rest is copied.
func (r *remoteImport) copyAndPause(ctx context.Context) error {
	if err := r.copyAll(ctx); err != nil || !r.pause || len(r.partitions) == 0 {
		return err
	}
	if err := r.pauseUploads(ctx); err != nil {
		return err
	}
	for range settlePasses {
		if err := retry.Sleep(ctx, time.Second); err != nil { // The brokers learn of the settings one by one.
			return err
		}
		if err := r.survey(ctx); err != nil {
			return err
		}
		if err := r.copyAll(ctx); err != nil || r.isComplete() {
			return err
		}
	}
	return nil
}

func (r *remoteImport) pauseUploads(ctx context.Context) error {
	if !r.hasApacheTopic() { // A plugin keeps the list of segments elsewhere. Moldau knows the import by this topic.
		if err := r.checkNoBrokerRunsMoldau(ctx); err != nil {
			return err
		}
		if _, err := r.cl.CreateTopic(ctx, 1, -1, nil, config.ApacheTieringTopic); err != nil && !errors.Is(err, kerr.TopicAlreadyExists) {
			return fmt.Errorf("creating %s, which marks the tiered topics as those of Apache Kafka: %w", config.ApacheTieringTopic, err)
		}
	}
	for _, p := range r.partitions {
		if p.Partition != 0 || r.isPaused(p.Topic) {
			continue
		}
		old, changes := map[string]*string{}, client.SettingChanges{}
		for name, value := range pausedSettings {
			if changes.Add(client.TopicResource(p.Topic), name, &value); r.topics[p.Topic][name].IsOwn {
				old[name] = new(r.topics[p.Topic][name].Value)
			}
		}
		if err := r.bucket.SaveSettings(ctx, p.TopicID, old); err != nil {
			return err
		}
		if err := r.cl.ChangeSettings(ctx, changes); err != nil {
			return fmt.Errorf("%w; a pause needs Apache Kafka 3.9 or later, and permission to alter the topic's settings", err)
		}
	}
	return nil
}

// checkNoBrokerRunsMoldau keeps an import from beginning after its end. The mark would stop each broker with a tiered topic.
func (r *remoteImport) checkNoBrokerRunsMoldau(ctx context.Context) error {
	for _, b := range r.metadata.Brokers {
		product, err := r.productOf(ctx, r.metadata, b.NodeID)
		if err != nil {
			return err
		}
		if product == client.Moldau {
			return fmt.Errorf("%w: broker %d runs Moldau, and no import has begun or it is finished, so there is nothing to pause", errMoveStopped, b.NodeID)
		}
	}
	return nil
}

// endPause gives the topics their old settings. For Moldau it first deletes the topic that ties them to Apache Kafka.
func (r *remoteImport) endPause(ctx context.Context) (result string, err error) {
	if err := r.checkAllBrokersRun(ctx, r.finish); err != nil {
		return "", err
	}
	for _, p := range r.partitions {
		if r.finish && p.Missing() > 0 {
			return "", fmt.Errorf("%w: the bucket lacks %d offsets of %s; give the URL that the brokers have in %s, "+
				"or let Apache Kafka lead the partition and import again", errMoveStopped, p.Missing(), p, config.RemoteURL)
		}
	}
	warning, err := r.describeLastingPauses(ctx)
	if err != nil {
		return "", err
	}
	switch {
	case !r.apply && r.finish:
		return "Nothing was changed. With --apply, the topic " + config.ApacheTieringTopic + " is deleted, and Moldau begins to upload. " +
			"Then the tiered topics have no way back to Apache Kafka." + warning, nil
	case !r.apply:
		return "Nothing was changed. With --apply, Apache Kafka uploads again." + warning, nil
	case r.finish && r.hasApacheTopic():
		if _, err := r.cl.DeleteTopic(ctx, config.ApacheTieringTopic); err != nil && !errors.Is(err, kerr.UnknownTopicOrPartition) {
			return "", fmt.Errorf("deleting %s: %w", config.ApacheTieringTopic, err)
		}
	}
	for _, p := range r.partitions {
		if p.Partition == 0 {
			if err := r.restoreSettings(ctx, p); err != nil {
				return "", err
			}
		}
	}
	if r.finish {
		return "The import is finished. The objects of Apache Kafka's plugin are no longer needed." + warning, nil
	}
	if warning != "" {
		return "The pause has not ended for all topics." + warning, nil
	}
	return "The pause has ended. A later import continues with what the bucket has.", nil
}

// describeLastingPauses returns a warning about the paused topics whose old settings the bucket lacks, or "". A person may
// have paused them, or a run with another URL. A restore also brings back a pause whose settings are dropped.
func (r *remoteImport) describeLastingPauses(ctx context.Context) (string, error) {
	var topics []string
	for _, p := range r.partitions {
		if p.Partition != 0 || !r.isPaused(p.Topic) {
			continue
		}
		old, err := r.bucket.SavedSettings(ctx, p.TopicID)
		if err != nil {
			return "", err
		}
		if old == nil {
			topics = append(topics, p.Topic)
		}
	}
	if len(topics) == 0 {
		return "", nil
	}
	return fmt.Sprintf("\nWARNING: these topics stay paused and their disks grow, because this store does not have their old settings: %s.\n"+
		"If --pause had another URL, run this command with that one, too. Otherwise set %s=false and the local retention with kafka-configs.",
		strings.Join(topics, ", "), config.RemoteCopyDisable), nil
}

func (r *remoteImport) restoreSettings(ctx context.Context, p *migration.TieredPartition) error {
	old, err := r.bucket.SavedSettings(ctx, p.TopicID)
	if err != nil || old == nil { // Without saved settings, somebody else has paused the topic.
		return err
	}
	changes := client.SettingChanges{}
	for name := range pausedSettings {
		changes.Add(client.TopicResource(p.Topic), name, old[name])
	}
	if err := r.cl.ChangeSettings(ctx, changes); err != nil {
		return err
	}
	r.topics[p.Topic][config.RemoteCopyDisable] = client.Setting{Value: "false"}
	return r.bucket.DropSettings(ctx, p.TopicID)
}

// checkAllBrokersRun returns an error unless all brokers are up, and all or none run Moldau.
func (r *remoteImport) checkAllBrokersRun(ctx context.Context, moldau bool) error {
	brokers := map[int32]bool{}
	for _, b := range r.metadata.Brokers {
		brokers[b.NodeID] = true
	}
	for _, t := range r.metadata.Topics {
		for _, p := range t.Partitions {
			for _, id := range p.Replicas {
				brokers[id] = true
			}
		}
	}
	for _, id := range slices.Sorted(maps.Keys(brokers)) {
		product, err := r.productOf(ctx, r.metadata, id)
		if err != nil {
			return fmt.Errorf("%w: %w", errMoveStopped, err)
		}
		if (product == client.Moldau) != moldau {
			return fmt.Errorf("%w: broker %d runs %s; switch it first", errMoveStopped, id, product)
		}
	}
	return nil
}

func (r *remoteImport) nextStep() string {
	switch {
	case len(r.partitions) == 0:
		return "The cluster has no tiered topic."
	case r.isComplete():
		return "The import is complete, and the uploads are paused. Switch the nodes, and then run this command with --finish."
	case !r.apply && r.pause:
		return "Nothing was changed. With --apply, the missing records are copied and the uploads are paused. The disks then grow until --finish or --cancel."
	case !r.apply:
		return "Nothing was changed. With --apply, the missing records are copied."
	}
	return "Before you switch a node, run this command with --apply --pause."
}

func (r *remoteImport) print(out io.Writer, asJSON bool, next string) error {
	t := newTable("TOPIC", "PARTITION", "START", "NEEDED", "IMPORTED", "MISSING", "PAUSED")
	for _, p := range r.partitions {
		t.addRow(p.Topic, p.Partition, p.Start, max(p.Needed, p.Start), max(p.Imported, p.Start), p.Missing(), r.isPaused(p.Topic))
	}
	if asJSON {
		return writeJSON(out, map[string]any{
			"partitions": t.objects(), "complete": r.isComplete(), "copied_bytes": r.progress.bytes, "skipped_offsets": r.progress.skipped, "next": next,
		})
	}
	if err := t.writeText(out); err != nil {
		return err
	}
	_, err := fmt.Fprintf(out, "\n%s\n", next)
	return err
}
