package restore

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"path/filepath"
	"slices"
	"time"

	"github.com/moldau-broker/moldau/broker"
	"github.com/moldau-broker/moldau/broker/internal/backup/catalog"
	"github.com/moldau-broker/moldau/broker/internal/datadir"
	"github.com/moldau-broker/moldau/broker/internal/settings"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/internal/units"
	"github.com/moldau-broker/moldau/logstore/objectstore"
	"github.com/moldau-broker/moldau/logstore/remote"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/config"
)

// Options says what Node restores.
type Options struct {
	// Node is the configuration with which the node will run. Only its settings, directory, cluster id and file system count.
	Node broker.Config
	// From is the URL of the store with the backup. Default: the node's moldau.remote.url.
	From string
	Choice
	// SingleNode gives all partitions to this node, with one replica.
	SingleNode bool
	// ReadOnly makes a drill: neither the restore nor the restored cluster ever writes to the store.
	ReadOnly bool
	// StartOver abandons an earlier restore: one from another cut that has not run yet, or one from the same cut that has.
	StartOver bool
	// Apply must be true to change anything.
	Apply bool
}

// ErrNotEmpty means that the node has data already.
var ErrNotEmpty = errors.New("the node has data already, and a restore never overwrites data")

// attempt is the content of datadir.UnfinishedRestore.
type attempt struct {
	Cut                  string
	Generation           int32
	NodeID               int32
	SingleNode, ReadOnly bool
}

// nodeRestore is one run of Node.
type nodeRestore struct {
	Options
	*source
	settings *settings.Settings
	fs       vfs.FS
	out      io.Writer

	resumed    *attempt
	cut        *catalog.Cut
	old        *controller.Image // As the cut has it.
	generation int32
	previewed  []string // The losses of tiered records that the preview has printed.
}

// Node fills the empty data directories of a stopped node from a backup. If it is interrupted, the node cannot start,
// and the next call goes on.
func Node(ctx context.Context, o Options, out io.Writer) (err error) {
	r := &nodeRestore{Options: o, fs: cmp.Or[vfs.FS](o.Node.FS, vfs.OS), out: out}
	if r.settings, err = settings.Parse(o.Node.Settings, o.Node.Dir, o.Node.Listen); err != nil {
		return err
	}
	for _, step := range []func(context.Context) error{r.checkDirectories, r.openStore, r.chooseCut, r.checkNodeFits, r.chooseGeneration, r.checkRoomForGaps, r.checkPacks} {
		if err := step(ctx); err != nil {
			return err
		}
	}
	plan, err := r.plan()
	if err != nil {
		return err
	}
	r.preview(ctx, plan)
	if !o.Apply {
		fmt.Fprintf(out, "\nNothing was changed. To restore, run this command %s with:\n  --cut %v --apply\n", r.where(), r.cut.Name)
		return nil
	}
	if o.Cut == "" && r.resumed == nil && !r.settings.IsSingleNode() {
		return fmt.Errorf("all nodes must restore the same cut, so name it: run this command on each node with --cut %v", r.cut.Name)
	}
	if err := r.begin(ctx); err != nil {
		return err
	}
	if err := r.write(ctx, plan); err != nil {
		return fmt.Errorf("the restore is not finished: %w; run the same command again to go on", err)
	}
	if r.settings.IsSingleNode() {
		fmt.Fprintln(out, "The node is restored. Start it, and then restart the clients.")
	} else {
		fmt.Fprintf(out, "Node %d is restored. When all nodes are, start them, and then restart the clients.\n", r.settings.NodeID)
	}
	return nil
}

func (r *nodeRestore) where() string {
	if r.settings.IsSingleNode() {
		return "again"
	}
	return "on each node"
}

func (r *nodeRestore) unfinishedPath() string {
	return filepath.Join(r.settings.Dir, datadir.UnfinishedRestore)
}

