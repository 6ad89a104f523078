package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/moldau-broker/moldau/internal/client"
)

type consumeFlags struct {
	from       string
	partitions []int32
	group      string
	max        int64
	follow     bool
	format     string
	committed  bool
}

func consumeCommand(a *app) *cobra.Command {
	var f consumeFlags
	c := &cobra.Command{
		Use:   "consume TOPIC",
		Short: "Print the records of a topic",
		Long: `Print the records of a topic up to its current end. With --follow, wait for more.

The output format may contain
  %v value   %k key   %h headers as key=value,...   %t topic   %p partition
  %o offset  %d timestamp in milliseconds   %T the same in RFC 3339   %% a percent sign
  \n \t \\   and any other text.`,
		Args: requireArgs("TOPIC"),
		RunE: func(cmd *cobra.Command, args []string) error { return a.consume(cmd, args[0], f) },
	}
	flags := c.Flags()
	flags.StringVarP(&f.from, "from", "o", "", "where to start: `beginning`, end, an offset, -N for N records before the end, or a time (RFC 3339); "+
		"default: the beginning, or the committed offsets of the group")
	flags.Int32SliceVarP(&f.partitions, "partition", "p", nil, "the `partitions` to read; default: all")
	flags.StringVarP(&f.group, "group", "g", "", "read as a member of this `group`, and commit")
	flags.Int64VarP(&f.max, "max-messages", "n", 0, "stop after this `number` of records")
	flags.BoolVarP(&f.follow, "follow", "F", false, "wait for more records at the end")
	flags.StringVar(&f.format, "output", `%v\n`, "the `format` of each record")
	flags.BoolVar(&f.committed, "read-committed", false, "skip records of open and aborted transactions")
	return c
}

func (a *app) consume(cmd *cobra.Command, topic string, f consumeFlags) error {
	layout, err := parseRecordFormat(f.format)
	if err != nil {
		return err
	}
	if f.group != "" && (len(f.partitions) > 0) {
		return usageErrorf("use either --group or --partition: a group assigns the partitions itself")
	}
	// Ask the client to return transaction markers, although they are never printed. The last record
	// of a partition may be a marker, and the reader must see that record to know that it has reached
	// the end.
	opts := []kgo.Opt{kgo.FetchMaxWait(500 * time.Millisecond), kgo.KeepControlRecords()}
	if f.committed {
		opts = append(opts, kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	}
	r := newTopicReader(topic, layout, f, cmd.OutOrStdout())
	defer r.out.Flush() //nolint:errcheck // An earlier write has already returned the error.
	if f.group != "" {
		reset, err := parseGroupStartOffset(f.from)
		if err != nil {
			return err
		}
		opts = append(opts, kgo.ConsumerGroup(f.group), kgo.ConsumeTopics(topic), kgo.ConsumeResetOffset(reset), kgo.DisableAutoCommit())
		opts = append(opts, r.rebalanceCallbackOptions()...)
	}
	if f.group == "" || !f.follow {
		starts, ends, err := a.resolveConsumeRange(cmd, topic, f)
		if err != nil {
			return err
		}
		if !f.follow {
			r.setEndOffsets(starts, ends, f.group == "")
			if len(ends) == 0 {
				return nil
			}
		}
		if f.group == "" {
			opts = append(opts, kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{topic: toKgoOffsets(starts)}))
		}
	}
	cl, err := a.newClient(cmd.Context(), opts...)
	if err != nil {
		return err
	}
	defer cl.Close()
	err = r.pollAndPrintRecords(cmd.Context(), cl.Raw, a.timeout)
	if f.group != "" && len(r.last) > 0 {
		// Commit the offsets of the printed records, even after an interrupt or a timeout.
		err = errors.Join(err, cl.Raw.CommitRecords(context.WithoutCancel(cmd.Context()), slices.Collect(maps.Values(r.last))...))
	}
	return a.addErrorHint(err)
}

// parseGroupStartOffset converts the --from flag to the offset at which a consumer group starts reading
// if it has no committed offsets.
func parseGroupStartOffset(from string) (kgo.Offset, error) {
	switch from {
	case "", "beginning":
		return kgo.NewOffset().AtStart(), nil
	case "end":
		return kgo.NewOffset().AtEnd(), nil
	}
	return kgo.Offset{}, usageErrorf("--from %s: a new group starts at the beginning or at the end; "+
		"use `moldau groups reset-offsets` for other offsets", from)
}

// toKgoOffsets converts per-partition start offsets to kgo.Offset values.
func toKgoOffsets(starts map[int32]int64) map[int32]kgo.Offset {
	out := map[int32]kgo.Offset{}
	for p, at := range starts {
		out[p] = kgo.NewOffset().At(at)
	}
	return out
}

// resolveConsumeRange returns the offset at which to start reading each partition, and the
// current end offset of each partition that has records to read.
func (a *app) resolveConsumeRange(cmd *cobra.Command, topic string, f consumeFlags) (starts, ends map[int32]int64, err error) {
	starts, ends = map[int32]int64{}, map[int32]int64{}
	if f.group != "" {
		f.from = "beginning" // The client looks up the committed offsets itself.
	}
	err = a.runWithClient(cmd, func(ctx context.Context, adm *client.Client) error {
		first, err := adm.ListStartOffsets(ctx, topic)
		if err != nil {
			return err
		}
		last, err := listEndOrLastStableOffsets(ctx, adm, topic, f.committed)
		if err != nil {
			return err
		}
		if first.Error() != nil {
			return wrapTopicOrGroupError("topic", topic, first.Error())
		}
		if last.Error() != nil { // Ignoring this error would make the partition look empty.
			return wrapTopicOrGroupError("topic", topic, last.Error())
		}
		at, err := resolveStartOffsets(ctx, adm, topic, f.from, first, last)
		if err != nil {
			return err
		}
		want := map[int32]bool{}
		for _, p := range f.partitions {
			if _, ok := at[p]; !ok {
				return &NotFoundError{fmt.Sprintf("topic %s has no partition %d", topic, p)}
			}
			want[p] = true
		}
		for p, offset := range at {
			if len(want) > 0 && !want[p] {
				continue
			}
			starts[p] = offset
			if end, _ := last.Lookup(topic, p); end.Offset > offset {
				ends[p] = end.Offset
			}
		}
		return nil
	})
	return starts, ends, err
}

