package restore

import (
	"cmp"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"slices"
	"text/tabwriter"

	"github.com/moldau-broker/moldau/broker/internal/backup/catalog"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/internal/objectstore"
)

// A life is a topic from its creation to its deletion, as the restore points of one generation have it. A name has several
// lives if the topic was deleted and created again.
type life struct {
	id    [16]byte
	first catalog.Name // The first restore point that has it.
	// last is the last consistent restore point that has its records, and chosen is the last one that fits the choice. Both may be zero.
	last, chosen catalog.Name
	partitions   int
	offsets      int64 // In last.
}

// findLives reads all restore points, because a short life shows in only a few. It returns the oldest life first.
func (s *source) findLives(ctx context.Context, c Choice, name string, out io.Writer) (lives []*life, err error) {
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
				lives = noteLife(lives, point, t, s.accepts(c, point.Name))
			}
		}
		if err == nil {
			continue
		}
		hasWanted := wanted.Compare(read.Stamp) > 0 && slices.Contains(s.listing.Chain(end), wanted)
		if hasWanted || !errors.Is(err, catalog.ErrDamaged) && !errors.Is(err, objectstore.ErrNotFound) {
			return nil, err
		}
		fmt.Fprintf(out, "WARNING: some restore points up to %s cannot be read: %v\n", formatTime(s.times[end]), err)
	}
	slices.SortFunc(lives, func(a, b *life) int { return a.first.Compare(b.first.Stamp) })
	return lives, nil
}

// noteLife adds what a restore point has of a topic. The chains of rival leaders overlap, so the restore points may come out of order.
func noteLife(lives []*life, point *catalog.RestorePoint, t *controller.Topic, fits bool) []*life {
	n := point.Name
	i := slices.IndexFunc(lives, func(l *life) bool { return l.id == t.ID && l.first.Generation == n.Generation })
	if i < 0 {
		i, lives = len(lives), append(lives, &life{id: t.ID, first: n})
	}
	l := lives[i]
	if n.Compare(l.first.Stamp) < 0 {
		l.first = n
	}
	if isLeftOut(point, t) {
		return lives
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
	return lives
}

func (s *source) printLives(out io.Writer, lives []*life) {
	table := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "TOPIC ID\tFROM\tTO\tPARTITIONS\tOFFSETS\tLAST CONSISTENT RESTORE POINT")
	var facts []map[string]any
	for _, l := range lives {
		id, from := base64.RawURLEncoding.EncodeToString(l.id[:]), formatTime(s.times[l.first])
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
	_ = table.Flush() // The reports ignore errors of their writer.
}

// chooseLife returns the last restore point that fits and has the topic. It does not choose among several topics of one name,
// unless the choice has a time.
func (s *source) chooseLife(ctx context.Context, c Choice, name string, out io.Writer) (catalog.Name, error) {
	lives, err := s.findLives(ctx, c, name, out)
	if err != nil {
		return catalog.Name{}, err
	}
	if len(lives) == 0 {
		return catalog.Name{}, fmt.Errorf("the backup has no topic %s", name)
	}
	newest := slices.MaxFunc(lives, func(a, b *life) int { return cmp.Or(a.chosen.Compare(b.chosen.Stamp), a.first.Compare(b.first.Stamp)) })
	if slices.ContainsFunc(lives, func(l *life) bool { return l.id != newest.id }) {
		fmt.Fprintf(out, "The topic %s was deleted and created again. The backup has these topics of that name, the earlier ones first:\n", name)
		if s.printLives(out, lives); c.At.IsZero() {
			return catalog.Name{}, fmt.Errorf("the backup has several topics with the name %s; choose one with --restore-point or --at", name)
		}
	}
	if newest.chosen == (catalog.Name{}) {
		return catalog.Name{}, fmt.Errorf("no consistent restore point at or before that time contains the records of %s; the topic is newer, or was excluded. See moldau backup list --topic %[1]s", name)
	}
	return newest.chosen, nil
}
