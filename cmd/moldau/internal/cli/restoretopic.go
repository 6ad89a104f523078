package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/moldau-broker/moldau/broker/restore"
	"github.com/moldau-broker/moldau/cmd/moldau/internal/environment"
	"github.com/moldau-broker/moldau/cmd/moldau/internal/topicrestore"
	"github.com/moldau-broker/moldau/internal/objectstore"
	"github.com/moldau-broker/moldau/internal/units"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/plugin/s3"
	"github.com/moldau-broker/moldau/protocol/config"
)

// OpenStore opens the object store of a URL, or that of MOLDAU_REMOTE_URL if the URL is empty.
func OpenStore(url string) (objectstore.Store, error) {
	if url = cmp.Or(url, os.Getenv("MOLDAU_REMOTE_URL")); url == "" {
		var err error
		if url, err = environment.ContainerSetting(config.RemoteURL); err != nil {
			return nil, fmt.Errorf("no URL of a store is given, and the settings of this container cannot be read: %w", err)
		}
	}
	if url == "" {
		return nil, usageErrorf("no store is given; export MOLDAU_REMOTE_URL with the value of the brokers' setting %s, or give that URL as --help shows", config.RemoteURL)
	}
	store, err := s3.Open(url, vfs.OS)
	if err != nil {
		return nil, usageErrorf("the URL of the store: %w", err)
	}
	return store, nil
}

// AddChoiceFlags adds the flags that choose a restore point of a backup.
func AddChoiceFlags(c *cobra.Command, choice *restore.Choice) {
	c.Flags().Func("at", "use the last restore point at or before this `time`: 2026-01-02T15:04:05Z, or an age such as 90m", func(text string) error {
		at, ok := units.ParseMoment(text, time.Now())
		if !ok {
			return errors.New("write " + units.MomentExamples)
		}
		choice.At = at
		return nil
	})
	c.Flags().StringVar(&choice.RestorePoint, "restore-point", "", "use the restore point with this `name`, which the preview prints")
	c.Flags().BoolVar(&choice.AllowInconsistent, "allow-inconsistent", false, "also accept an inconsistent restore point if it is newer; transactions in it may be incomplete")
}

// RestoreTopicCommand returns `moldau restore topic`.
func RestoreTopicCommand() *cobra.Command {
	a := &app{}
	var from string
	var choice restore.Choice
	r := new(topicRestore)
	c := &cobra.Command{
		Use: "topic NAME", Short: "Copy a topic from a backup into a running cluster", Args: requireArgs("NAME"),
		Long: "Create a topic in a running cluster, and fill it with the committed records of the topic NAME from a\n" +
			"backup, even if that topic has been deleted. Records keep their partition, order, timestamp, key, value\n" +
			"and headers. In a Moldau cluster, they also keep their offsets. If the topic keeps its name, consumer\n" +
			"group offsets are restored too, so stop the consumers first. The command only reads\n" +
			"the store. See\n" + DocsURL + "docs/guide/restore.md",
		RunE: func(cmd *cobra.Command, args []string) error {
			if (r.resume || r.onlyGroups) && choice.RestorePoint == "" || r.resume && r.onlyGroups {
				return usageErrorf("use either --resume or --only-groups, together with the --restore-point that the first run has printed")
			}
			store, err := OpenStore(from)
			if err != nil {
				return err
			}
			r.name, r.out = cmp.Or(r.name, args[0]), cmd.OutOrStdout()
			r.isRenamed, r.connection = r.name != args[0], connectionArgs(cmd)
			if r.Topic, err = restore.OpenTopic(cmd.Context(), store, choice, args[0], r.out); err != nil {
				return err
			}
			return a.addErrorHint(r.run(cmd.Context(), a))
		},
	}
	a.addConnectionFlags(c)
	AddChoiceFlags(c, &choice)
	c.Flags().StringVar(&from, "from", "", "the `URL` of the store (default $MOLDAU_REMOTE_URL)")
	c.Flags().StringVar(&r.name, "as", "", "the `name` of the new topic (default NAME)")
	c.Flags().BoolVar(&r.resume, "resume", false, "resume after an interruption")
	c.Flags().BoolVar(&r.onlyGroups, "only-groups", false, "restore only the consumer group offsets, for a topic that has already been restored")
	c.Flags().BoolVar(&r.apply, "apply", false, "create and fill the topic")
	return ReportInJSON(c)
}

// topicRestore has the flags of `moldau restore topic`, and prints what package topicrestore does.
type topicRestore struct {
	*restore.Topic
	name                      string
	isRenamed                 bool
	resume, onlyGroups, apply bool
	connection                string // See connectionArgs.
	out                       io.Writer
}

