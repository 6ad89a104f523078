package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/client/schemas"
	"github.com/moldau-broker/moldau/internal/client/serde"
	"github.com/moldau-broker/moldau/internal/units"
)

type consumeFlags struct {
	from       string
	beginning  bool
	partitions []int32
	group      string
	max        int64
	follow     bool
	output     recordFormatFlags
	committed  bool
	decode     bool
	where      string
}

func consumeCommand(a *app) *cobra.Command {
	var f consumeFlags
	var uncommitted bool
	c := &cobra.Command{
		Use:   "consume TOPIC",
		Short: "Print the records of a topic",
		Long: `Print the records of a topic up to its current end. With --follow, wait for more.

The records of aborted transactions are left out. An open transaction holds back all records after its first one,
and the command says so. --read-uncommitted prints them all. A group commits only the records that were written.
If records are deleted before they are read, the command names their offsets. Without --follow, it then exits with 1.

--format json prints each record as one line of JSON, which ` + "`moldau produce --format json`" + ` reads back.
Otherwise, --output gives the layout, as in franz-go and kcl. It may contain
  %v value   %k key   %t topic   %p partition   %o offset   %h{%k=%v,} headers
  %d timestamp in milliseconds   %d{go#RFC3339#} the same as a date
  %v{hex} and %v{base64}   %% a percent sign   \n \t \\   and any other text.
On a terminal, control characters are printed as \xNN. A pipe or a file gets the exact bytes.

With --decode or --registry, keys and values that have a schema (Avro, Protobuf or JSON Schema) are printed as
JSON, and so are the records of __consumer_offsets. Data that cannot be decoded is printed unchanged, with a warning.

--where selects records by fields of their JSON:
  moldau consume orders --decode --where 'customer.city = Prague and (total >= 100 or not coupon)'
The operators are = != < <= > >= and ~ (contains). Text with spaces needs quotes. Prefix a path with key: to match a field of the key.`,
		Args: requireArgs("TOPIC"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if uncommitted && f.committed && cmd.Flags().Changed("read-committed") {
				return usageErrorf("use either --read-committed or --read-uncommitted")
			}
			f.committed = f.committed && !uncommitted
			return a.consume(cmd, args[0], f)
		},
	}
	flags := c.Flags()
	flags.StringVarP(&f.from, "from", "o", "", "where to start: `beginning`, end, an offset, -N for N records before the end, an age such as 15m, or a time; "+
		"default: the beginning, or the committed offsets of the group")
	flags.BoolVar(&f.beginning, "from-beginning", false, "the same as --from beginning")
	flags.Int32SliceVarP(&f.partitions, "partition", "p", nil, "the `partitions` to read; default: all")
	flags.StringVarP(&f.group, "group", "g", "", "consume as a member of this `group`, and commit offsets")
	flags.Int64VarP(&f.max, "max-messages", "n", 0, "stop after this `number` of records")
	flags.BoolVarP(&f.follow, "follow", "F", false, "wait for more records at the end")
	f.output.registerFlags(c, `%v\n`)
	flags.BoolVar(&f.committed, "read-committed", true, "skip records of open and aborted transactions")
	flags.BoolVar(&uncommitted, "read-uncommitted", false, "also print records of open and aborted transactions")
	flags.BoolVar(&f.decode, "decode", false, "print keys and values that have a schema as JSON")
	flags.StringVar(&f.where, "where", "", "print only records whose JSON meets these `conditions`")
	a.registry.registerFlags(flags)
	return c
}

