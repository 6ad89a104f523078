package cli

import (
	"cmp"
	"errors"
	"fmt"
	"net/url"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/moldau-broker/moldau/cmd/moldau/internal/export"
	"github.com/moldau-broker/moldau/internal/client/serde"
	"github.com/moldau-broker/moldau/internal/fileurl"
	"github.com/moldau-broker/moldau/internal/objectstore"
	"github.com/moldau-broker/moldau/internal/rows/columns"
	"github.com/moldau-broker/moldau/internal/units"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/plugin/s3"
	"github.com/moldau-broker/moldau/protocol/config"
)

type exportFlags struct {
	to, after, from, until, mode, fileSize, context string
	allowGaps, allowDenied                          bool
}

func exportCommand(a *app) *cobra.Command {
	var f exportFlags
	c := &cobra.Command{
		Use:   "export TOPIC --to DESTINATION",
		Short: "Write the records of a topic as Parquet files",
		Long: `Write the committed records of a topic as Parquet files, to a directory or a bucket. The fields of Avro,
Protobuf and JSON Schema become typed columns. A record that cannot be decoded becomes a row with the error
and its bytes.

The export reads up to the end offsets that it finds when it starts, and writes _SUCCESS last. If it is
interrupted, the same command resumes where it stopped. See ` + DocsURL + `docs/guide/export.md.`,
		Example: `  moldau export orders --to orders
  moldau export orders --to 's3://lake/orders/2026-12-01?region=eu-west-1' --from 2026-12-01 --until 2026-12-02
  moldau export orders --to orders-2 --after orders
  moldau export logs --to logs --mode text --from 12h`,
		Args: requireArgs("TOPIC"),
		RunE: func(cmd *cobra.Command, args []string) error { return a.export(cmd, args[0], f) },
	}
	flags := c.Flags()
	flags.StringVar(&f.to, "to", "", "an empty `destination`: a directory, or s3://BUCKET/PREFIX?region=R&endpoint=https://HOST:PORT")
	flags.StringVar(&f.from, "from", "", "begin at this `time`: a date in UTC, a time with its zone, or an age such as 12h; default: the beginning")
	flags.StringVar(&f.after, "after", "", "begin exactly where the complete export in this `destination` ends")
	flags.StringVar(&f.until, "until", "", "end before this `time`; default: the end")
	flags.StringVar(&f.mode, "mode", string(columns.ModeSchema), "the `kind` of values: schema if they have a schema id, text for UTF-8, raw for bytes")
	flags.StringVar(&f.fileSize, "file-size", "128MiB", "begin a new file after this `size`")
	flags.BoolVar(&f.allowGaps, "allow-gaps", false, "continue if records are deleted or lost before they are read, or are never sent, and list them in _SUCCESS")
	flags.BoolVar(&f.allowDenied, "allow-denied-schemas", false, "continue if a record names a schema that you may not read, and make it a row with an error")
	flags.StringVar(&f.context, "schema-context", "", "the `context` of the registry that has the schemas, such as .staging, or . for the default")
	a.registry.registerFlags(flags)
	a.addFormatFlag(c)
	return c
}

// parseExportMoment takes a bare date too, which is one in UTC.
func parseExportMoment(flag, text string, now time.Time) (export.Moment, error) {
	if text == "" {
		return export.Moment{}, nil
	}
	for _, missing := range []string{"", " 00:00Z"} {
		if at, ok := units.ParseMoment(text+missing, now); ok {
			return export.Moment{Text: text, Time: at.UTC()}, nil
		}
	}
	return export.Moment{}, usageErrorf("--%s %s: use a date such as 2026-01-31, %s", flag, text, units.MomentExamples)
}

func (f exportFlags) parse(cmd *cobra.Command, topic string) (o export.Options, err error) {
	o = export.Options{Topic: topic, SchemaContext: f.context, AllowGaps: f.allowGaps, AllowDenied: f.allowDenied, KeepUndecoded: cmd.Flags().Changed("mode")}
	if why := config.CheckSchemaContext(f.context); why != "" {
		return o, usageErrorf("--schema-context %s: %s", f.context, why)
	}
	now := time.Now()
	if o.From, err = parseExportMoment("from", f.from, now); err != nil {
		return o, err
	}
	if o.Until, err = parseExportMoment("until", f.until, now); err != nil {
		return o, err
	}
	o.Mode, err = columns.ParseMode(f.mode)
	o.FileBytes, _ = units.ParseBytes(f.fileSize)
	switch {
	case f.to == "":
		return o, usageErrorf("--to is required: a directory, or s3://BUCKET/PREFIX")
	case f.after != "" && f.from != "":
		return o, usageErrorf("use either --after or --from")
	case err != nil:
		return o, usageErrorf("--mode: %w", err)
	case o.FileBytes < 1<<10 || o.FileBytes > 4<<30:
		return o, usageErrorf("--file-size %s: use a size from 1KiB to 4GiB", f.fileSize)
	case f.from != "" && f.until != "" && !o.From.Time.Before(o.Until.Time):
		return o, usageErrorf("--from must be before --until, which is exclusive; one day is --from 2026-01-30 --until 2026-01-31")
	}
	return o, nil
}

