package restore

import (
	"context"
	"fmt"
	"io"
	"slices"
	"text/tabwriter"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/backup/catalog"
	"github.com/moldau-broker/moldau/internal/objectstore"
	"github.com/moldau-broker/moldau/internal/units"
)

// newestListed is how many of the newest restore points List always prints.
const newestListed = 60

// List prints the available restore points, oldest first, without downloading them. Unless the parameter all is true, it prints
// only a sample of the consistent ones: the oldest, the most recent ones, the daily and weekly ones, and the last of each hour.
func List(ctx context.Context, store objectstore.Store, all bool, out io.Writer) error {
	s, err := openSource(ctx, store)
	if err != nil {
		return err
	}
	if _, err := s.choose(Choice{AllowInconsistent: true}); err != nil {
		return err
	}
	points := s.listing.Points
	if !all {
		points = s.samplePoints()
	}
	table := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "TIME\tAGE\tGENERATION\tKIND\tNAME")
	facts := []map[string]any{}
	for _, n := range points {
		kind, at := map[bool]string{true: "consistent", false: "inconsistent"}[n.Consistent], s.times[n]
		if n.Keep != "" {
			kind = string(n.Keep)
		}
		facts = append(facts, map[string]any{"restore_point": n.String(), "time": formatTime(at), "generation": n.Generation, "kind": kind, "wrong_clock": !at.Equal(n.Noted())})
		if !at.Equal(n.Noted()) {
			kind += ", wrong clock"
		}
		fmt.Fprintf(table, "%s\t%v\t%d\t%s\t%v\n", formatTime(at), time.Since(at).Round(time.Second), n.Generation, kind, n)
	}
	addFact(out, "restore_points", facts)
	if err := table.Flush(); err != nil {
		return err
	}
	if s.describeRestorePoints(out); len(points) < len(s.listing.Points) {
		fmt.Fprintf(out, "Not shown: %s. Add --all to list them.\n", units.Count(len(s.listing.Points)-len(points), "restore point"))
	}
	fmt.Fprintln(out, "An idle cluster creates no new restore points, so an old one can still be up to date. Check with moldau cluster status.")
	return nil
}

func (s *source) samplePoints() []catalog.Name {
	consistent := slices.DeleteFunc(slices.Clone(s.listing.Points), func(n catalog.Name) bool { return !n.Consistent })
	var sample []catalog.Name
	for i, n := range consistent {
		if i == 0 || i >= len(consistent)-newestListed || n.Keep != "" || consistent[i+1].Generation != n.Generation ||
			!s.times[consistent[i+1]].Truncate(time.Hour).Equal(s.times[n].Truncate(time.Hour)) {
			sample = append(sample, n)
		}
	}
	return sample
}

// ListTopic prints every topic in the backup that has had the given name, with its last consistent restore point. It
// reads all restore points.
func ListTopic(ctx context.Context, store objectstore.Store, name string, out io.Writer) error {
	s, err := openSource(ctx, store)
	if err != nil {
		return err
	}
	lifetimes, err := s.findLifetimes(ctx, Choice{}, name, out)
	if err != nil {
		return err
	}
	if len(lifetimes) == 0 {
		return fmt.Errorf("the backup has no topic %s", name)
	}
	s.printLifetimes(out, lifetimes)
	return nil
}
