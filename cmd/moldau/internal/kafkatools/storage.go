package kafkatools

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"uuid"

	"github.com/moldau-broker/moldau/broker"
	"github.com/moldau-broker/moldau/broker/offline"
	"github.com/moldau-broker/moldau/cmd/moldau/internal/environment"
	"github.com/moldau-broker/moldau/internal/lineage"
	"github.com/moldau-broker/moldau/protocol/config"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

var storageCommand = &commandSpec{prog: "kafka-storage", help: "Show or format the data directory of a broker.", subs: []*commandSpec{
	{
		prog: "kafka-storage info", help: "Show the data directory of this node.",
		params: []argumentSpec{{long: "--config", short: "-c", required: true, help: "the server.properties"}},
	},
	{
		prog: "kafka-storage format", help: "Format the data directory for a new cluster.", params: []argumentSpec{
			{long: "--config", short: "-c", required: true, help: "the server.properties"},
			{long: "--cluster-id", short: "-t", required: true, help: "the id of the cluster"},
			{long: "--add-scram", short: "-S", help: "a first user, as SCRAM-SHA-512=[name=NAME,password=PASSWORD]"},
			{long: "--ignore-formatted", short: "-g", flag: true, help: "succeed if the directory is formatted already"},
			{long: "--release-version", short: "-r", help: "the Kafka release whose feature levels the cluster gets; default: the newest"},
			{long: "--feature", short: "-f", help: "the level of one feature, as NAME=LEVEL"},
			{long: "--standalone", short: "-s", flag: true, help: "this node is the only controller at first"},
			{long: "--no-initial-controllers", short: "-N", flag: true, help: "this node joins existing controllers"},
			{long: "--initial-controllers", short: "-I", help: "the first controllers, as ID@HOST:PORT:DIRECTORY-ID,..."},
		},
	},
	{prog: "kafka-storage version-mapping", refused: "format prints the levels that it has chosen"},
	{prog: "kafka-storage feature-dependencies", refused: "format reports a missing dependency"},
	{prog: "kafka-storage random-uuid", help: "Print a random id."},
}}

// runKafkaStorage implements kafka-storage.
func runKafkaStorage(_ context.Context, e *Env, args []string) error {
	p, err := storageCommand.parse(e, args)
	if err != nil {
		return err
	}
	if p.command == "random-uuid" {
		fmt.Fprintln(e.Out, randomBase64UUID())
		return nil
	}
	settings, err := loadProperties(p.stringValue("--config"))
	if err != nil {
		return err
	}
	resolved, err := config.ResolveProviderReferences(settings)
	if err != nil {
		return err
	}
	for _, name := range []string{"log.dirs", "log.dir", "metadata.log.dir"} { // The broker resolves the other settings.
		if settings[name] != "" {
			settings[name] = resolved[name]
		}
	}
	if settings["log.dirs"] == "" && settings["log.dir"] == "" {
		settings["log.dir"] = environment.DefaultToolDir()
	}
	dirs := configuredDataDirs(settings)
	// A node that has formatted its first directory by itself may lack the settings and options that Kafka requires.
	addsDisk := p.has("--ignore-formatted") && slices.ContainsFunc(dirs, isFormatted) && slices.ContainsFunc(dirs, func(dir string) bool { return !isFormatted(dir) })
	if err := checkRequiredSettings(settings); err != nil && !addsDisk {
		return err
	}
	if p.command == "info" {
		return printStorageInfo(e, dirs)
	}
	return formatStorageDirs(e, p, settings, dirs, addsDisk)
}

// randomBase64UUID returns a random UUID in base64, the form in which Kafka prints IDs. The result
// never begins with a dash, because a command-line parser would mistake it for a flag.
func randomBase64UUID() string {
	for {
		if text := kafkaid.ID(uuid.NewV4()).String(); !strings.HasPrefix(text, "-") {
			return text
		}
	}
}

// checkRequiredSettings returns the same error as Kafka if a setting is missing.
func checkRequiredSettings(settings properties) error {
	for _, name := range []string{"process.roles", "node.id"} {
		if settings[name] == "" && (name != "node.id" || settings["broker.id"] == "") {
			return newConfigException(fmt.Sprintf("Missing required configuration %q which has no default value.", name))
		}
	}
	if settings["controller.quorum.voters"] == "" && settings["controller.quorum.bootstrap.servers"] == "" {
		return newConfigException("If using process.roles, either controller.quorum.bootstrap.servers must contain the set of bootstrap controllers " +
			"or controller.quorum.voters must contain a parseable set of controllers.")
	}
	return nil
}