func (a *app) consume(cmd *cobra.Command, topic string, f consumeFlags) error {
	layout, err := f.output.newFormatter(cmd)
	switch {
	case err != nil:
		return err
	case f.max < 0:
		return usageErrorf("--max-messages %d: for the last records of each partition, use --from %[1]d", f.max)
	case f.beginning && f.from != "":
		return usageErrorf("use either --from or --from-beginning")
	case f.group != "" && len(f.partitions) > 0:
		return usageErrorf("use either --group or --partition: a group assigns the partitions itself")
	}
	// Ask the client to return transaction markers, although they are never printed. The last record
	// of a partition may be a marker, and the reader must see that record to know that it has reached
	// the end.
	opts := []kgo.Opt{kgo.FetchMaxWait(500 * time.Millisecond), kgo.KeepControlRecords()}
	if f.committed {
		opts = append(opts, kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	}
	r := newTopicReader(topic, layout, f, cmd)
	opts = append(opts, kgo.WithLogger(&r.gaps))
	if r.decoding.filter, err = serde.ParseFieldFilter(f.where); err != nil {
		return usageErrorf("--where: %w", err)
	}
	var registry *schemas.Client
	if r.decoding.decodes = f.decode || cmd.Flags().Changed("registry"); r.decoding.decodes {
		if registry, err = a.connectToRegistry(cmd); err != nil {
			return err
		}
		defer registry.Close()
		r.decoding.hint = func(err error) string { return a.registryHint(cmd, err) }
	}
	r.decoding.decoder, r.decoding.warnings, r.decoding.unseen = serde.NewDecoder(topic, registry, a.timeout), cmd.ErrOrStderr(), r.decoding.filter.Fields()
	if f.group != "" {
		start, err := parseGroupStartOffset(f.from)
		if err != nil {
			return err
		}
		opts = append(opts, kgo.ConsumerGroup(f.group), kgo.ConsumeTopics(topic), kgo.DisableAutoCommit())
		opts = append(opts, kgo.ConsumeStartOffset(start), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart())) // After a gap, skip no more.
		opts = append(opts, r.rebalanceCallbackOptions()...)
	}
	if f.group == "" || !f.follow {
		starts, ends, held, err := a.resolveConsumeRange(cmd, topic, f)
		if err != nil {
			return err
		}
		if !f.follow {
			defer r.noteHeldBack(held) // After the records, where the user looks for the missing ones.
			r.setEndOffsets(starts, ends, f.group == "")
			if len(ends) == 0 && f.group == "" { // A group joins all the same, so that a refusal shows.
				return nil
			}
		}
		if f.group == "" {
			offsets := map[int32]kgo.Offset{}
			for p, at := range starts {
				offsets[p] = kgo.NewOffset().At(at)
			}
			opts = append(opts, kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{topic: offsets}))
		}
	}
	cl, err := a.newClient(cmd.Context(), opts...)
	if err != nil {
		return err
	}
	defer cl.Close()
	err = r.pollAndPrintRecords(cmd.Context(), cl.Raw, a.timeout)
	if f.group != "" && len(r.written) > 0 { // Also after an interrupt or a failure. Close then leaves the group.
		ctx, cancel := context.WithTimeout(context.WithoutCancel(cmd.Context()), a.timeout)
		defer cancel()
		err = errors.Join(err, cl.Raw.CommitRecords(ctx, slices.Collect(maps.Values(r.written))...))
	}
	return a.addErrorHint(cmp.Or(err, r.decoding.finish()))
}

// parseGroupStartOffset converts the --from flag to the offset at which a consumer group starts reading
// if it has no committed offsets.
func parseGroupStartOffset(from string) (kgo.Offset, error) {
	switch from {
	case "", "beginning", "earliest":
		return kgo.NewOffset().AtStart(), nil
	case "end", "latest":
		return kgo.NewOffset().AtEnd(), nil
	}
	return kgo.Offset{}, usageErrorf("--from %s: a new group starts at the beginning or at the end; "+
		"use `moldau groups reset-offsets` for other offsets", from)
}

// resolveConsumeRange returns the offset at which to start reading each partition, and the
// current end offset of each partition that has records to read. held has the partitions in which an open transaction is the reason of that end.
func (a *app) resolveConsumeRange(cmd *cobra.Command, topic string, f consumeFlags) (starts, ends map[int32]int64, held []heldPartition, err error) {
	starts, ends = map[int32]int64{}, map[int32]int64{}
	switch {
	case f.from == "" || f.group != "": // The client looks up the committed offsets itself.
		f.from = "beginning"
	case f.from == "end" || f.from == "latest":
		f.from = "+0" // For committed records, the end is the last stable offset.
	}
	err = a.runWithClient(cmd, func(ctx context.Context, adm *client.Client) error {
		var listed kadm.ListedOffsets
		if f.committed {
			listed, held, err = listStableOffsets(ctx, adm.Client, topic, f.partitions)
		} else {
			listed, err = adm.ListEndOffsets(ctx, topic)
		}
		if err = cmp.Or(err, listed.Error()); err != nil { // Ignoring an error would make its partition look empty.
			return wrapTopicOrGroupError("topic", topic, err)
		}
		for _, p := range f.partitions {
			if _, ok := listed.Lookup(topic, p); !ok {
				return &NotFoundError{fmt.Sprintf("topic %s has no partition %d", topic, p)}
			}
		}
		last := map[client.TopicPartition]int64{}
		listed.Each(func(o kadm.ListedOffset) {
			last[client.TopicPartition{Topic: topic, Partition: o.Partition}] = o.Offset
		})
		// Reading starts where a reset would put a group that is at the end.
		plan, err := adm.PlanTopicsReset(ctx, []string{topic}, last, f.from)
		if errors.Is(err, client.ErrInvalidResetTarget) {
			return usageErrorf("--from %s: use beginning, end, an offset, -N, %s", f.from, units.MomentExamples)
		}
		for _, r := range plan {
			if p := r.Partition.Partition; len(f.partitions) == 0 || slices.Contains(f.partitions, p) {
				if starts[p] = r.To; r.From > r.To {
					ends[p] = r.From
				}
				// This is no failure, because people write --from 0 for the beginning.
				if asked, err := strconv.ParseUint(f.from, 10, 63); err == nil && int64(asked) < r.To {
					fmt.Fprintln(cmd.ErrOrStderr(), client.Gap{TopicPartition: r.Partition, From: int64(asked), End: r.To})
				}
			}
		}
		return err
	})
	return starts, ends, held, err
}
