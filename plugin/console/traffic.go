package console

import (
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	g "maragu.dev/gomponents"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/tagged/traffic"
	"github.com/moldau-broker/moldau/plugin/console/internal/ui"
)

// rateSample is the throughput of a broker between two of its samples, per second.
type rateSample struct {
	recordsIn, bytesIn, bytesOut float64
	period                       time.Duration
}

// loadThroughput returns the recent rates of each broker that tells them, oldest first. A broker tells them only
// to users with Describe permission on the cluster, because they include all topics.
func (v *userRequest) loadThroughput() map[int32][]rateSample {
	ctx, cancel := context.WithTimeout(v.ctx, v.kafka.Timeout)
	defer cancel()
	byBroker, _ := client.AskBrokers(v.brokers.answering, func(id int32) ([]rateSample, error) {
		resp, err := traffic.NewRequest().RequestWith(ctx, v.kafka.Raw.Broker(int(id)))
		if err != nil {
			return nil, err
		}
		samples, ok := traffic.Samples(resp)
		if !ok {
			return nil, errors.New("the response has no samples")
		}
		return computeRates(samples), nil
	})
	return byBroker
}

func computeRates(samples []traffic.Sample) []rateSample {
	rates := []rateSample{}
	for i := 1; i < len(samples); i++ {
		a, b := samples[i-1], samples[i]
		if period := b.At.Sub(a.At); period > 0 {
			perSecond := func(n int64) float64 { return float64(n) / period.Seconds() }
			rates = append(rates, rateSample{perSecond(b.RecordsIn - a.RecordsIn), perSecond(b.BytesIn - a.BytesIn), perSecond(b.BytesOut - a.BytesOut), period})
		}
	}
	return rates
}

// sumRates adds the rates of all brokers. They sample equally often, so it matches the samples from the newest
// one backward, and needs no clocks that agree. It stops at the start of the youngest broker, because the sums before that
// would lack the traffic of that broker's earlier run.
func sumRates(byBroker map[int32][]rateSample) []rateSample {
	shortest := math.MaxInt
	for _, rates := range byBroker {
		shortest = min(shortest, len(rates))
	}
	sums := make([]rateSample, shortest)
	for _, rates := range byBroker {
		for i, r := range rates[len(rates)-shortest:] {
			s := &sums[i]
			*s = rateSample{s.recordsIn + r.recordsIn, s.bytesIn + r.bytesIn, s.bytesOut + r.bytesOut, max(s.period, r.period)}
		}
	}
	return sums
}

func formatByteRate(perSecond float64) ui.FormattedNumber { return ui.FormatBytes(perSecond) + "/s" }

func (v *userRequest) renderThroughputSection(byBroker map[int32][]rateSample) g.Node {
	if len(byBroker) == 0 {
		return nil
	}
	sums := sumRates(byBroker)
	chart := func(label string, format func(float64) ui.FormattedNumber, pick func(rateSample) float64) g.Node {
		if len(sums) < 2 {
			return ui.StatCard(label, nil, ui.Sparkline([]float64{0, 0}, "measuring…", format))
		}
		var rates []float64
		var period time.Duration
		for _, s := range sums {
			rates, period = append(rates, pick(s)), period+s.period
		}
		return ui.StatCard(label, format(rates[len(rates)-1]), ui.Sparkline(rates, fmt.Sprintf("last %.0f min", math.Ceil(period.Minutes()-0.1)), format))
	}
	scope := "The whole cluster"
	if brokers := len(v.brokers.answering) + len(v.brokers.silent); len(byBroker) < brokers {
		scope = fmt.Sprintf("Only %d of %d brokers", len(byBroker), brokers)
	}
	return ui.Section("Throughput", ui.StatCardRow(
		chart("Records in", ui.FormatRate, func(s rateSample) float64 { return s.recordsIn }),
		chart("Bytes in", formatByteRate, func(s rateSample) float64 { return s.bytesIn }),
		chart("Bytes out", formatByteRate, func(s rateSample) float64 { return s.bytesOut }),
	), ui.MutedText(scope))
}