// listEndOrLastStableOffsets returns the end offsets of a topic's partitions, or their last stable offsets if
// committed is true.
func listEndOrLastStableOffsets(ctx context.Context, adm *client.Client, topic string, committed bool) (kadm.ListedOffsets, error) {
	if committed {
		return adm.ListCommittedOffsets(ctx, topic)
	}
	return adm.ListEndOffsets(ctx, topic)
}

// resolveStartOffsets resolves the --from flag to a start offset for each partition.
func resolveStartOffsets(ctx context.Context, adm *client.Client, topic, from string, first, last kadm.ListedOffsets) (map[int32]int64, error) {
	out := map[int32]int64{}
	number, numErr := strconv.ParseInt(from, 10, 64)
	when, timeErr := time.Parse(time.RFC3339, from)
	var byTime kadm.ListedOffsets
	if numErr != nil && timeErr == nil {
		var err error
		if byTime, err = adm.ListOffsetsAfterMilli(ctx, when.UnixMilli(), topic); err != nil {
			return nil, err
		}
	}
	var bad error
	first.Each(func(lo kadm.ListedOffset) {
		hi, _ := last.Lookup(topic, lo.Partition)
		switch {
		case from == "" || from == "beginning":
			out[lo.Partition] = lo.Offset
		case from == "end":
			out[lo.Partition] = hi.Offset
		case numErr == nil && number < 0:
			out[lo.Partition] = max(lo.Offset, hi.Offset+number)
		case numErr == nil:
			out[lo.Partition] = min(max(lo.Offset, number), hi.Offset)
		case timeErr == nil:
			at, _ := byTime.Lookup(topic, lo.Partition)
			out[lo.Partition] = at.Offset
		default:
			bad = usageErrorf("--from %s: use beginning, end, an offset, -N, or a time as 2006-01-02T15:04:05Z", from)
		}
	})
	return out, bad
}

// recordFieldWriter prints one element of the output format: a record field, such as the key, or
// literal text.
type recordFieldWriter func(io.Writer, *kgo.Record) error

// parseRecordFormat parses the format string for printing records. It returns one writer for each %
// placeholder and each piece of literal text.
func parseRecordFormat(format string) ([]recordFieldWriter, error) {
	var out []recordFieldWriter
	var plain strings.Builder
	flush := func() {
		if s := plain.String(); s != "" {
			out = append(out, func(w io.Writer, _ *kgo.Record) error { _, err := io.WriteString(w, s); return err })
			plain.Reset()
		}
	}
	for i := 0; i < len(format); i++ {
		c := format[i]
		if c != '%' && c != '\\' {
			plain.WriteByte(c)
			continue
		}
		i++
		if i == len(format) {
			return nil, usageErrorf("--output %q ends in %q", format, c)
		}
		if c == '\\' {
			special, ok := map[byte]byte{'n': '\n', 't': '\t', '\\': '\\', '0': 0}[format[i]]
			if !ok {
				return nil, usageErrorf(`--output %q: \%c is not known`, format, format[i])
			}
			plain.WriteByte(special)
			continue
		}
		if format[i] == '%' {
			plain.WriteByte('%')
			continue
		}
		field, ok := fields[format[i]]
		if !ok {
			return nil, usageErrorf("--output %q: %%%c is not known; see --help", format, format[i])
		}
		flush()
		out = append(out, field)
	}
	flush()
	return out, nil
}

// fields maps each placeholder letter of the output format (the letter after %) to the function
// that prints that record field.
var fields = map[byte]recordFieldWriter{
	'v': func(w io.Writer, r *kgo.Record) error { _, err := w.Write(r.Value); return err },
	'k': func(w io.Writer, r *kgo.Record) error { _, err := w.Write(r.Key); return err },
	't': func(w io.Writer, r *kgo.Record) error { _, err := io.WriteString(w, r.Topic); return err },
	'p': func(w io.Writer, r *kgo.Record) error { _, err := fmt.Fprint(w, r.Partition); return err },
	'o': func(w io.Writer, r *kgo.Record) error { _, err := fmt.Fprint(w, r.Offset); return err },
	'd': func(w io.Writer, r *kgo.Record) error { _, err := fmt.Fprint(w, r.Timestamp.UnixMilli()); return err },
	'T': func(w io.Writer, r *kgo.Record) error {
		_, err := io.WriteString(w, r.Timestamp.UTC().Format("2006-01-02T15:04:05.000Z07:00"))
		return err
	},
	'h': func(w io.Writer, r *kgo.Record) error {
		for i, h := range r.Headers {
			comma := ","
			if i == 0 {
				comma = ""
			}
			if _, err := fmt.Fprintf(w, "%s%s=%s", comma, h.Key, h.Value); err != nil {
				return err
			}
		}
		return nil
	},
}
