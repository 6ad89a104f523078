package metrics

import (
	"cmp"
	"context"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"

	"github.com/moldau-broker/moldau/broker/internal/control/quorum"
	"github.com/moldau-broker/moldau/broker/internal/observe/instrument"
	"github.com/moldau-broker/moldau/broker/internal/observe/lag"
	"github.com/moldau-broker/moldau/broker/internal/quota"
	"github.com/moldau-broker/moldau/broker/internal/replica"
	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/coordinator/group"
	"github.com/moldau-broker/moldau/coordinator/share"
	"github.com/moldau-broker/moldau/coordinator/txn"
)

// These timeouts limit how long a scrape waits for coordinators and for lag measurements. They are
// chosen so that a whole scrape stays below Prometheus's default timeout of 10 seconds.
const (
	shardTimeout = time.Second
	lagTimeout   = 3 * time.Second
)

// maxGroups and maxPositions limit for how many groups and committed offsets one node exports
// metrics. Any client can create groups, so the number of series would otherwise be unbounded.
const (
	maxGroups    = 10_000
	maxPositions = 100_000
)

// scrapeState holds the node's state for one metrics request. The fields that are functions load their
// data when they are first called. It is not safe for concurrent use.
type scrapeState struct {
	*Exporter
	now    time.Time
	image  *controller.Image
	status quorum.Status
	// reportsCluster is true if this node is the unfenced broker with the lowest id. That broker
	// reports partitions without a leader, and the cluster-wide metrics of kafka_exporter.
	reportsCluster bool
	numbers        []string // See formatPartitionNumber.

	registered   func() ([]*dto.MetricFamily, error)
	partitions   func() []scrapedPartition
	groups       func() shardMetricsReplies[[]group.MetricsSnapshot]
	lags         func() groupLagReport
	transactions func() shardMetricsReplies[txn.ShardStats]
	requests     func() []instrument.RequestStats
	shareShards  func() shardMetricsReplies[share.PartitionStateResult]
	quotaUsage   func() map[quota.Entity]quota.Usage
}

func newScrapeState(ctx context.Context, n *Exporter) *scrapeState {
	s := &scrapeState{Exporter: n, now: time.Now(), image: n.Image(), status: n.Quorum.Status()}
	for b := range s.image.Brokers() {
		if !b.Fenced {
			s.reportsCluster = b.ID == n.ID
			break
		}
	}
	s.registered = sync.OnceValues(s.gatherFromRegistries)
	s.partitions = sync.OnceValue(s.listPartitions)
	s.groups = sync.OnceValue(func() shardMetricsReplies[[]group.MetricsSnapshot] {
		return queryCoordinatorShards[[]group.MetricsSnapshot](ctx, n.Broker.Groups, group.MetricsSnapshotRequest{})
	})
	s.lags = sync.OnceValue(func() groupLagReport { return s.measureGroupLags(ctx) })
	s.transactions = sync.OnceValue(func() shardMetricsReplies[txn.ShardStats] {
		return queryCoordinatorShards[txn.ShardStats](ctx, n.Broker.Transactions, txn.ShardStatsRequest{})
	})
	s.shareShards = sync.OnceValue(func() shardMetricsReplies[share.PartitionStateResult] {
		// Send an empty request, only to check that each partition of the share coordinator answers.
		return queryCoordinatorShards[share.PartitionStateResult](ctx, n.Broker.ShareCoordinator, share.PartitionStateRequest{Operation: share.ReadSummary})
	})
	s.requests = sync.OnceValue(func() []instrument.RequestStats { return n.Server.Requests.StatsPerAPI(time.Now()) })
	s.quotaUsage = sync.OnceValue(func() map[quota.Entity]quota.Usage { return n.Quotas.UsageByEntity(s.now) })
	return s
}

// gatherFromRegistries returns the metrics in the node's Prometheus registry. It adds the go_* and
// process_* metrics from the default registry of the Prometheus client library.
func (s *scrapeState) gatherFromRegistries() (families []*dto.MetricFamily, err error) {
	if s.Registry != nil {
		families, err = s.Registry.Gather()
	}
	defaults, _ := prometheus.DefaultGatherer.Gather() // Errors come from the program that embeds the broker.
	for _, f := range defaults {
		name := f.GetName()
		if (strings.HasPrefix(name, "go_") || strings.HasPrefix(name, "process_")) && findMetricFamily(families, name) == nil {
			families = append(families, f)
		}
	}
	return families, err
}

func findMetricFamily(families []*dto.MetricFamily, name string) *dto.MetricFamily {
	if i := slices.IndexFunc(families, func(f *dto.MetricFamily) bool { return f.GetName() == name }); i >= 0 {
		return families[i]
	}
	return nil
}

