package restore

import (
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/backup/catalog"
	"github.com/moldau-broker/moldau/internal/units"
	"github.com/moldau-broker/moldau/logstore/objectstore"
	"github.com/moldau-broker/moldau/logstore/remote"
)

// CollectGarbage lists the objects of the backup that no restore to a time within keep needs. It deletes them if apply is
// true. The newest whole cut always stays. It also lists the folders of unknown tiered topics, and never deletes those.
func CollectGarbage(ctx context.Context, store objectstore.Store, keep time.Duration, apply bool, out io.Writer) error {
	s, err := openSource(ctx, store)
	if err != nil {
		return err
	}
	s.describeCuts(out)
	oldest := time.Now().Add(-keep)
	g, err := s.FindGarbage(ctx, oldest)
	if err != nil {
		return err
	}
	fmt.Fprintf(out, "No restore to %s or later needs %d cuts and %d packs with %s.\n", formatTime(oldest), len(g.Cuts), len(g.Packs), units.FormatBytes(g.Bytes))
	switch {
	case len(g.Cuts)+len(g.Packs) == 0:
	case !apply:
		fmt.Fprintln(out, "Nothing was changed. To delete them, run this command again with --apply.")
	default:
		if err := s.Delete(ctx, g); err != nil {
			return err
		}
		fmt.Fprintln(out, "They are deleted.")
	}
	return s.listUnknownTopics(ctx, out)
}

// topicFolder sums up the objects of a tiered topic.
type topicFolder struct {
	objects, sizeBytes int64
	written            time.Time
}

// listUnknownTopics prints the folders of topics that the newest cut lacks, and that no broker has marked as deleted.
// No cluster sweeps those, because they may belong to metadata that was lost.
func (s *source) listUnknownTopics(ctx context.Context, out io.Writer) error {
	folders, err := s.listTopicFolders(ctx)
	if err != nil || len(folders) == 0 {
		return err
	}
	heading := "The store has no cut that says which topics exist. It has these folders of tiered topics:"
	if newest, ok := s.listing.Newest(func(catalog.Name) bool { return true }); ok {
		cut, _, err := s.load(ctx, newest)
		if err != nil {
			return err
		}
		for id := range cut.Partitions {
			delete(folders, remote.TopicFolder(id.Topic))
		}
		heading = fmt.Sprintf("These folders belong to no topic of the newest cut, which is from %s:", formatTime(cut.Time))
	}
	if len(folders) == 0 {
		return nil
	}
	fmt.Fprintln(out, heading)
	for _, name := range slices.Sorted(maps.Keys(folders)) {
		f := folders[name]
		fmt.Fprintf(out, "  %s  %d objects, %s, last written %s\n", name, f.objects, units.FormatBytes(f.sizeBytes), formatTime(f.written))
	}
	fmt.Fprintln(out, "This command never deletes them. Delete a folder yourself if kafka-topics --describe shows no topic with its id, and you will not restore that topic.")
	return nil
}

// listTopicFolders returns the folders of the tiered topics that are not marked as deleted, by their prefix.
func (s *source) listTopicFolders(ctx context.Context) (map[string]topicFolder, error) {
	var objects, marks []objectstore.Object
	err := s.Retry(ctx, func() (err error) {
		if objects, err = s.Store.List(ctx, remote.TopicsFolder, "", 0); err == nil {
			marks, err = s.Store.List(ctx, remote.DeletedFolder, "", 0)
		}
		return err
	})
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
