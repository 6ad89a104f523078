// Package tieredimport copies the records that Apache Kafka has tiered into Moldau's store. It is the work of
// `moldau remote import`.
//
// Only Kafka's plugin can read Kafka's remote storage, so an import fetches the records from the running cluster (copy.go),
// and package migration stores them. An import also pauses Kafka's uploads, so that the copy stays complete until all nodes
// run Moldau. The bucket has all of its state, so the next run resumes an interrupted one. Start reading at [Import.Run].
package tieredimport

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/migration"
	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/objectstore"
	"github.com/moldau-broker/moldau/internal/retry"
	"github.com/moldau-broker/moldau/protocol/config"
)

// Import is one run of an import. One goroutine at a time may call it.
type Import struct {
	Apply  bool // If false, the run changes nothing.
	Pause  bool // Pause Kafka's uploads after the copy, and copy the rest.
	Finish bool // End the pause in a cluster that runs Moldau.
	Cancel bool // End the pause in a cluster that runs Apache Kafka.

	Parallel int // The number of partitions that are copied at a time.
	Client   *client.Client
	Identify func(ctx context.Context, id int32, address string) (product string, err error) // See client.Client.IdentifyNode.
	Log      io.Writer                                                                       // It gets warnings and the progress.

	// The results.
	Progress   Progress
	Partitions []*migration.TieredPartition // As of the last survey, like metadata and topics.

	bucket   *migration.Bucket
	metadata *kmsg.MetadataResponse
	topics   map[string]map[string]client.Setting // The tiered ones.
}

// pausedSettings stop the uploads of a topic, and with them the local retention (KIP-950).
var pausedSettings = map[string]string{config.RemoteCopyDisable: "true", config.LocalRetentionMs: "-2", config.LocalRetentionBytes: "-2"}

// Run does what the fields ask for. After Finish or Cancel, it returns a text that tells the user the result.
func (r *Import) Run(ctx context.Context, store objectstore.Store) (result string, err error) {
	m, err := r.Client.ReadMetadata(ctx, client.AnyBroker, []string{})
	if err != nil {
		return "", err
	}
	if m.ClusterID == nil {
		return "", errors.New("the cluster has no id")
	}
	if r.bucket, err = migration.OpenBucket(ctx, objectstore.Patient(store, 4), *m.ClusterID); err != nil {
		return "", err
	}
	if err := r.survey(ctx); err != nil {
		return "", err
	}
	switch {
	case r.Finish || r.Cancel:
		return r.endPause(ctx)
	case r.Apply:
		return "", r.copyAndPause(ctx)
	}
	return "", nil
}

// survey reads the state of the cluster and of the bucket.
func (r *Import) survey(ctx context.Context) error {
	err := retries.Do(ctx, func() (err error) {
		ctx, cancel := context.WithTimeout(ctx, r.Client.Timeout)
		defer cancel()
		if r.metadata, err = r.Client.ReadMetadata(ctx, client.AnyBroker, nil); err != nil {
			return err
		}
		if r.topics, err = readTieredTopics(ctx, r.Client, r.metadata); err == nil {
			r.Partitions, err = ReadPartitions(ctx, r.Client, r.metadata, func(topic string) bool { return r.topics[topic] != nil })
		}
		return err
	})
	if err != nil {
		return err
	}
	return r.bucket.Read(ctx, r.Partitions)
}

