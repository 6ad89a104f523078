package cli

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/operator"
	"github.com/moldau-broker/moldau/internal/retry"
	"github.com/moldau-broker/moldau/internal/tagged/scrubstate"
	"github.com/moldau-broker/moldau/internal/units"
)

// scrubPollEvery is the time between two questions to the brokers.
const scrubPollEvery = 500 * time.Millisecond

func scrubCommand(a *app) *cobra.Command {
	var rate int64
	var wait time.Duration
	c := a.addFormatFlag(&cobra.Command{
		Use: "scrub [TOPIC]", Short: "Check the stored records now, and repair them from other replicas", Args: cobra.MaximumNArgs(1),
		Long: "Make each broker read its replicas from its disks and check them, as it does once a week. It repairs\n" +
			"corrupt records from the other replicas. If you interrupt the command, the brokers continue. The exit\n" +
			"code is 1 if records are lost or still corrupt, or if a replica could not be checked. It needs ALTER\n" +
			"permission on the cluster, and DESCRIBE on TOPIC. See\n" + DocsURL + "docs/guide/disks.md",
		RunE: a.withClient(func(ctx context.Context, cmd *cobra.Command, cl *client.Client, args []string) error {
			s := scrubRun{cl: cl, request: scrubstate.Request{Topic: strings.Join(args, ""), BytesPerSecond: rate}}
			if err := s.start(ctx); err != nil {
				return err
			}
			bar := newProgressBar(cmd.ErrOrStderr())
			err := s.await(cmd.Context(), bar, a.timeout, wait)
			bar.close()
			if err != nil {
				return err
			}
			t, problems := s.tabulate()
			return errors.Join(a.printTable(cmd, t), problems)
		}),
	})
	c.Flags().Func("rate", "the `bytes` per second for each disk, such as 50MiB; -1 is no limit (default: moldau.scrub.bytes.per.second)", func(text string) error {
		var ok bool
		if mib, err := strconv.ParseInt(text, 10, 32); err == nil { // At first, the flag took only a number of MiB.
			rate = max(mib<<20, -1)
		} else if rate, ok = units.ParseBytes(strings.TrimSuffix(text, "/s")); !ok {
			return errors.New("use bytes per second, such as 50MiB")
		}
		return nil
	})
	c.Flags().DurationVar(&wait, "repair-timeout", time.Minute, "how long to wait for repairs that make no progress")
	return c
}

// scrubRun is one run of moldau cluster scrub.
type scrubRun struct {
	cl      *client.Client
	request scrubstate.Request
	brokers []int32
	before  map[scrubbedDir]scrubstate.Status // When the scrub began.
	dirs    []client.LogDir
}

type scrubbedDir struct {
	broker int32
	path   string
}

// brokersOfTopic returns the brokers that have replicas of a topic, also those that are down. An empty topic means all brokers.
func brokersOfTopic(ctx context.Context, cl *client.Client, topic string) (brokers []int32, _ error) {
	var topics []string
	if topic != "" {
		topics = []string{topic}
	}
	m, err := cl.ReadMetadata(ctx, client.AnyBroker, topics)
	if err != nil {
		return nil, err
	}
	if topic == "" {
		brokers = client.LiveBrokers(m)
	}
	for _, t := range m.Topics {
		if err := client.ErrorFromCode(t.ErrorCode, nil); err != nil && topic != "" {
			return nil, fmt.Errorf("topic %s: %w", topic, err)
		}
		for _, p := range t.Partitions {
			brokers = append(brokers, p.Replicas...)
		}
	}
	slices.Sort(brokers)
	return slices.Compact(brokers), nil
}

func (s *scrubRun) start(ctx context.Context) (err error) {
	if s.brokers, err = brokersOfTopic(ctx, s.cl, s.request.Topic); err != nil {
		return err
	}
	s.request.Start = true
	s.dirs, s.before = s.cl.Scrub(ctx, s.brokers, s.request), map[scrubbedDir]scrubstate.Status{}
	for _, d := range s.dirs {
		if d.Scrub != nil {
			s.before[scrubbedDir{d.Broker, d.Path}] = *d.Scrub
		}
	}
	if len(s.before) == 0 {
		_, problems := s.tabulate()
		return problems
	}
	return nil
}

