package plan

import (
	"cmp"
	"maps"
	"testing"
	"time"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/testkit/slow"
)

var trialPartitions = [3]client.TopicPartition{{Topic: "a"}, {Topic: "a", Partition: 1}, {Topic: "b"}}

// The steps of a trial. Each but the last has a variant for each partition.
const (
	workHere = iota
	workThere
	resetThere
	repeatHere
	trialSteps = 3*repeatHere + 1
)

// TestEveryTrialIsNamed plays all short histories of a group that works on both sides while no round ends.
func TestEveryTrialIsNamed(t *testing.T) {
	slow.Test(t)
	for history := range trialSteps * trialSteps * trialSteps * trialSteps {
		if problem := cmp.Or(playTrial(history, true), playTrial(history, false)); problem != "" {
			t.Fatalf("after the steps %04d, read from the right: %s", history, problem)
		}
	}
}

func playTrial(history int, hasReadB bool) (problem string) {
	const copied = 5
	a, b := trialPartitions[0], trialPartitions[2] // The source has no offset in a-1 yet.
	there := map[client.TopicPartition]Offset{a: {At: copied}, b: {At: copied}}
	here := map[client.TopicPartition]Offset{a: {At: copied, IsCopy: true}, b: {At: copied, IsCopy: true}}
	if !hasReadB {
		delete(there, b)
		delete(here, b)
	}
	topics := map[string]RoundTopic{"a": {}, "b": {}}
	groups, hasBegun, isTrial, isIdle := NewGroups(time.Hour), false, false, false
	groups.Observe(&Round{Topics: topics, Offsets: Offsets{"g": maps.Clone(there)}}, Offsets{"g": here})
	for now := 1; now <= 4; now, history = now+1, history/trialSteps {
		switch step, p := history%trialSteps/3, trialPartitions[history%trialSteps%3]; step {
		case workThere, resetThere:
			there[p] = Offset{At: max(there[p].At, copied) + 1}
			if isTrial, isIdle = hasBegun, true; step == resetThere {
				there[p] = Offset{At: copied - int64(now)}
			}
		default:
			if hasBegun = true; step == workHere {
				here[p], isIdle = Offset{At: max(here[p].At, copied) + 1}, false
			}
			for p, o := range here { // As Java's consumer does.
				here[p] = Offset{At: o.At, CommitMs: int64(now)}
			}
		}
		groups.Observe(&Round{Number: now, Topics: topics, Offsets: Offsets{"g": maps.Clone(there)}}, Offsets{"g": here})
		for p, source := range there {
			switch own := here[p]; {
			case !isTrial || own.CommitMs == 0:
			case groups.Needs()[p].From() > 0:
				return "the records of " + p.String() + " are not held"
			case own.At > source.At && len(groups.Tried()) == 0, own.At == source.At && len(groups.Unconfirmed(nil, []string{p.Topic})) == 0:
				return "nothing warns of " + p.String()
			case own.At != source.At && isIdle && len(groups.Disputed([]string{p.Topic})) == 0:
				return "a planned promotion passes " + p.String()
			}
		}
	}
	return ""
}
