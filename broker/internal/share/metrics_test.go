package share

import (
	"maps"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/moldau-broker/moldau/broker/internal/share/inflight"
)

func TestAcknowledgementsOfFinishedOffsetsAreNotCounted(t *testing.T) {
	acks := []inflight.Acknowledgement{
		{First: 0, Last: 9, Types: []int8{inflight.Accept}},
		{First: 10, Last: 11, Types: []int8{inflight.Release, inflight.Reject}},
	}
	for startOffset, want := range map[int64]map[string]float64{
		0:  {"accept": 10, "release": 1, "reject": 1},
		7:  {"accept": 3, "release": 1, "reject": 1},
		11: {"reject": 1},
		20: {},
	} {
		registry := prometheus.NewRegistry()
		m := &Manager{cfg: Config{Metrics: registry}}
		m.registerMetrics().countAcknowledgements(acks, startOffset)
		families, err := registry.Gather()
		if err != nil {
			t.Fatal(err)
		}
		got := map[string]float64{}
		for _, family := range families {
			for _, series := range family.GetMetric() {
				if n := series.GetCounter().GetValue(); n != 0 && family.GetName() == "moldau_share_acknowledged_records_total" {
					got[series.GetLabel()[0].GetValue()] = n
				}
			}
		}
		if !maps.Equal(got, want) {
			t.Errorf("with the start offset %d, the counts are %v, want %v", startOffset, got, want)
		}
	}
}
