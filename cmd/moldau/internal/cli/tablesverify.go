package cli

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/checkedread"
	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/client/serde"
	"github.com/moldau-broker/moldau/internal/objectstore"
	"github.com/moldau-broker/moldau/internal/operator"
	"github.com/moldau-broker/moldau/internal/retry"
	"github.com/moldau-broker/moldau/internal/schema"
	"github.com/moldau-broker/moldau/internal/schemaid"
	"github.com/moldau-broker/moldau/internal/units"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/plugin/s3"
	"github.com/moldau-broker/moldau/plugin/tables/keeper"
	"github.com/moldau-broker/moldau/plugin/tables/plan"
	"github.com/moldau-broker/moldau/protocol/config"
)

func verifyTableCommand(a *app) *cobra.Command {
	var url string
	c := a.addFormatFlag(&cobra.Command{
		Use: "verify TOPIC", Short: "Compare a table with its topic, row by row", Args: requireArgs("TOPIC"),
		Long: "Read all files of a table and all records of its topic on this machine, and check that each committed\n" +
			"record below the table's end has exactly one row with its values. It needs credentials for the bucket in\n" +
			"the AWS_ variables, and the registry for values with a schema. The exit code is 4 if they differ, or if\n" +
			"a file is corrupt.",
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.runWithClient(cmd, func(ctx context.Context, cl *client.Client) error {
				report, err := a.verifyTable(ctx, cmd, cl, args[0], url)
				if err != nil {
					return err
				}
				if w := cmd.OutOrStdout(); a.format == "json" {
					err = writeJSON(w, report)
				} else {
					printVerification(w, args[0], report)
				}
				if report.ProblemCount > 0 {
					return atRiskError{fmt.Errorf("the table has %d problems; drop it and enable it again to build it from the "+
						"topic, which loses the rows of records that the topic no longer has; but rows from before a change of %s "+
						"may differ and still be correct", report.ProblemCount, config.TableContext)}
				}
				return err
			})
		},
	})
	c.Flags().StringVar(&url, "remote", "", "the `URL` of the tables as this machine reaches them (default: "+config.TablesURL+" of the brokers)")
	a.registry.registerFlags(c.Flags())
	return c
}

func printVerification(w io.Writer, topic string, r keeper.Report) {
	fmt.Fprintf(w, "Checked %s in %s: %d matching, %d not decodable, %d no longer in the topic.\n", units.Count(r.Rows, "row"), units.Count(r.Files, "file"), r.Equal, r.Undecoded, r.Outlived)
	if r.IsTopicDeleted {
		fmt.Fprintln(w, "Only the files were checked, because the table's topic was deleted. A new topic of that name has no rows in it.")
	}
	if r.UnreadOffsets > 0 {
		fmt.Fprintf(w, "The table has not read %s yet; see: moldau tables status %s\n", units.Count(r.UnreadOffsets, "later offset"), topic)
	}
	if r.GapOffsets > 0 {
		fmt.Fprintf(w, "The table has gaps of %d offsets; see: moldau tables status %s\n", r.GapOffsets, topic)
	}
	for _, p := range append(describeForgotten(r.Forgotten), r.Problems...) {
		fmt.Fprintln(w, escaped(p))
	}
}

func (a *app) verifyTable(ctx context.Context, cmd *cobra.Command, cl *client.Client, topic, url string) (report keeper.Report, _ error) {
	t, err := readTable(ctx, cl, topic)
	if err != nil {
		return report, err
	}
	v, err := describeVerification(ctx, cl, t)
	if err != nil {
		return report, err
	}
	store, err := s3.Open(cmp.Or(url, t.url), vfs.OS)
	if err != nil {
		return report, err
	}
	defer objectstore.CloseIdle(store)
	registry, err := a.connectToRegistry(cmd)
	if err != nil {
		return report, err
	}
	defer registry.Close()
	k := &keeper.Keeper{
		Store: store, Sleep: retry.Sleep, NewFile: newTemporaryFile,
		Log: keeper.KafkaLog{Kafka: func(ctx context.Context, broker int32, req kmsg.Request) (kmsg.Response, error) {
			return cl.Raw.Broker(int(broker)).Request(ctx, req)
		}},
		FetchSchema: func(ctx context.Context, id schemaid.ID, by keeper.Use) (*schema.Schema, error) {
			ctx, cancel := context.WithTimeout(ctx, a.timeout)
			defer cancel()
			return serde.FetchSchema(ctx, registry, id, by.Context, by.Topic+"-value")
		},
	}
	bar := newProgressBar(cmd.ErrOrStderr())
	defer bar.close()
	v.Progress = func(files, bytes int64) {
		bar.draw(operator.Progress{Done: int(files), Moves: int(t.Files), Copied: bytes, Bytes: t.Bytes}, "files")
	}
	v.Newest = func(ctx context.Context) (*plan.Head, error) {
		ctx, cancel := context.WithTimeout(ctx, a.timeout)
		defer cancel()
		now, err := readTable(ctx, cl, topic)
		return now.head, err
	}
	report, err = k.Verify(cmd.Context(), v)
	switch keeper.CauseOf(err) {
	case keeper.CauseRegistry:
		err = fmt.Errorf("%w%s", err, a.registryHint(cmd, err))
	case keeper.CauseStore:
		err = fmt.Errorf("%w; this machine must reach the files, see --remote", err)
	default:
	}
	return report, err
}

func describeVerification(ctx context.Context, cl *client.Client, t topicTable) (keeper.Verification, error) {
	v := keeper.Verification{Head: t.head}
	topic, err := readTopic(ctx, cl, t.Topic)
	if ExitCode(err) == ExitNotThere || err == nil && keeper.TopicIDText(topic.TopicID) != t.head.TopicID {
		return v, nil
	} else if err != nil {
		return v, err
	}
	v.Source = &keeper.Source{Topic: t.Topic, TopicID: topic.TopicID}
	epochs := map[int32]int32{}
	for _, p := range topic.Partitions {
		if epochs[p.Partition] = -1; p.Leader >= 0 {
			v.Source.Leaders, epochs[p.Partition] = append(v.Source.Leaders, checkedread.Leader{Partition: p.Partition, Broker: p.Leader, Epoch: -1}), p.LeaderEpoch
		}
	}
	if err := cl.CheckLeaderEpochs(ctx, t.Topic, epochs); err != nil { // A sound table would seem to have rows without records.
		return v, err
	}
	resource := client.TopicResource(t.Topic)
	settings, err := cl.ReadSettings(ctx, client.AnyBroker, []client.Resource{resource}, keeper.SourceSettings()...)
	v.Source.Configure(func(key string) string { return settings[resource][key].Value })
	v.IsCompacted = strings.Contains(settings[resource][config.CleanupPolicy].Value, "compact")
	return v, err
}

// temporaryFile is removed when it is closed.
type temporaryFile struct{ *os.File }

func newTemporaryFile() (keeper.File, error) {
	f, err := os.CreateTemp("", "moldau-table-")
	if err != nil {
		return nil, err
	}
	_ = os.Remove(f.Name()) // So that an interrupt leaves nothing. Windows refuses it.
	return temporaryFile{f}, nil
}

func (f temporaryFile) Close() error {
	defer os.Remove(f.Name()) //nolint:errcheck // It is usually gone.
	return f.File.Close()
}