// await returns when all is read, and the repairs have ended or have made no progress for some time.
func (s *scrubRun) await(ctx context.Context, bar *progressBar, timeout, patience time.Duration) error {
	repaired, progressed := int64(0), time.Now()
	for {
		var p operator.Progress
		var waiting int
		var nowRepaired int64
		hopeless := map[client.TopicPartition]bool{} // Their leaders wait for a salvage, not for a repair.
		for _, d := range s.dirs {
			if was, ok := s.before[scrubbedDir{d.Broker, d.Path}]; ok && d.Scrub != nil && d.Scrub.Process == was.Process && d.State != "offline" {
				p.Done, p.Moves, p.Copied, p.Bytes = p.Done+d.Scrub.DoneReplicas, p.Moves+d.Scrub.Replicas, p.Copied+d.Scrub.DoneBytes, p.Bytes+d.Scrub.Bytes
				waiting, nowRepaired = waiting+d.Scrub.Waiting, nowRepaired+d.Scrub.Repaired
				for _, h := range d.Scrub.Corruption {
					if name := (client.TopicPartition{Topic: h.Topic, Partition: h.Partition}); h.NeedsOperator() && !hopeless[name] {
						hopeless[name], waiting = true, waiting-1
					}
				}
			}
		}
		bar.draw(p, "replicas")
		if p.Done < p.Moves || nowRepaired != repaired {
			repaired, progressed = nowRepaired, time.Now()
		}
		if p.Done == p.Moves && (waiting == 0 || time.Since(progressed) >= patience) {
			return nil
		}
		if err := retry.Sleep(ctx, scrubPollEvery); err != nil {
			return err
		}
		asking, cancel := context.WithTimeout(ctx, timeout)
		s.dirs = s.cl.Scrub(asking, s.brokers, scrubstate.Request{})
		cancel()
	}
}

func (s *scrubRun) tabulate() (t *table, problems error) {
	t = newTable("BROKER", "DIRECTORY", "REPLICAS", "READ-MIB", "REPAIRED-SEGMENTS")
	problem := func(format string, args ...any) { problems = errors.Join(problems, fmt.Errorf(format, args...)) }
	for _, d := range s.dirs {
		was, started := s.before[scrubbedDir{d.Broker, d.Path}]
		switch {
		case d.State == "unknown":
			problem("broker %d is not scrubbed: %s", d.Broker, d.Problem)
		case d.State == "offline":
			problem("%s of broker %d is not scrubbed, because it is offline: %s", d.Path, d.Broker, d.Problem)
		case d.Scrub == nil:
			problem("%s of broker %d is not scrubbed, because that broker has no scrub", d.Path, d.Broker)
		case !started || d.Scrub.Process != was.Process:
			problem("%s of broker %d is not scrubbed, because that broker has started meanwhile; run the scrub again", d.Path, d.Broker)
		default:
			t.addRow(d.Broker, d.Path, d.Scrub.DoneReplicas, d.Scrub.DoneBytes>>20, d.Scrub.Repaired-was.Repaired)
			if n := d.Scrub.Unread; n > 0 {
				problem("broker %d could not read %d replicas in %s; its log says why", d.Broker, n, d.Path)
			}
			if len(d.Scrub.Corruption) >= scrubstate.MaxCorruptions {
				problem("broker %d lists only the first %d corrupt ranges in %s; its log has the others", d.Broker, scrubstate.MaxCorruptions, d.Path)
			}
			if n := d.Scrub.Waiting; n > 0 && !slices.ContainsFunc(d.Scrub.Corruption, func(h scrubstate.Corruption) bool { return !h.Lost }) {
				problem("broker %d has not yet repaired %d replicas in %s; its log says why", d.Broker, n, d.Path)
			}
			for _, text := range d.DescribeCorruption(s.request.Topic) {
				problem("%s", text)
			}
		}
	}
	return t, problems
}