func isFormatted(dir string) bool {
	meta, _ := readMetaProperties(dir) // Formatting reports the error.
	return meta != nil
}

// configuredDataDirs returns the data directories in the settings, sorted.
func configuredDataDirs(settings properties) []string {
	dirs := config.SplitList(cmp.Or(settings["log.dirs"], settings["log.dir"]))
	if dir := settings["metadata.log.dir"]; dir != "" {
		dirs = append(dirs, dir)
	}
	slices.Sort(dirs)
	return slices.Compact(dirs)
}

// readMetaProperties reads the file meta.properties of a data directory. It returns nil if there
// is none.
func readMetaProperties(dir string) (properties, error) {
	meta, err := loadProperties(filepath.Join(dir, "meta.properties"))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return meta, err
}

func printStorageInfo(e *Env, dirs []string) error {
	var problems, found []string
	var first properties
	for _, dir := range dirs {
		st, err := os.Stat(dir)
		switch {
		case errors.Is(err, fs.ErrNotExist):
			problems = append(problems, dir+" does not exist")
			continue
		case err != nil:
			return err
		case !st.IsDir():
			problems = append(problems, dir+" is not a directory")
			continue
		}
		found = append(found, dir)
		meta, err := readMetaProperties(dir)
		switch {
		case err != nil:
			problems = append(problems, fmt.Sprintf("Error loading %s: %v", filepath.Join(dir, "meta.properties"), err))
		case meta == nil:
			problems = append(problems, dir+" is not formatted.")
		case first == nil:
			first = meta
		case first["cluster.id"] != meta["cluster.id"]:
			problems = append(problems, "Mismatched cluster IDs between storage directories.")
		case first["node.id"] != meta["node.id"]:
			problems = append(problems, "Mismatched node IDs between storage directories.")
		}
	}
	printLinesUnderHeading(e, "Found log directory:", "Found log directories:", found)
	if first != nil {
		var pairs []string
		for _, key := range slices.Sorted(maps.Keys(first)) {
			pairs = append(pairs, key+"="+first[key])
		}
		fmt.Fprintf(e.Out, "Found metadata: {%s}\n\n", strings.Join(pairs, ", "))
	}
	printLinesUnderHeading(e, "Found problem:", "Found problems:", problems)
	if len(problems) > 0 {
		return &exitError{1}
	}
	return nil
}

// printLinesUnderHeading prints indented lines under a heading. The parameter "one" is the heading
// for a single line, and "several" is the heading for more lines. It prints nothing if there are no
// lines.
func printLinesUnderHeading(e *Env, one, several string, lines []string) {
	if len(lines) == 0 {
		return
	}
	head := several
	if len(lines) == 1 {
		head = one
	}
	fmt.Fprintln(e.Out, head)
	for _, line := range lines {
		fmt.Fprintln(e.Out, "  "+line)
	}
	fmt.Fprintln(e.Out)
}

