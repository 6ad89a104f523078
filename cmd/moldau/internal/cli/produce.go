package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/client/recordtext"
	"github.com/moldau-broker/moldau/internal/client/serde"
	"github.com/moldau-broker/moldau/internal/textfile"
	"github.com/moldau-broker/moldau/internal/units"
)

// maxRejectionWarnings limits the warnings, because a topic may reject all records in the same way.
const maxRejectionWarnings = 20

type produceFlags struct {
	file        string
	separator   string
	headers     []string
	compression string
	acks        string
	partition   int32
	quiet       bool
	subjects    [2]subjectFlags // By serde.Part.
	format      string
	layout      string
	binary      bool
	plainJSON   bool
	uncommitted bool
}

func produceCommand(a *app) *cobra.Command {
	var f produceFlags
	c := &cobra.Command{
		Use:   "produce TOPIC",
		Short: "Send each line of a file, or of standard input, as a record",
		Long: "Send each line of a file, or of standard input, as a record.\n\n" +
			"The input is text: UTF-8, or UTF-16 with a byte order mark. For other bytes, add --binary.\n" +
			"With --key-separator the part of a line before the first separator is the key.\n" +
			"--input reads what `moldau consume --output` has printed with the same layout.\n\n" +
			"The exit code is 0 only if the broker has acknowledged every record. If the topic rejects a record, the\n" +
			"command names its line, and sends the others. With --acks 0 nothing is acknowledged, so records can be lost\n" +
			"although the exit code is 0.\n\n" +
			"With --format json, each line is an object with the keys value, key, headers, partition and timestamp.\n" +
			"Only value is required. This copies a topic with its partitions and times, to a topic that has as many partitions:\n" +
			"  moldau consume orders --format json | moldau produce orders-copy --format json\n" +
			"This copies decoded records as JSON text, to a topic with any number of partitions:\n" +
			"  moldau consume orders --decode --format json | moldau produce plain --format json --plain-json --partition -1\n" +
			"--format csv reads the same fields from the columns of a spreadsheet. Both formats read the web console's exports.\n\n" +
			"With --value-subject, each value is JSON and is encoded by that subject's schema:\n" +
			"  echo '{\"id\": 7}' | moldau produce orders --value-subject orders-value\n" +
			"An empty value after a key is then a tombstone. The command fails at the first line that does not\n" +
			"match the schema; earlier lines are still sent.",
		Args: requireArgs("TOPIC"),
		RunE: func(cmd *cobra.Command, args []string) error { return a.produce(cmd, args[0], f) },
	}
	flags := c.Flags()
	flags.StringVarP(&f.file, "file", "f", "-", "the `file` to read; - is standard input")
	flags.StringVarP(&f.separator, "key-separator", "k", "", "the `text` between key and value")
	flags.StringArrayVarP(&f.headers, "header", "H", nil, "a header of every record as `key=value` (may be repeated)")
	flags.StringVarP(&f.compression, "compression", "z", "none", "`codec`: none, gzip, snappy, lz4 or zstd")
	flags.StringVar(&f.acks, "acks", "all", "how many replicas must acknowledge: `all`, 1 or 0")
	flags.Int32VarP(&f.partition, "partition", "p", -1, "the `partition` for all records; -1 chooses by key, also for records that name a partition")
	flags.BoolVarP(&f.quiet, "quiet", "q", false, "print no progress and no summary")
	f.subjects[serde.Key].registerFlags(c, serde.Key)
	f.subjects[serde.Value].registerFlags(c, serde.Value)
	addFormatChoices(c, &f.format, "the input format: `text`, json or csv", "text", "json", "csv")
	flags.StringVar(&f.layout, "input", "", "the `layout` of each record, such as '%k\\t%v{base64}\\n'")
	flags.BoolVar(&f.binary, "binary", false, "send the bytes of each line as they are, also a carriage return or a byte order mark")
	flags.BoolVar(&f.plainJSON, "plain-json", false, "with --format json or csv: send the keys and values that a schema has decoded as JSON text")
	flags.BoolVar(&f.uncommitted, "uncommitted", false, "with --format json or csv: also send the records that an export marks as aborted or pending")
	a.registry.registerFlags(flags)
	return c
}