// checkDirectories accepts directories that are empty, or that an earlier call has begun to fill.
func (r *nodeRestore) checkDirectories(context.Context) error {
	if _, err := r.fs.Stat(filepath.Join(r.settings.Dir, "meta.properties")); !errors.Is(err, fs.ErrNotExist) {
		return cmp.Or(err, fmt.Errorf("%s: %w", r.settings.Dir, ErrNotEmpty))
	}
	text, err := vfs.ReadFile(r.fs, r.unfinishedPath())
	if errors.Is(err, fs.ErrNotExist) {
		_, err := datadir.New(datadir.Options{Settings: r.settings, FS: r.fs, Logger: slog.New(slog.DiscardHandler)}).NeedsFormat()
		return err
	}
	if err == nil {
		err = json.Unmarshal(text, &r.resumed)
	}
	if err != nil || r.resumed == nil {
		return fmt.Errorf("%s cannot be read, so empty the data directories: %w", r.unfinishedPath(), cmp.Or(err, io.ErrUnexpectedEOF))
	}
	if a := r.resumed; cmp.Or(r.Cut, a.Cut) != a.Cut || a.NodeID != r.settings.NodeID || a.SingleNode != r.SingleNode || a.ReadOnly != r.ReadOnly {
		return fmt.Errorf("%s has an unfinished restore with other options: %s; repeat those, or empty the data directories", r.settings.Dir, text)
	}
	return nil
}

func (r *nodeRestore) openStore(ctx context.Context) (err error) {
	store, url := r.Node.Harness.Remote, cmp.Or(r.From, r.settings.Remote.URL)
	if store == nil {
		if url == "" {
			return fmt.Errorf("name the store with --from or %s", config.RemoteURL)
		}
		if store, err = objectstore.Open(url, r.fs); err != nil {
			return fmt.Errorf("the URL of the store: %w", err)
		}
	}
	if r.source, err = openSource(ctx, store); err != nil {
		return err
	}
	if id := r.Node.ClusterID; id != "" && id != r.clusterID && !r.Node.KeepClusterID {
		return fmt.Errorf("the backup is of the cluster %s, and this node is configured with the cluster id %s", r.clusterID, id)
	}
	return nil
}

func (r *nodeRestore) chooseCut(ctx context.Context) error {
	choice := r.Choice
	if r.resumed != nil {
		choice.Cut = r.resumed.Cut
	}
	name, err := r.choose(choice)
	if err == nil && r.resumed != nil && !r.fits(name) {
		err = fmt.Errorf("%s has an unfinished restore of the cut %v; go on with --cut, or empty the data directories", r.settings.Dir, name)
	}
	if err == nil {
		r.cut, r.old, err = r.load(ctx, name)
	}
	return err
}

// checkNodeFits refuses settings with which the restored cluster could not start, or would lack partitions.
func (r *nodeRestore) checkNodeFits(context.Context) error {
	s := r.settings
	var brokers []int32
	for t := range r.old.Topics() {
		for _, p := range t.Partitions {
			brokers = append(brokers, slices.DeleteFunc(slices.Clone(p.Replicas), func(id int32) bool { return slices.Contains(brokers, id) })...)
		}
	}
	slices.Sort(brokers)
	isTiered := false
	for _, p := range r.cut.Partitions {
		isTiered = isTiered || p.LogStart < p.Start
	}
	switch {
	case isTiered && s.Roles.Broker && s.Remote.URL == "":
		return fmt.Errorf("the backup has tiered topics, whose older records stay in the store; give this node its URL in %s", config.RemoteURL)
	case isTiered && s.Roles.Broker && r.From != "" && r.From != s.Remote.URL: // Even a copy would lack the ledgers that the restore writes.
		return fmt.Errorf("the backup has tiered topics, whose older records stay in the store, and %[1]s of this node differs from --from; "+
			"set %[1]s to the store with the backup, and leave out --from. To move to another store, copy all objects first", config.RemoteURL)
	case r.SingleNode && !(s.IsSingleNode() && s.Roles.Broker && s.Roles.Controller):
		return errors.New("--single-node needs the settings of a node that is broker and controller, and names no other node")
	case r.SingleNode:
	case s.IsSingleNode() && slices.ContainsFunc(brokers, func(id int32) bool { return id != s.NodeID }):
		return fmt.Errorf("the backup has replicas on the brokers %v, and these settings are those of the single node %d; "+
			"add --single-node, or give each node its old node.id and controller.quorum.voters", brokers, s.NodeID)
	case !s.Roles.Broker && slices.Contains(brokers, s.NodeID):
		return fmt.Errorf("node %d has replicas in the backup, so add broker to its process.roles", s.NodeID)
	case !s.IsSingleNode() && len(s.Quorum.Voters) == 0 && !slices.ContainsFunc(r.cut.Metadata.Voters, hasEndpoints):
		return errors.New("the backup does not say where the voters are, so name them in controller.quorum.voters on all nodes")
	}
	return nil
}

