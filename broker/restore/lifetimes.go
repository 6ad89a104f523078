package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"text/tabwriter"

	"github.com/moldau-broker/moldau/broker/internal/backup/catalog"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/internal/objectstore"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// A lifetime describes the span of restore points in which one topic existed, for finding the topic after its deletion. A topic name
// gets a new lifetime each time the topic is created again, and each time the cluster is restored.
type lifetime struct {
	id    kafkaid.ID
	first catalog.Name // The first restore point that contains the topic.
	// The field last is the newest consistent restore point that has the topic's records. chosen is the newest restore
	// point that has them and matches the user's Choice. Either is zero if there is no such restore point.
	last, chosen catalog.Name
	partitions   int
	offsets      int64 // How many offsets the topic's partitions span in the restore point last.
}

// findLifetimes returns the range of restore points of each topic that has had the given name, oldest first. It reads all restore
// points, because a topic may have existed only briefly. In each result, the field chosen is the newest restore point that matches c.
func (s *source) findLifetimes(ctx context.Context, c Choice, name string, out io.Writer) (lifetimes []*lifetime, err error) {
	wanted, _ := s.choose(c)
	for _, end := range s.listing.ChainEnds() {
		var read catalog.Name
		var seen *catalog.Metadata
		var im *controller.Image
		for point, failed := range s.Walk(ctx, s.listing, end) {
			if err = failed; err == nil && point.Metadata != seen {
				seen = point.Metadata
				im, err = buildImage(s.clusterID, seen.Records)
			}
			if err != nil {
				break
			}
			read = point.Name
			if t, ok := im.Topic(name); ok {
				lifetimes = extendLifetime(lifetimes, point, t, s.accepts(c, point.Name))
			}
		}
		if err == nil {
			continue
		}
		hasWanted := wanted.Compare(read.Stamp) > 0 && slices.Contains(s.listing.Chain(end), wanted)
		if hasWanted || !errors.Is(err, catalog.ErrCorrupt) && !errors.Is(err, objectstore.ErrNotFound) {
			return nil, err
		}
		fmt.Fprintf(out, "WARNING: some restore points up to %s cannot be read: %v\n", formatTime(s.times[end]), err)
	}
	slices.SortFunc(lifetimes, func(a, b *lifetime) int { return a.first.Compare(b.first.Stamp) })
	return lifetimes, nil
}

// extendLifetime records in lifetimes that point contains the topic t, and returns the updated slice. The parameter fits says whether point
// matches the user's Choice. The calls need not be in time order, because two brokers may have written restore points at the same time.
func extendLifetime(lifetimes []*lifetime, point *catalog.RestorePoint, t *controller.Topic, fits bool) []*lifetime {
	n := point.Name
	i := slices.IndexFunc(lifetimes, func(l *lifetime) bool { return l.id == t.ID && l.first.Generation == n.Generation })
	if i < 0 {
		i, lifetimes = len(lifetimes), append(lifetimes, &lifetime{id: t.ID, first: n})
	}
	l := lifetimes[i]
	if n.Compare(l.first.Stamp) < 0 {
		l.first = n
	}
	if isLeftOut(point, t) {
		return lifetimes
	}
	if fits && n.Compare(l.chosen.Stamp) > 0 {
		l.chosen = n
	}
	if n.Consistent && n.Compare(l.last.Stamp) > 0 {
		l.last, l.partitions, l.offsets = n, len(t.Partitions), 0
		for _, p := range t.Partitions {
			log := point.Partitions[idOf(t, p)]
			l.offsets += log.End() - log.LogStart
		}
	}
	return lifetimes
}

func (s *source) printLifetimes(out io.Writer, lifetimes []*lifetime) {
	table := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "TOPIC ID\tFROM\tTO\tPARTITIONS\tOFFSETS\tLAST CONSISTENT RESTORE POINT")
	var facts []map[string]any
	for _, l := range lifetimes {
		id, from := l.id.String(), formatTime(s.times[l.first])
		fact := map[string]any{"topic_id": id, "from": from}
		facts = append(facts, fact)
		fmt.Fprintf(table, "%s\t%s\t", id, from)
		if l.last == (catalog.Name{}) {
			fmt.Fprintln(table, "-\t-\t-\tnone has its records")
			continue
		}
		fact["to"], fact["partitions"], fact["offsets"], fact["restore_point"] = formatTime(s.times[l.last]), l.partitions, l.offsets, l.last.String()
		fmt.Fprintf(table, "%s\t%d\t%d\t%v\n", formatTime(s.times[l.last]), l.partitions, l.offsets, l.last)
	}
	addFact(out, "topics", facts)
	_ = table.Flush() // Like the rest of the report, ignore write errors.
}

// chooseLifetime returns the newest restore point that matches c and contains the named topic. If several topics have
// had that name, it prints them, and fails unless c.At is set.
func (s *source) chooseLifetime(ctx context.Context, c Choice, name string, out io.Writer) (catalog.Name, error) {
	lifetimes, err := s.findLifetimes(ctx, c, name, out)
	if err != nil {
		return catalog.Name{}, err
	}
	if len(lifetimes) == 0 {
		return catalog.Name{}, fmt.Errorf("the backup has no topic %s", name)
	}
	newest := slices.MaxFunc(lifetimes, func(a, b *lifetime) int {
		return cmp.Or(a.chosen.Compare(b.chosen.Stamp), a.first.Compare(b.first.Stamp))
	})
	if slices.ContainsFunc(lifetimes, func(l *lifetime) bool { return l.id != newest.id }) {
		fmt.Fprintf(out, "The topic %s was deleted and created again. The backup has these topics of that name, the earlier ones first:\n", name)
		if s.printLifetimes(out, lifetimes); c.At.IsZero() {
			return catalog.Name{}, fmt.Errorf("the backup has several topics with the name %s; choose one with --restore-point or --at", name)
		}
	}
	if newest.chosen == (catalog.Name{}) {
		return catalog.Name{}, fmt.Errorf("no consistent restore point at or before that time contains the records of %s; the topic is newer, or was excluded. See moldau backup list --topic %[1]s", name)
	}
	return newest.chosen, nil
}
