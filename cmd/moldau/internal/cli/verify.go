package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"strings"

	"github.com/spf13/cobra"

	"github.com/moldau-broker/moldau/broker/offline"
	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/client/compare"
	"github.com/moldau-broker/moldau/internal/operator"
	"github.com/moldau-broker/moldau/internal/units"
	"github.com/moldau-broker/moldau/logstore/vfs"
)

var (
	errCorrupt = errors.New("records are corrupt")
	errFaulty  = errors.New("the records are intact, but other files are invalid")
)

func verifyCommand() *cobra.Command {
	a := &app{}
	return a.addFormatFlag(&cobra.Command{
		Use: "verify DIR...", Short: "Check the data directories of a stopped Moldau or Kafka node", Args: requireAtLeastOneArg("DIR"),
		Long: "Read all records, indexes and metadata in the directories of a stopped node, and list what is wrong. It\n" +
			"changes nothing. Name all of log.dirs, and metadata.log.dir. The exit code is 6 if records are corrupt\n" +
			"or missing, 1 if something could not be checked, and 4 if only other files, such as indexes, are wrong.\n" +
			"See\n" + DocsURL + "docs/guide/verify.md",
		RunE: func(cmd *cobra.Command, dirs []string) error {
			var read operator.Progress
			bar := newProgressBar(cmd.ErrOrStderr())
			findings, err := offline.Verify(cmd.Context(), vfs.OS, dirs, func(p offline.VerifyProgress) {
				read = operator.Progress{Done: p.DonePartitions, Moves: p.Partitions, Copied: p.DoneBytes, Bytes: p.Bytes}
				bar.draw(read, "partitions")
			})
			if bar.close(); errors.Is(err, fs.ErrNotExist) {
				return &NotFoundError{err.Error()}
			} else if err != nil {
				return err
			}
			t, counts := newTable("SEVERITY", "PATH", "FIRST-OFFSET", "LAST-OFFSET", "FINDING"), map[string]int{}
			for _, f := range findings {
				first, last := offsetCells(f.From, f.To)
				t.addRow(f.Severity, f.Path, first, last, forTerminal(f.Text))
				counts[f.Severity]++
			}
			var verdict error
			switch {
			case counts["damaged"] > 0:
				verdict = fmt.Errorf("%w; a running node of Moldau repairs them if another node has a copy", errCorrupt)
			case counts["unchecked"] > 0:
				verdict = errors.New("some files could not be checked")
			case counts["faulty"] > 0:
				verdict = errFaulty
			}
			return a.printVerdict(cmd, t, verdict, fmt.Sprintf("verified %s (%s) and found no problems", units.Count(read.Moves, "partition"), units.FormatBytes(read.Bytes)))
		},
	})
}

// offsetCells returns the first and the last offset of [from, to), or nil for what is unknown.
func offsetCells(from, to int64) (first, last any) {
	switch {
	case from >= to:
		return nil, nil
	case to == math.MaxInt64:
		return from, nil
	}
	return from, to - 1
}

// printVerdict prints the findings of a check. Without a verdict against it, a table ends with the good news.
func (a *app) printVerdict(cmd *cobra.Command, findings *table, verdict error, good string) (err error) {
	if len(findings.rows) > 0 || a.format == "json" {
		err = a.printTable(cmd, findings)
	}
	if verdict == nil {
		fmt.Fprintln(a.textOutput(cmd), good)
	}
	return cmp.Or(err, verdict)
}

func clusterVerifyCommand(a *app) *cobra.Command {
	return a.addFormatFlag(&cobra.Command{
		Use: "verify [TOPIC]", Short: "Check that the replicas of each partition are consistent", Args: cobra.MaximumNArgs(1),
		Long: "Read the committed records of each replica, as a consumer would, and compare them. It changes nothing,\n" +
			"and also works on Apache Kafka. Replicas may begin at different offsets, and compacted ones may lack\n" +
			"different old values. The exit code is 6 if replicas differ otherwise, and 1 if one could not be read to\n" +
			"its end. It needs READ and DESCRIBE_CONFIGS permissions on the topics. See\n" + DocsURL + "docs/guide/verify.md",
		RunE: a.withClient(func(ctx context.Context, cmd *cobra.Command, cl *client.Client, args []string) error {
			partitions, err := compare.ListPartitions(ctx, cl, args...)
			if errors.Is(err, compare.ErrNoTopic) {
				return &NotFoundError{"there is no topic " + strings.Join(args, "")}
			}
			if err != nil {
				return err
			}
			if len(partitions) == 0 {
				return errors.New("nothing was compared: no partition has several replicas, or this user may not describe its topic")
			}
			bar := newProgressBar(cmd.ErrOrStderr())
			findings, err := compare.Replicas(cmd.Context(), cl, partitions, func(p compare.Progress) {
				bar.draw(operator.Progress{Done: p.DonePartitions, Moves: len(partitions), Copied: p.DoneBytes, Bytes: max(p.Bytes, p.DoneBytes)}, "partitions")
			})
			if bar.close(); err != nil {
				return err
			}
			t, verdict := tabulateDifferences(findings)
			return a.printVerdict(cmd, t, verdict, fmt.Sprintf("the replicas of %s are consistent", units.Count(len(partitions), "partition")))
		}),
	})
}

func tabulateDifferences(findings []compare.Finding) (t *table, verdict error) {
	t = newTable("SEVERITY", "TOPIC", "PARTITION", "BROKERS", "FIRST-OFFSET", "LAST-OFFSET", "FINDING")
	for _, f := range findings {
		first, last := offsetCells(f.From, f.To)
		severity := "damaged"
		if f.Unchecked {
			severity, verdict = "unchecked", cmp.Or(verdict, errors.New("some replicas could not be read to their end"))
		} else {
			verdict = fmt.Errorf("%w, or replicas differ; `moldau cluster scrub` repairs what a checksum or an index shows to be wrong", errCorrupt)
		}
		t.addRow(severity, f.Topic, f.Partition, f.Brokers, first, last, f.Text)
	}
	return t, verdict
}
