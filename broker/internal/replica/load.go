package replica

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/logdir"
	"github.com/moldau-broker/moldau/broker/internal/logdir/policy"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/internal/runbook"
	"github.com/moldau-broker/moldau/logstore"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// LoadLogs opens the logs on disk that the metadata image assigns to this broker. It renames the
// directories of all other logs with the suffix "-stray". cfg returns a topic's configuration, and must be
// safe for concurrent use.
//
// If a log's topic id file is missing or corrupt, LoadLogs assigns the log to the current topic of
// the same name, unless another broker leads the partition.
func (m *Manager) LoadLogs(ctx context.Context, im *controller.Image, cfg func(topic string) TopicConfig) error {
	l := &loader{m: m, im: im, cfg: cfg, expected: make([]map[logstore.PartitionDir]int64, len(m.dirs.Dirs))}
	errs := make([]error, len(m.dirs.Dirs))
	m.dirs.Each(m.dirs.Dirs, func(i int, d *logdir.Dir) {
		if d.Err() != nil {
			return
		}
		if err := l.loadDir(ctx, i, d); d.Err() == nil { // A disk that has failed takes only its replicas along.
			errs[i] = err
		}
	})
	if err := errors.Join(errs...); err != nil {
		return err
	}
	m.dirs.Each(m.dirs.Online(), func(_ int, d *logdir.Dir) { d.Measure(time.Now()) }) // Directories may share a volume.
	return l.locateReplicas()
}

// loader holds the temporary state of LoadLogs.
type loader struct {
	m   *Manager
	im  *controller.Image
	cfg func(topic string) TopicConfig
	// expected has, for each directory, the offsets that its logs must reach.
	expected []map[logstore.PartitionDir]int64
	history  logdir.History
	// awaited has, for each directory, whether it had the fact logstore.AwaitsLogs. awaits is true for those that the
	// metadata names for a log in another one.
	awaited, awaits []bool
}

func (l *loader) loadDir(ctx context.Context, i int, d *logdir.Dir) error {
	expected := d.Store.ExpectedLogEnds()
	var strays, configs sync.Map
	notePowerCut := sync.OnceFunc(d.NotePowerCut) // A new directory has lost nothing.
	if _, wasUsed := d.Store.LastStart(); wasUsed {
		notePowerCut() // It may have taken the folders of all logs.
	}
	err := d.Store.Load(ctx, func(topic string, n int32, id kafkaid.ID) (logstore.Config, logstore.PartitionDirAction) {
		notePowerCut()
		t, ok := l.topicOf(topic, id)
		if !ok {
			strays.Store(logstore.PartitionDir{Topic: topic, Partition: n}, true)
			return logstore.Config{}, logstore.KeepStray
		}
		p, ok := t.Partition(n)
		if !ok || !slices.Contains(p.Replicas, l.m.opt.NodeID) {
			return logstore.Config{}, logstore.KeepStray
		}
		if l.mayBeOfEarlierTopic(id, p) {
			l.m.logger.Warn("a log has lost its topic id and may belong to a deleted topic, so it is set aside and copied again",
				slog.String("dir", d.Path), slog.String("topic", topic), slog.Int("partition", int(n)))
			return logstore.Config{}, logstore.KeepStray
		}
		cfg, isKnown := configs.Load(topic) // It takes dozens of look-ups, so the logs of a topic share it.
		if !isKnown {
			cfg = l.cfg(topic).Log
			configs.Store(topic, cfg)
		}
		return cfg.(logstore.Config), logstore.KeepLog
	})
	if err != nil {
		return err
	}
	// The checkpoints know partitions only by name, so they say nothing about a topic that was made again.
	strays.Range(func(dir, _ any) bool { delete(expected, dir.(logstore.PartitionDir)); return true })
	l.expected[i] = expected
	for _, log := range d.Store.Logs() {
		if t, ok := l.im.Topic(log.Topic()); ok && log.TopicID() != t.ID {
			if err := log.SetTopicID(t.ID); err != nil {
				return err
			}
		}
	}
	return nil
}

// topicOf returns the topic to which a directory with this name and topic id belongs.
func (l *loader) topicOf(name string, id kafkaid.ID) (*controller.Topic, bool) {
	t, ok := l.im.Topic(name)
	return t, ok && (t.ID == id || logstore.IsCorruptedTopicID(id, t.ID))
}