func (r *topicRestore) run(ctx context.Context, a *app) error {
	if err := topicrestore.CheckName(r.name); err != nil {
		return err
	}
	r.printRestorePoint()
	if r.resume && len(r.Losses) > 0 { // The first run may have begun at an earlier offset, so its count says nothing.
		return fmt.Errorf("the store has lost records, so the copy cannot continue; delete the topic %s and begin again", r.name)
	}
	groups, err := r.readGroups(ctx)
	if err != nil {
		return err
	}
	if !r.apply {
		fmt.Fprintf(r.out, "Nothing was changed. To restore this into the topic %s, run this command again with --apply.\n", r.name)
		return nil
	}
	cl, err := a.newClient(ctx, topicrestore.ClientOptions()...)
	if err != nil {
		return err
	}
	defer cl.Close()
	work := &topicrestore.Restore{Topic: r.Topic, Name: r.name, Resume: r.resume, Client: cl, Log: r.out}
	if r.onlyGroups {
		var ends kadm.ListedOffsets
		if ends, err = work.ReadEnds(ctx); err != nil {
			return wrapTopicOrGroupError("topic", r.name, err)
		}
		err = work.CheckIsCopy(ctx, ends)
	} else if err = work.Copy(ctx); err == nil {
		r.printResult(work)
	}
	if err != nil || !work.KeepsOffsets || r.isRenamed && !r.onlyGroups {
		return err
	}
	return work.CommitGroups(ctx, groups)
}

func (r *topicRestore) printRestorePoint() {
	fmt.Fprintf(r.out, "Restore point %s contains the topic as of %s: %s with %s.\n", r.RestorePoint, r.Time.UTC().Format(time.RFC3339), units.Count(r.Partitions, "partition"), units.Count(r.Offsets, "offset"))
	AddFact(r.out, "restore_point", r.RestorePoint)
	AddFact(r.out, "topic", r.name)
	if !r.Consistent {
		fmt.Fprintln(r.out, "WARNING: the restore point is inconsistent, so transactions may be incomplete.")
	}
	if r.WasMirror {
		fmt.Fprintln(r.out, "WARNING: the topic was a mirror. If that lagged, transactions may be incomplete, and a compacted topic may lack tombstones.")
	}
	for _, loss := range r.Losses {
		fmt.Fprintln(r.out, loss)
	}
	if config.IsTiered(r.Settings) {
		fmt.Fprintln(r.out, "WARNING: the topic was tiered, and its copy is not. The disks need space for all of it, unless you enable tiering during the restore.")
	}
	if config.AsksForTable(r.Settings[config.Table]) {
		fmt.Fprintf(r.out, "The original topic had a table, but the copy will not. To create one, run afterwards: moldau topics alter %s --set %s=%s%s\n",
			r.name, config.Table, r.Settings[config.Table], r.connection)
	}
}

// readGroups reads the groups' offsets from the backup, and prints them. Corruption there does not stop a copy of the records.
func (r *topicRestore) readGroups(ctx context.Context) (map[string]map[int32]int64, error) {
	groups, err := r.GroupOffsets(ctx)
	if err != nil {
		if r.onlyGroups || ctx.Err() != nil {
			return nil, fmt.Errorf("the offsets of the groups cannot be read: %w", err)
		}
		fmt.Fprintf(r.out, "WARNING: the offsets of the groups cannot be read, so they are not restored: %v\n", err)
		return nil, nil
	}
	AddFact(r.out, "group_offsets", groups)
	if len(groups) == 0 {
		fmt.Fprintln(r.out, "No consumer group had committed offsets for the topic.")
		return nil, nil
	}
	t := newTable("GROUP", "PARTITION", "OFFSET")
	for _, group := range slices.Sorted(maps.Keys(groups)) {
		for _, partition := range slices.Sorted(maps.Keys(groups[group])) {
			t.addRow(group, partition, groups[group][partition])
		}
	}
	if r.isRenamed && !r.onlyGroups { // The groups may not be meant to read the copy, and would have a lag there for ever.
		fmt.Fprintf(r.out, "Consumer groups had committed these offsets. To restore them for a renamed topic, run the command again with --only-groups --restore-point %s.\n", r.RestorePoint)
	} else {
		fmt.Fprintf(r.out, "These consumer group offsets will be restored for the topic %s. Stop their consumers first.\n", r.name)
	}
	err = writeFirstRows(r.out, t, shownRows)
	fmt.Fprintln(r.out)
	return groups, err
}

func (r *topicRestore) printResult(work *topicrestore.Restore) {
	fmt.Fprintf(r.out, "Restored %s to the topic %s.\n", units.Count(work.Records, "record"), r.name)
	AddFact(r.out, "records", work.Records)
	AddFact(r.out, "keeps_offsets", work.KeepsOffsets)
	if work.KeepsOffsets {
		fmt.Fprintln(r.out, "The records kept their original offsets.")
	} else {
		fmt.Fprintln(r.out, "WARNING: the offsets begin at 0 and have no gaps, so they may differ from the old ones. Only "+
			"Moldau lets a copy keep them. So the groups do not get their offsets; reset them to a timestamp with "+
			"`moldau groups reset-offsets`.")
	}
	command := []string{"moldau topics alter", r.name}
	for _, name := range []string{config.RetentionMs, config.RetentionBytes} {
		if value, ok := r.Settings[name]; ok {
			command = append(command, "--set", name+"="+value)
		} else {
			command = append(command, "--unset", name)
		}
	}
	fmt.Fprintf(r.out, "The topic has retention.ms=-1 and retention.bytes=-1, so no records expire. To restore its original retention, run:\n  %s%s\n", strings.Join(command, " "), r.connection)
}
