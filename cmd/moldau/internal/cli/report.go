package cli

import (
	"cmp"
	"io"
	"strings"
	"sync"

	"github.com/spf13/cobra"
)

// ReportInJSON gives --format to a command that explains its work in sentences. With --format json, the sentences go to
// standard error as they come, because the work may take hours. At the end, standard output gets one object with the
// command's facts (see AddFact), and with "ok", "error", "messages" and, if the command has --apply, "applied".
func ReportInJSON(c *cobra.Command) *cobra.Command {
	var format string
	addFormatChoices(c, &format, "`text` or json", "text", "json")
	run := c.RunE
	c.RunE = func(cmd *cobra.Command, args []string) error {
		if format != "json" {
			return run(cmd, args)
		}
		out, r := cmd.OutOrStdout(), &report{progress: cmd.ErrOrStderr(), facts: map[string]any{}}
		cmd.SetOut(r)
		defer cmd.SetOut(out)
		err := run(cmd, args)
		if apply, missing := cmd.Flags().GetBool("apply"); missing == nil && r.facts["applied"] == nil {
			r.AddFact("applied", apply && err == nil)
		}
		if r.AddFact("ok", err == nil); err != nil {
			r.AddFact("error", err.Error())
		}
		r.AddFact("messages", orEmpty(strings.FieldsFunc(r.text.String(), func(c rune) bool { return c == '\n' })))
		return cmp.Or(err, writeJSON(out, r.facts))
	}
	return c
}

// AddFact adds a field to the JSON of a command that ReportInJSON runs. w is the command's output.
func AddFact(w io.Writer, name string, value any) {
	if r, ok := w.(*report); ok {
		r.AddFact(name, value)
	}
}

// report implements restore.FactWriter.
type report struct {
	progress io.Writer

	mu    sync.Mutex
	text  strings.Builder
	facts map[string]any
}

func (r *report) Write(p []byte) (int, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.text.Write(p)
	return r.progress.Write(p)
}

// AddFact sets a field of the object.
func (r *report) AddFact(name string, value any) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.facts[name] = value
}
