package replica

import (
	"time"

	"github.com/moldau-broker/moldau/broker/internal/logdir"
	"github.com/moldau-broker/moldau/broker/internal/replica/state"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/internal/tagged/logreport"
)

// The tests are in package replica_test, because they also need the packages above this one.

const MaxRefreshes, RefreshEvery = maxRefreshes, refreshEvery

var DropBatchesAfterEpoch = dropBatchesAfterEpoch

func (m *Metrics) Watch(replicas *Manager) { m.replicas.manager.Store(replicas) }

func (p *Partition) SetConfig(now time.Time, cfg *TopicConfig) { p.setConfig(now, cfg) }
func (p *Partition) Step(now time.Time, ev state.Event)        { p.stepStateMachine(now, ev) }
func (p *Partition) HandleBackgroundLogChanges(now time.Time)  { p.handleBackgroundLogChanges(now) }
func (p *Partition) Waiters() int                              { return len(p.owner.waits.results) }
func (p *Partition) Resignations() uint32                      { return p.resignations.Load() }
func (p *Partition) ExpectSourceTxns()                         { p.useMirror().hasOpenTxns.Store(true) }
func (p *Partition) HasMirrorState() bool                      { return p.mirror.Load() != nil }
func (p *Partition) TrustTxns()                                { p.txns.watch = state.TxnWatch{} }
func (p *Partition) OnCommit(f func())                         { p.onCommit.Store(&f) }
func (p *Partition) DescribeLog(r *logreport.Report) bool      { return p.describeLog(r) }
func (p *Partition) NotifyWatermark()                          { p.watches.notifyPartitionChanged(changedWatermark) }
func (p *Partition) Assigned() **controller.Partition          { return &p.assigned }

func (m *Manager) TableOf(topic string) any {
	h, _ := m.table.Load(topic)
	return h
}

func (p *Partition) SetFull() {
	p.owner.Lock()
	defer p.owner.Unlock()
	p.setFullLocked(time.Now(), true)
}

func (m *Manager) Options() *Options { return &m.opt }
func (m *Manager) CountOffline() int { return m.countReplicas().offline }
func (m *Manager) SetUnrefreshed(d *logdir.Dir, n int) {
	m.opt.caretakers[d].unrefreshed = make([]*Partition, n)
}

func (m *Manager) TakeReplicasToRefresh(d *logdir.Dir) []*Partition {
	return m.takeReplicasToRefresh(d)
}

func (m *Manager) OpenTopic(t *controller.Topic, cfg TopicConfig) {
	im, _ := controller.NewImageBuilder("cluster", nil).Image(0, 1, 1)
	a := &metadataImageApplier{m: m, im: im, now: time.Now(), cfg: func(string) TopicConfig { return cfg }, configs: map[string]*TopicConfig{}}
	a.reconcileTopicReplicas(t)
}
