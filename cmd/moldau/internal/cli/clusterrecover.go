package cli

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/retry"
	"github.com/moldau-broker/moldau/internal/tagged/logreport"
	"github.com/moldau-broker/moldau/internal/units"
)

// reportWait is how long the command waits for the reports of brokers that run. They repeat them twice a second.
const reportWait = 3 * time.Second

func recoverCommand(a *app) *cobra.Command {
	r := recoverRun{app: a}
	c := a.addFormatFlag(&cobra.Command{
		Use: "recover [TOPIC]", Short: "Show why partitions have no leader, and elect one at the risk of losing records", Args: cobra.MaximumNArgs(1),
		Long: "A partition stays offline while an unavailable replica may have records that the others lack. If you\n" +
			"can, start that replica. This command shows the log of each replica, and what electing it would lose.\n" +
			"With --apply it elects the best running replica. This is an unclean election: a replica that returns\n" +
			"later truncates the records that the new leader lacks, and keeps them for `moldau cluster quarantine`.\n" +
			"The command requires ALTER permission on the cluster. See\n" + DocsURL + "docs/guide/runbook.md#a-partition-has-no-leader",
		RunE: func(cmd *cobra.Command, args []string) error {
			r.topic = strings.Join(args, "")
			if r.topic == "" && r.partition >= 0 {
				return usageErrorf("--partition needs a TOPIC")
			}
			return a.runWithClient(cmd, func(ctx context.Context, cl *client.Client) error { return r.run(ctx, cmd, cl) })
		},
	})
	c.Flags().BoolVar(&r.apply, "apply", false, "elect the leaders; without this flag, only show the candidates")
	c.Flags().Int32VarP(&r.partition, "partition", "p", -1, "only this partition of TOPIC")
	c.Flags().Int32Var(&r.leader, "leader", -1, "elect this `broker` instead of the one with the best log")
	return c
}

// recoverRun is one run of moldau cluster recover.
type recoverRun struct {
	*app

	topic             string
	partition, leader int32 // -1 unless the flag is set.
	apply             bool
}

func (r *recoverRun) run(ctx context.Context, cmd *cobra.Command, cl *client.Client) error {
	offline, err := r.findOffline(ctx, cl)
	if errors.Is(err, client.ErrNoLogReports) {
		return fmt.Errorf("%w. This elects the first replica that runs: moldau tool kafka-leader-election --bootstrap-server HOST:PORT "+
			"--election-type unclean --all-topic-partitions", err)
	}
	if err != nil {
		return err
	}
	w := r.textOutput(cmd)
	if len(offline) == 0 && r.format != "json" {
		fmt.Fprintf(w, "all partitions have a leader\n")
		return nil
	}
	elect, problems := r.choose(offline)
	if err := r.printTable(cmd, tabulateChoices(offline)); err != nil {
		return err
	}
	if !r.apply {
		fmt.Fprintf(w, "\nThis is a preview. A replica that has not reported its log may have more records, so start its broker if you can.\n"+
			"If a replica has lost records, check that its disk is mounted. To elect the replicas marked with *, add --apply.\n")
		return errors.Join(problems...)
	}
	elected := 0
	for _, leader := range slices.Sorted(maps.Keys(elect)) {
		refused, err := cl.ElectUncleanly(ctx, leader, elect[leader])
		if err != nil {
			return err
		}
		for _, p := range slices.SortedFunc(maps.Keys(refused), client.TopicPartition.Compare) {
			problems = append(problems, fmt.Errorf("%s: %w", p, refused[p]))
		}
		elected += len(elect[leader]) - len(refused)
	}
	fmt.Fprintf(w, "\nelected a leader for %d of %s\n", elected, units.Count(len(offline), "partition"))
	if len(offline) == logreport.MaxOffline {
		problems = append(problems, errors.New("more partitions may have no leader; run the command again"))
	}
	return errors.Join(problems...)
}

