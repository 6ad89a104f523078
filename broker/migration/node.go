package migration

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/moldau-broker/moldau/broker/internal/datadir"
	"github.com/moldau-broker/moldau/broker/internal/settings"
	"github.com/moldau-broker/moldau/internal/host"
	"github.com/moldau-broker/moldau/logstore"
	"github.com/moldau-broker/moldau/logstore/vfs"
)

// Node is a node on this machine.
type Node struct {
	Settings map[string]string // As in server.properties.
	Dir      string            // If it is not empty, it replaces log.dirs.
	FS       vfs.FS            // Of the data directories.
	SkipData bool              // The node may be running, so its directories are not read.
	// Dial connects to other nodes, to try the node's logins there. If it is nil, none is tried.
	Dial func(ctx context.Context, network, address string) (net.Conn, error)
}

const inSettings = "the settings"

// CheckNode checks the settings of a node, the files that they name, and its data directories. It locks these
// while it reads them.
func (r *Report) CheckNode(ctx context.Context, n Node) {
	s := r.checkSettings(inSettings, n.Settings, n.Dir)
	if s == nil {
		return
	}
	if r.To.isKafka() {
		r.checkKeystoresForKafka(s)
	} else {
		static := r.checkSecurity(inSettings, s)
		if n.Dial != nil {
			r.tryLogins(ctx, s, static, n.Dial)
		}
	}
	if !n.SkipData {
		r.checkDirs(ctx, n.FS, s)
	}
}

// CheckDirs checks all data directories of one stopped node, without its settings.
func (r *Report) CheckDirs(ctx context.Context, fsys vfs.FS, dirs []string) {
	given := map[string]string{"log.dirs": strings.Join(dirs, ",")}
	for _, dir := range dirs {
		reader, err := logstore.OpenDirReader(fsys, dir)
		if err != nil {
			continue // checkDirs reports it.
		}
		if meta, err := reader.MetaProperties(); err == nil && meta.NodeID >= 0 {
			given["node.id"] = strconv.Itoa(int(meta.NodeID))
		}
		if reader.Has(filepath.Join(datadir.MetadataDir, "quorum-state")) {
			given["metadata.log.dir"] = dir
		}
		_ = reader.Close() // It was only read.
	}
	// Only the settings would tell whether the node is the only voter. A broker gets the checks that every node gets.
	maps.Copy(given, map[string]string{"process.roles": "broker", "controller.quorum.bootstrap.servers": "unknown:9093"})
	s, err := settings.Parse(given, "", "")
	if err != nil {
		r.Add(Stops, KindDirectory, dirs[0], err.Error(), "")
		return
	}
	r.checkDirs(ctx, fsys, s)
	r.Add(Note, KindUnchecked, inSettings, "the check has only the directories, and assumes the default settings", "name the node's server.properties instead")
}

func (r *Report) checkDirs(ctx context.Context, fsys vfs.FS, s *settings.Settings) {
	d, empty, err := datadir.Preview(datadir.Options{Settings: s, FS: fsys, Logger: slog.New(slog.DiscardHandler)})
	switch {
	case empty && r.To.isKafka():
		r.Add(Differs, KindDirectory, d.Path, "it has no data", "if this node is new, format it with kafka-storage; otherwise correct log.dirs or the mount")
	case empty:
		r.Add(Differs, KindDirectory, d.Path, "it has no data, so the node would start empty", "if this node has run before, correct log.dirs or the mount")
	case err != nil:
		r.addDirError(d.Path, err)
	}
	if d.Survey == nil {
		return
	}
	r.checkSurvey(ctx, d)
	if d.Findings.LostRecords {
		r.Add(Differs, KindDirectory, d.Path, "the metadata log is corrupt, so this check has seen only a part of it", "let the node copy it from the other voters, and check again")
	}
	for _, partition := range d.Survey.OldFormats {
		r.Add(Note, KindOldFormat, "partition "+partition, "it begins with records in a format from before Kafka 0.11; they are served as they are, and compaction converts them", "")
	}
	if r.To.isKafka() {
		if d.Survey.Metadata.OutdatedRecords > 0 {
			r.Add(Stops, KindDirectory, d.Path, "the metadata log has records of Moldau 0.3.0 about mirrors, at which a controller of Apache Kafka crashes",
				"upgrade all nodes to this release of Moldau, and let this one run until it logs \"metadata snapshot written\"")
		}
		for _, path := range d.Survey.Crashed {
			r.Add(Stops, KindDirectory, path, "the node has not stopped cleanly, so acknowledged records may be only in "+logstore.WALFolder+", which Apache Kafka cannot read",
				"start Moldau on this node, and stop it cleanly; do not delete that folder")
		}
		for _, path := range d.Survey.Strangers {
			r.Add(Stops, KindDirectory, path, "Apache Kafka does not start if a data directory holds a folder that is no partition", "move it elsewhere")
		}
	}
}