// hasFields reports whether the input can name the partition of each record.
func (f produceFlags) hasFields() bool { return f.format != "text" || f.layout != "" }

// clientOptions converts the flags of `moldau produce` to franz-go client options.
func (f produceFlags) clientOptions() ([]kgo.Opt, error) {
	codec, isCodec := client.ParseCompressionCodec(f.compression)
	acks, isAcks := client.ProducerOptionsForAcks(f.acks)
	switch {
	case !isCodec:
		return nil, usageErrorf("--compression %s: use none, gzip, snappy, lz4 or zstd", f.compression)
	case !isAcks:
		return nil, usageErrorf("--acks %s: use all, 1 or 0", f.acks)
	case f.separator != "" && f.hasFields(), f.layout != "" && f.format != "text":
		return nil, usageErrorf("use only one of --format, --input and --key-separator")
	case f.format == "text" && (f.plainJSON || f.uncommitted):
		return nil, usageErrorf("--plain-json and --uncommitted need --format json or csv")
	case f.format != "text" && f.binary:
		return nil, usageErrorf("--format %s is text, and has binary values in Base64; remove --binary", f.format)
	}
	opts := slices.Concat(client.ProducerOptions(), acks, []kgo.Opt{kgo.AllowAutoTopicCreation(), kgo.ProducerBatchCompression(codec)})
	if f.partition >= 0 || f.hasFields() {
		opts = append(opts, client.PartitionAsNamed())
	}
	return opts, nil
}

// readRecords returns the records of the input, with the headers and the partition of the flags.
func (a *app) readRecords(cmd *cobra.Command, f produceFlags, in recordtext.Input) (_ recordtext.Records, err error) {
	var headers []kgo.RecordHeader // No map: Kafka's headers have an order, and a key may repeat.
	for _, pair := range f.headers {
		key, value, ok := strings.Cut(pair, "=")
		if !ok || key == "" {
			return nil, usageErrorf("--header %s: use the form key=value", pair)
		}
		headers = append(headers, kgo.RecordHeader{Key: key, Value: []byte(value)})
	}
	if in.Encoders, err = a.newEncoders(cmd, f, headers); err != nil {
		return nil, err
	}
	records := in.Text(f.separator)
	switch {
	case f.format == "json":
		records = in.JSON()
	case f.format == "csv":
		records = in.CSV()
	case f.layout != "":
		if records, err = in.Layout(f.layout); err != nil {
			return nil, usageErrorf("--input %s: %w", f.layout, err)
		}
	}
	setsPartition := cmd.Flags().Changed("partition")
	return func(yield func(client.Outgoing, error) bool) {
		records(func(o client.Outgoing, err error) bool {
			if err == nil {
				if o.Headers = append(o.Headers, headers...); setsPartition {
					o.Partition = f.partition
				}
			}
			return yield(o, err)
		})
	}, nil
}

