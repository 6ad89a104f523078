package bench

import (
	"cmp"
	"fmt"
	"time"
)

// featureCost is what one run takes. cpu is that of the broker and of the commands.
type featureCost struct{ wall, cpu time.Duration }

func compareCPU(a, b featureCost) int { return cmp.Compare(a.cpu, b.cpu) }

func medianCost(costs []featureCost) featureCost {
	var walls, cpus []time.Duration
	for _, c := range costs {
		walls, cpus = append(walls, c.wall), append(cpus, c.cpu)
	}
	return featureCost{medianOf(walls), medianOf(cpus)}
}

// ratiosTo returns the ratios of the time and of the CPU time.
func (c featureCost) ratiosTo(other featureCost) (wall, cpu float64) {
	return c.wall.Seconds() / other.wall.Seconds(), c.cpu.Seconds() / other.cpu.Seconds()
}

// featureRow is the result of one feature at one size.
type featureRow struct {
	name, peer string
	count      int
	costs      []featureCost // Moldau's, the peer's, and the floor's if there is one.
}

const featureTableHeader = "| feature | count | peer | time | CPU | × peer | × floor | target |\n|---|--:|---|--:|--:|--:|--:|---|\n"

// A feature meets its target with at most ofPeer times the time and the CPU time of its peer, or ofFloor times those of the floor.
const ofPeer, ofFloor = 0.5, 1.2

// String returns the row as a line of a Markdown table.
func (r featureRow) String() string {
	ours, floor, verdict := r.costs[0], "", "missed"
	wall, cpu := ours.ratiosTo(r.costs[1])
	isWallMet, isCPUMet := wall <= ofPeer, cpu <= ofPeer
	if len(r.costs) > 2 {
		wall, cpu := ours.ratiosTo(r.costs[2])
		floor = fmt.Sprintf("%.2f/%.2f", wall, cpu)
		isWallMet, isCPUMet = isWallMet || wall <= ofFloor, isCPUMet || cpu <= ofFloor
	}
	switch {
	case max(wall, cpu) > 1:
		verdict = "**slower**"
	case isWallMet && isCPUMet:
		verdict = "met"
	}
	return fmt.Sprintf("| %s | %d | %s | %s | %s | %.2f/%.2f | %s | %s |\n",
		r.name, r.count, r.peer, formatDuration(ours.wall), formatDuration(ours.cpu), wall, cpu, floor, verdict)
}
