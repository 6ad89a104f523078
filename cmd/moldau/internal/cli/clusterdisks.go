package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/units"
)

func disksCommand(a *app) *cobra.Command {
	return a.addFormatFlag(&cobra.Command{
		Use: "disks", Short: "Show the disk usage and state of each log directory", Args: requireArgs(),
		Long: "Show each log directory of the running brokers. FULL-IN estimates when the disk will be full, based on\n" +
			"the last hour. The exit code is 1 if a directory is offline or full, or if a broker does not respond. See\n" + DocsURL + "docs/guide/disks.md",
		RunE: a.withClient(func(ctx context.Context, cmd *cobra.Command, cl *client.Client, _ []string) error {
			cluster, err := cl.ReadMetadata(ctx, client.AnyBroker, []string{})
			if err != nil {
				return err
			}
			t, problems := tabulateDisks(cl.LogDirs(ctx, client.LiveBrokers(cluster)))
			return errors.Join(a.printTable(cmd, t), problems)
		}),
	})
}

func tabulateDisks(dirs []client.LogDir) (t *table, problems error) {
	t = newTable("BROKER", "DIRECTORY", "STATE", "REPLICAS", "INCOMING", "USED-PERCENT", "FREE-MIB", "FULL-IN", "LARGEST-TOPICS")
	for _, d := range dirs {
		var used, free any
		if d.UsedPercent() >= 0 {
			used, free = d.UsedPercent(), d.FreeBytes>>20
		}
		t.addRow(d.Broker, d.Path, d.State, d.Replicas, d.Arriving, used, free, d.FormatUntilFull(), largestTopics(d.TopicBytes))
		switch d.State {
		case "full", "offline":
			problems = errors.Join(problems, errors.New(d.DescribeProblem()))
		case "unknown":
			problems = errors.Join(problems, fmt.Errorf("broker %d did not report its log directories: %s", d.Broker, d.Problem))
		}
	}
	return t, problems
}

// largestTopics names the three topics that take the most room, with their sizes.
func largestTopics(sizes map[string]int64) string {
	names := slices.Collect(maps.Keys(sizes))
	slices.SortFunc(names, func(a, b string) int { return cmp.Or(cmp.Compare(sizes[b], sizes[a]), cmp.Compare(a, b)) })
	var texts []string
	for _, name := range names[:min(len(names), 3)] {
		if sizes[name] > 0 {
			texts = append(texts, name+" "+units.FormatBytes(sizes[name]))
		}
	}
	return strings.Join(texts, ", ")
}