func (a *app) produce(cmd *cobra.Command, topic string, f produceFlags) error {
	opts, err := f.clientOptions()
	if err != nil {
		return err
	}
	var skipped atomic.Int64
	in := recordtext.Input{From: cmd.InOrStdin(), Name: "standard input", Binary: f.binary, PlainJSON: f.plainJSON, OnUncommitted: func() bool {
		if !f.uncommitted {
			skipped.Add(1)
		}
		return f.uncommitted
	}}
	var noting sync.Mutex // The input is read on another goroutine.
	note := func(format string, args ...any) {
		noting.Lock()
		defer noting.Unlock()
		fmt.Fprintf(cmd.ErrOrStderr(), format+"\n", args...)
	}
	in.OnWarning = func(text string) { note("warning: %s", text) }
	if f.file != "-" {
		file, err := os.Open(f.file)
		if err != nil {
			return err
		}
		defer func() { _ = file.Close() }()
		in.From, in.Name = file, f.file
	}
	records, err := a.readRecords(cmd, f, in)
	if err != nil {
		return err
	}
	cl, err := a.newClient(cmd.Context(), opts...)
	if err != nil {
		return err
	}
	defer cl.Close()

	stderr, progress := cmd.ErrOrStderr(), produceProgress{began: time.Now()}
	p := &client.Producer{Client: cl, Topic: topic, Timeout: a.timeout, OnWarning: in.OnWarning}
	if !f.quiet && isTerminal(stderr) {
		p.OnStored = func(client.Outgoing) { progress.show(stderr, p.Stored) }
	}
	p.OnRejected = func(o client.Outgoing, why *client.RejectedError) error {
		if progress.clear(stderr); p.Rejected <= maxRejectionWarnings {
			note("line %d: %v", o.Place, why)
		}
		return nil
	}
	err = p.Run(cmd.Context(), records)
	progress.clear(stderr)
	if n := skipped.Load(); n > 0 {
		fmt.Fprintf(stderr, "skipped %s of aborted or pending transactions; add --uncommitted to send them\n", units.Count(n, "record"))
	}
	switch {
	case f.quiet:
	case f.acks == "0":
		fmt.Fprintf(stderr, "%s sent, without waiting for acknowledgements\n", units.Count(p.Sent-p.Rejected, "record"))
	default:
		fmt.Fprintf(stderr, "%s sent, %d acknowledged\n", units.Count(p.Sent, "record"), p.Stored)
	}
	return a.explainProduceError(cmd, cl, topic, f, err)
}

func (a *app) explainProduceError(cmd *cobra.Command, cl *client.Client, topic string, f produceFlags, err error) error {
	code, isFromBroker := errors.AsType[*kerr.Error](err)
	_, isNotText := errors.AsType[*textfile.EncodingError](err)
	switch {
	case err == nil:
	case cmd.Context().Err() != nil:
		return errors.New("interrupted before the end of the input")
	case isNotText && f.format == "text":
		return fmt.Errorf("%w, or add --binary to send its bytes as they are", err)
	case strings.Contains(err.Error(), "invalid record partitioning choice"): // franz-go does not export this error.
		return fmt.Errorf("a record names a partition that topic %s does not have; add partitions with `moldau topics "+
			"alter --partitions`, or use --partition -1 to choose the partitions by key", topic)
	case isFromBroker:
		ctx, cancel := context.WithTimeout(cmd.Context(), a.timeout)
		defer cancel()
		if why := cl.ExplainRejectedRecord(ctx, topic, err); why != "" {
			return fmt.Errorf("the broker rejected a record (%s): %s", code.Message, why)
		}
		err = fmt.Errorf("a record was not acknowledged: %w", err)
	}
	return a.addErrorHint(err)
}

// produceProgress shows the number of records on a terminal, three times a second.
type produceProgress struct{ began, shown time.Time }

func (p *produceProgress) show(w io.Writer, stored int64) {
	if stored%1000 == 0 && time.Since(p.shown) >= 300*time.Millisecond {
		p.shown = time.Now()
		fmt.Fprintf(w, "\r%s, %.0f per second ", units.Count(stored, "record"), float64(stored)/time.Since(p.began).Seconds())
	}
}

func (p *produceProgress) clear(w io.Writer) {
	if !p.shown.IsZero() {
		fmt.Fprint(w, "\r\x1b[K")
	}
}

// isTerminal reports whether w is a character device other than /dev/null. In doubt it says yes, because a record
// must not control a terminal.
func isTerminal(w io.Writer) bool {
	f, ok := w.(interface{ Stat() (os.FileInfo, error) })
	if !ok {
		return false
	}
	st, err := f.Stat()
	if err != nil || st.Mode()&os.ModeCharDevice == 0 {
		return false
	}
	null, err := os.Stat(os.DevNull)
	return err != nil || runtime.GOOS == "windows" || !os.SameFile(st, null) // On Windows, all devices look like the same file.
}