// chooseGeneration joins the restore that other nodes have begun, or else takes the next generation.
func (r *nodeRestore) chooseGeneration(ctx context.Context) (err error) {
	newest := r.listing.Generation()
	var from catalog.Name
	hasFinished := false
	for _, other := range r.listing.Restores {
		if other.Generation == newest {
			from, hasFinished = other.From, hasFinished || other.Node == r.settings.NodeID
		}
	}
	_, hasRun := r.listing.Newest(func(n catalog.Name) bool { return n.Generation == newest })
	// A cluster without a backup leaves no cut. Its twin would have the same epochs, and so adopt its tiered records.
	if !hasRun && hasFinished && from == r.cut.Name && r.resumed == nil && !r.ReadOnly {
		if hasRun, err = r.hasLeaderClaimed(ctx, r.cut, newest); err != nil {
			return err
		}
	}
	switch {
	case r.resumed != nil:
		if r.generation = r.resumed.Generation; r.generation < newest && !r.ReadOnly {
			return fmt.Errorf("another restore has begun since this one; empty the data directories, and restore the cut %v", from)
		}
	case r.ReadOnly: // All nodes of a drill must get the same number, whatever happens in the store meanwhile.
		r.generation = r.cut.Name.Generation + 1
	case from == r.cut.Name && hasRun && hasFinished && !r.StartOver: // A script that runs at each start must not go back in time.
		return fmt.Errorf("node %d was restored from this cut before, and that cluster has run since. If only this node has lost its disk, "+
			"start it empty. If all have, choose a newer cut, or add --start-over", r.settings.NodeID)
	case r.settings.IsSingleNode():
		r.generation = newest + 1
	case from == r.cut.Name && !(hasRun && hasFinished):
		r.generation = newest
	case !hasRun && newest > 0 && !r.StartOver:
		return fmt.Errorf("a restore of the cut %v has begun, and all nodes must use the same cut; use that one, "+
			"or add --start-over and empty the directories of all nodes that it has filled", from)
	default:
		r.generation = newest + 1
	}
	return nil
}

// begin marks the directory, and stops the backup of the old cluster, whose sweeps could delete the cut.
func (r *nodeRestore) begin(ctx context.Context) error {
	text, err := json.Marshal(attempt{r.cut.Name.String(), r.generation, r.settings.NodeID, r.SingleNode, r.ReadOnly})
	if err != nil {
		return err
	}
	if err := r.mark(ctx, -1); err != nil {
		return err
	}
	if err := errors.Join(r.fs.MkdirAll(r.settings.Dir, 0o755), r.fs.SyncDir(filepath.Dir(r.settings.Dir))); err != nil {
		return err
	}
	return vfs.WriteFileAtomic(r.fs, r.unfinishedPath(), text)
}

