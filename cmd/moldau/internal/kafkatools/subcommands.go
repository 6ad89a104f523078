package kafkatools

import (
	"fmt"
	"io"
	"slices"
	"strings"
)

// argumentSpec describes a command-line argument of a Kafka tool that uses the Java library
// argparse4j.
type argumentSpec struct {
	long, short string // With dashes. short may be empty.
	flag        bool   // Takes no value.
	required    bool
	help        string
	refused     string // If not empty, the reason why Moldau does not support this argument.
}

// commandSpec describes a Kafka tool or subcommand that parses its arguments with the Java library
// argparse4j. Users may abbreviate an option name to a unique prefix. A value may follow a short
// option without a space. Unknown arguments are errors.
type commandSpec struct {
	prog   string // The full name, for example "kafka-storage format".
	help   string
	params []argumentSpec
	subs   []*commandSpec
	// refused is the reason why Moldau does not support the subcommand.
	refused string
}

// parsedArgs is a parsed command line.
type parsedArgs struct {
	command string // The subcommand; empty if there are none.
	values  map[string][]string
}

func (p *parsedArgs) has(long string) bool { _, ok := p.values[long]; return ok }

func (p *parsedArgs) stringValue(long string) string {
	if v := p.values[long]; len(v) > 0 {
		return v[len(v)-1]
	}
	return ""
}

// parse parses a command line. For an invalid command line or --help, it prints the message
// itself and returns an error that makes the tool exit.
func (c *commandSpec) parse(e *Env, words []string) (*parsedArgs, error) {
	p := &parsedArgs{values: map[string][]string{}}
	return p, c.parseArgsInto(e, p, words)
}

func (c *commandSpec) parseArgsInto(e *Env, p *parsedArgs, words []string) error {
	for len(words) > 0 {
		word := words[0]
		words = words[1:]
		if word == "-h" || word == "--help" {
			c.printHelp(e.Out)
			return &exitError{0}
		}
		if !looksLikeOption(word) {
			if len(c.subs) == 0 {
				return c.exitWithUsageError(e, "unrecognized arguments: '%s'", word)
			}
			i := slices.IndexFunc(c.subs, func(s *commandSpec) bool { return s.name() == word })
			if i < 0 {
				return c.exitWithUsageError(e, "invalid choice: '%s' (choose from %s)", word, "'"+strings.Join(c.subcommandNames(), "', '")+"'")
			}
			if err := c.checkRequiredArgs(e, p); err != nil {
				return err
			}
			if why := c.subs[i].refused; why != "" {
				return exitWithMessage(e, "%s is not supported by moldau's tools: %s", c.subs[i].prog, why)
			}
			p.command = word
			return c.subs[i].parseArgsInto(e, p, words)
		}
		var err error
		if words, err = c.parseArgument(e, p, word, words); err != nil {
			return err
		}
	}
	if err := c.checkRequiredArgs(e, p); err != nil {
		return err
	}
	if len(c.subs) > 0 {
		return c.exitWithUsageError(e, "too few arguments")
	}
	return nil
}

// parseArgument parses one option and its value, and returns the remaining command-line arguments.
func (c *commandSpec) parseArgument(e *Env, p *parsedArgs, word string, words []string) ([]string, error) {
	name, value, hasValue := strings.Cut(word, "=")
	fits := c.findArgSpecsByPrefix(name)
	if len(fits) == 0 && !strings.HasPrefix(word, "--") && len(word) > 2 {
		if fits = c.findArgSpecsByPrefix(word[:2]); len(fits) > 0 { // A short option with an attached value, such as -tVALUE.
			value, hasValue = strings.TrimPrefix(word[2:], "="), true
			if fits[0].flag { // Combined short flags, such as -gs.
				value, hasValue, words = "", false, append([]string{"-" + word[2:]}, words...)
			}
		}
	}
	switch {
	case len(fits) == 0:
		return nil, c.exitWithUsageError(e, "unrecognized arguments: '%s'", word)
	case len(fits) > 1:
		return nil, c.exitWithUsageError(e, "ambiguous option: %s could match %s, %s", name, fits[0].long, fits[1].long)
	}
	it := fits[0]
	switch {
	case it.refused != "":
		return nil, &unsupportedOptionError{strings.TrimPrefix(it.long, "--"), it.refused}
	case it.flag:
		p.values[it.long] = nil
		return words, nil
	case hasValue:
	case len(words) == 0 || c.isOptionName(words[0]):
		return nil, c.exitWithUsageError(e, "argument %s: expected one argument", it.names())
	default:
		value, words = words[0], words[1:]
	}
	p.values[it.long] = append(p.values[it.long], value)
	return words, nil
}

