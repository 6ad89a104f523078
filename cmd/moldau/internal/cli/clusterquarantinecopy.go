package cli

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/client/recordtext"
	"github.com/moldau-broker/moldau/internal/units"
)

func quarantineCopyCommand(a *app) *cobra.Command {
	var s tailSelection
	w := &tailTarget{}
	c := &cobra.Command{
		Use: "copy ID --to TOPIC", Short: "Write quarantined records to a topic", Args: requireArgs("ID"),
		Long: "Append quarantined records to one partition of a topic, which must exist. They keep their order, key,\n" +
			"value, headers and timestamp. They get new offsets, and are part of no transaction. They also stay in\n" +
			"quarantine, so a second run writes them again.",
		RunE: func(cmd *cobra.Command, args []string) error {
			if w.topic == "" {
				return usageErrorf("specify the target topic with --to")
			}
			return a.withTail(cmd, args[0], func(cl *client.Client, t client.Tail) error {
				if !cmd.Flags().Changed("partition") {
					w.partition = t.Partition
				}
				w.timeout = a.timeout
				if err := w.checkTarget(cmd.Context(), cl); err != nil {
					return err
				}
				if w.topic == t.Topic {
					fmt.Fprintf(cmd.ErrOrStderr(), "warning: a consumer, a table or an export of %s that read these records before they were truncated receives them twice\n", t.Topic)
				}
				return a.copyTail(cmd, cl, t, s, w)
			})
		},
	}
	s.registerFlags(c)
	c.Flags().StringVar(&w.topic, "to", "", "the `topic` to write to")
	c.Flags().Int32VarP(&w.partition, "partition", "p", 0, "the `partition` to write to; default: the original partition")
	return ReportInJSON(c)
}

// tailTarget is the partition that gets the copy.
type tailTarget struct {
	topic     string
	partition int32
	timeout   time.Duration
}

func (w *tailTarget) checkTarget(ctx context.Context, cl *client.Client) error {
	ctx, cancel := context.WithTimeout(ctx, w.timeout)
	defer cancel()
	m, err := cl.ReadMetadata(ctx, client.AnyBroker, []string{w.topic})
	if err != nil {
		return err
	}
	for _, t := range m.Topics {
		if err := client.ErrorFromCode(t.ErrorCode, nil); err != nil {
			return wrapTopicOrGroupError("topic", w.topic, err)
		}
		if w.partition < 0 || int(w.partition) >= len(t.Partitions) {
			return &NotFoundError{fmt.Sprintf("topic %s has no partition %d; choose one with --partition", w.topic, w.partition)}
		}
	}
	return nil
}

// errCopyEnded ends the reading of a tail whose copy has failed.
var errCopyEnded = errors.New("the copy has ended")

func (a *app) copyTail(cmd *cobra.Command, cl *client.Client, t client.Tail, s tailSelection, w *tailTarget) error {
	producer, err := a.newClient(cmd.Context(), append(client.ProducerOptions(), client.PartitionAsNamed(),
		kgo.ProducerBatchCompression(kgo.ZstdCompression(), kgo.GzipCompression()))...)
	if err != nil {
		return err
	}
	defer producer.Close()
	next := max(s.from, t.First) // The old offset after the last record that is written.
	p := &client.Producer{
		Client: producer, Topic: w.topic, Timeout: w.timeout,
		OnStored: func(o client.Outgoing) {
			next = o.Place + 1
		},
		OnRejected: func(o client.Outgoing, why *client.RejectedError) error {
			return fmt.Errorf("offset %d was not written: %w", o.Place, why)
		},
	}
	err = p.Run(cmd.Context(), func(yield func(client.Outgoing, error) bool) {
		err := a.readTail(cmd, cl, t, s, func(old *kgo.Record) error {
			if old.Timestamp.UnixMilli() > recordtext.LastTimestampMs {
				return fmt.Errorf("the timestamp of offset %d is after the year 2262, and a copy would change it; print that record, and skip it", old.Offset)
			}
			r := &kgo.Record{Partition: w.partition, Timestamp: old.Timestamp, Key: old.Key, Value: old.Value, Headers: old.Headers}
			if !yield(client.Outgoing{Record: r, Place: old.Offset}, nil) {
				return errCopyEnded
			}
			return nil
		})
		if err != nil && !errors.Is(err, errCopyEnded) {
			yield(client.Outgoing{}, err)
		}
	})
	AddFact(cmd.OutOrStdout(), "records", p.Stored)
	AddFact(cmd.OutOrStdout(), "next_offset", next)
	fmt.Fprintf(cmd.OutOrStdout(), "wrote %s to %s-%d\n", units.Count(p.Stored, "record"), w.topic, w.partition)
	if err != nil {
		return fmt.Errorf("%w; to continue, add --from %d, which may repeat the records that were not acknowledged", a.addErrorHint(err), next)
	}
	return nil
}