// mayBeOfEarlierTopic reports whether a log must not pass for that of p. Nothing but the topic id tells the records of a
// deleted topic apart, because offsets and leader epochs begin again. Without a leader, the log may be the last copy.
func (l *loader) mayBeOfEarlierTopic(id kafkaid.ID, p *controller.Partition) bool {
	return id == (kafkaid.ID{}) && p.Leader >= 0 && p.Leader != l.m.opt.NodeID
}

// locateReplicas decides for each replica which log it uses, and whether that may lack records.
func (l *loader) locateReplicas() error {
	m := l.m
	m.start.replicas = map[logstore.PartitionDir]foundReplica{}
	var last controller.Registration
	if b, ok := l.im.Broker(m.opt.NodeID); ok {
		m.start.registration, last = controller.Registration{Epoch: b.Epoch, Incarnation: b.Incarnation}, b.LastActive()
	}
	l.history = m.dirs.ReadHistory(logstore.Start{BrokerEpoch: last.Epoch, Incarnation: last.Incarnation})
	online := make([]bool, len(m.dirs.Dirs))
	l.awaited, l.awaits = make([]bool, len(online)), make([]bool, len(online))
	futures := map[logstore.PartitionDir]map[int]logstore.Future{}
	for i, d := range m.dirs.Dirs {
		if online[i] = d.Err() == nil; !online[i] {
			if !l.im.MetadataVersion().SupportsReplicaLogDirs() {
				return fmt.Errorf("%w; %w", d.Err(), logdir.ErrNoDirsInMetadata)
			}
			continue
		}
		_, l.awaited[i] = d.Store.Fact(logstore.AwaitsLogs)
		if l.history.LostJournal[d] {
			m.logger.Warn("the data directory has lost its journal, so its logs cannot be verified, and those that have another replica are copied again; check the disk", slog.String("dir", d.Path))
		}
		if l.history.RolledBack[d] {
			m.logger.Error("the data directory is older than the last run of this broker, so its replicas do not lead until they have copied the newer records",
				slog.String("dir", d.Path), runbook.NodeLostData.Attr())
		}
		for _, f := range d.Store.Futures() {
			p, _ := l.im.Partition(f.Topic, f.Partition)
			if _, ok := l.topicOf(f.Topic, f.TopicID); !ok || p == nil || !slices.Contains(p.Replicas, m.opt.NodeID) || l.mayBeOfEarlierTopic(f.TopicID, p) {
				m.logger.Warn("directory of an unfinished move ignored: its partition is not assigned to this broker", slog.String("path", f.Path))
				continue
			}
			if futures[f.PartitionDir] == nil {
				futures[f.PartitionDir] = map[int]logstore.Future{}
			}
			futures[f.PartitionDir][i] = f
		}
	}
	for t := range l.im.Topics() {
		for _, p := range t.Partitions {
			if !slices.Contains(p.Replicas, m.opt.NodeID) {
				continue
			}
			key := logstore.PartitionDir{Topic: t.Name, Partition: p.ID}
			found, err := l.locate(t, p, online, futures[key])
			if err != nil {
				return err
			}
			if found != (foundReplica{}) {
				m.start.replicas[key] = found
			}
		}
	}
	l.storeAwaits(online)
	return nil
}

// storeAwaits tells the next start which directories the metadata names wrongly, because it may come before the correction.
// The requests of earlier runs can no longer change the metadata.
func (l *loader) storeAwaits(online []bool) {
	for i, d := range l.m.dirs.Dirs {
		// Nobody knows which logs an offline directory has.
		if !online[i] || l.awaits[i] == l.awaited[i] || l.awaited[i] && slices.Contains(online, false) {
			continue
		}
		var err error
		if l.awaits[i] {
			err = d.Store.SetFact(logstore.AwaitsLogs, nil)
		} else {
			err = d.Store.DeleteFact(logstore.AwaitsLogs)
		}
		if err != nil {
			l.m.logger.Warn("a log directory cannot note whether the metadata names it for logs of another one; do not start without one of them",
				slog.String("dir", d.Path), slog.Any("err", err))
		}
	}
}