// findArgSpecsByPrefix returns the specs of the arguments that match name. The name may be a prefix of a
// long option name.
func (c *commandSpec) findArgSpecsByPrefix(name string) []argumentSpec {
	var fits []argumentSpec
	for _, it := range c.params {
		if it.long == name || it.short == name {
			return []argumentSpec{it}
		}
		if strings.HasPrefix(name, "--") && strings.HasPrefix(it.long, name) {
			fits = append(fits, it)
		}
	}
	return fits
}

// isOptionName reports whether a command-line word is an option name, as opposed to a value.
func (c *commandSpec) isOptionName(word string) bool {
	name, _, _ := strings.Cut(word, "=")
	return strings.HasPrefix(word, "-") && len(c.findArgSpecsByPrefix(name)) > 0
}

// checkRequiredArgs returns an error if a required argument is missing.
func (c *commandSpec) checkRequiredArgs(e *Env, p *parsedArgs) error {
	for _, it := range c.params {
		if it.required && !p.has(it.long) {
			return c.exitWithUsageError(e, "argument %s is required", it.names())
		}
	}
	return nil
}

func (c *commandSpec) name() string { return c.prog[strings.LastIndex(c.prog, " ")+1:] }

// findSubcommand returns the subcommand with the given name.
func (c *commandSpec) findSubcommand(name string) *commandSpec {
	return c.subs[slices.IndexFunc(c.subs, func(s *commandSpec) bool { return s.name() == name })]
}

func (c *commandSpec) subcommandNames() []string {
	names := make([]string, len(c.subs))
	for i, s := range c.subs {
		names[i] = s.name()
	}
	return names
}

func (it argumentSpec) names() string {
	if it.short == "" {
		return it.long
	}
	return it.long + "/" + it.short
}

// exitWithUsageError prints the usage and an error message, and makes the tool exit with code 1.
func (c *commandSpec) exitWithUsageError(e *Env, format string, args ...any) error {
	c.printUsage(e.Err)
	tool, _, _ := strings.Cut(c.prog, " ")
	return exitWithMessage(e, tool+": error: "+format, args...)
}

// usageWidth is the column at which Kafka's argument parser (argparse4j) wraps the usage text.
const usageWidth = 75

func (c *commandSpec) printUsage(w io.Writer) {
	head := "usage: " + c.prog
	line := head
	for _, piece := range c.usageLineElements() {
		if len(line)+1+len(piece) > usageWidth && line != head {
			fmt.Fprintln(w, line)
			line = strings.Repeat(" ", len(head))
		}
		line += " " + piece
	}
	fmt.Fprintln(w, line)
}

// usageLineElements returns the elements of the command's usage line, such as "[-h]".
func (c *commandSpec) usageLineElements() []string {
	usageParts := []string{"[-h]"}
	for _, it := range c.params {
		piece := it.long
		if !it.flag {
			piece += " " + strings.ToUpper(strings.ReplaceAll(strings.TrimPrefix(it.long, "--"), "-", "_"))
		}
		if !it.required {
			piece = "[" + piece + "]"
		}
		usageParts = append(usageParts, piece)
	}
	if len(c.subs) > 0 {
		usageParts = append(usageParts, "{"+strings.Join(c.subcommandNames(), ",")+"}", "...")
	}
	return usageParts
}

func (c *commandSpec) printHelp(w io.Writer) {
	c.printUsage(w)
	fmt.Fprintf(w, "\n%s\n", c.help)
	for _, s := range c.subs {
		fmt.Fprintf(w, "  %-22s %s\n", s.name(), helpText(s.help, s.refused))
	}
	for _, it := range c.params {
		fmt.Fprintf(w, "  %-28s %s\n", it.names(), helpText(it.help, it.refused))
	}
}
