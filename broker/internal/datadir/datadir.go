// Package datadir decides whether a node may start on its data directory, and repairs the metadata
// log of a node that may not.
//
// Check only reads. It refuses a directory that uses a feature of Apache Kafka which this release
// lacks (unsupported.go). It also refuses a damaged metadata log if no other voter has a copy
// (damage.go), because the node would serve without some of its topics, ACLs or users.
//
// Only Repair derives metadata from the directories of partitions. That is a guess, so an operator
// has to ask for it and sees the result first (repair.go, topics.go).
package datadir

import (
	"cmp"
	"path/filepath"
	"slices"

	"github.com/moldau-broker/moldau/broker/internal/control/quorum"
	"github.com/moldau-broker/moldau/logstore"
	"github.com/moldau-broker/moldau/logstore/vfs"
)

// MetadataDir is the directory of the metadata log within a data directory.
const MetadataDir = "__cluster_metadata-0"

// Node is a formatted data directory, with the settings of its node.
type Node struct {
	FS     vfs.FS
	Dir    string
	Reader *logstore.DirReader
	Meta   logstore.MetaProperties

	Controller   bool // process.roles has controller.
	Alone        bool // The settings name no other controller.
	StaticVoters bool // The settings have controller.quorum.voters.
}

// Findings is what Check has learned about a directory on which the node may start.
type Findings struct {
	// OnlyVoter is true if this node is the only voter of its quorum.
	OnlyVoter bool
	// HasRecords is true if the metadata log has records, or once had some.
	HasRecords bool
	// LostRecords is true if the metadata log is damaged. The node must copy the log from the other
	// voters before it votes.
	LostRecords bool
}

// Check returns an error if the node must not start on its data directory. It changes no file.
func Check(n Node) (Findings, error) {
	d, err := inspect(n)
	if err != nil {
		return Findings{}, err
	}
	if err := d.checkSupported(); err != nil {
		return Findings{}, err
	}
	if !d.isOnlyVoter() {
		return Findings{HasRecords: d.log.Highest > 0, LostRecords: d.findLogDamage() != ""}, nil
	}
	if reason := d.findDamage(false); reason != "" {
		return Findings{}, &DamagedError{n.Dir, reason}
	}
	return Findings{HasRecords: d.log.Highest > 0, OnlyVoter: true}, nil
}

// directory is the content of a data directory.
type directory struct {
	Node

	log        quorum.LogScan
	metadata   *salvagedMetadata
	partitions []logstore.FoundDir // Without those in futures.
	futures    []logstore.FoundDir
}

func inspect(n Node) (*directory, error) {
	d := &directory{Node: n, metadata: newSalvagedMetadata(n.Meta.ClusterID)}
	var err error
	if d.log, err = quorum.ScanLog(n.FS, d.logDir(), n.Reader.WasCleanShutdown(), d.metadata.replayBatch); err != nil {
		return nil, err
	}
	d.metadata.endOpenTransaction(len(d.log.Lost) > 0)
	dirs, err := n.Reader.ListPartitionDirs()
	slices.SortFunc(dirs, func(a, b logstore.FoundDir) int {
		return cmp.Or(cmp.Compare(len(a.Name), len(b.Name)), cmp.Compare(a.Name, b.Name))
	})
	for _, p := range dirs {
		if p.Future {
			d.futures = append(d.futures, p)
		} else {
			d.partitions = append(d.partitions, p)
		}
	}
	return d, err
}

func (d *directory) logDir() string { return filepath.Join(d.Dir, MetadataDir) }

// isOnlyVoter reports whether no other node has a vote. The voters in the log take precedence over the
// settings, as they do in the quorum.
func (d *directory) isOnlyVoter() bool {
	if v := d.log.Voters; v != nil {
		return d.Controller && len(v.Voters) == 1 && v.Voters[0].ID == d.Meta.NodeID
	}
	return d.Controller && d.Alone && !slices.ContainsFunc(d.log.StaticVoters, func(id int32) bool { return id != d.Meta.NodeID })
}
