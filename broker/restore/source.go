package restore

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/backup"
	"github.com/moldau-broker/moldau/broker/internal/backup/catalog"
	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/internal/objectstore"
	"github.com/moldau-broker/moldau/internal/units"
	"github.com/moldau-broker/moldau/protocol/config"
)

// Choice selects a restore point. The zero value selects the newest consistent one.
type Choice struct {
	RestorePoint string    // The name of a restore point. It overrides the other fields.
	At           time.Time // If not zero, only restore points up to this time count.
	// AllowInconsistent also accepts restore points that may have partly committed transactions, or group offsets beyond the end of
	// a partition.
	AllowInconsistent bool
}

func (s *source) accepts(c Choice, n catalog.Name) bool {
	if c.RestorePoint != "" {
		return n.String() == c.RestorePoint
	}
	return (n.Consistent || c.AllowInconsistent) && (c.At.IsZero() || !s.times[n].After(c.At))
}

// source is the backup in a store.
type source struct {
	backup.Reader
	clusterID string
	listing   catalog.Listing
	times     map[catalog.Name]time.Time // From Listing.Times, which corrects for wrong clocks.
}

// tries is how often a call to the store is attempted; the attempts take about a minute in total. parallel is how many small reads
// may run at once.
const tries, parallel = 12, 16

var errUnusedStore = fmt.Errorf("no cluster has used this store: it has no object %q; check the bucket and the prefix", objectstore.ClusterKey)

func openSource(ctx context.Context, store objectstore.Store) (s *source, err error) {
	s = &source{Store: store, Tries: 3, Parallel: parallel} // Few attempts at first, so that a wrong URL fails quickly.
	err = s.Retry(ctx, func() error {
		s.clusterID, err = objectstore.Owner(ctx, store)
		return err
	})
	if errors.Is(err, objectstore.ErrNotFound) {
		return nil, errUnusedStore
	}
	if s.Tries = tries; err == nil {
		s.listing, err = s.List(ctx, "")
		s.times = s.listing.Times(time.Now())
	}
	return s, err
}

func (s *source) choose(c Choice) (catalog.Name, error) {
	name, ok := s.listing.Newest(func(n catalog.Name) bool { return s.accepts(c, n) })
	points := s.listing.Points
	switch {
	case ok:
		return name, nil
	case len(points) == 0:
		return name, errors.New("the store has no backup; did the cluster run with moldau.backup.enable=true?")
	case c.RestorePoint != "":
		return name, fmt.Errorf("the store has no restore point %s; it may have expired", c.RestorePoint)
	case !c.At.IsZero() && s.times[points[0]].After(c.At):
		return name, fmt.Errorf("the store has no restore point from before %s; the oldest is from %s", formatTime(c.At), formatTime(s.times[points[0]]))
	}
	return name, errors.New("the store has no consistent restore point for that time; --allow-inconsistent accepts one in which transactions may be incomplete")
}

func (s *source) load(ctx context.Context, name catalog.Name) (*catalog.RestorePoint, *controller.Image, error) {
	point, err := s.Load(ctx, s.listing, name)
	if errors.Is(err, catalog.ErrCorrupt) {
		return nil, nil, fmt.Errorf("%w; choose a restore point from before that object with --at", err)
	}
	if err != nil {
		return nil, nil, err
	}
	im, err := buildImage(s.clusterID, point.Metadata.Records)
	return point, im, err
}

func buildImage(clusterID string, records [][]byte) (*controller.Image, error) {
	builder := controller.NewImageBuilder(clusterID, nil)
	for _, r := range records {
		if err := checkRecord(r); err != nil {
			return nil, fmt.Errorf("the metadata of the restore point: %w: %w", catalog.ErrCorrupt, err)
		}
		if err := builder.Replay(coordinator.RecordMetadata{}, coordinator.Record{Value: r}); err != nil {
			return nil, fmt.Errorf("the metadata of the restore point cannot be read; use the release that has written it: %.300q", err.Error())
		}
	}
	im, _ := builder.Image(0, -1, 0) // A snapshot has no open transaction.
	if err := checkImage(im); err != nil {
		return nil, fmt.Errorf("the metadata of the restore point: %w: %w", catalog.ErrCorrupt, err)
	}
	return im, nil
}

func (s *source) describe(out io.Writer, point *catalog.RestorePoint, im *controller.Image) {
	var size int64
	for _, p := range point.Partitions {
		size += catalog.SizeOf(p.Extents)
	}
	addFact(out, "restore_point", point.Name.String())
	addFact(out, "time", formatTime(s.times[point.Name]))
	addFact(out, "consistent", point.Name.Consistent)
	fmt.Fprintf(out, "Cluster %s, restore point %v\n", s.clusterID, point.Name)
	fmt.Fprintf(out, "It contains the cluster as of %s (%v ago): %s, %s, %s.\n",
		formatTime(s.times[point.Name]), time.Since(s.times[point.Name]).Round(time.Second), units.Count(im.TopicCount(), "topic"), units.Count(len(point.Partitions), "partition"), units.FormatBytes(size))
	if s.times[point.Name].Sub(point.Time).Abs() > time.Minute {
		fmt.Fprintf(out, "WARNING: the clock of broker %d or of this machine is wrong, so that time is an estimate. The broker has noted %s.\n",
			point.Name.Node, formatTime(point.Time))
	}
	var leftOut []string
	for t := range im.Topics() {
		if isLeftOut(point, t) {
			leftOut = append(leftOut, t.Name)
		}
	}
	if len(leftOut) > 0 {
		fmt.Fprintf(out, "EXCLUDED by %s, and empty after a restore: %s\n", config.BackupExclude, strings.Join(leftOut, ", "))
	}
	if !point.Name.Consistent {
		fmt.Fprintf(out, "WARNING: the restore point is inconsistent (%s). Transactions may be incomplete, and groups may be ahead of their records.\n", point.Trouble)
	}
}

func isLeftOut(point *catalog.RestorePoint, t *controller.Topic) bool {
	return slices.ContainsFunc(t.Partitions, func(p *controller.Partition) bool { return point.Partitions[idOf(t, p)].LeftOut })
}

func idOf(t *controller.Topic, p *controller.Partition) catalog.ID {
	return catalog.ID{Topic: t.ID, Index: p.ID}
}

func formatTime(t time.Time) string { return t.UTC().Format(time.RFC3339) }

// readerFor returns a reader for the extents. To limit memory, the reader downloads fewer of them in parallel if the largest one is large.
func (s *source) readerFor(extents []catalog.Extent) backup.Reader {
	r, largest := s.Reader, int64(1)
	for _, e := range extents {
		largest = max(largest, e.Size)
	}
	r.Parallel = int(min(max(64<<20/largest, 2), parallel))
	return r
}
