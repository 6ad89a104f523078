package redpanda

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/client/recordtext"
)

// printStatus prints a row of the table TOPIC STATUS. It returns an error that names the topic if err is one.
func printStatus(table io.Writer, topic string, err error) error {
	if err == nil {
		fmt.Fprintf(table, "%s\tOK\n", topic)
		return nil
	}
	fmt.Fprintf(table, "%s\t%v\n", topic, err)
	return fmt.Errorf("topic %s: %w", topic, err)
}

func (r *rpk) createCommand() *cobra.Command {
	var (
		partitions  int32
		replicas    int16
		pairs       []string
		ifNotExists bool
	)
	cmd := &cobra.Command{
		Use: "create TOPIC...", Short: "Create topics", Args: cobra.MinimumNArgs(1),
		RunE: r.withAdmin(func(ctx context.Context, adm *client.Client, table io.Writer, topics []string) error {
			settings := map[string]*string{}
			for _, pair := range pairs {
				at := strings.IndexAny(pair, "=:")
				if at < 0 {
					return fmt.Errorf("--topic-config %s: use the form NAME=VALUE", pair)
				}
				settings[pair[:at]] = new(pair[at+1:])
			}
			results, err := adm.CreateTopics(ctx, partitions, replicas, settings, topics...)
			fmt.Fprintln(table, "TOPIC\tSTATUS")
			for _, name := range slices.Sorted(maps.Keys(results)) {
				t := results[name]
				if ifNotExists && errors.Is(t.Err, kerr.TopicAlreadyExists) {
					t.Err = nil
				} else if t.Err != nil && t.ErrMessage != "" {
					t.Err = fmt.Errorf("%w %s", t.Err, t.ErrMessage)
				}
				err = errors.Join(err, printStatus(table, t.Topic, t.Err))
			}
			return err
		}),
	}
	f := cmd.Flags()
	f.Int32VarP(&partitions, "partitions", "p", -1, "the number of partitions; -1 takes the cluster's default")
	f.Int16VarP(&replicas, "replicas", "r", -1, "the number of replicas; -1 takes the cluster's default")
	f.StringArrayVarP(&pairs, "topic-config", "c", nil, "a setting, as NAME=VALUE")
	f.BoolVar(&ifNotExists, "if-not-exists", false, "succeed if a topic exists")
	return cmd
}

func (r *rpk) deleteCommand() *cobra.Command {
	cmd := &cobra.Command{Use: "delete TOPIC...", Short: "Delete topics", Args: cobra.MinimumNArgs(1)}
	cmd.RunE = r.withAdmin(func(ctx context.Context, adm *client.Client, table io.Writer, topics []string) error {
		adm.AnnounceTopicDeletion(ctx, cmd.ErrOrStderr(), topics...)
		results, err := adm.DeleteTopics(ctx, topics...)
		fmt.Fprintln(table, "TOPIC\tSTATUS")
		for _, name := range slices.Sorted(maps.Keys(results)) {
			err = errors.Join(err, printStatus(table, name, results[name].Err))
		}
		return err
	})
	return cmd
}

func (r *rpk) listCommand() *cobra.Command {
	return &cobra.Command{
		Use: "list [TOPIC...]", Aliases: []string{"ls"}, Short: "List topics",
		RunE: r.withAdmin(func(ctx context.Context, adm *client.Client, table io.Writer, names []string) error {
			topics, err := adm.ListTopics(ctx, names...)
			if err == nil {
				printTopics(table, topics)
			}
			return err
		}),
	}
}

func printTopics(table io.Writer, topics kadm.TopicDetails) {
	fmt.Fprintln(table, "NAME\tPARTITIONS\tREPLICAS")
	for _, name := range topics.Names() {
		if t := topics[name]; t.Err == nil {
			fmt.Fprintf(table, "%s\t%d\t%d\n", t.Topic, len(t.Partitions), t.Partitions.NumReplicas())
		}
	}
}

func (r *rpk) describeCommand() *cobra.Command {
	var summary, settings, partitions, all bool
	cmd := &cobra.Command{
		Use: "describe TOPIC", Short: "Describe a topic", Args: cobra.ExactArgs(1),
		RunE: r.withAdmin(func(ctx context.Context, adm *client.Client, table io.Writer, args []string) error {
			topics, err := adm.ListTopicsWithInternal(ctx, args[0])
			t := topics[args[0]]
			if err = cmp.Or(err, t.Err); err != nil {
				return fmt.Errorf("topic %s: %w", args[0], err)
			}
			if all || !summary && !settings && !partitions {
				summary, settings, partitions = true, true, all
			}
			hasHeadings, gap := summary && settings || summary && partitions || settings && partitions, ""
			begin := func(title string) {
				if hasHeadings {
					fmt.Fprint(table, gap)
					printHeading(table, title)
					gap = "\n"
				}
			}
			if summary {
				begin("SUMMARY")
				fmt.Fprintf(table, "NAME\t%s\nPARTITIONS\t%d\nREPLICAS\t%d\n", t.Topic, len(t.Partitions), t.Partitions.NumReplicas())
			}
			if settings {
				begin("CONFIGS")
				err = printSettings(ctx, adm, table, t.Topic)
			}
			if partitions && err == nil {
				begin("PARTITIONS")
				err = printPartitions(ctx, adm, table, t)
			}
			return err
		}),
	}
	f := cmd.Flags()
	f.BoolVarP(&summary, "print-summary", "s", false, "print the numbers of partitions and replicas")
	f.BoolVarP(&settings, "print-configs", "c", false, "print the settings")
	f.BoolVarP(&partitions, "print-partitions", "p", false, "print the partitions")
	f.BoolVarP(&all, "print-all", "a", false, "print all three")
	return cmd
}

