package cli

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/retry"
	"github.com/moldau-broker/moldau/internal/tagged/scrubstate"
	"github.com/moldau-broker/moldau/internal/units"
)

func salvageCommand(a *app) *cobra.Command {
	r := salvageRun{app: a}
	c := a.addFormatFlag(&cobra.Command{
		Use: "salvage [TOPIC]", Short: "Show corrupt records that no replica can repair, and give them up", Args: cobra.MaximumNArgs(1),
		Long: "Consumers stop at records that are corrupt on all running replicas. If a replica is down, start it first:\n" +
			"it may have them. This command shows the offsets that a salvage would lose. With --apply, each leader\n" +
			"rewrites its log without them, and keeps their bytes for `moldau cluster quarantine`. Consumers then\n" +
			"skip these offsets. The command requires ALTER permission on the cluster. See\n" +
			DocsURL + "docs/guide/runbook.md#consumers-stop-at-corrupt-records",
		RunE: func(cmd *cobra.Command, args []string) error {
			r.topic = strings.Join(args, "")
			if r.topic == "" && (r.partition >= 0 || r.deleteEarlier) {
				return usageErrorf("--partition and --delete-earlier need a TOPIC")
			}
			return a.runWithClient(cmd, func(ctx context.Context, cl *client.Client) error { return r.run(ctx, cmd, cl) })
		},
	})
	c.Flags().BoolVar(&r.apply, "apply", false, "give the records up; without it, only show them")
	c.Flags().Int32VarP(&r.partition, "partition", "p", -1, "only this partition of TOPIC")
	c.Flags().BoolVar(&r.deleteEarlier, "delete-earlier", false, "if the outcome of a transaction is lost too, delete all records up to the corrupt ones")
	c.Flags().DurationVar(&r.patience, "repair-timeout", 5*time.Minute, "how long to wait for the leaders to rewrite their logs")
	return c
}

// salvageRun is one run of moldau cluster salvage.
type salvageRun struct {
	*app

	topic                string
	partition            int32 // -1 unless the flag is set.
	apply, deleteEarlier bool
	patience             time.Duration
}

// corruptRange is a range that a broker cannot read.
type corruptRange struct {
	scrubstate.Corruption

	broker int32
}

func (c corruptRange) name() client.TopicPartition {
	return client.TopicPartition{Topic: c.Topic, Partition: c.Partition}
}

func (r *salvageRun) run(ctx context.Context, cmd *cobra.Command, cl *client.Client) error {
	w := r.textOutput(cmd)
	brokers, err := brokersOfTopic(ctx, cl, r.topic)
	if err != nil {
		return err
	}
	dirs := cl.LogDirs(ctx, brokers)
	if !slices.ContainsFunc(dirs, func(d client.LogDir) bool { return d.Scrub != nil }) && len(dirs) > 0 {
		return fmt.Errorf("no broker reports its corrupt records; broker %d: %s", dirs[0].Broker, dirs[0].Problem)
	}
	corrupt := r.corruptRanges(dirs)
	offered := slices.DeleteFunc(slices.Clone(corrupt), func(c corruptRange) bool { return c.Salvage == nil })
	if len(offered) == 0 && r.format != "json" {
		fmt.Fprintf(w, "no partition needs a salvage\n")
		if len(corrupt) > 0 {
			fmt.Fprintf(w, "other replicas are still repairing %s; see: moldau cluster status\n", units.Count(len(corrupt), "corrupt range"))
		}
		return nil
	}
	if err := r.printTable(cmd, tabulateSalvages(offered)); err != nil {
		return err
	}
	if !r.apply {
		fmt.Fprintf(w, "\nThis is a preview. To give these records up for good, add --apply.\n")
		return nil
	}
	begun, problems := r.begin(ctx, cl, offered)
	if err := r.await(cmd.Context(), cl, begun); err != nil {
		return errors.Join(problems, err)
	}
	fmt.Fprintf(w, "\nsalvaged %d of %s\n", len(begun), units.Count(len(offered), "corrupt range"))
	return problems
}

// corruptRanges returns the ranges of the selected partitions that are not given up.
func (r *salvageRun) corruptRanges(dirs []client.LogDir) (ranges []corruptRange) {
	for _, d := range dirs {
		if d.Scrub == nil {
			continue
		}
		for _, h := range d.Scrub.Corruption {
			if !h.Lost && (r.topic == "" || h.Topic == r.topic) && (r.partition < 0 || h.Partition == r.partition) {
				ranges = append(ranges, corruptRange{h, d.Broker})
			}
		}
	}
	return ranges
}