func formatStorageDirs(e *Env, p *parsedArgs, settings properties, dirs []string, addsDisk bool) error {
	first := offline.FirstVoters{Standalone: p.has("--standalone"), List: p.stringValue("--initial-controllers")}
	founds, joins := first != offline.FirstVoters{}, p.has("--no-initial-controllers")
	if founds && joins {
		return exitWithMessage(e, "--no-initial-controllers is not allowed with --standalone or --initial-controllers")
	}
	if founds && settings["controller.quorum.voters"] != "" {
		return exitWithMessage(e, "You cannot specify controller.quorum.voters and format the node with --initial-controllers or --standalone. "+
			"If you want to use dynamic quorum, please remove controller.quorum.voters and specify controller.quorum.bootstrap.servers instead.")
	}
	if !founds && !joins && !addsDisk && strings.Contains(settings["process.roles"], "controller") && settings["controller.quorum.voters"] == "" {
		return exitWithMessage(e, "Because controller.quorum.voters is not set on this controller, you must specify one of the following: "+
			"--standalone, --initial-controllers, or --no-initial-controllers.")
	}
	var users []*metadata.UserScramCredentialRecord
	for _, arg := range p.values["--add-scram"] {
		user, err := parseSCRAMArgument(arg)
		if err != nil {
			return e.exitWithExceptionMessage(err)
		}
		users = append(users, user)
	}
	id := p.stringValue("--cluster-id")
	var unformatted []string
	for _, dir := range dirs {
		meta, err := readMetaProperties(dir)
		if err != nil {
			return err
		}
		if meta == nil {
			unformatted = append(unformatted, dir)
			continue
		}
		if meta["cluster.id"] != id && !lineage.Succeeds(meta["cluster.id"], id) {
			return &javaException{"java.lang.RuntimeException", fmt.Sprintf("Invalid cluster.id in: %s. Expected %s, but read %s",
				filepath.Join(dir, "meta.properties"), id, meta["cluster.id"])}
		}
		if !p.has("--ignore-formatted") {
			return exitWithMessage(e, "Log directory %s is already formatted. Use --ignore-formatted to ignore this directory and format the others.", dir)
		}
	}
	if len(unformatted) == 0 {
		fmt.Fprintln(e.Out, "All of the log directories are already formatted.")
		return nil
	}
	if err := environment.CheckFormat(dirs, settings); err != nil {
		return exitWithMessage(e, "%v", err)
	}
	return formatEmptyDirs(e, p, broker.Config{Settings: settings, ClusterID: id}, unformatted, first, users)
}

// parseFeatureLevels returns the level of each Kafka feature, as selected by the options
// --release-version and --feature.
func parseFeatureLevels(p *parsedArgs) (map[string]int16, error) {
	levels := map[string]int16{}
	if release := p.stringValue("--release-version"); release != "" {
		level, ok := metadata.ParseVersionLevel(release)
		if !ok {
			return nil, fmt.Errorf("unknown --release-version %s; choose from %v to %v", release, metadata.Level33IV3, metadata.NewestLevel)
		}
		levels[metadata.FeatureMetadataVersion] = int16(level)
	}
	for _, arg := range p.values["--feature"] {
		name, number, _ := strings.Cut(arg, "=")
		level, err := strconv.ParseInt(strings.TrimSpace(number), 10, 16)
		if err != nil {
			return nil, fmt.Errorf("invalid --feature %s; write NAME=LEVEL", arg)
		}
		levels[strings.TrimSpace(name)] = int16(level)
	}
	return levels, nil
}

func formatEmptyDirs(e *Env, p *parsedArgs, cfg broker.Config, dirs []string, first offline.FirstVoters, users []*metadata.UserScramCredentialRecord) (err error) {
	if cfg.InitialFeatureLevels, err = parseFeatureLevels(p); err != nil {
		return exitWithMessage(e, "%v", err)
	}
	levels, err := offline.Format(cfg, first, users...)
	if err != nil {
		return exitWithMessage(e, "%v", err)
	}
	var records []string
	for _, l := range levels {
		records = append(records, fmt.Sprintf("ApiMessageAndVersion(FeatureLevelRecord(name='%s', featureLevel=%d) at version 0)", l.Name, l.Level))
	}
	fmt.Fprintf(e.Out, "Bootstrap metadata: BootstrapMetadata(records=[%s], metadataVersionLevel=%d, source=format command)\n",
		strings.Join(records, ", "), levels[0].Level)
	firstDir, _, _ := strings.Cut(cmp.Or(cfg.Settings["metadata.log.dir"], cfg.Settings["log.dirs"], cfg.Settings["log.dir"], dirs[0]), ",")
	for _, dir := range dirs {
		kind := "data directory"
		if dir == strings.TrimSpace(firstDir) {
			kind = dataDirDescription(first, cfg.Settings["node.id"])
		}
		fmt.Fprintf(e.Out, "Formatting %s %s with metadata.version %s.\n", kind, dir, metadata.VersionLevel(levels[0].Level))
	}
	return nil
}

// dataDirDescription returns the phrase that Kafka uses to describe a node's data directory, such
// as "dynamic metadata voter directory".
func dataDirDescription(first offline.FirstVoters, node string) string {
	listed := slices.ContainsFunc(config.SplitList(first.List), func(voter string) bool { return strings.HasPrefix(voter, node+"@") })
	switch {
	case first.Standalone || listed:
		return "dynamic metadata voter directory"
	case first.List != "":
		return "dynamic metadata directory"
	}
	return "metadata directory"
}
