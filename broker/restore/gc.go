package restore

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/backup/catalog"
	"github.com/moldau-broker/moldau/internal/objectstore"
	"github.com/moldau-broker/moldau/internal/units"
	"github.com/moldau-broker/moldau/logstore/remote"
)

// Collection holds the options of CollectGarbage.
type Collection struct {
	Keep time.Duration // How far back a restore must be able to go.
	// DailyAndWeekly also deletes the daily and weekly restore points that are older than Keep.
	DailyAndWeekly bool
	// Apply makes CollectGarbage delete the objects. If it is false, CollectGarbage only reports them.
	Apply bool
}

// CollectGarbage lists or deletes the backup objects that no restore needs. It always keeps the newest consistent
// restore point. It also lists the tiered storage folders of unknown topics, but never deletes them.
func CollectGarbage(ctx context.Context, store objectstore.Store, c Collection, out io.Writer) error {
	s, err := openSource(ctx, store)
	if err != nil {
		return err
	}
	s.describeRestorePoints(out)
	oldest := time.Now().Add(-c.Keep)
	expiry := catalog.Expiry{Spared: map[catalog.Name]bool{}}
	for _, n := range s.listing.Points {
		if !s.times[n].Before(oldest) {
			break
		}
		if expiry.Spared[n] = n.Keep != "" && !c.DailyAndWeekly; n.Consistent && s.listing.Stored[n].Before(oldest) {
			expiry.Floor = n
		}
	}
	g, err := s.FindGarbage(ctx, s.listing, expiry)
	if err != nil {
		return err
	}
	fmt.Fprintf(out, "Not needed for a restore to %s or later: %s and %s (%s).\n", formatTime(oldest), units.Count(len(g.Points), "restore point"), units.Count(len(g.Packs), "pack"), units.FormatBytes(g.Bytes))
	addFact(out, "garbage", map[string]any{"restore_points": len(g.Points), "packs": len(g.Packs), "bytes": g.Bytes})
	switch {
	case len(g.Points)+len(g.Packs) == 0:
	case !c.Apply:
		fmt.Fprintln(out, "Nothing was changed. To delete them, run this command again with --apply.")
	default:
		if err := s.checkClock(ctx); err != nil {
			return err
		}
		if err := s.Delete(ctx, g); err != nil {
			return err
		}
		fmt.Fprintln(out, "These objects have been deleted.")
	}
	return s.listUnknownTopics(ctx, out)
}

// checkClock fails if this machine's clock is ahead of the store's, because recent restore points would then look old.
func (s *source) checkClock(ctx context.Context) error {
	clockKey := fmt.Sprintf("backup/clock-%016x", rand.Uint64()) // An empty object that shows the store's time.
	var found []objectstore.Object
	var now time.Time
	err := s.Retry(ctx, func() (err error) {
		now = time.Now()
		if err = objectstore.PutBytes(ctx, s.Store, clockKey, nil); err == nil {
			found, err = s.Store.List(ctx, clockKey, "", 1)
		}
		return cmp.Or(err, s.Store.Delete(ctx, clockKey))
	})
	if err == nil && (len(found) == 0 || now.Sub(found[0].Modified) > time.Minute) {
		err = fmt.Errorf("nothing is deleted, because the store's clock does not confirm that it is %s; correct the clock that is wrong", formatTime(now))
	}
	return err
}

type topicFolder struct {
	objects, sizeBytes int64
	written            time.Time
}

// listUnknownTopics prints the tiered storage folders of topics that are neither in the newest restore point nor marked
// as deleted. Brokers never delete such folders, because the topic's metadata may only have been lost.
func (s *source) listUnknownTopics(ctx context.Context, out io.Writer) error {
	folders, err := s.listTopicFolders(ctx)
	if err != nil || len(folders) == 0 {
		return err
	}
	heading := "The store has no restore point that lists the existing topics. It has these folders of tiered topics:"
	if newest, ok := s.listing.Last(); ok {
		point, _, err := s.load(ctx, newest)
		if err != nil {
			return err
		}
		for id := range point.Partitions {
			delete(folders, remote.TopicFolder(id.Topic))
		}
		heading = fmt.Sprintf("These folders belong to no topic of the newest restore point, which is from %s:", formatTime(s.times[newest]))
	}
	if len(folders) == 0 {
		return nil
	}
	fmt.Fprintln(out, heading)
	for _, name := range slices.Sorted(maps.Keys(folders)) {
		f := folders[name]
		fmt.Fprintf(out, "  %s  %s, %s, last written %s\n", name, units.Count(f.objects, "object"), units.FormatBytes(f.sizeBytes), formatTime(f.written))
	}
	fmt.Fprintln(out, "This command never deletes them. Delete a folder yourself if kafka-topics --describe shows no topic with its id, and you will not restore that topic.")
	return nil
}

// listTopicFolders summarizes each topic's folder in tiered storage, keyed by the folder's prefix. It omits topics that are marked as deleted.
func (s *source) listTopicFolders(ctx context.Context) (map[string]topicFolder, error) {
	objects, err := s.ListObjects(ctx, remote.TopicsFolder, "")
	if err != nil {
		return nil, err
	}
	marks, err := s.ListObjects(ctx, remote.DeletedFolder, "")
	folders := map[string]topicFolder{}
	for _, o := range objects {
		id, _, _ := strings.Cut(strings.TrimPrefix(o.Key, remote.TopicsFolder), "/")
		name := remote.TopicsFolder + id + "/"
		f := folders[name]
		if o.Modified.After(f.written) {
			f.written = o.Modified
		}
		folders[name] = topicFolder{f.objects + 1, f.sizeBytes + o.Size, f.written}
	}
	for _, mark := range marks {
		delete(folders, remote.TopicsFolder+strings.TrimPrefix(mark.Key, remote.DeletedFolder)+"/")
	}
	return folders, err
}