func (r *Report) addDirError(path string, err error) {
	if _, ok := errors.AsType[*datadir.TieredError](err); ok {
		return // checkMetadata lists all such topics.
	}
	if _, ok := errors.AsType[*logstore.DirLockedError](err); ok {
		r.Add(Stops, KindRunning, path, err.Error(), "stop the node, or add --bootstrap-server to ask the running cluster instead")
		return
	}
	kind, do := KindDirectory, ""
	if _, ok := errors.AsType[*datadir.ZooKeeperError](err); ok {
		kind = KindZooKeeper
	}
	_, newFile := errors.AsType[*logstore.FormatTooNewError](err)
	if _, ok := errors.AsType[*datadir.UnsupportedError](err); ok || newFile {
		kind, do = KindFeature, "run Apache Kafka on this node again; "+tooNewAdvice
	}
	r.Add(Stops, kind, path, err.Error(), do)
}

func (r *Report) checkSurvey(ctx context.Context, d *datadir.Dir) {
	r.checkTieredReplicas(ctx, d)
	r.checkMetadata(clusterOf(d.Survey), []*settings.Settings{d.Settings})
	for _, dir := range d.Set.Dirs {
		if err := dir.Err(); err != nil {
			r.Add(Stops, KindDirectory, dir.Path, err.Error(), "give the node's user access to it, or take a dead disk out of log.dirs")
		}
	}
	if r.To.isKafka() {
		return
	}
	for name, replicas := range d.Survey.Missing {
		const absent, mend = "it belongs to this node, but none of the directories holds it, ", "name all of the node's directories in log.dirs, and mount them"
		if replicas == 1 {
			r.Add(Stops, KindDirectory, "partition "+name, absent+"and it has no other replica", mend+"; if the partition is new or lost, start Apache Kafka once more")
		} else {
			r.Add(Differs, KindDirectory, "partition "+name, absent+"so the node would copy it from another replica", mend)
		}
	}
}

// CheckStart applies the rules that a start would otherwise meet only after it has changed files. Call it after
// d.Check, if that has left a survey. It logs what will differ, and returns an error that names all that stops
// the start.
func CheckStart(ctx context.Context, d *datadir.Dir, plugins []host.Plugin) error {
	r := Report{Plugins: plugins}
	for _, l := range d.Settings.Security.Listeners {
		if l.Protocol.UsesTLS() {
			r.checkCertificates(inSettings, d.Settings, l)
		}
	}
	r.checkSurvey(ctx, d)
	var stops []string
	for _, f := range r.Findings() {
		switch {
		case f.Level == Stops:
			stops = append(stops, f.String())
		case f.Kind == KindCertificate || f.Kind == KindKafka3: // The start logs the settings itself.
			d.Logger.Warn("this differs from Apache Kafka", slog.String("finding", f.String()))
		}
	}
	if stops != nil {
		return fmt.Errorf("the node cannot take over the data of Apache Kafka, and has changed no file: %s. See `moldau migrate check`", strings.Join(stops, ". "))
	}
	d.Logger.Info("the node is taking over data written by Apache Kafka", slog.String("metadata_version", d.Survey.Metadata.MetadataVersion().String()))
	return nil
}
