package console

import (
	"fmt"
	"math"

	g "maragu.dev/gomponents"

	"github.com/moldau-broker/moldau/broker"
	"github.com/moldau-broker/moldau/internal/service/console/ui"
)

func renderThroughputCharts(samples []broker.TrafficSample) g.Node {
	chart := func(label string, format func(float64) ui.FormattedNumber, total func(broker.TrafficSample) int64) g.Node {
		var rates []float64
		for i := 1; i < len(samples); i++ {
			if seconds := samples[i].At.Sub(samples[i-1].At).Seconds(); seconds > 0 {
				rates = append(rates, float64(total(samples[i])-total(samples[i-1]))/seconds)
			}
		}
		if len(rates) < 2 {
			return ui.StatCard(label, nil, ui.Sparkline([]float64{0, 0}, "measuring…", format))
		}
		period := fmt.Sprintf("last %.0f min", math.Ceil(samples[len(samples)-1].At.Sub(samples[1].At).Minutes()))
		return ui.StatCard(label, format(rates[len(rates)-1]), ui.Sparkline(rates, period, format))
	}
	byteRate := func(perSecond float64) ui.FormattedNumber { return ui.FormatBytes(perSecond) + "/s" }
	return ui.StatCardRow(
		chart("Records in", ui.FormatRate, func(s broker.TrafficSample) int64 { return s.RecordsIn }),
		chart("Bytes in", byteRate, func(s broker.TrafficSample) int64 { return s.BytesIn }),
		chart("Bytes out", byteRate, func(s broker.TrafficSample) int64 { return s.BytesOut }),
	)
}