// openExportPlace opens the store of the flag --to or --after. For --to it creates a directory.
func openExportPlace(flag, to string) (objectstore.Store, error) {
	if strings.Contains(to, "://") || strings.HasPrefix(to, "s3:") || strings.HasPrefix(to, "file:") {
		if err := objectstore.CheckURL(to); err != nil {
			return nil, usageErrorf("--%s: %w", flag, err)
		}
		u, _ := url.Parse(to) // It is valid.
		if u.Query().Has("key-file") {
			return nil, usageErrorf("--%s: no reader of Parquet could open files that key-file has encrypted; use the bucket's own encryption", flag)
		}
		if u.Scheme != "file" {
			return s3.Open(to, vfs.OS)
		}
		to = fileurl.Path(u.Path)
	}
	if flag != "to" {
		_, err := os.Stat(to)
		return objectstore.NewDir(vfs.OS, to), err
	}
	if err := vfs.OS.MkdirAll(to, vfs.DirMode); err != nil {
		return nil, err
	}
	return objectstore.NewDir(vfs.OS, to), nil
}

func (a *app) export(cmd *cobra.Command, topic string, f exportFlags) error {
	o, err := f.parse(cmd, topic)
	if err != nil {
		return err
	}
	if o.Mode == columns.ModeSchema {
		if o.Registry, err = a.connectToRegistry(cmd); err != nil {
			return err
		}
		defer o.Registry.Close()
	}
	if o.Cluster, err = a.newClient(cmd.Context()); err != nil {
		return err
	}
	defer o.Cluster.Close()
	if f.after != "" {
		if o.After, err = openExportPlace("after", f.after); err != nil {
			return err
		}
		defer objectstore.CloseIdle(o.After)
	}
	if o.Store, err = openExportPlace("to", f.to); err != nil {
		return err
	}
	defer objectstore.CloseIdle(o.Store)

	bar, hasBegun := newProgressBar(cmd.ErrOrStderr()), false
	o.Warn = func(text string) { bar.printLine("warning: " + forTerminal(text)) }
	o.Progress = func(done, total int64) {
		hasBegun = true
		bar.show(float64(done+1)/float64(total+1), fmt.Sprintf("%d of %d offsets", done, total))
	}
	s, err := export.Run(cmd.Context(), o)
	if bar.close(); err != nil {
		return a.explainExportError(cmd, err, topic, hasBegun)
	}
	warnOfExport(s, o.Warn)
	if a.format == "json" {
		return writeJSON(cmd.OutOrStdout(), s)
	}
	var bytes int64
	for _, f := range s.Files {
		bytes += f.Bytes
	}
	fmt.Fprintf(cmd.OutOrStdout(), "exported %s to %s: %s in %s, %s\n", topic, f.to, units.Count(s.Rows, "row"), units.Count(len(s.Files), "file"), units.FormatBytes(bytes))
	return nil
}

func warnOfExport(s *export.State, warn func(string)) {
	for _, gap := range s.Gaps {
		if gap.IsUnsent {
			warn(fmt.Sprintf("the export lacks the %v, for which the leader sent no records", gap))
		} else {
			warn(fmt.Sprintf("the export lacks the %v, which were deleted or lost before it read them", gap))
		}
	}
	if s.ErrorRows > 0 {
		warn(fmt.Sprintf("%s could not be decoded; the rows have _kafka.error and _kafka.raw. The first is at %s", units.Count(s.ErrorRows, "record"), s.FirstError))
	}
	if s.PartialRows > 0 {
		warn(fmt.Sprintf("%d records have unknown fields, or values that their columns cannot hold; their rows also have _kafka.raw", s.PartialRows))
	}
	if s.RowsOutOfTime > 0 {
		warn(fmt.Sprintf("%d rows have a timestamp outside of the range, because their records came out of order", s.RowsOutOfTime))
	}
	if s.RowsPastUntil > 0 {
		warn(fmt.Sprintf("%d rows are not older than --until, although the leader had found none there; it may have lost "+
			"records since, as in an unclean election. An export with --from at that time can have these rows again, so "+
			"continue with --after", s.RowsPastUntil))
	}
}

func (a *app) explainExportError(cmd *cobra.Command, err error, topic string, hasBegun bool) error {
	const again = "; run the same command again to resume"
	text := forTerminal(err.Error())
	switch {
	case cmd.Context().Err() != nil:
		return errors.New("the export was interrupted" + again)
	case errors.Is(err, export.ErrNoTopic):
		return &NotFoundError{"topic " + topic + " does not exist"}
	case errors.Is(err, export.ErrGap), errors.Is(err, export.ErrLost), errors.Is(err, export.ErrUnsent):
		return fmt.Errorf("%s; to continue without them, add --allow-gaps", text)
	case errors.Is(err, export.ErrUndecoded):
		return fmt.Errorf("%s; check --registry, or choose --mode text or --mode raw; with --mode schema, they become rows with errors", text)
	case errors.Is(err, serde.ErrWhichContext):
		return fmt.Errorf("%s; add --schema-context, which is . for the default (another one needs an empty destination if rows have schemas of the default)%s", text, again)
	case errors.Is(err, export.ErrDenied):
		return fmt.Errorf("%s; ask for the permission, or add --allow-denied-schemas to make such records rows with errors%s", text, again)
	case errors.Is(err, export.ErrRegistry):
		return fmt.Errorf("%s%s%s", text, cmp.Or(a.registryHint(cmd, err), "; check --registry"), again)
	case hasBegun:
		return fmt.Errorf("the export is not complete: %w", err)
	}
	return a.addErrorHint(err)
}
