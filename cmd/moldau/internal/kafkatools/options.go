package kafkatools

import (
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
)

// optionArity says whether an option takes an argument.
type optionArity int8

const (
	flagOnly optionArity = iota // --list
	argument                    // --topic x, --topic=x
	optional                    // --compression-codec, --compression-codec zstd
)

// optionArgType is the type of an option's argument.
type optionArgType int8

const (
	text optionArgType = iota
	integer
	long
)

// optionSpec describes a command-line option of a Kafka tool. Users may write the option as -name
// or --name.
type optionSpec struct {
	name string
	// formerly is the option's old name. Kafka no longer accepts the old name, but scripts still use
	// it.
	formerly string

	arity optionArity
	kind  optionArgType
	// commas is true if the argument is a comma-separated list.
	commas bool
	help   string
	// refused, if not empty, is the reason why Moldau does not support the option. A command line
	// with such an option is rejected.
	refused string
}

// parsedOptions is a parsed command line. Parsing follows joptsimple, the Java option parser that
// many Kafka tools use. Options may be repeated but not abbreviated. If an option requires an
// argument, it takes the next word, even if that word begins with a dash. Words that are neither
// options nor their arguments are ignored.
type parsedOptions struct {
	known []optionSpec
	given []string // In the order of the command line.
	args  map[string][]string
}

// defaultOptions are the options shared by all Kafka tools that use the Java option parser
// joptsimple.
var defaultOptions = []optionSpec{
	{name: "help", help: "Print this."},
	{name: "version", help: "Print the version of Kafka whose tools these stand for."},
}

// Options of most tools that connect to a cluster.
var (
	bootstrapServer = optionSpec{name: "bootstrap-server", arity: argument, help: "Required: bootstrap brokers, HOST:PORT[,...]."}
	// Before Kafka 4.0, some tools used the name --broker-list for --bootstrap-server.
	bootstrapOrBrokerList = optionSpec{name: "bootstrap-server", formerly: "broker-list", arity: argument, help: bootstrapServer.help}
	adminConfig           = optionSpec{name: "command-config", arity: argument, help: "A properties file for the admin client."}
)

// newOptionException returns the exception that the Java option parser joptsimple throws for an invalid
// command line.
func newOptionException(class, format string, args ...any) error {
	return &javaException{class: "joptsimple." + class, message: fmt.Sprintf(format, args...)}
}

// parseOptions parses a command line.
func parseOptions(known []optionSpec, words []string) (*parsedOptions, error) {
	o := &parsedOptions{known: known, args: map[string][]string{}}
	for len(words) > 0 {
		word := words[0]
		words = words[1:]
		if word == "--" {
			break
		}
		if !looksLikeOption(word) {
			continue
		}
		var err error
		if words, err = o.parseOption(word, words); err != nil {
			return nil, err
		}
	}
	return o, o.rejectUnsupportedOptions()
}

func (o *parsedOptions) findSpec(name string) (optionSpec, bool) {
	all := slices.Concat(defaultOptions, o.known)
	i := slices.IndexFunc(all, func(opt optionSpec) bool { return opt.name == name || opt.formerly != "" && opt.formerly == name })
	if i < 0 {
		return optionSpec{}, false
	}
	return all[i], true
}

// parseOption parses an option of the form --name or -name, and returns the remaining words.
func (o *parsedOptions) parseOption(word string, words []string) ([]string, error) {
	word, isLong := strings.CutPrefix(word[1:], "-")
	name, value, hasValue := strings.Cut(word, "=")
	opt, ok := o.findSpec(name)
	if !ok {
		if !isLong { // joptsimple reads an unknown name as a series of single-letter options.
			name = string([]rune(word)[0])
		}
		return nil, newOptionException("UnrecognizedOptionException", "%s is not a recognized option", name)
	}
	o.given = append(o.given, opt.name)
	switch {
	case opt.arity == flagOnly:
		return words, nil
	case hasValue:
	case opt.arity == optional && (len(words) == 0 || looksLikeOption(words[0])):
		return words, nil
	case len(words) == 0:
		return nil, newOptionException("OptionMissingRequiredArgumentException", "Option %s requires an argument", opt.name)
	default:
		value, words = words[0], words[1:]
	}
	values := []string{value}
	if opt.commas {
		values = strings.FieldsFunc(value, func(r rune) bool { return r == ',' })
	}
	o.args[opt.name] = append(o.args[opt.name], values...)
	return words, nil
}

func looksLikeOption(word string) bool { return strings.HasPrefix(word, "-") && word != "-" }

// rejectUnsupportedOptions returns an error if the command line has an option that Moldau does not support.
func (o *parsedOptions) rejectUnsupportedOptions() error {
	for _, name := range o.given {
		if opt, _ := o.findSpec(name); opt.refused != "" {
			return &unsupportedOptionError{name, opt.refused}
		}
	}
	return nil
}

// has reports whether the command line has an option.
func (o *parsedOptions) has(name string) bool { return slices.Contains(o.given, name) }

// allValues returns the arguments of an option that may be repeated.
func (o *parsedOptions) allValues(name string) []string { return o.args[name] }

// trimmedValues is like allValues, but removes the space around each argument.
func (o *parsedOptions) trimmedValues(name string) []string {
	var values []string
	for _, value := range o.args[name] {
		values = append(values, strings.TrimSpace(value))
	}
	return values
}

// validatePrincipals returns an error if an argument of the named options is not TYPE:NAME.
func (o *parsedOptions) validatePrincipals(names ...string) error {
	for _, name := range names {
		for _, value := range o.trimmedValues(name) {
			if !strings.Contains(value, ":") {
				return newIllegalArgumentException("expected a string in format principalType:principalName but got " + value)
			}
		}
	}
	return nil
}