func tabulateSalvages(offered []corruptRange) *table {
	t := newTable("TOPIC", "PARTITION", "LEADER", "FIRST OFFSET", "LAST OFFSET", "WARNING")
	for _, c := range offered {
		var warnings []string
		if end := c.Salvage.DeleteBefore; end > 0 {
			warnings = append(warnings, fmt.Sprintf("the outcome of a transaction is lost too, so all records before offset %d must be deleted", end))
		}
		for _, id := range c.Salvage.Unanswered {
			warnings = append(warnings, fmt.Sprintf("broker %d does not respond, and may have the records; start it first", id))
		}
		for _, id := range c.Salvage.Different {
			warnings = append(warnings, fmt.Sprintf("broker %d has other batches at these offsets, which it will move to its quarantine", id))
		}
		t.addRow(c.Topic, c.Partition, c.broker, c.First, c.Last, strings.Join(warnings, "; "))
	}
	return t
}

// begin accepts the offers, and returns the ranges that will go.
func (r *salvageRun) begin(ctx context.Context, cl *client.Client, offered []corruptRange) (begun []corruptRange, problems error) {
	accepted, deletions := map[int32][]scrubstate.Corruption{}, map[client.TopicPartition]error{}
	for _, c := range offered {
		if ids := c.Salvage.Unanswered; len(ids) > 0 {
			problems = errors.Join(problems, fmt.Errorf("%s: broker %d does not respond, and may have the offsets %d to %d; start it, with an empty disk if its own is lost",
				c.name(), ids[0], c.First, c.Last))
			continue
		}
		if c.Salvage.DeleteBefore == 0 {
			begun, accepted[c.broker] = append(begun, c), append(accepted[c.broker], c.Corruption)
			continue
		}
		err, isKnown := deletions[c.name()]
		if !isKnown {
			err = r.deleteBefore(ctx, cl, c)
			deletions[c.name()], problems = err, errors.Join(problems, err)
		}
		if err == nil && c.Last < c.Salvage.DeleteBefore {
			begun = append(begun, c)
		} else if err == nil {
			problems = errors.Join(problems, fmt.Errorf("%s: offsets %d to %d are still corrupt; run the command again", c.name(), c.First, c.Last))
		}
	}
	for broker, ranges := range accepted {
		if dirs := cl.Scrub(ctx, []int32{broker}, scrubstate.Request{AcceptLosses: ranges}); len(dirs) > 0 && dirs[0].State == "unknown" {
			problems = errors.Join(problems, fmt.Errorf("broker %d has not begun the salvage: %s", broker, dirs[0].Problem))
			begun = slices.DeleteFunc(begun, func(c corruptRange) bool { return c.broker == broker && c.Salvage.DeleteBefore == 0 })
		}
	}
	return begun, problems
}

func (r *salvageRun) deleteBefore(ctx context.Context, cl *client.Client, c corruptRange) error {
	if !r.deleteEarlier {
		return fmt.Errorf("%s cannot be salvaged, because aborted records could pass for committed; save the records before offset %d if you need them, "+
			"and delete them with: moldau cluster salvage %s --partition %d --delete-earlier --apply", c.name(), c.Salvage.DeleteBefore, c.Topic, c.Partition)
	}
	req := kmsg.NewPtrDeleteRecordsRequest()
	req.Topics = []kmsg.DeleteRecordsRequestTopic{
		{Topic: c.Topic, Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{Partition: c.Partition, Offset: c.Salvage.DeleteBefore}}},
	}
	resp, err := req.RequestWith(ctx, cl.Raw.Broker(int(c.broker)))
	if err == nil && len(resp.Topics) > 0 && len(resp.Topics[0].Partitions) > 0 {
		err = client.ErrorFromCode(resp.Topics[0].Partitions[0].ErrorCode, nil)
	}
	if err != nil {
		return fmt.Errorf("%s: the records before offset %d are not deleted: %w; see %sdocs/guide/runbook.md#consumers-stop-at-corrupt-records",
			c.name(), c.Salvage.DeleteBefore, err, DocsURL)
	}
	return nil
}

// await returns when the leaders no longer have the ranges.
func (r *salvageRun) await(ctx context.Context, cl *client.Client, begun []corruptRange) error {
	until := time.Now().Add(r.patience)
	for _, c := range begun {
		for {
			asking, cancel := context.WithTimeout(ctx, r.timeout)
			dirs := cl.LogDirs(asking, []int32{c.broker})
			cancel()
			left := r.corruptRanges(dirs)
			i := slices.IndexFunc(left, func(o corruptRange) bool { return o.name() == c.name() && o.First <= c.Last && c.First <= o.Last })
			hasResponded := len(dirs) > 0 && dirs[0].State != "unknown"
			if i < 0 && hasResponded {
				break
			}
			if i >= 0 && left[i].NeedsOperator() {
				return fmt.Errorf("the leader or the corrupt ranges of %s have changed; run the command again", c.name())
			}
			if time.Now().After(until) {
				return fmt.Errorf("broker %d has not salvaged %s yet; it needs the controller, and free space for a segment; read its log", c.broker, c.name())
			}
			if err := retry.Sleep(ctx, scrubPollEvery); err != nil {
				return err
			}
		}
	}
	return nil
}
