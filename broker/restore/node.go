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

	"github.com/moldau-broker/moldau/broker"
	"github.com/moldau-broker/moldau/broker/internal/backup/catalog"
	"github.com/moldau-broker/moldau/broker/internal/datadir"
	"github.com/moldau-broker/moldau/broker/internal/node"
	"github.com/moldau-broker/moldau/broker/internal/security/userlist"
	"github.com/moldau-broker/moldau/broker/internal/settings"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/internal/host"
	"github.com/moldau-broker/moldau/internal/lineage"
	"github.com/moldau-broker/moldau/internal/objectstore"
	"github.com/moldau-broker/moldau/internal/units"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/config"
)

const lostNodesAdvice = "If only some nodes are lost, do not restore: start them with empty data directories. " +
	"With a dynamic quorum, then also run moldau cluster replace."

// Options holds the options of the function Node, which restores one node from a backup.
type Options struct {
	// Node is the configuration with which the restored node will run. The restore reads it, but does not start the node.
	Node broker.Config
	// From is the URL of the store with the backup. Default: the node's moldau.remote.url.
	From string
	Choice
	// SingleNode gives all partitions to this node, with one replica.
	SingleNode bool
	// Brokers are the ids of all brokers of the restored cluster. Default: those of the restore point.
	Brokers []int32
	// ReadOnly makes a test restore: neither the restore nor the restored cluster ever writes to the store.
	ReadOnly bool
	// StartOver abandons an earlier restore. It is needed in two cases: to choose another restore point while the cluster
	// of the earlier restore has not run yet, and to restore a node from the same restore point a second time.
	StartOver bool
	// TakeOver skips the check that the old cluster has stopped.
	TakeOver bool
	// SkipCorrupt makes the restore continue if records are corrupt or missing. The partition then loses those records and all earlier ones.
	SkipCorrupt bool
	// Apply makes Node perform the restore. If it is false, Node only prints what it would do.
	Apply bool
}

// ErrNotEmpty means that the node has data already.
var ErrNotEmpty = errors.New("the node already has data, and a restore never overwrites data")

// attempt holds the options of an unfinished restore. It is stored as JSON in the file datadir.UnfinishedRestore.
type attempt struct {
	RestorePoint         string `json:"Cut"`
	Generation           int32
	NodeID               int32
	SingleNode, ReadOnly bool
	Brokers              []int32 `json:",omitempty"`
	MayHaveVoted         bool    `json:",omitzero"`
}

type nodeRestore struct {
	Options
	*source
	settings *settings.Settings
	fs       vfs.FS
	out      io.Writer

	resumed      *attempt
	point        *catalog.RestorePoint
	old          *controller.Image // The cluster metadata in the restore point.
	generation   int32
	newID        string   // The cluster id after the restore.
	mayHaveVoted bool     // The node is a controller of a restored cluster that has already run, so it may have voted.
	hasTakenOver bool     // This restore has stored the object that stops the old cluster's backup (the restore marker).
	unreadable   error    // Why the list of a partition's tiered segments could not be read for the preview, or nil.
	previewed    []string // The messages about lost tiered records that the preview has printed, so that none is repeated.
}

// Node fills the empty data directories of a stopped node from a backup. If it is interrupted, the node cannot start,
// and the next call resumes the restore. If one of its initial checks fails, it changes no file and no object.
func Node(ctx context.Context, o Options, out io.Writer) (err error) {
	r := &nodeRestore{Options: o, fs: cmp.Or[vfs.FS](o.Node.FS, vfs.OS), out: out}
	if r.settings, err = settings.Parse(o.Node.Settings, o.Node.Dir, o.Node.Listen); err != nil {
		return err
	}
	if r.Brokers = slices.Compact(slices.Sorted(slices.Values(o.Brokers))); o.SingleNode && len(o.Brokers) == 0 {
		r.Brokers = []int32{r.settings.NodeID}
	}
	for _, step := range []func(context.Context) error{
		r.checkDirectories, r.openStore, r.chooseRestorePoint, r.checkNodeFits, r.checkOwnStore, r.checkBrokers, r.checkVoters, r.chooseGeneration,
		r.checkRoomForGaps, r.checkTopicSettings, r.checkPacks,
	} {
		if err := step(ctx); err != nil {
			return err
		}
	}
	plan, err := r.plan(ctx)
	if err != nil {
		return err
	}
	if err := r.checkDynamicSettings(plan); err != nil {
		return err
	}
	r.preview(ctx, plan)
	if !o.Apply {
		fmt.Fprintf(out, "\nNothing was changed. To restore, run this command %s with:\n  --restore-point %v --apply\n", r.where(), r.point.Name)
		return nil
	}
	if err := r.checkOldClusterIsGone(ctx); err != nil {
		return err
	}
	if o.RestorePoint == "" && r.resumed == nil && !r.isAlone() {
		return fmt.Errorf("all nodes must use the same restore point; run this command on each node with --restore-point %v", r.point.Name)
	}
	if err := r.checkCanFinish(plan); err != nil {
		return err
	}
	if err = r.begin(ctx, plan); err == nil {
		err = r.write(ctx, plan)
	} else if !r.hasTakenOver {
		return err
	}
	if errors.Is(err, errLostRecords) {
		return fmt.Errorf("the restore is not finished: %w. moldau remote verify lists all such objects. Recover them, and run the same command again. %s", err, corruptionAdvice)
	}
	if err != nil {
		return fmt.Errorf("the restore is not finished: %w; run the same command again to resume", err)
	}
	if r.isAlone() {
		fmt.Fprintln(out, "The node has been restored. Start it, and then restart the clients.")
	} else {
		fmt.Fprintf(out, "Node %d has been restored. After you have restored all controllers and brokers %v, start them, and then restart the clients.\n",
			r.settings.NodeID, r.neededBrokers())
	}
	return nil
}

