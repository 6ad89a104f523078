package cli

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/moldau-broker/moldau/internal/units"
)

// This file has what all commands do alike. docs/reference/commands.md states the rules, and
// cmd/moldau/grammar_test.go holds each command to them.

// DocsURL comes before the path of a page in a help text, because an installed binary has no pages beside it.
const DocsURL = "https://github.com/moldau-broker/moldau/blob/main/"

// ApplyGrammar makes all commands below c take durations such as 7d, and refuse wrong arguments with ExitUsage.
func ApplyGrammar(c *cobra.Command) {
	for _, sub := range c.Commands() {
		if sub.HasSubCommands() && !sub.Runnable() { // Cobra would answer an unknown command with the help, and succeed.
			refuseUnknownCommands(sub)
		}
		if check := sub.Args; check != nil {
			sub.Args = func(cmd *cobra.Command, args []string) error {
				err := check(cmd, args)
				if err != nil && ExitCode(err) != ExitUsage {
					return usageErrorf("%w; see %s --help", err, cmd.CommandPath())
				}
				return err
			}
		}
		for _, flags := range []*pflag.FlagSet{sub.Flags(), sub.PersistentFlags()} {
			flags.VisitAll(func(f *pflag.Flag) {
				if f.Value.Type() == "duration" {
					f.Value = durationValue{f.Value}
				}
			})
		}
		ApplyGrammar(sub)
	}
}

// durationValue adds the console's units to Go's.
type durationValue struct{ pflag.Value }

func (v durationValue) Set(text string) error {
	if ms, ok := units.ParseDurationMs(text); ok {
		text = fmt.Sprint(ms, "ms")
	}
	if d, err := time.ParseDuration(text); err != nil || d < 0 {
		return errors.New("write a duration like 30s, 1h 30m or 7d")
	}
	return v.Value.Set(text)
}

// formatValue is the value of --format. The first choice is for people, and "text" is another name for it.
type formatValue struct {
	format  *string
	choices []string
}

func (v formatValue) String() string { return *v.format }
func (v formatValue) Type() string   { return "format" }

func (v formatValue) Set(text string) error {
	if text == "text" || text == "table" {
		text = v.choices[0]
	}
	if !slices.Contains(v.choices, text) {
		return fmt.Errorf("use %s", strings.Join(v.choices, " or "))
	}
	*v.format = text
	return nil
}

func addFormatChoices(c *cobra.Command, format *string, usage string, choices ...string) {
	*format = choices[0]
	c.Flags().Var(formatValue{format, choices}, "format", usage)
}

// addFormatFlag adds the flag --format.
func (a *app) addFormatFlag(c *cobra.Command) *cobra.Command {
	addFormatChoices(c, &a.format, "`table` or json", "table", "json")
	return c
}

// addOldName keeps an earlier name of a flag working, and leaves it out of the help.
func addOldName(c *cobra.Command, old, name string) {
	c.Flags().AddFlag(&pflag.Flag{Name: old, Value: c.Flags().Lookup(name).Value, Hidden: true})
}

// addSetFlag adds the flag with which all commands take settings. Kafka's tools call it --config.
func addSetFlag(c *cobra.Command, pairs *[]string, example string) {
	c.Flags().StringArrayVarP(pairs, "set", "c", nil, "a setting as `key=value`, such as "+example+" (may be repeated)")
	addOldName(c, "config", "set")
}
