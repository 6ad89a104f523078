package salvage

import (
	"strconv"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/moldau-broker/moldau/internal/tagged/scrubstate"
)

var (
	// unreadableOffsets has a series for each range that waits for a salvage, and lostOffsets for each that was given up.
	unreadableOffsets = prometheus.NewDesc("moldau_replica_unreadable_offsets", "Offsets from first_offset on that no running replica can repair. Readers stop there.",
		[]string{"topic", "partition", "first_offset"}, nil)
	lostOffsets = prometheus.NewDesc("moldau_replica_lost_offsets", "Offsets from first_offset on that a salvage has given up since the node started. Readers skip them.",
		[]string{"topic", "partition", "first_offset"}, nil)
)

// Collector returns the metrics about unreadable and lost offsets. It takes no lock of a replica.
func (s *Salvager) Collector() prometheus.Collector { return collector{s} }

type collector struct{ salvager *Salvager }

func (collector) Describe(to chan<- *prometheus.Desc) {
	to <- unreadableOffsets
	to <- lostOffsets
}

func (c collector) Collect(to chan<- prometheus.Metric) {
	var ranges []scrubstate.Corruption
	for p := range c.salvager.replicas.Partitions() {
		ranges = append(ranges, c.salvager.DescribeRanges(p)...)
	}
	type series struct {
		desc   *prometheus.Desc
		labels [3]string
	}
	seen := map[series]bool{}
	for _, d := range ranges {
		s := series{unreadableOffsets, [3]string{d.Topic, strconv.Itoa(int(d.Partition)), strconv.FormatInt(d.First, 10)}}
		if d.Lost {
			s.desc = lostOffsets
		}
		if (d.Lost || d.NeedsOperator()) && !seen[s] {
			seen[s] = true
			to <- prometheus.MustNewConstMetric(s.desc, prometheus.GaugeValue, float64(d.Last-d.First+1), s.labels[:]...)
		}
	}
}
