package cli

import (
	"strings"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/moldau-broker/moldau/internal/client/recordtext"
	"github.com/moldau-broker/moldau/internal/client/serde"
)

// recordFormatFlags say how a command prints records.
type recordFormatFlags struct{ format, layout string }

func (f *recordFormatFlags) registerFlags(c *cobra.Command, layout string) {
	addFormatChoices(c, &f.format, "`text`, or json for one object per line, which moldau produce reads back", "text", "json")
	c.Flags().StringVar(&f.layout, "output", layout, "the `layout` of each record as text")
}

// recordFormatter appends a record to dst. decoded has, by serde.Part, the parts that a schema has turned into JSON.
type recordFormatter func(dst []byte, r *kgo.Record, decoded [2]serde.Decoded) []byte

func (f recordFormatFlags) newFormatter(cmd *cobra.Command) (recordFormatter, error) {
	layout, err := kgo.NewRecordFormatter(f.layout)
	switch {
	case f.layout == "json", f.format == "json" && !cmd.Flags().Changed("output"):
		return (&recordtext.Encoder{Format: recordtext.ConsumeJSON}).AppendRecord, nil
	case f.format == "json":
		return nil, usageErrorf("use either --format json or --output")
	case err != nil:
		return nil, usageErrorf("--output %s: %w; see moldau consume --help", f.layout, err)
	case !strings.Contains(f.layout, "%"):
		return nil, usageErrorf(`--output %s has no field of a record; write a layout such as '%%k %%v\n', or use --format json`, f.layout)
	}
	return func(dst []byte, r *kgo.Record, _ [2]serde.Decoded) []byte { return layout.AppendRecord(dst, r) }, nil
}
