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

// stepTimeout is how long the backup leader waits for a broker's reply. It exceeds holdLimit, because a broker may wait that long
// for transaction markers before it replies.
const stepTimeout = holdLimit + time.Second

// observation holds the offsets and the cluster metadata that the backup leader has collected for one restore point.
type observation struct {
	at, wall   time.Time // When the reading of offsets began: at by the monotonic clock, wall by Config.WallClock.
	image      *controller.Image
	expected   []catalog.Expected
	notes      map[catalog.ID]*catalog.Note
	trouble    string // Why the notes may be inconsistent with each other, or empty.
	tieredLoss string // Names a partition whose tiered records are missing from the store, or is empty.
}

// leaderOf returns the broker that leads the backup, or -1.
func leaderOf(im *controller.Image) int32 {
	return append(liveBrokers(im), -1)[0]
}

func liveBrokers(im *controller.Image) (ids []int32) {
	for b := range im.Brokers() {
		if !b.Fenced {
			ids = append(ids, b.ID)
		}
	}
	return ids
}

// observe has the live brokers read the offsets for a restore point, in the five steps that doc.go describes. It skips a broker that
// has not proved that it uses the leader's store (see probeStores), and the restore point is then inconsistent. The parameter
// unshared says why that proof failed, or is empty.
func (l *Leader) observe(ctx context.Context, unshared string) observation {
	m := observation{at: time.Now(), wall: l.cfg.WallClock(), notes: map[catalog.ID]*catalog.Note{}}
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
			continue // The restore point is already inconsistent, so do not delay transactions for it.
		}
		var trouble string
		replies, trouble = l.callAll(ctx, stepTimeout, nodes, func(int32) request { return request{Step: s, Round: round} })
		m.trouble, nodes = cmp.Or(m.trouble, trouble), slices.Sorted(maps.Keys(replies))
	}
	var newest int64
	for _, r := range replies {
		newest, m.tieredLoss = max(newest, r.MetadataOffset), max(m.tieredLoss, r.Lack)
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
	m.trouble = cmp.Or(m.trouble, catalog.FindMissingNote(m.expected, m.notes), findLateChange(before, m.image))
	return m
}

// destructiveSettings are the topic settings whose change can delete records, or stop a mirror or a table.
var destructiveSettings = []string{config.RetentionMs, config.RetentionBytes, config.CleanupPolicy, config.Mirror, config.Table}

// findNewDefault looks for a changed broker default that could delete records, such as log.retention.ms. It returns the name of a
// dynamic broker setting that differs between a and b and is the default for one of destructiveSettings, or "". It checks only the
// brokers that have dynamic settings in a, so call it a second time with a and b swapped.
func findNewDefault(a, b *controller.Image) string {
	for r := range a.ConfigResources() {
		if r.Kind != controller.KindBroker {
			continue
		}
		for _, key := range destructiveSettings {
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

// findLateChange returns a message if a topic was deleted, or one of destructiveSettings changed, between the two images, or
// else "". Such a change makes the restore point inconsistent. The restore point would include the change, but could miss the
// last offset commits of the topic's consumers. After a restore, those consumers would need records that the change has removed.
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
		for _, key := range destructiveSettings {
			if old[key] != now[key] {
				return fmt.Sprintf("the setting %s of %s has changed during the backup cycle", key, t.Name)
			}
		}
	}
	return ""
}

// leaveOut changes notes so that the backup skips the records of t, if the settings exclude that topic. Two kinds of topics are
// backed up even then:
//
//   - Tiered topics, because a restored cluster would otherwise treat their tiered records as deleted.
//   - Internal topics, because services keep their state there.
func (l *Leader) leaveOut(t *controller.Topic, notes map[catalog.ID]*catalog.Note) {
	if l.cfg.IsLeftOut == nil || stepOf(t.Name) != stepRecords || t.Name == TransactionsTopic || config.IsJournalTopic(t.Name) || !l.cfg.IsLeftOut(t.Name) {
		return
	}
	for _, p := range t.Partitions {
		switch n := notes[catalog.ID{Topic: t.ID, Index: p.ID}]; {
		case n == nil:
		case !n.Tiered:
			n.LeaveOut()
		case !l.warnedTiered[t.ID]:
			l.warnedTiered[t.ID] = true
			l.cfg.Logger.Warn("a tiered topic cannot be excluded from the backup, so it is still included", slog.String("topic", t.Name))
		}
	}
}

// callAll sends the request to(node) to each node in parallel. It returns the replies that arrived, and a message about the first failure or "".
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