func (r *nodeRestore) where() string {
	if r.isAlone() {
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
	if a := r.resumed; cmp.Or(r.RestorePoint, a.RestorePoint) != a.RestorePoint || a.NodeID != r.settings.NodeID || a.SingleNode != r.SingleNode || a.ReadOnly != r.ReadOnly ||
		!a.SingleNode && !slices.Equal(a.Brokers, r.Brokers) {
		return fmt.Errorf("%s has an unfinished restore with other options: %s; repeat those, or empty the data directories", r.settings.Dir, text)
	}
	return nil
}

func (r *nodeRestore) openStore(ctx context.Context) (err error) {
	store, err := r.storeAt(cmp.Or(r.From, r.settings.Remote.URL))
	if err != nil {
		return err
	}
	if r.source, err = openSource(ctx, store); err != nil {
		return err
	}
	if id := r.Node.ClusterID; id != "" && !lineage.AreRelated(id, r.clusterID) && !r.Node.KeepClusterID {
		return fmt.Errorf("the backup is of the cluster %s, and this node is configured with the cluster id %s", r.clusterID, id)
	}
	return nil
}

func (r *nodeRestore) storeAt(url string) (objectstore.Store, error) {
	plugins, harness := node.SplitPlugins(r.Node.Plugins)
	switch {
	case harness.Remote != nil && url == r.settings.Remote.URL:
		return harness.Remote, nil
	case url == "":
		return nil, fmt.Errorf("name the store with --from or %s", config.RemoteURL)
	}
	store, err := host.OpenStore(plugins, url, r.fs)
	if err != nil {
		return nil, fmt.Errorf("the URL of the store: %w", err)
	}
	return store, nil
}

func (r *nodeRestore) chooseRestorePoint(ctx context.Context) error {
	choice := r.Choice
	if r.resumed != nil {
		choice.RestorePoint = r.resumed.RestorePoint
	}
	name, err := r.choose(choice)
	if err == nil && r.resumed != nil && !r.accepts(r.Choice, name) {
		err = fmt.Errorf("%s has an unfinished restore from the restore point %v; resume it with --restore-point, or empty the data directories", r.settings.Dir, name)
	}
	if err == nil {
		r.point, r.old, err = r.load(ctx, name)
	}
	return err
}

// checkNodeFits fails if the node's settings give it no access to the tiered records, or conflict with --single-node.
func (r *nodeRestore) checkNodeFits(context.Context) error {
	s := r.settings
	isTiered := false
	for _, p := range r.point.Partitions {
		isTiered = isTiered || p.LogStart < p.Start
	}
	switch {
	case isTiered && s.Roles.Broker && s.Remote.URL == "":
		return fmt.Errorf("the backup has tiered topics, whose older records stay in the store; give this node its URL in %s", config.RemoteURL)
	// The restore writes its lists of tiered segments to the store of --from, so the node must read from that same store.
	case isTiered && s.Roles.Broker && r.From != "" && r.From != s.Remote.URL:
		return fmt.Errorf("the backup has tiered topics, whose older records stay in the store, and %[1]s of this node differs from --from; "+
			"set %[1]s to the store with the backup, and leave out --from. To move to another store, copy all objects first", config.RemoteURL)
	case r.SingleNode && len(r.Brokers) > 1:
		return errors.New("give either --single-node or --brokers")
	case r.SingleNode && !(s.IsSingleNode() && s.Roles.Broker && s.Roles.Controller):
		return errors.New("--single-node needs the settings of a node that is broker and controller, and names no other node")
	}
	return nil
}

func (r *nodeRestore) preview(ctx context.Context, p *plan) {
	r.describe(r.out, r.point, r.old)
	fmt.Fprintf(r.out, "Node %d will hold %s (%s).\n", r.settings.NodeID, units.Count(len(p.replicas), "replica"), units.FormatBytes(p.sizeBytes))
	r.describeBrokers(p)
	r.describeUsers()
	r.describeMirrors()
	r.warnOfLaterMirrors(ctx)
	fmt.Fprintf(r.out, "The restored cluster gets the new cluster id %s, so its nodes cannot join the old cluster.\n\n", r.newID)
	fmt.Fprintf(r.out, "LOST: everything written after %s. Transactions that were still open at that time are aborted.\n", formatTime(r.times[r.point.Name]))
	r.listKnownLosses(ctx)
	if r.SkipCorrupt {
		fmt.Fprintln(r.out, "LOST: all records of a partition up to and including its last corrupt or missing ones. moldau remote verify lists them.")
	}
	r.warnOfRetention(ctx, p)
	var err error
	if r.previewed, err = r.listTieredLosses(ctx, r.point, r.old, r.out, nil); err != nil {
		fmt.Fprintf(r.out, "WARNING: a list of tiered records cannot be read: %v\n", err)
		r.unreadable = err
	}
	if r.ReadOnly {
		fmt.Fprintln(r.out, "\nThis is a test restore. The restored cluster never writes to the store, and the old one is not affected.")
		return
	}
	fmt.Fprintf(r.out, "\nThe restored cluster takes over the store as generation %d. The old cluster can no longer write to it.\n", r.generation)
	if !r.Apply && r.mustCheckOldCluster() {
		fmt.Fprintln(r.out, "--apply therefore fails while the old cluster is running.\n"+lostNodesAdvice)
	}
	if !r.settings.Remote.Backup && r.settings.Roles.Broker {
		fmt.Fprintf(r.out, "WARNING: these settings lack %s=true, so the restored cluster will have no backup.\n", config.BackupEnable)
	}
}

// listKnownLosses prints the topics and offsets that the restore loses. To find them, it compares the chosen restore
// point with the newest restore point of the same cluster.
func (r *nodeRestore) listKnownLosses(ctx context.Context) {
	const listed = 20
	later, im := r.point, r.old
	if newest, _ := r.listing.Newest(func(n catalog.Name) bool { return n.Generation == r.point.Name.Generation }); newest != r.point.Name {
		var err error
		if later, im, err = r.load(ctx, newest); err != nil {
			fmt.Fprintf(r.out, "The store has later restore points, but the newest cannot be read: %v\n", err)
			return
		}
		fmt.Fprintf(r.out, "The store contains data from this cluster up to %s.\n", formatTime(r.times[later.Name]))
	}
	var lines []string
	for t := range im.Topics() {
		var offsets int64
		for _, p := range t.Partitions {
			offsets += max(later.Partitions[idOf(t, p)].HighWatermark-r.point.Partitions[idOf(t, p)].End(), 0)
		}
		if _, ok := r.old.TopicByID(t.ID); !ok {
			lines = append(lines, fmt.Sprintf("the topic %s, with %s", t.Name, units.Count(offsets, "offset")))
		} else if offsets > 0 {
			lines = append(lines, fmt.Sprintf("%s of %s", units.Count(offsets, "offset"), t.Name))
		}
	}
	for _, line := range lines[:min(len(lines), listed)] {
		fmt.Fprintln(r.out, "  lost:", line)
	}
	if len(lines) > listed {
		fmt.Fprintf(r.out, "  lost: offsets of %s\n", units.Count(len(lines)-listed, "more topic"))
	}
}

// describeUsers prints the users whose password in the node's settings differs from the backup. The settings win when the node first starts.
func (r *nodeRestore) describeUsers() {
	if names, err := userlist.ChangedByRestore(r.old, r.settings.Security.Users); err != nil {
		fmt.Fprintf(r.out, "WARNING: %s: %v\n", config.FirstUsers, err)
	} else if len(names) > 0 {
		fmt.Fprintf(r.out, "The users %q get the passwords of these settings at first startup, which differ from the backup.\n", names)
	}
}
