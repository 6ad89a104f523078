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

	"github.com/moldau-broker/moldau/broker/internal/instrument"
	"github.com/moldau-broker/moldau/broker/internal/lag"
	"github.com/moldau-broker/moldau/broker/internal/quorum"
	"github.com/moldau-broker/moldau/broker/internal/quota"
	"github.com/moldau-broker/moldau/broker/internal/replica"
	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/coordinator/group"
	"github.com/moldau-broker/moldau/coordinator/share"
	"github.com/moldau-broker/moldau/coordinator/txn"
)

// Together, all waits of a scrape stay below Prometheus's default timeout of 10 seconds.
const (
	shardTimeout = time.Second
	lagTimeout   = 3 * time.Second
)

// These limits bound the series of one node, because any client can create groups.
const (
	maxGroups    = 10_000
	maxPositions = 100_000
)

// scrape holds the node's state for one metrics request. The fields that are functions load their
// data when they are first called. It is not safe for concurrent use.
type scrape struct {
	*Node
	now    time.Time
	image  *controller.Image
	status quorum.Status
	// reportsCluster is true on the unfenced broker with the lowest id.
	reportsCluster bool
	numbers        []string // See formatPartitionNumber.

	registered   func() ([]*dto.MetricFamily, error)
	partitions   func() []partition
	groups       func() shardReplies[[]group.Summary]
	lags         func() groupLags
	transactions func() shardReplies[txn.Summary]
	requests     func() []instrument.RequestStats
	shareShards  func() shardReplies[share.Result]
	quotaUsage   func() map[quota.Account]quota.Usage
}

func newScrape(ctx context.Context, n *Node) *scrape {
	s := &scrape{Node: n, now: time.Now(), image: n.Image(), status: n.Quorum.Status()}
	for b := range s.image.Brokers() {
		if !b.Fenced {
			s.reportsCluster = b.ID == n.ID
			break
		}
	}
	s.registered = sync.OnceValues(s.gatherRegisteredMetrics)
	s.partitions = sync.OnceValue(s.listPartitions)
	s.groups = sync.OnceValue(func() shardReplies[[]group.Summary] {
		return queryShards[[]group.Summary](ctx, n.Broker.Groups, group.SummaryRequest{})
	})
	s.lags = sync.OnceValue(func() groupLags { return s.measureLags(ctx) })
	s.transactions = sync.OnceValue(func() shardReplies[txn.Summary] {
		return queryShards[txn.Summary](ctx, n.Broker.Transactions, txn.SummaryRequest{})
	})
	s.shareShards = sync.OnceValue(func() shardReplies[share.Result] {
		// Send an empty request, only to check that each partition of the share coordinator answers.
		return queryShards[share.Result](ctx, n.Broker.ShareCoordinator, share.Request{Operation: share.ReadSummary})
	})
	s.requests = sync.OnceValue(func() []instrument.RequestStats { return n.Server.Requests.Stats(time.Now()) })
	s.quotaUsage = sync.OnceValue(func() map[quota.Account]quota.Usage { return n.Quotas.UsageByAccount(s.now) })
	return s
}

// gatherRegisteredMetrics returns the metrics of the node's registry, and those of the process and the Go
// runtime, which the client library keeps in its default registry.
func (s *scrape) gatherRegisteredMetrics() (families []*dto.MetricFamily, err error) {
	if s.Registry != nil {
		families, err = s.Registry.Gather()
	}
	defaults, _ := prometheus.DefaultGatherer.Gather() // Errors come from the program that embeds the broker.
	for _, f := range defaults {
		name := f.GetName()
		if (strings.HasPrefix(name, "go_") || strings.HasPrefix(name, "process_")) && findFamily(families, name) == nil {
			families = append(families, f)
		}
	}
	return families, err
}

func findFamily(families []*dto.MetricFamily, name string) *dto.MetricFamily {
	if i := slices.IndexFunc(families, func(f *dto.MetricFamily) bool { return f.GetName() == name }); i >= 0 {
		return families[i]
	}
	return nil
}

// formatPartitionNumber is strconv.Itoa without an allocation for each series.
func (s *scrape) formatPartitionNumber(n int32) string {
	for len(s.numbers) <= int(n) {
		s.numbers = append(s.numbers, strconv.Itoa(len(s.numbers)))
	}
	return s.numbers[n]
}

// partition is a partition seen during a scrape. This broker either has a replica of it, or is the
// one node that exports its state as metrics.
type partition struct {
	*controller.Partition
	topic    string
	replica  *replica.Partition // Nil if this broker has no open replica.
	reported bool               // No other node reports the state of the partition.
}

func (s *scrape) listPartitions() []partition {
	count := 0
	for t := range s.image.Topics() {
		count += len(t.Partitions)
	}
	all := make([]partition, 0, count)
	for t := range s.image.Topics() {
		for _, state := range t.Partitions {
			p := partition{Partition: state, topic: t.Name, reported: state.Leader == s.ID || state.Leader < 0 && s.reportsCluster}
			if slices.Contains(state.Replicas, s.ID) {
				p.replica = lag.FindReplica(s.Broker.Replicas, t, state.ID)
			}
			if p.reported || p.replica != nil {
				all = append(all, p)
			}
		}
	}
	return all
}

type shardReplies[T any] struct {
	replies     []T
	unavailable int // The number of shards that did not reply.
}

func queryShards[T any](ctx context.Context, rt *coordinator.Runtime, request any) shardReplies[T] {
	ctx, cancel := context.WithTimeout(ctx, shardTimeout)
	defer cancel()
	replies, unavailable := rt.QueryAvailableShards(ctx, request)
	result := shardReplies[T]{unavailable: unavailable}
	for _, reply := range replies {
		result.replies = append(result.replies, reply.(T))
	}
	return result
}

type groupLag struct {
	label     string
	members   int
	positions []lag.Position
}

type groupLags struct {
	groups  []groupLag
	omitted int // The number of groups beyond maxGroups or maxPositions.
}

const shareGroupType = "share"

func (s *scrape) measureLags(ctx context.Context) groupLags {
	summaries, omitted := selectGroups(slices.Concat(s.groups().replies...))
	sharePositions := s.readSharePositions(ctx, summaries)
	lags := groupLags{make([]groupLag, 0, len(summaries)), omitted}
	var all []*lag.Position
	for _, g := range summaries {
		positions, ok := sharePositions[g.ID]
		if g.Type != shareGroupType {
			positions = lag.NewPositions(s.image, g.Offsets)
		} else if !ok {
			lags.omitted++
			continue
		}
		lags.groups = append(lags.groups, groupLag{instrument.LabelValue(g.ID), g.Members, positions})
		for i := range positions {
			all = append(all, &positions[i])
		}
	}
	ctx, cancel := context.WithTimeout(ctx, lagTimeout)
	defer cancel()
	s.runUnlessClosed(ctx, func(ctx context.Context) { s.Broker.Lag.Measure(ctx, all) })
	return lags
}

// readSharePositions reads the offsets of share groups from the share coordinators. The group
// coordinator does not store them.
func (s *scrape) readSharePositions(ctx context.Context, groups []group.Summary) map[string][]lag.Position {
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
	return s.Broker.ShareState.ReadPositions(ctx, ids, positionsLeft)
}

// selectGroups chooses the groups that get metrics: at most maxGroups groups, with at most
// maxPositions offsets in total. It prefers groups with members, because empty groups are often
// abandoned.
func selectGroups(groups []group.Summary) (selected []group.Summary, omitted int) {
	slices.SortFunc(groups, func(a, b group.Summary) int {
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
