package migration

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/datadir"
	"github.com/moldau-broker/moldau/broker/internal/settings"
	"github.com/moldau-broker/moldau/broker/internal/settings/dynamic"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/config"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

// ErrStopped means that the state of the cluster or of a node stops the migration.
var ErrStopped = errors.New("the migration is not possible yet")

// Hidden stands for a value that a broker does not tell. It is also a valid value of moldau.users.
const Hidden = "hidden:hidden"

// Resource is the owner of dynamic settings. The name of a broker is its id, or "" for all brokers.
type Resource struct {
	Type kmsg.ConfigResourceType
	Name string
}

func (r Resource) inMetadata() controller.ConfigResource {
	return controller.ConfigResource{Kind: controller.ConfigResourceType(r.Type), Name: r.Name}
}

// Cluster is what a running cluster tells a client, or what a metadata log holds.
type Cluster struct {
	Features       map[string]int16            // The finalized levels. A cluster with ZooKeeper has none.
	Brokers        map[int32]map[string]string // The static settings that are set.
	Dynamic        map[Resource]map[string]string
	SingleReplica  []string // The topics that have a partition with one replica.
	TieredByApache bool     // The cluster has config.ApacheTieringTopic.

	// The rest is needed only with TieredByApache.
	ID       string
	Tiered   []*TieredPartition // Those whose uploads are paused.
	StoreURL string             // Apache Kafka does not tell its moldau.remote.url.
}

func clusterOf(found *datadir.Survey) Cluster {
	im := found.Metadata
	c := Cluster{Features: im.FeatureLevels(), Dynamic: map[Resource]map[string]string{}}
	c.Features[metadata.FeatureMetadataVersion], c.Features[metadata.FeatureKRaftVersion] = int16(im.MetadataVersion()), found.KRaftVersion
	_, c.TieredByApache = im.Topic(config.ApacheTieringTopic)
	for r := range im.ConfigResources() {
		c.Dynamic[Resource{kmsg.ConfigResourceType(r.Kind), r.Name}] = im.ResourceConfig(r.Kind, r.Name)
	}
	for t := range im.Topics() {
		if slices.ContainsFunc(t.Partitions, func(p *controller.Partition) bool { return len(p.Replicas) == 1 }) {
			c.SingleReplica = append(c.SingleReplica, t.Name)
		}
	}
	return c
}

// CheckCluster checks what a running cluster has told. It reads no file, but the store of an import.
func (r *Report) CheckCluster(ctx context.Context, c Cluster) {
	var nodes []*settings.Settings
	for _, id := range slices.Sorted(maps.Keys(c.Brokers)) {
		static := maps.Clone(c.Brokers[id])
		delete(static, "config.providers") // Another machine must not make this one read its files.
		if url := static[config.RemoteURL]; url == Hidden || url == "" && c.StoreURL != "" && !r.To.isKafka() {
			static[config.RemoteURL] = cmp.Or(c.StoreURL, "s3://hidden") // The check of the node sees whether it has the setting.
		}
		if s := r.checkSettings(fmt.Sprint("broker ", id), static, ""); s != nil {
			nodes = append(nodes, s)
			r.checkMechanisms(fmt.Sprint("broker ", id), s)
		}
	}
	if c.Features[metadata.FeatureMetadataVersion] == 0 {
		r.addZooKeeper("the cluster")
	}
	r.checkMetadata(c, nodes)
	if !r.To.isKafka() {
		r.checkImported(ctx, vfs.OS, c.StoreURL, c.ID, c.Tiered)
	}
	r.Add(Note, KindUnchecked, "the cluster", "it does not report its keystores, JAAS settings and files, or the settings of nodes that are only controllers",
		"also run `moldau migrate check server.properties` on each node")
}

func (r *Report) addZooKeeper(where string) {
	r.Add(Stops, KindZooKeeper, where, "the metadata is in ZooKeeper, or the migration from it is not finished", datadir.LeaveZooKeeper)
}

// checkMetadata checks the features, topics and dynamic settings, as the given nodes would meet them.
func (r *Report) checkMetadata(c Cluster, nodes []*settings.Settings) {
	r.checkFeatures(c.Features)
	for _, topic := range c.SingleReplica {
		r.Add(Differs, KindSingleReplica, "topic "+topic, "a partition with one replica is offline while its node is switched",
			"accept that, or add replicas with `moldau cluster set-replication`")
	}
	for _, res := range slices.SortedFunc(maps.Keys(c.Dynamic), func(a, b Resource) int {
		return cmp.Or(cmp.Compare(a.Type, b.Type), cmp.Compare(a.Name, b.Name))
	}) {
		where, set := dynamic.Describe(res.inMetadata()), maps.Clone(c.Dynamic[res])
		if !c.TieredByApache {
			r.checkOwnTiering(where, set, nodes)
		}
		if r.To.isKafka() {
			r.checkNoMirror(where, set)
			r.checkDynamicForKafka(where, set)
			continue
		}
		r.checkKafkaTiering(where, set, c, nodes)
		for _, s := range nodes {
			own := Resource{kmsg.ConfigResourceTypeBroker, strconv.Itoa(int(s.NodeID))}
			if res.Type == own.Type && res.Name != "" && res != own {
				continue
			}
			plan, _ := s.PlanListeners(c.Dynamic[own]) // After an error it is the static plan, and the review finds the rest.
			r.addSettingFindings(where, dynamic.Review(res.inMetadata().Kind, set, plan.Settings), s.Values(config.AcceptUnsupported), "delete it with kafka-configs")
		}
	}
}

func (r *Report) checkFeatures(features map[string]int16) {
	level := metadata.VersionLevel(features[metadata.FeatureMetadataVersion])
	for _, name := range slices.Sorted(maps.Keys(features)) {
		at, supported := features[name], controller.SupportedFeatures()[name]
		switch {
		case at == 0:
		case r.To.isKafka():
			r.checkFeatureForKafka(name, at)
		case at > supported.Max:
			r.Add(Stops, KindFeature, "the cluster", fmt.Sprintf("%s is at level %d, and this release supports at most %d", name, at, supported.Max), tooNewAdvice)
		case at < supported.Min:
			r.Add(Stops, KindFeature, "the cluster", fmt.Sprintf("%s is at level %d, and this release needs at least %d", name, at, supported.Min),
				"raise it with `kafka-features upgrade`, and wait until each node has written a snapshot of its metadata log")
		}
	}
	if !r.To.isKafka() && level > 0 && level <= metadata.Level39IV0 {
		r.Add(Differs, KindKafka3, "the cluster", "the cluster is at the level of Kafka 3, and Moldau behaves as Kafka 4: "+
			"clients from before Kafka 2.1 may not connect, and a record is rejected if its timestamp is more than an "+
			"hour ahead", "upgrade such clients, and set log.message.timestamp.after.max.ms if you need later timestamps")
	}
}

const tooNewAdvice = "use a newer Moldau, or lower the level with `kafka-features downgrade` if Apache Kafka allows that"