// stringValue returns the argument of an option, or "". Call validateValues first to reject
// repeated options.
func (o *parsedOptions) stringValue(name string) string {
	if a := o.args[name]; len(a) > 0 {
		return a[0]
	}
	return ""
}

// intValue returns the value of a numeric option. If the option is not given, it returns the default
// value passed as "without". Call validateValues first to reject values that are not numbers.
func (o *parsedOptions) intValue(name string, without int64) int64 {
	n, err := strconv.ParseInt(o.stringValue(name), 10, 64)
	if err != nil {
		return without
	}
	return n
}

// validateValues returns an error if one of the named options is repeated, or if a numeric option has
// a non-numeric argument. It reports only the first error. To get the same error as Kafka's tool,
// pass the names in the order in which that tool reads the options.
func (o *parsedOptions) validateValues(names ...string) error {
	for _, name := range names {
		opt, _ := o.findSpec(name)
		a := o.args[name]
		if len(a) > 1 {
			return newOptionException("MultipleArgumentsForOptionException",
				"Found multiple arguments for option %s, but you asked for only one", name)
		}
		if len(a) == 0 || opt.kind == text {
			continue
		}
		bits := 32
		if opt.kind == long {
			bits = 64
		}
		if _, err := strconv.ParseInt(a[0], 10, bits); err != nil {
			return newOptionException("OptionArgumentConversionException", "Cannot parse argument '%s' of option %s", a[0], name)
		}
	}
	return nil
}

// unsupportedOptionError is the error for an option that Kafka's tool has but Moldau does not support.
type unsupportedOptionError struct{ name, why string }

func (r *unsupportedOptionError) Error() string {
	return fmt.Sprintf("--%s is not supported by moldau's tools: %s", r.name, r.why)
}

// exitWithUsage prints a message and the list of options, and makes the tool exit with code 1. Kafka's
// tools exit with code 1 even for --help.
func (e *Env) exitWithUsage(known []optionSpec, format string, args ...any) error {
	fmt.Fprintf(e.Err, format+"\n", args...)
	printOptionsHelp(e.Err, slices.Concat(defaultOptions, known))
	return &exitError{1}
}

// printOptionsHelp prints a line for each option, sorted by name.
func printOptionsHelp(w io.Writer, known []optionSpec) {
	known = slices.SortedFunc(slices.Values(known), func(a, b optionSpec) int { return strings.Compare(a.name, b.name) })
	width := len("Option")
	left := make([]string, len(known))
	for i, opt := range known {
		left[i] = "--" + opt.name
		switch opt.arity {
		case argument:
			left[i] += " <" + opt.kind.String() + ">"
		case optional:
			left[i] += " [" + opt.kind.String() + "]"
		}
		width = max(width, len(left[i]))
	}
	fmt.Fprintf(w, "%-*s  %s\n", width, "Option", "Description")
	fmt.Fprintf(w, "%-*s  %s\n", width, "------", "-----------")
	for i, opt := range known {
		fmt.Fprintln(w, strings.TrimRight(fmt.Sprintf("%-*s  %s", width, left[i], helpText(opt.help, opt.refused)), " "))
	}
}

// helpText returns the help for an option or a subcommand, or the reason why Moldau refuses it.
func helpText(help, refused string) string {
	if refused != "" {
		return "Not supported: " + refused + "."
	}
	return help
}

func (k optionArgType) String() string { return [...]string{"String", "Integer", "Long"}[k] }

// parseArgs parses a command line, and answers --help with the text about and the options.
func (e *Env) parseArgs(known []optionSpec, words []string, about string) (*parsedOptions, error) {
	o, err := parseOptions(known, words)
	if err != nil {
		return nil, err
	}
	return o, e.handleHelpOrVersion(o, words, about)
}

// parseArgsOrShowUsage is parseArgs for the tools that list their options after an error.
func (e *Env) parseArgsOrShowUsage(known []optionSpec, words []string, about string) (*parsedOptions, error) {
	o, err := e.parseArgs(known, words, about)
	if !isReported(err) {
		return nil, e.exitWithUsage(known, "%v", err)
	}
	return o, err
}

// handleHelpOrVersion handles --help, --version and an empty command line.
func (e *Env) handleHelpOrVersion(o *parsedOptions, words []string, message string) error {
	if len(words) == 0 || o.has("help") {
		return e.exitWithUsage(o.known, "%s", message)
	}
	if o.has("version") {
		fmt.Fprintln(e.Out, kafkaVersion)
		return &exitError{0}
	}
	return nil
}

// kafkaVersion is the Kafka version whose tools this package imitates.
const kafkaVersion = "4.4.0"

// checkRequiredOptions returns an error if one of the options is missing.
func (e *Env) checkRequiredOptions(o *parsedOptions, names ...string) error {
	for _, name := range names {
		if !o.has(name) {
			return e.exitWithUsage(o.known, "Missing required argument \"[%s]\"", name)
		}
	}
	return nil
}

// countGivenOptions returns how many of these options the command line has.
func (o *parsedOptions) countGivenOptions(names ...string) int {
	n := 0
	for _, name := range names {
		if o.has(name) {
			n++
		}
	}
	return n
}

// checkExclusiveOptions returns an error if the command line has both the named option and one of the
// options listed in others.
func (e *Env) checkExclusiveOptions(o *parsedOptions, name string, others ...string) error {
	if !o.has(name) {
		return nil
	}
	for _, other := range others {
		if o.has(other) {
			return e.exitWithUsage(o.known, "Option \"[%s]\" can't be used with option \"[%s]\"", name, other)
		}
	}
	return nil
}
