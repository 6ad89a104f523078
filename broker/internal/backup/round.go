package backup

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/backup/catalog"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/internal/retry"
	"github.com/moldau-broker/moldau/protocol/config"
)

// stepTimeout is how long a leader waits for a step of a round. It is longer than any wait in an agent.
const stepTimeout = holdLimit + time.Second

// moment is the result of the five steps of a round.
type moment struct {
	at, wall time.Time // By the monotonic clock, and by Config.WallClock.
	image    *controller.Image
	expected []catalog.Expected
	notes    map[catalog.ID]*catalog.Note
	trouble  string // Why the notes may not show one moment; empty if they do.
	lack     string // Which tiered records the store lacks; empty if it has all.
}

// leaderOf returns the broker that leads the backup, or -1.
func leaderOf(im *controller.Image) int32 {
	return append(liveBrokers(im), -1)[0]
}

// liveBrokers returns the ids of the brokers that may lead partitions, in order.
func liveBrokers(im *controller.Image) (ids []int32) {
	for b := range im.Brokers() {
		if !b.Fenced {
			ids = append(ids, b.ID)
		}
	}
	return ids
}

// observe takes all live brokers that share the store through the steps of a round. unshared is the trouble of probeStores.
func (l *Leader) observe(ctx context.Context, unshared string) moment {
	m := moment{at: time.Now(), wall: l.cfg.WallClock(), notes: map[catalog.ID]*catalog.Note{}}
	var nodes []int32
	before := l.cfg.Cluster.Image()
	for b := range before.Brokers() {
		switch {
		case b.Fenced:
		case l.sharesStore(b.ID, b.Epoch):
			nodes = append(nodes, b.ID)
		default:
			m.trouble = cmp.Or(unshared, fmt.Sprintf("broker %d has only just started", b.ID))
		}
	}
	round := l.cfg.Random() | 1
	var replies map[int32]reply
	for _, s := range []step{stepBegin, stepHold, stepGroups, stepRecords, stepFinish} {
		if s == stepHold && m.trouble != "" {
			continue // The restore point cannot be whole, so no transaction needs to wait for it.
		}
		var trouble string
		replies, trouble = l.callAll(ctx, stepTimeout, nodes, func(int32) request { return request{Step: s, Round: round} })
		m.trouble, nodes = cmp.Or(m.trouble, trouble), slices.Sorted(maps.Keys(replies))
	}
	var newest int64
	for _, r := range replies {
		newest, m.lack = max(newest, r.MetadataOffset), max(m.lack, r.Lack)
		for _, n := range r.Notes {
			if other := m.notes[n.ID]; other == nil || other.LeaderEpoch < n.LeaderEpoch {
				m.notes[n.ID] = n
			}
		}
	}
	for until := time.Now().Add(stepTimeout); l.cfg.Cluster.Image().Offset < newest; {
		if time.Now().After(until) || retry.Sleep(ctx, 5*time.Millisecond) != nil {
			m.trouble = cmp.Or(m.trouble, fmt.Sprintf("broker %d lacks the newest metadata", l.cfg.NodeID))
			break
		}
	}
	m.image = l.cfg.Cluster.Image()
	for t := range m.image.Topics() {
		l.leaveOut(t, m.notes)
		for _, p := range t.Partitions {
			m.expected = append(m.expected, catalog.Expected{ID: catalog.ID{Topic: t.ID, Index: p.ID}, Topic: t.Name, Leader: p.Leader, LeaderEpoch: p.LeaderEpoch})
		}
	}
	m.trouble = cmp.Or(m.trouble, catalog.Missing(m.expected, m.notes), findLateChange(before, m.image))
	return m
}

// finalSettings are the topic settings whose change can delete records, or ends their copy. People change them when the readers are done.
var finalSettings = []string{config.RetentionMs, config.RetentionBytes, config.CleanupPolicy, config.Mirror, config.Table}

// findNewDefault returns a default of finalSettings that a broker, or all of them, has in a and not in b. It is "" if there is none.
func findNewDefault(a, b *controller.Image) string {
	for r := range a.ConfigResources() {
		if r.Kind != controller.KindBroker {
			continue
		}
		for _, key := range finalSettings {
			setting, _ := config.LookupTopicSetting(key)
			for _, s := range setting.Synonyms {
				if a.ResourceConfig(r.Kind, r.Name)[s.Name] != b.ResourceConfig(r.Kind, r.Name)[s.Name] {
					return s.Name
				}
			}
		}
	}
	return ""
}

// findLateChange returns why the metadata after a round may not fit its notes, or "". A restore point that has the deletion of a topic must
// also have the last work of its groups and its table, because they cannot repeat it.
func findLateChange(before, after *controller.Image) string {
	if before == after {
		return ""
	}
	if key := cmp.Or(findNewDefault(before, after), findNewDefault(after, before)); key != "" {
		return fmt.Sprintf("the brokers' setting %s has changed during the backup cycle", key)
	}
	for t := range before.Topics() {
		if _, ok := after.TopicByID(t.ID); !ok {
			return fmt.Sprintf("the topic %s was deleted during the backup cycle", t.Name)
		}
		old, now := before.ResourceConfig(controller.KindTopic, t.Name), after.ResourceConfig(controller.KindTopic, t.Name)
		for _, key := range finalSettings {
			if old[key] != now[key] {
				return fmt.Sprintf("the setting %s of %s has changed during the backup cycle", key, t.Name)
			}
		}
	}
	return ""
}

// leaveOut empties the notes of a topic that the settings exclude. A tiered topic stays in the backup: a restored cluster
// would take its tiered records for deleted ones. So does the state of a service: a mirror would forget that it has diverged.
func (l *Leader) leaveOut(t *controller.Topic, notes map[catalog.ID]*catalog.Note) {
	if l.cfg.IsLeftOut == nil || stepOf(t.Name) != stepRecords || t.Name == TransactionsTopic || config.IsJournalTopic(t.Name) || !l.cfg.IsLeftOut(t.Name) {
		return
	}
	for _, p := range t.Partitions {
		switch n := notes[catalog.ID{Topic: t.ID, Index: p.ID}]; {
		case n == nil:
		case !n.Tiered:
			n.LeaveOut()
		case !l.keptIn[t.ID]:
			l.keptIn[t.ID] = true
			l.cfg.Logger.Warn("a tiered topic cannot be excluded from the backup, so it is still included", slog.String("topic", t.Name))
		}
	}
}

// callAll sends a request to several brokers at once. It returns the replies of those that have answered, and the
// first trouble.
func (l *Leader) callAll(ctx context.Context, timeout time.Duration, nodes []int32, to func(node int32) request) (map[int32]reply, string) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	replies, errs := make([]reply, len(nodes)), make([]error, len(nodes))
	var calls sync.WaitGroup
	for i, node := range nodes {
		message := encode(to(node))
		calls.Go(func() {
			if message, errs[i] = l.cfg.Cluster.Call(ctx, node, message); errs[i] == nil {
				errs[i] = json.Unmarshal(message, &replies[i])
			}
		})
	}
	calls.Wait()
	answered, trouble := map[int32]reply{}, ""
	for i, node := range nodes {
		if errs[i] != nil {
			trouble = cmp.Or(trouble, fmt.Sprintf("broker %d did not take part: %v", node, errs[i]))
			continue
		}
		answered[node], trouble = replies[i], cmp.Or(trouble, replies[i].Trouble)
	}
	return answered, trouble
}
