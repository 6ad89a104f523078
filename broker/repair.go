package broker

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"strconv"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/datadir"
	"github.com/moldau-broker/moldau/logstore"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/config"
)

// RepairMetadata repairs the damaged metadata log of a stopped node that is the only voter of its
// cluster. It keeps the readable records, and restores lost topics from the directories of their
// partitions. It writes a description for a person to out, and changes files only if apply is true.
func RepairMetadata(cfg Config, apply bool, out io.Writer) (err error) {
	if cfg.FS == nil {
		cfg.FS = vfs.OS
	}
	s, err := resolveSettings(cfg)
	if err != nil {
		return err
	}
	reader, err := logstore.OpenDirReader(cfg.FS, s.dir)
	if _, running := errors.AsType[*logstore.DirLockedError](err); running {
		return fmt.Errorf("a node runs on the data directory %s; stop it before the repair", s.dir)
	}
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, reader.Close()) }()
	meta, err := reader.MetaProperties()
	if err != nil {
		return fmt.Errorf("%s is not a usable data directory: %w", s.dir, err)
	}
	if meta.NodeID < 0 {
		return &MetaPropertiesError{s.dir, "is damaged, it has no node.id"}
	}
	return datadir.Repair(s.describeNode(cfg.FS, reader, meta), datadir.RepairOptions{
		Apply:             apply,
		InternalTopics:    []kmsg.CreateTopicsRequestTopic{offsetsTopicSpec(s), txnStateTopicSpec(s), shareStateTopicSpec(s)},
		MinInsyncReplicas: strconv.FormatInt(s.values.Int(config.MinInsyncReplicas), 10),
	}, out)
}

// checkDataDirectory returns an error if the node must not start on its data directory. It changes no file.
func (r *runningNode) checkDataDirectory() (err error) {
	reader, err := logstore.OpenDirReader(r.cfg.FS, r.settings.dir)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, reader.Close()) }()
	quiet := r.cfg
	quiet.Logger = slog.New(slog.DiscardHandler)
	meta, err := reader.MetaProperties()
	if err != nil || r.settings.checkDirectoryBelongsToNode(quiet, meta) != nil {
		return nil // Opening the directory formats it, or reports these errors.
	}
	r.meta = meta
	r.findings, err = datadir.Check(r.settings.describeNode(r.cfg.FS, reader, meta))
	return err
}

func (s *settings) describeNode(fsys vfs.FS, reader *logstore.DirReader, meta logstore.MetaProperties) datadir.Node {
	return datadir.Node{
		FS: fsys, Dir: s.dir, Reader: reader, Meta: meta,
		Controller: s.roles.Controller, Alone: s.isSingleNode(), StaticVoters: len(s.quorum.Voters) > 0,
	}
}