// findOffline returns the selected partitions that have no leader.
func (r *recoverRun) findOffline(ctx context.Context, cl *client.Client) ([]logreport.OfflinePartition, error) {
	if r.topic != "" {
		m, err := cl.ReadMetadata(ctx, client.AnyBroker, []string{r.topic})
		if err != nil {
			return nil, err
		}
		if err := client.ErrorFromCode(m.Topics[0].ErrorCode, nil); err != nil {
			return nil, fmt.Errorf("topic %s: %w", r.topic, err)
		}
		if n := len(m.Topics[0].Partitions); int(r.partition) >= n {
			return nil, fmt.Errorf("topic %s only has partitions 0 to %d", r.topic, n-1)
		}
	}
	isPending := func(p logreport.OfflinePartition) bool {
		return slices.ContainsFunc(p.Replicas, func(r logreport.Replica) bool { return r.State == logreport.Pending })
	}
	for until := time.Now().Add(reportWait); ; {
		offline, err := cl.OfflinePartitions(ctx, r.topic)
		offline = slices.DeleteFunc(offline, func(p logreport.OfflinePartition) bool { return r.partition >= 0 && p.Partition != r.partition })
		if err != nil || !slices.ContainsFunc(offline, isPending) || time.Now().After(until) {
			return offline, err
		}
		if retry.Sleep(ctx, 100*time.Millisecond) != nil {
			return nil, context.Cause(ctx)
		}
	}
}

// choose applies --leader to the field Choice, and returns the partitions by their new leader.
func (r *recoverRun) choose(offline []logreport.OfflinePartition) (elect map[int32][]client.TopicPartition, problems []error) {
	elect = map[int32][]client.TopicPartition{}
	var left []string
	for i := range offline {
		p := &offline[i]
		if r.leader >= 0 {
			p.Choice = -1
			if slices.ContainsFunc(p.Replicas, func(c logreport.Replica) bool {
				return c.Broker == r.leader && c.State != logreport.Away && c.State != logreport.Unreadable
			}) {
				p.Choice = r.leader
			}
		}
		if name := (client.TopicPartition{Topic: p.Topic, Partition: p.Partition}); p.Choice >= 0 {
			elect[p.Choice] = append(elect[p.Choice], name)
		} else {
			left = append(left, name.String())
		}
	}
	switch {
	case len(left) > 0 && r.leader >= 0:
		problems = append(problems, fmt.Errorf("broker %d has no replica that can lead for %s, such as %s", r.leader, units.Count(len(left), "partition"), left[0]))
	case len(left) > 0:
		problems = append(problems, fmt.Errorf("no replica can currently be elected for %s, such as %s; start the brokers that have the replicas; "+
			"if all disks of a partition are lost, delete the topic, or start its brokers with an empty data directory and run this command again", units.Count(len(left), "partition"), left[0]))
	}
	return elect, problems
}

func tabulateChoices(offline []logreport.OfflinePartition) *table {
	t := newTable("TOPIC", "PARTITION", "BROKER", "ELECT", "STATE", "LAST EPOCH", "END", "LOST IF ELECTED")
	for _, p := range offline {
		for _, r := range p.Replicas {
			var elect string
			var epoch, end any
			if r.Broker == p.Choice {
				elect = "*"
			}
			if r.Log != nil {
				epoch, end = r.Log.LastEpoch(), r.Log.End
			}
			t.addRow(p.Topic, p.Partition, r.Broker, elect, describeReplicaState(r), epoch, end, describeLoss(p, r))
		}
	}
	return t
}

func describeReplicaState(r logreport.Replica) string {
	words := []string{string(r.State)}
	if r.Eligible {
		words = append(words, "has all committed records")
	}
	if r.Log != nil && r.Log.Lacking {
		words = append(words, "has lost records")
	}
	if r.Log != nil && r.Log.Corrupt {
		words = append(words, "corrupt")
	}
	if r.Log != nil && r.Log.Unverified {
		words = append(words, "cannot be verified")
	}
	return strings.Join(words, ", ")
}

// describeLoss says what the other replicas cut off if r is elected.
func describeLoss(p logreport.OfflinePartition, r logreport.Replica) string {
	if r.Log == nil {
		return ""
	}
	if len(p.Replicas) == 1 && r.Log.Lacking {
		return "all records, which return if the disk or the directory does"
	}
	var losses []string
	for _, c := range r.Truncations {
		losses = append(losses, fmt.Sprintf("offsets %d to %d of broker %d", c.From, c.To-1, c.Broker))
	}
	for _, other := range p.Replicas {
		if other.Log == nil {
			losses = append(losses, fmt.Sprintf("any records that only broker %d has", other.Broker))
		}
	}
	if len(losses) == 0 {
		return "no records that another replica has"
	}
	return strings.Join(losses, "; ")
}
