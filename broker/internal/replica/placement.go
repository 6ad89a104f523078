package replica

import (
	"cmp"

	"github.com/moldau-broker/moldau/broker/internal/logdir"
	"github.com/moldau-broker/moldau/broker/internal/replica/state"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// This file has the directory that the metadata must name for one replica. Package move calls the exported methods.

// directoryToAssignLocked returns the directory id that the metadata must name, and whether it names another.
func (p *Partition) directoryToAssignLocked() (id kafkaid.ID, send bool) {
	d, send := p.owner.state.DirectoryToAssign()
	if d == state.DirLost {
		return controller.LostDirID(), send && !p.owner.closed
	}
	dir := cmp.Or(p.owner.announced, p.Dir())
	return dir.ID, (send || p.owner.named != nil && p.owner.named != dir) && !p.owner.closed
}

// setNamedDir records which directory of this broker the metadata names, or nil for none.
func (p *Partition) setNamedDir(d *logdir.Dir) {
	p.owner.Lock()
	defer p.owner.Unlock()
	p.owner.named = d
}

// AnnounceDir asks that the metadata name the directory "to", or with nil the one that has the log. It reports
// whether the metadata names "to", or cannot name directories.
func (p *Partition) AnnounceDir(to *logdir.Dir) bool {
	p.owner.Lock()
	defer p.owner.Unlock()
	p.owner.announced = to
	p.requestISRCheckLocked() // The replica may just have changed its directory.
	id, send := p.directoryToAssignLocked()
	if send && p.opt.AssignDirectory != nil {
		p.opt.AssignDirectory()
	}
	return to != nil && id == to.ID && !send
}

// EndMove makes the replica use the directory that has its log after a move is done, canceled or has failed.
func (p *Partition) EndMove() {
	p.dir.Store(p.opt.Dirs.Of(p.log))
	p.AnnounceDir(nil)
	if p.log.Err() != nil {
		_ = p.HandleLogError(p.log.Err())
	}
}

// NamedDir returns the directory of this broker that the metadata names for the replica, or nil.
func (p *Partition) NamedDir() (_ *logdir.Dir, isClosed bool) {
	p.owner.Lock()
	defer p.owner.Unlock()
	return p.owner.named, p.owner.closed
}

// requestISRCheckLocked runs after each step of the replication state, and after a move.
func (p *Partition) requestISRCheckLocked() {
	if d := p.Dir(); p.owner.checkedIn != d && p.owner.state.NeedsISRCheck() { // After a move, the old directory may fail.
		p.owner.checkedIn = d
		p.opt.caretakers[d].isrChecks.add(p)
	}
}