func printSettings(ctx context.Context, adm *client.Client, table io.Writer, topic string) error {
	described, err := adm.DescribeTopicConfigs(ctx, topic)
	fmt.Fprintln(table, "KEY\tVALUE\tSOURCE")
	for _, t := range described {
		for _, c := range t.Configs {
			fmt.Fprintf(table, "%s\t%s\t%v\n", c.Key, c.MaybeValue(), c.Source)
		}
		err = cmp.Or(err, t.Err)
	}
	return err
}

func printPartitions(ctx context.Context, adm *client.Client, table io.Writer, t kadm.TopicDetail) error {
	starts, startErr := adm.ListStartOffsets(ctx, t.Topic)
	ends, endErr := adm.ListEndOffsets(ctx, t.Topic)
	if err := cmp.Or(startErr, endErr, starts.Error(), ends.Error()); err != nil {
		return err
	}
	fmt.Fprintln(table, "PARTITION\tLEADER\tEPOCH\tREPLICAS\tLOG-START-OFFSET\tHIGH-WATERMARK")
	for _, p := range t.Partitions.Sorted() {
		fmt.Fprintf(table, "%d\t%d\t%d\t%v\t%d\t%d\n", p.Partition, p.Leader, p.LeaderEpoch, p.Replicas,
			starts[t.Topic][p.Partition].Offset, ends[t.Topic][p.Partition].Offset)
	}
	return nil
}

func (r *rpk) produceCommand() *cobra.Command {
	var (
		format, key string
		headers     []string
		partition   int32
	)
	cmd := &cobra.Command{
		Use: "produce TOPIC", Short: "Write the lines of standard input", Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			records, err := recordtext.Input{From: cmd.InOrStdin(), Name: "standard input"}.Layout(format)
			if err != nil {
				return fmt.Errorf("--format: %w", err)
			}
			opts := client.ProducerOptions()
			if partition >= 0 {
				opts = append(opts, kgo.RecordPartitioner(kgo.ManualPartitioner()))
			}
			cl, err := r.newClient(opts...)
			if err != nil {
				return err
			}
			defer cl.Close()
			var given []kgo.RecordHeader
			for _, header := range headers {
				name, value, _ := strings.Cut(header, ":")
				given = append(given, kgo.RecordHeader{Key: name, Value: []byte(value)})
			}
			return newProducer(cmd, cl, args[0]).Run(cmd.Context(), func(yield func(client.Outgoing, error) bool) {
				records(func(o client.Outgoing, err error) bool {
					if err == nil {
						if o.Headers = slices.Concat(given, o.Headers); o.Partition < 0 {
							o.Partition = partition
						}
						if o.Key == nil && key != "" {
							o.Key = []byte(key)
						}
					}
					return yield(o, err)
				})
			})
		},
	}
	f := cmd.Flags()
	f.StringVarP(&format, "format", "f", `%v\n`, "the layout of the input, with %k for the key and %v for the value")
	f.StringVarP(&key, "key", "k", "", "the key of all records")
	f.StringArrayVarP(&headers, "header", "H", nil, "a header, as NAME:VALUE")
	f.Int32VarP(&partition, "partition", "p", -1, "the partition")
	return cmd
}

func newProducer(cmd *cobra.Command, cl *kgo.Client, topic string) *client.Producer {
	return &client.Producer{
		Client: client.Wrap(cl, requestTimeout), Topic: topic, Timeout: requestTimeout,
		OnStored: func(o client.Outgoing) {
			fmt.Fprintf(cmd.OutOrStdout(), "Produced to partition %d at offset %d with timestamp %d.\n", o.Partition, o.Offset, o.Timestamp.UnixMilli())
		},
		OnWarning: func(text string) { fmt.Fprintln(cmd.ErrOrStderr(), "warning:", text) },
		OnRejected: func(o client.Outgoing, why *client.RejectedError) error {
			fmt.Fprintf(cmd.ErrOrStderr(), "line %d: %v\n", o.Place, why)
			return nil
		},
	}
}