// locate does what policy.Locate decides for one replica.
func (l *loader) locate(t *controller.Topic, p *controller.Partition, online []bool, futures map[int]logstore.Future) (found foundReplica, err error) {
	set, named := l.m.dirs, l.m.namedDirID(l.im, p)
	e := policy.Evidence{
		Online: online, Named: set.IndexOf(named), Unassigned: controller.IsUnassignedDirID(named), Reported: named == controller.LostDirID(),
		Alone: len(p.Replicas) == 1, DirsChanged: l.history.Changed,
		CleanlyLeft: set.PreviousEpoch >= 0 && set.CleanEpoch() == set.PreviousEpoch && slices.Contains(set.PreviousIDs, named),
	}
	for i, d := range set.Dirs {
		if online[i] && d.Store.Has(t.Name, p.ID) {
			e.Logs = append(e.Logs, i)
		}
		if _, ok := futures[i]; ok {
			e.Futures = append(e.Futures, i)
		}
	}
	if e.Named != policy.None {
		e.Awaited = l.awaited[e.Named]
		l.awaits[e.Named] = l.awaits[e.Named] || len(e.Logs) > 0 && !slices.Contains(e.Logs, e.Named)
	}
	v := policy.Locate(e)
	if e.Awaited && v.Action == policy.Create && v.Lost { // The next start may come before the controller knows of the loss.
		l.awaits[e.Named] = true
	}
	switch v.Action {
	case policy.Hold:
		return foundReplica{held: true}, nil
	case policy.Refuse:
		return found, fmt.Errorf("the log directories %s and %s both have %s-%d, and the metadata names neither; move the older one away",
			set.Dirs[e.Logs[0]].Path, set.Dirs[e.Logs[1]].Path, t.Name, p.ID)
	case policy.Promote:
		f := futures[v.Dir]
		f.TopicID = t.ID
		l.m.logger.Warn("an unfinished move is all that is left of a log, and is used instead", slog.String("path", f.Path))
		err = set.Dirs[v.Dir].Store.PromoteFuture(f, l.cfg(t.Name).Log)
	case policy.Open, policy.Create:
	}
	for _, i := range e.Logs {
		if log, ok := set.Dirs[i].Store.Log(t.Name, p.ID); ok && i != v.Dir {
			l.m.logger.Warn("second log of a partition set aside", slog.String("dir", log.Dir()), slog.String("used", set.Dirs[v.Dir].Path))
			err = errors.Join(err, set.Dirs[i].Store.MarkLogAsStray(log))
		}
	}
	for _, i := range e.Futures {
		switch {
		case i != v.Dir && found.moveTo == nil:
			found.moveTo, found.earlier = set.Dirs[i], futures[i]
		case i != v.Dir || v.Action != policy.Promote:
			err = errors.Join(err, set.Dirs[i].Store.DeleteFuture(futures[i]))
		}
	}
	found.shortLog = l.isShort(logstore.PartitionDir{Topic: t.Name, Partition: p.ID}, v.Dir, e.Named)
	found.lost = v.Lost || found.shortLog
	found.isLossProven = found.shortLog || v.Lost && !e.Unassigned
	found.unverified = len(p.Replicas) > 1 && l.markIfUnverified(t.Name, p.ID, v.Dir, e.Named)
	found.empty = found.lost && v.Action != policy.Open
	found.trusted = e.CleanlyLeft && !found.lost && !found.unverified && e.Named == policy.None
	return found, err
}

// markIfUnverified reports whether a replica must be copied again, and then marks its log for a rebuild. The fault that has taken a
// journal may also have taken a segment or changed an offset, and only the journal could have shown that. A tiered log without
// producer snapshots would append a repeated batch twice.
func (l *loader) markIfUnverified(topic string, partition int32, at, named int) (isUnverified bool) {
	for i, d := range l.m.dirs.Dirs {
		if d.Err() != nil || i != at && i != named && at != policy.None {
			continue
		}
		log, ok := d.Store.Log(topic, partition)
		if !l.history.LostJournal[d] && (!ok || !log.HasLostProducers()) {
			continue
		}
		if ok && log.EndOffset() > 0 {
			d.Store.MarkUnverified(log)
		}
		isUnverified = true
	}
	return isUnverified
}

// isShort compares a log in the directory "at" with what the checkpoints and the metadata say about earlier
// runs. If there is no directory to ask, it asks all.
func (l *loader) isShort(key logstore.PartitionDir, at, named int) bool {
	var end, expected int64
	rolledBack := false
	for i, d := range l.m.dirs.Dirs {
		rolledBack = rolledBack || l.history.RolledBack[d] && (i == at || i == named || at == policy.None)
		if d.Err() != nil || i != at && at != policy.None {
			continue
		}
		expected = max(expected, l.expected[i][key])
		if log, ok := d.Store.Log(key.Topic, key.Partition); ok {
			end = log.EndOffset()
		}
	}
	if end < expected {
		l.m.logger.Warn("a log is missing or ends before its checkpoint", slog.String("topic", key.Topic), slog.Int("partition", int(key.Partition)),
			slog.Int64("log_end", end), slog.Int64("checkpoint", expected))
	}
	return rolledBack || end < expected
}