func readTieredTopics(ctx context.Context, cl *client.Client, m *kmsg.MetadataResponse) (map[string]map[string]client.Setting, error) {
	names := slices.AppendSeq([]string{config.RemoteStorageEnable, config.SegmentBytes, config.SegmentMs}, maps.Keys(pausedSettings))
	topics := map[string]map[string]client.Setting{}
	for some := range slices.Chunk(m.Topics, client.TopicsPerSettingsRequest) {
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

// ReadPartitions returns the offsets that an import needs, for each partition of the wanted topics.
func ReadPartitions(ctx context.Context, cl *client.Client, m *kmsg.MetadataResponse, want func(topic string) bool) (list []*migration.TieredPartition, _ error) {
	offsets, err := cl.ReadTieredOffsets(ctx, m, func(p client.TopicPartition) bool { return want(p.Topic) })
	for _, o := range offsets {
		list = append(list, &migration.TieredPartition{Topic: o.Topic, TopicID: o.TopicID, Partition: o.Partition, Start: o.Start, Needed: o.RemoteEnd})
	}
	return list, err
}

// IsPaused reports whether the uploads of a topic are paused.
func (r *Import) IsPaused(topic string) bool {
	return config.IsCopyDisabled(map[string]string{config.RemoteCopyDisable: r.topics[topic][config.RemoteCopyDisable].Value})
}

func (r *Import) hasApacheTopic() bool {
	return slices.ContainsFunc(r.metadata.Topics, func(t kmsg.MetadataResponseTopic) bool { return *t.Topic == config.ApacheTieringTopic })
}

// IsComplete reports whether the nodes may switch to Moldau.
func (r *Import) IsComplete() bool {
	return !slices.ContainsFunc(r.Partitions, func(p *migration.TieredPartition) bool {
		return p.Missing() > 0 || !r.IsPaused(p.Topic) || !r.hasApacheTopic()
	})
}

// settlePasses bounds the copies after the pause. Only an upload or a deletion that had begun before it needs a second.
const settlePasses = 3

// copyAndPause copies first, so that the disks grow only while the rest is copied.
func (r *Import) copyAndPause(ctx context.Context) error {
	if err := r.copyAll(ctx); err != nil || !r.Pause || len(r.Partitions) == 0 {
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
		if err := r.copyAll(ctx); err != nil || r.IsComplete() {
			return err
		}
	}
	return nil
}

func (r *Import) pauseUploads(ctx context.Context) error {
	if !r.hasApacheTopic() { // A plugin keeps the list of segments elsewhere. Moldau knows the import by this topic.
		if err := r.checkNoBrokerRunsMoldau(ctx); err != nil {
			return err
		}
		if _, err := r.Client.CreateTopic(ctx, 1, -1, nil, config.ApacheTieringTopic); err != nil && !errors.Is(err, kerr.TopicAlreadyExists) {
			return fmt.Errorf("creating %s, which marks the tiered topics as those of Apache Kafka: %w", config.ApacheTieringTopic, err)
		}
	}
	for _, p := range r.Partitions {
		if p.Partition != 0 || r.IsPaused(p.Topic) {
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
		if err := r.Client.ChangeSettings(ctx, changes); err != nil {
			return fmt.Errorf("%w; a pause needs Apache Kafka 3.9 or later, and permission to alter the topic's settings", err)
		}
	}
	return nil
}

// checkNoBrokerRunsMoldau keeps an import from beginning after its end. The mark would stop each broker with a tiered topic.
func (r *Import) checkNoBrokerRunsMoldau(ctx context.Context) error {
	for _, b := range r.metadata.Brokers {
		product, err := r.productOf(ctx, r.metadata, b.NodeID)
		if err != nil {
			return err
		}
		if product == client.Moldau {
			return fmt.Errorf("%w: broker %d runs Moldau, and no import has begun or it is finished, so there is nothing to pause", migration.ErrStopped, b.NodeID)
		}
	}
	return nil
}

// endPause gives the topics their old settings. For Moldau it first deletes the topic that ties them to Apache Kafka.
func (r *Import) endPause(ctx context.Context) (result string, err error) {
	if err := r.checkAllBrokersRun(ctx, r.Finish); err != nil {
		return "", err
	}
	for _, p := range r.Partitions {
		if r.Finish && p.Missing() > 0 {
			return "", fmt.Errorf("%w: the bucket lacks %d offsets of %s; give the URL that the brokers have in %s, "+
				"or let Apache Kafka lead the partition and import again", migration.ErrStopped, p.Missing(), p, config.RemoteURL)
		}
	}
	warning, err := r.describeLastingPauses(ctx)
	if err != nil {
		return "", err
	}
	switch {
	case !r.Apply && r.Finish:
		return "Nothing was changed. With --apply, the topic " + config.ApacheTieringTopic + " is deleted, and Moldau begins to upload. " +
			"Then the tiered topics have no way back to Apache Kafka." + warning, nil
	case !r.Apply:
		return "Nothing was changed. With --apply, Apache Kafka uploads again." + warning, nil
	case r.Finish && r.hasApacheTopic():
		if _, err := r.Client.DeleteTopic(ctx, config.ApacheTieringTopic); err != nil && !errors.Is(err, kerr.UnknownTopicOrPartition) {
			return "", fmt.Errorf("deleting %s: %w", config.ApacheTieringTopic, err)
		}
	}
	for _, p := range r.Partitions {
		if p.Partition == 0 {
			if err := r.restoreSettings(ctx, p); err != nil {
				return "", err
			}
		}
	}
	if r.Finish {
		return "The import is finished. The objects of Apache Kafka's plugin are no longer needed." + warning, nil
	}
	if warning != "" {
		return "The pause has not ended for all topics." + warning, nil
	}
	return "The pause has ended. A later import continues with what the bucket has.", nil
}

// describeLastingPauses returns a warning about the paused topics whose old settings the bucket lacks, or "". A person may
// have paused them, or a run with another URL. A restore also brings back a pause whose settings are dropped.
func (r *Import) describeLastingPauses(ctx context.Context) (string, error) {
	var topics []string
	for _, p := range r.Partitions {
		if p.Partition != 0 || !r.IsPaused(p.Topic) {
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

func (r *Import) restoreSettings(ctx context.Context, p *migration.TieredPartition) error {
	old, err := r.bucket.SavedSettings(ctx, p.TopicID)
	if err != nil || old == nil { // Without saved settings, somebody else has paused the topic.
		return err
	}
	changes := client.SettingChanges{}
	for name := range pausedSettings {
		changes.Add(client.TopicResource(p.Topic), name, old[name])
	}
	if err := r.Client.ChangeSettings(ctx, changes); err != nil {
		return err
	}
	r.topics[p.Topic][config.RemoteCopyDisable] = client.Setting{Value: "false"}
	return r.bucket.DropSettings(ctx, p.TopicID)
}

// checkAllBrokersRun returns an error unless all brokers are up, and all or none run Moldau.
func (r *Import) checkAllBrokersRun(ctx context.Context, moldau bool) error {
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
			return fmt.Errorf("%w: %w", migration.ErrStopped, err)
		}
		if (product == client.Moldau) != moldau {
			return fmt.Errorf("%w: broker %d runs %s; switch it first", migration.ErrStopped, id, product)
		}
	}
	return nil
}