func (r *rpk) consumeCommand() *cobra.Command {
	var (
		format, from string
		most         int
		pretty       bool
	)
	cmd := &cobra.Command{
		Use: "consume TOPIC...", Short: "Print records", Args: cobra.MinimumNArgs(1),
		RunE: func(cmd *cobra.Command, topics []string) error {
			start, startErr := parseOffset(from)
			write, formatErr := newRecordWriter(cmd.OutOrStdout(), cmd.ErrOrStderr(), format, pretty)
			if err := cmp.Or(startErr, formatErr); err != nil {
				return err
			}
			var gaps client.GapWatch
			cl, err := r.newClient(kgo.ConsumeTopics(topics...), kgo.ConsumeResetOffset(start), kgo.WithLogger(&gaps))
			if err != nil {
				return err
			}
			defer cl.Close()
			var poller client.Poller
			for left := most; most <= 0 || left > 0; {
				fetches := poller.Poll(cmd.Context(), cl)
				for _, gap := range gaps.Take(cmd.Context(), cl, fetches) {
					fmt.Fprintln(cmd.ErrOrStderr(), gap)
				}
				if cmd.Context().Err() != nil {
					return nil
				}
				err := fetches.Err()
				for record := range fetches.RecordsAll() {
					err = cmp.Or(write(record), err)
					if left--; left == 0 {
						break
					}
				}
				if err != nil {
					return err
				}
			}
			return nil
		},
	}
	f := cmd.Flags()
	f.StringVarP(&format, "format", "f", "json", "json, or a layout with %k for the key and %v for the value")
	f.StringVarP(&from, "offset", "o", "start", "start, end, an offset, or -N for the last N records of each partition")
	f.IntVarP(&most, "num", "n", 0, "end after so many records")
	f.BoolVar(&pretty, "pretty-print", true, "indent the JSON")
	return cmd
}

func parseOffset(text string) (kgo.Offset, error) {
	switch n, err := strconv.ParseInt(text, 10, 64); {
	case text == "start" || text == "oldest":
		return kgo.NewOffset().AtStart(), nil
	case text == "end" || text == "newest":
		return kgo.NewOffset().AtEnd(), nil
	case err != nil:
		return kgo.Offset{}, fmt.Errorf("--offset %s: use start, end or a number", text)
	case n < 0:
		return kgo.NewOffset().AtEnd().Relative(n), nil
	default:
		return kgo.NewOffset().At(n), nil
	}
}

func newRecordWriter(out, warnings io.Writer, format string, pretty bool) (func(*kgo.Record) error, error) {
	if format != "json" {
		layout, err := kgo.NewRecordFormatter(format)
		return func(r *kgo.Record) error { _, err := out.Write(layout.AppendRecord(nil, r)); return err }, err
	}
	type header struct {
		Key   string `json:"key"`
		Value string `json:"value"`
	}
	encoder := json.NewEncoder(out)
	if pretty {
		encoder.SetIndent("", "  ")
	}
	hasWarned := map[string]bool{}
	return func(r *kgo.Record) error {
		if what := findLossInJSON(r); what != "" && !hasWarned[what] {
			hasWarned[what] = true
			fmt.Fprintf(warnings, "warning: rpk's JSON cannot carry %s, as at offset %d in partition %d of %s; "+
				"for an exact copy, use moldau consume --format json\n", what, r.Offset, r.Partition, r.Topic)
		}
		var headers []header
		for _, h := range r.Headers {
			headers = append(headers, header{h.Key, string(h.Value)})
		}
		var value *string // Redpanda's rpk leaves out the value of a tombstone.
		if r.Value != nil {
			value = new(string(r.Value))
		}
		return encoder.Encode(struct {
			Topic     string   `json:"topic"`
			Key       string   `json:"key,omitempty"`
			Value     *string  `json:"value,omitempty"`
			Headers   []header `json:"headers,omitempty"`
			Timestamp int64    `json:"timestamp"`
			Partition int32    `json:"partition"`
			Offset    int64    `json:"offset"`
		}{r.Topic, string(r.Key), value, headers, r.Timestamp.UnixMilli(), r.Partition, r.Offset})
	}, nil
}

// findLossInJSON returns what rpk's JSON changes in a record, or "".
func findLossInJSON(r *kgo.Record) string {
	isBinary := func(h kgo.RecordHeader) bool { return !utf8.ValidString(h.Key) || !utf8.Valid(h.Value) }
	switch {
	case !utf8.Valid(r.Key) || !utf8.Valid(r.Value) || slices.ContainsFunc(r.Headers, isBinary):
		return "bytes that are not UTF-8"
	case r.Key != nil && len(r.Key) == 0:
		return "an empty key"
	case slices.ContainsFunc(r.Headers, func(h kgo.RecordHeader) bool { return h.Value == nil }):
		return "a null header"
	}
	return ""
}