// formatPartitionNumber returns n as a decimal string. It caches the strings to avoid an allocation
// for each series.
func (s *scrapeState) formatPartitionNumber(n int32) string {
	for len(s.numbers) <= int(n) {
		s.numbers = append(s.numbers, strconv.Itoa(len(s.numbers)))
	}
	return s.numbers[n]
}

// scrapedPartition is a partition seen during a scrape. This broker either has a replica of it, or is the
// one node that exports its state as metrics.
type scrapedPartition struct {
	*controller.Partition
	topic    string
	replica  *replica.Partition // Nil if this broker has no open replica.
	reported bool               // This broker is the one node that reports the partition's state.
}

func (s *scrapeState) listPartitions() []scrapedPartition {
	count := 0
	for t := range s.image.Topics() {
		count += len(t.Partitions)
	}
	all := make([]scrapedPartition, 0, count)
	for t := range s.image.Topics() {
		for _, state := range t.Partitions {
			p := scrapedPartition{Partition: state, topic: t.Name, reported: state.Leader == s.ID || state.Leader < 0 && s.reportsCluster}
			if slices.Contains(state.Replicas, s.ID) {
				p.replica = lag.FindLocalReplica(s.Broker.Replicas.Manager, t, state.ID)
			}
			if p.reported || p.replica != nil {
				all = append(all, p)
			}
		}
	}
	return all
}

type shardMetricsReplies[T any] struct {
	replies     []T
	unavailable int // The number of shards that did not reply.
}

func queryCoordinatorShards[T any](ctx context.Context, rt *coordinator.Runtime, request any) shardMetricsReplies[T] {
	ctx, cancel := context.WithTimeout(ctx, shardTimeout)
	defer cancel()
	replies, unavailable := rt.QueryAvailableShards(ctx, request)
	result := shardMetricsReplies[T]{unavailable: unavailable}
	for _, reply := range replies {
		result.replies = append(result.replies, reply.(T))
	}
	return result
}

type groupLag struct {
	label     string
	members   int
	positions []lag.GroupPartitionLag
}

type groupLagReport struct {
	groups  []groupLag
	omitted int // The number of groups beyond maxGroups or maxPositions.
}

const shareGroupType = "share"

func (s *scrapeState) measureGroupLags(ctx context.Context) groupLagReport {
	summaries, omitted := selectGroupsToReport(slices.Concat(s.groups().replies...))
	sharePositions := s.readShareGroupStartOffsets(ctx, summaries)
	lags := groupLagReport{make([]groupLag, 0, len(summaries)), omitted}
	var all []*lag.GroupPartitionLag
	for _, g := range summaries {
		positions, ok := sharePositions[g.ID]
		if g.Type != shareGroupType {
			positions = lag.NewGroupPartitionLags(s.image, g.Offsets)
		} else if !ok {
			lags.omitted++
			continue
		}
		lags.groups = append(lags.groups, groupLag{instrument.SanitizeLabelValue(g.ID), g.Members, positions})
		for i := range positions {
			all = append(all, &positions[i])
		}
	}
	ctx, cancel := context.WithTimeout(ctx, lagTimeout)
	defer cancel()
	s.runUnlessClosed(ctx, func(ctx context.Context) { s.Broker.Lag.MeasureGroupLags(ctx, all) })
	return lags
}

// readShareGroupStartOffsets reads the offsets of share groups from the share coordinators. The group
// coordinator does not store them.
func (s *scrapeState) readShareGroupStartOffsets(ctx context.Context, groups []group.MetricsSnapshot) map[string][]lag.GroupPartitionLag {
	var ids []string
	positionsLeft := maxPositions
	for _, g := range groups {
		if g.Type == shareGroupType {
			ids = append(ids, g.ID)
		}
		positionsLeft -= len(g.Offsets)
	}
	ctx, cancel := context.WithTimeout(ctx, shardTimeout)
	defer cancel()
	return s.Broker.ShareState.ReadGroupStartOffsets(ctx, ids, positionsLeft)
}

// selectGroupsToReport chooses the groups that get metrics: at most maxGroups groups, with at most
// maxPositions offsets in total. It prefers groups with members, because empty groups are often
// abandoned.
func selectGroupsToReport(groups []group.MetricsSnapshot) (selected []group.MetricsSnapshot, omitted int) {
	slices.SortFunc(groups, func(a, b group.MetricsSnapshot) int {
		return cmp.Or(cmp.Compare(min(b.Members, 1), min(a.Members, 1)), cmp.Compare(a.ID, b.ID))
	})
	selected, positions := groups[:0], 0
	for _, g := range groups {
		if len(selected) < maxGroups && positions+len(g.Offsets) <= maxPositions {
			selected, positions = append(selected, g), positions+len(g.Offsets)
		}
	}
	return selected, len(groups) - len(selected)
}