// mark tells the store that the restore has begun, or that a node has finished it.
func (r *nodeRestore) mark(ctx context.Context, node int32) error {
	if r.ReadOnly {
		return nil
	}
	own := catalog.Restore{Generation: r.generation, From: r.cut.Name, Node: node}
	if err := r.Retry(ctx, func() error { return objectstore.PutBytes(ctx, r.source.Store, own.Key(), nil) }); err != nil {
		return fmt.Errorf("%w; a restore must write to the store, unless it has --read-only", err)
	}
	if err := r.Retry(ctx, func() error { return remote.RaiseGeneration(ctx, r.source.Store, r.generation) }); err != nil {
		return err
	}
	now, err := r.List(ctx, "")
	for _, other := range now.Restores {
		if other.Generation > own.Generation || other.Generation == own.Generation && other.From != own.From {
			return fmt.Errorf("a restore of the cut %v has begun at the same time; choose one cut, and restore all nodes with --start-over", other.From)
		}
	}
	return err
}

// preview says what the restore will do, and what is lost.
func (r *nodeRestore) preview(ctx context.Context, p *plan) {
	r.describe(r.out, r.cut, r.old)
	fmt.Fprintf(r.out, "Node %d gets %d replicas with %s.\n\n", r.settings.NodeID, len(p.replicas), units.FormatBytes(p.sizeBytes))
	fmt.Fprintf(r.out, "LOST: all that happened after %s. Transactions that had not ended by then are aborted.\n", formatTime(r.cut.Time))
	r.listKnownLosses(ctx)
	var err error
	if r.previewed, err = r.listTieredLosses(ctx, r.cut, r.old, r.out, nil); err != nil {
		fmt.Fprintf(r.out, "WARNING: a list of tiered records cannot be read: %v\n", err)
	}
	newest := r.listing.Cuts[len(r.listing.Cuts)-1]
	switch age := time.Since(time.UnixMilli(newest.Ms)); {
	case r.ReadOnly:
		fmt.Fprintln(r.out, "\nThis is a drill. The restored cluster never writes to the store, and the old one is not disturbed.")
		return
	case age < time.Minute && newest.Generation < r.generation:
		fmt.Fprintf(r.out, "\nWARNING: the old cluster wrote to the store %v ago. If it still runs, stop it first, or use --read-only.", age.Round(time.Second))
	}
	fmt.Fprintf(r.out, "\nThe restored cluster takes the store over, as generation %d. The old one can no longer write to it.\n", r.generation)
	if !r.settings.Remote.Backup && r.settings.Roles.Broker {
		fmt.Fprintf(r.out, "WARNING: these settings lack %s=true, so the restored cluster will have no backup.\n", config.BackupEnable)
	}
}

// listKnownLosses compares the cut with the newest one, which may know of more records.
func (r *nodeRestore) listKnownLosses(ctx context.Context) {
	const listed = 20
	later, im := r.cut, r.old
	if newest, _ := r.listing.Newest(func(n catalog.Name) bool { return n.Generation == r.cut.Name.Generation }); newest != r.cut.Name {
		var err error
		if later, im, err = r.load(ctx, newest); err != nil {
			fmt.Fprintf(r.out, "The store has later cuts, but the newest cannot be read: %v\n", err)
			return
		}
		fmt.Fprintf(r.out, "The store knows the cluster up to %s.\n", formatTime(later.Time))
	}
	var lines []string
	for t := range im.Topics() {
		var offsets int64
		for _, p := range t.Partitions {
			offsets += max(later.Partitions[idOf(t, p)].HighWatermark-r.cut.Partitions[idOf(t, p)].End(), 0)
		}
		if _, ok := r.old.TopicByID(t.ID); !ok {
			lines = append(lines, fmt.Sprintf("the topic %s, with %d offsets", t.Name, offsets))
		} else if offsets > 0 {
			lines = append(lines, fmt.Sprintf("%d offsets of %s", offsets, t.Name))
		}
	}
	for _, line := range lines[:min(len(lines), listed)] {
		fmt.Fprintln(r.out, "  lost:", line)
	}
	if len(lines) > listed {
		fmt.Fprintf(r.out, "  lost: offsets of %d more topics\n", len(lines)-listed)
	}
}
