package replica

import (
	"errors"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/logdir"
	"github.com/moldau-broker/moldau/broker/internal/replica/state"
	"github.com/moldau-broker/moldau/internal/tagged/logreport"
	"github.com/moldau-broker/moldau/logstore"
	"github.com/moldau-broker/moldau/protocol/config"
)

// This file opens, configures and closes replicas and their Manager.

// New returns a Manager without partitions.
func New(o Options) *Manager {
	o = o.WithDefaults()
	m := &Manager{opt: o, dirs: o.Dirs, logger: o.Logger}
	m.apply.offset = -1
	m.leaderless.byName = map[logstore.PartitionDir]logreport.Report{}
	m.opt.caretakers = map[*logdir.Dir]*caretaker{}
	for _, d := range o.Dirs.Dirs {
		m.opt.caretakers[d] = new(caretaker)
		if d.Store != nil {
			d.Store.WaitForReaders(func(topic string, partition int32) (int64, time.Duration) {
				return m.opt.readerHold(d, topic, partition)
			})
		}
	}
	o.Metrics.replicas.manager.Store(m)
	return m
}

// Close stops serving all partitions and closes the log stores cleanly. It writes brokerEpoch to the
// files that mark a clean shutdown. Run and the moves must have returned.
func (m *Manager) Close(brokerEpoch int64) error {
	unreported := m.wouldForgetLoss()
	m.stopAllReplicas()
	if unreported {
		// New checkpoints would hide the loss from the next start. The records must still survive a
		// machine that is switched off now.
		var err error
		for _, log := range m.dirs.Logs() {
			if log.Err() == nil {
				err = errors.Join(err, log.Flush())
			}
		}
		return errors.Join(err, m.dirs.CloseWithoutFlush())
	}
	if len(m.dirs.Dirs) > 1 {
		m.opt.Moves.Suspend()
		// An operator who merges directories can move only the replicas that have files.
		for _, log := range m.dirs.Logs() {
			_ = log.CreateFiles() // Without them, the log is just as empty.
		}
	}
	return m.dirs.Close(func(*logdir.Dir) int64 { return brokerEpoch })
}

// CloseUncleanly stops all partitions and closes the store without writing the clean-shutdown file.
// The next start treats this as a crash.
func (m *Manager) CloseUncleanly() error {
	m.stopAllReplicas()
	return m.dirs.CloseWithoutFlush()
}

func (m *Manager) stopAllReplicas() {
	now := time.Now()
	for p := range m.Partitions() {
		m.stopReplica(now, p, false)
	}
	m.table.Clear()
}

// stopReplica stops serving a partition. The parameter "gone" is true if the replica is being
// removed from this broker. If the replica is removed or was the leader, stopReplica notifies the
// Options.Leadership callback.
func (m *Manager) stopReplica(now time.Time, p *Partition, gone bool) {
	v := p.LeaderAndISR()
	p.close(now)
	p.tiered.Close()
	if gone || v.Role == state.Leader {
		m.opt.Leadership(LeadershipChange{Partition: p, Epoch: v.LeaderEpoch, Gone: gone})
	}
}

func newPartition(node int32, log *logstore.Log, cfg *TopicConfig, traffic *TrafficCounters, o *Options) *Partition {
	p := &Partition{
		topic: log.Topic(), number: log.Partition(), id: log.TopicID(), log: log,
		opt: o, traffic: Traffic{traffic, o.traffic}, internal: config.IsCoordinatorTopic(log.Topic()),
	}
	p.txns.replica, p.throttle.rates, p.throttle.logger = p, &o.Throttles, o.Logger
	p.tiered.Init(o.Tiering, tieredReplica{p}, log)
	p.dir.Store(o.Dirs.Of(log))
	if cfg.Mirror.IsSet() {
		p.useMirror()
	}
	p.config.Store(cfg)
	p.throttle.configure(cfg, p.number)
	p.started.Store(log.StartOffset())
	p.owner.state = state.New(node, p.replicationConfig(), log, state.InitialLogOffsets{
		Start: log.StartOffset(), End: log.EndOffset(),
		Flushed: log.DurableOffset(), HighWatermark: log.HighWatermark(),
	})
	p.owner.marks.update(log)
	p.view.Store(unassigned)
	log.SetCleanerHold(p.cleanerHold)
	log.SetSyncListener(func(err error) { _ = p.onSynced(err) })
	return p
}

// unassigned is the LeaderAndISR of a replica that is neither leader nor follower yet.
var unassigned = &state.LeaderAndISR{Leader: -1, LeaderEpoch: -1, PartitionEpoch: -1, EpochStart: -1}

// setConfig applies changed settings.
func (p *Partition) setConfig(now time.Time, cfg *TopicConfig) {
	if cfg.Mirror.IsSet() {
		p.useMirror()
	}
	p.config.Store(cfg)
	p.owner.Lock()
	p.log.SetConfig(cfg.Log)
	p.throttle.configure(cfg, p.number)
	p.owner.Unlock()
	p.stepStateMachine(now, state.ConfigChanged{Config: p.replicationConfig()})
}

// close stops serving the replica. Waiting callers get an error, and fetches that wait for new
// records are woken.
func (p *Partition) close(now time.Time) {
	p.owner.Lock()
	v := p.view.Load()
	p.stepStateMachineLocked(now, state.PartitionMetadataReceived{
		Leader: -1, LeaderEpoch: v.LeaderEpoch + 1, PartitionEpoch: v.PartitionEpoch + 1, Replicas: v.Replicas,
	})
	p.owner.closed = true
	p.owner.Unlock()
	p.watches.notifyPartitionRemoved()
}
