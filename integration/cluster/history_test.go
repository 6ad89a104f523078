package cluster

import (
	"flag"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/moldau-broker/moldau/integration"
)

var (
	historyTime = flag.Duration("history", 15*time.Second, "how long TestHistory lets clients work before it looks at what they saw")
	historySeed = flag.Uint64("history.seed", 1, "what TestHistory draws transactions and restarts from")
)

// TestHistory checks that clients observe nothing that a correct broker could not show, while the
// broker is killed or stopped every few seconds. The clients commit and abort transactions, poll, and
// process records exactly once in groups of both protocols. The test records all their operations
// (the history) and searches them for anomalies.
//
// Records flow only one way: from the producers through the groups to the readers. So the test cannot
// find the anomalies "precommitted-read" and "G1c", which need a cycle. It can find "G1c-realtime".
func TestHistory(t *testing.T) {
	m := integration.NewMoldauBroker(t, HistorySettings...)
	m.Start(t)
	t.Logf("-history.seed %d", *historySeed)
	r := newRecordedWorkload(t, workloadConfig{
		addrs: []string{m.Addr()}, seed: *historySeed, segment: 1 << 20,
		interval: 10 * time.Millisecond, maxPoll: 30, readFrom: kgo.NewOffset().AtStart(),
		// If a restart loses the fact that a member left, the group waits until that member's session
		// expires. The timeout is short, so that this happens before the next restart.
		session: 2 * time.Second,
	})
	r.RunClientsDuring(func() { t.Logf("%d restarts", restartRepeatedly(t, m)) })
	t.Logf("%+v", r.CheckHistory())
}

// restartRepeatedly kills or stops the broker every few seconds and starts it again, for the
// duration that -history sets. It returns the number of restarts.
func restartRepeatedly(t *testing.T, m *integration.MoldauBroker) (restarts int) {
	random := rand.New(rand.NewPCG(*historySeed, 0))
	end := time.After(*historyTime)
	for {
		select {
		case <-end:
			return restarts
		case <-time.After(time.Duration(1000+random.IntN(4000)) * time.Millisecond):
		}
		if random.IntN(3) == 0 {
			m.Stop(t)
		} else {
			m.Kill(t)
		}
		m.Start(t)
		restarts++
	}
}
