package conventions

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

const module = "github.com/moldau-broker/moldau"

// allowedImports lists for each folder which other folders of this repository it may import. An
// entry covers all folders below it, and these may import each other. If several entries
// cover a folder, the longest one counts. A folder without an entry is a violation, so
// whoever adds a top folder has to add its rule.
var allowedImports = map[string][]string{
	// The core.
	"protocol":    {"internal/tagged"},
	"logstore":    {"internal/objectstore", "protocol"},
	"coordinator": {"protocol"},
	"broker":      slices.Concat(brokerImports, []string{"internal/apischema", "plugin/registry"}),
	// Tests of whole nodes act as the command does: they attach plug-ins, and use the admin client.
	"broker/internal/tests": slices.Concat(brokerImports, pluginImports, []string{"plugin"}),

	// The plug-ins, and the commands that put everything together.
	"plugin":           pluginImports,
	"cmd/moldau":       slices.Concat(pluginImports, []string{"internal/apischema", "plugin"}),
	"cmd/moldau-bench": {"broker/brokertest"},
	"packages":         {},

	// Shared code.
	"internal/apischema":   {},
	"internal/auth":        {"protocol"},
	"internal/checkedread": {"internal/client", "internal/rows", "protocol"},
	"internal/client":      {"internal/auth", "internal/grouprecord", "internal/schema", "protocol"},
	"internal/conventions": {},
	"internal/explain":     {"protocol"},
	"internal/fileurl":     {},
	"internal/grouprecord": {"internal/testkit/formattest"},
	"internal/host":        {"coordinator/controller", "internal/httpserver", "internal/objectstore", "logstore/vfs", "protocol"},
	"internal/httpserver":  {"internal/slots", "protocol"},
	"internal/leadercheck": {},
	"internal/lineage":     {"protocol"},
	"internal/listen":      {},
	"internal/objectstore": {"logstore/vfs", "protocol"},
	"internal/operator":    {"internal/client", "protocol"},
	"internal/parallel":    {},
	"internal/pattern":     {},
	"internal/retry":       {},
	"internal/roots":       {},
	"internal/rows":        {"internal/schema", "protocol"},
	"internal/runbook":     {},
	"internal/schema":      {"protocol"},
	"internal/schemaid":    {"protocol"},
	"internal/slots":       {},
	"internal/tagged":      {"protocol"},
	"internal/testkit":     {"coordinator", "protocol"},
	"internal/textfile":    {"internal/units"},
	"internal/units":       {},
	"internal/wire":        {"protocol/kafkaid"},

	// The other modules.
	"compat":                {},
	"compat/scenario":       {},
	"compat/scenarios":      {"compat/scenario"},
	"integration":           {},
	"integration/inprocess": {"broker/brokertest", "compat"},
}

var (
	// brokerImports are the folders that a node is made of. Its tests may also attach the schema registry;
	// TestCoreReachesNoPlugin forbids that for all other files.
	brokerImports = []string{
		"broker", "coordinator", "logstore", "protocol",
		"internal/auth", "internal/host", "internal/httpserver", "internal/objectstore", "internal/slots",
	}
	// pluginImports are the folders that plug-ins may use.
	pluginImports = []string{
		"broker", "coordinator/controller", "logstore/vfs", "protocol",
		"internal/auth", "internal/client", "internal/grouprecord", "internal/host", "internal/httpserver", "internal/objectstore",
		"internal/checkedread", "internal/operator", "internal/rows", "internal/schema", "internal/slots",
	}
)

// basicPackages are small helpers. Every folder that has no empty entry in allowedImports may import them.
var basicPackages = []string{
	"internal/explain", "internal/fileurl", "internal/leadercheck", "internal/lineage", "internal/listen", "internal/parallel", "internal/pattern", "internal/retry", "internal/roots", "internal/runbook",
	"internal/schemaid", "internal/tagged", "internal/testkit", "internal/textfile", "internal/units", "internal/wire", "protocol/kafkaid",
}

// forbiddenImports forbids some imports that the table allowedImports would allow. Test files are
// exempt. The field why is printed with each violation.
var forbiddenImports = []struct {
	from, to []string
	why      string
}{
	{
		[]string{"broker/internal/server", "broker/internal/rpc"},
		[]string{"broker/internal/api", "broker/internal/replica", "broker/internal/control/quorum", "logstore/internal"},
		"server hands the requests of package rpc to a Handler and knows nothing below it",
	},
	{
		[]string{"broker/internal/replica", "broker/internal/control/quorum", "broker/internal/peer", "broker/internal/harness/memnet"},
		[]string{"broker/internal/api", "broker/internal/server", "broker/internal/observe/admin"},
		"calls go downwards: server, api, then replica and quorum",
	},
	{
		[]string{"broker/internal/replica"},
		[]string{"broker/internal/control/quorum"},
		"partitions and the metadata quorum are neighbours that meet in node",
	},
	{
		[]string{"broker/internal/control/quorum"},
		[]string{"broker/internal/replica"},
		"partitions and the metadata quorum are neighbours that meet in node",
	},
	{
		[]string{"broker/internal/settings"},
		[]string{"broker/internal/datadir", "broker/internal/api"},
		"settings are parsed before a file is opened or a request is served",
	},
	{
		[]string{"broker/internal/settings", "broker/internal/datadir", "broker/internal/control", "broker/internal/api"},
		[]string{"broker/internal/shards", "broker/internal/node"},
		"calls go downwards: node, shards, control, datadir, settings",
	},
	{
		[]string{"plugin"},
		[]string{"broker/internal", "broker/brokertest", "broker/offline", "broker/testapi", "coordinator"},
		"a plug-in is a Kafka client, and knows the node only through internal/host",
	},
	{
		// These would be below plugin/tables/internal, but their simulation also needs broker/internal.
		[]string{"cmd", "plugin/console", "plugin/mirror", "plugin/registry"},
		[]string{"plugin/tables/iceberg", "plugin/tables/keeper", "plugin/tables/plan"},
		"tables are reached through plugin/tables and plugin/tables/command",
	},
	{
		[]string{"cmd"},
		[]string{"coordinator"},
		"a command knows the cluster as a client does",
	},
	{
		[]string{"logstore/quarantine", "logstore/compact", "logstore/producer", "logstore/vfs", "logstore/internal"},
		[]string{"logstore"},
		"the parts of the log store do not know the whole",
	},
	{
		[]string{"broker", "cmd", "internal", "logstore"},
		[]string{"logstore/logstoretest", "logstore/vfs/vfstest"},
		"only tests use it",
	},
	{
		[]string{"cmd/moldau-bench"},
		[]string{"broker/brokertest"},
		"benchmarks run against any broker: only tests start a broker of this repository",
	},
}

// isolatedSubfolders lists folders whose subfolders must not import each other.
var isolatedSubfolders = []string{"compat/scenarios"}

// importRestriction is a rule that only certain folders may import certain packages. The field imports lists the
// packages, and the field "in" lists the folders.
type importRestriction struct {
	imports []string
	in      []string
	tests   bool // Tests in every folder may import them too.
}

// restrictedImports lists the packages that only some folders may import.
var restrictedImports = []importRestriction{
	{[]string{"github.com/klauspost/compress", "github.com/pierrec/lz4/v4"}, []string{"protocol/codec"}, false},
	{[]string{"golang.org/x/sys"}, []string{"logstore/internal/mmap", "logstore/vfs", "cmd/moldau-bench"}, false},
	{[]string{"golang.org/x/text"}, []string{"internal/textfile", "compat/internal/textfile"}, true},
	{[]string{"unsafe"}, []string{"logstore/internal/mmap", "logstore/vfs"}, true},
	{[]string{"github.com/testcontainers"}, []string{"integration"}, false},
	{[]string{"github.com/spf13/cobra", "github.com/spf13/pflag"}, []string{"cmd", "compat/cmd"}, false},
	{[]string{"github.com/magiconair/properties"}, []string{"protocol/config", "logstore/internal/checkpoint"}, false},
	{
		[]string{"github.com/pavlo-v-chernykh/keystore-go/v4", "github.com/youmark/pkcs8", "software.sslmate.com/src/go-pkcs12"},
		[]string{"internal/auth/keystore"},
		true,
	},
	{[]string{"github.com/go-jose/go-jose/v4"}, []string{"broker/internal/security/oauth"}, true},
	{[]string{"github.com/aws"}, []string{"plugin/s3"}, false},
	{[]string{"filippo.io/age", "golang.org/x/crypto/chacha20poly1305"}, []string{"internal/objectstore/encrypted"}, false},
	{[]string{"golang.org/x/crypto/x509roots"}, []string{"cmd/moldau"}, false},
	{[]string{"github.com/jcmturner"}, []string{"internal/auth/kerberos", "integration"}, false},
	{[]string{"github.com/go-zookeeper/zk"}, []string{"cmd/moldau/internal/zookeeper", "integration"}, false},
	{[]string{"go.yaml.in/yaml/v3"}, []string{"cmd/moldau/internal/declared", "cmd/moldau/internal/yamlfile", "integration"}, false},
	{[]string{"maragu.dev/gomponents"}, []string{"plugin/console"}, false},
	{[]string{"github.com/tidwall/btree"}, []string{"coordinator", "plugin/registry/internal/state"}, false},
	{[]string{"github.com/zeebo/xxh3"}, []string{"coordinator"}, false},
	{
		[]string{"github.com/twmb/franz-go/pkg/kgo", "github.com/twmb/franz-go/pkg/kadm"},
		[]string{"cmd", "internal/client", "plugin", "compat", "integration", "broker/internal/harness/drawn"},
		true,
	},
	{[]string{"google.golang.org/protobuf"}, []string{"broker/internal/observe/telemetry", "internal/schema/internal/protobuf", "compat/schemas"}, true},
	{[]string{"github.com/parquet-go/parquet-go"}, []string{"internal/rows/datafile"}, true},
	{[]string{"github.com/bufbuild/protocompile"}, []string{"compat/schemas"}, true}, // Its init would run at every start.
	{[]string{"github.com/prometheus"}, []string{"broker", "cmd/moldau", "coordinator", "internal/host", "logstore", "plugin"}, false},
	// Only other modules may import these clients. A test of the broker's module that did
	// would put them into the go.sum of every program that imports the broker.
	{[]string{"github.com/IBM/sarama", "github.com/segmentio/kafka-go"}, []string{"compat", "integration"}, false},
	{
		[]string{"testing", "github.com/google/go-cmp", "pgregory.net/rapid", "go.uber.org/goleak"},
		[]string{"broker/brokertest", "broker/internal/tests/planted", "internal/objectstore/storetest", "internal/testkit/coordtest", "internal/testkit/formattest", "internal/testkit/slow", "compat", "integration"},
		true,
	},
}

// purePackages lists the packages whose results depend only on their arguments (see "Design rules" in
// docs/internals/architecture.md). The rules for them do not apply to their tests.
var purePackages = []string{
	"coordinator/controller",
	"coordinator/group",
	"coordinator/share",
	"coordinator/txn",
	"broker/internal/control/formation", "broker/internal/control/lifecycle", "broker/internal/replica/state", "broker/internal/replica/fetchsession",
	"broker/internal/control/quorum/kraft",
	"broker/internal/share/inflight",
	"broker/internal/clock/skew",
	"broker/internal/logdir/policy",
	"broker/internal/replica/repair",
	"broker/internal/backup/catalog",
	"broker/internal/observe/telemetry/clients",
	"broker/internal/replica/mirror/follow", "plugin/mirror/internal/plan",
	"internal/operator/placement",
	"plugin/registry/internal/record", "plugin/registry/internal/state",
	"internal/rows/columns", "plugin/tables/iceberg", "internal/checkedread/position", "plugin/tables/plan",
	"logstore/compact",
	"logstore/internal/retention",
	"logstore/internal/salvage",
	"logstore/producer",
	"logstore/remote/manifest",
}

// A pure package must not import the packages in the list impureImports, or packages below them. The list
// pureExceptions has the exceptions. For example, math/rand/v2 and log/slog are allowed because the caller
// passes in the random source and the logger.
var (
	impureImports  = []string{"os", "net", "context", "sync", "io/fs", "log", "crypto/rand", "math/rand", module + "/internal/retry"}
	pureExceptions = []string{"math/rand/v2", "log/slog", "net/netip"}
)

// clockFuncs lists the functions of package time that read the clock or wait.
var clockFuncs = []string{"Now", "Since", "Until", "Sleep", "After", "AfterFunc", "Tick", "NewTimer", "NewTicker"}

// seededRandFuncs lists the functions of math/rand/v2 that do not use the global random source.
var seededRandFuncs = []string{"New", "NewPCG", "NewChaCha8", "NewZipf"}

// goFile describes one Go file. Its path is relative to the root of the repository and uses forward
// slashes. The field unpure is set only for production code of pure packages: it lists the file's
// uses of goroutines, channels, the clock and the global random source.
type goFile struct {
	path    string
	imports []string
	unpure  []string
}

func (f goFile) isTest() bool { return strings.HasSuffix(f.path, "_test.go") }

// isWithin reports whether dir is one of the folders or lies below one.
func isWithin(dir string, folders ...string) bool {
	return slices.ContainsFunc(folders, func(folder string) bool {
		return dir == folder || strings.HasPrefix(dir, folder+"/")
	})
}

// findViolations returns a message for each import and each statement that breaks one of the layering
// rules in this file. The messages are in the order of the files.
func findViolations(files []goFile) []string {
	var found []string
	for _, f := range files {
		for _, imported := range f.imports {
			for _, why := range slices.Concat(
				checkLayerImport(f, imported), checkForbiddenImport(f, imported),
				checkRestrictedImport(f, imported), checkPureImport(f, imported),
			) {
				found = append(found, fmt.Sprintf("%s imports %s: %s", f.path, imported, why))
			}
		}
		for _, what := range f.unpure {
			found = append(found, fmt.Sprintf("%s %s: a pure package has no goroutine, channel or clock", f.path, what))
		}
	}
	return found
}

// repoDirOfImport returns the folder of an imported package, relative to the root of the repository. ok is false
// if the package is not part of this repository.
func repoDirOfImport(imported string) (dir string, ok bool) {
	return strings.CutPrefix(imported, module+"/")
}

// findLayer returns the longest key of the map allowedImports that is dir or a parent folder of dir.
func findLayer(dir string) (name string, ok bool) {
	for folder := range allowedImports {
		if (dir == folder || folder != "." && isWithin(dir, folder)) && len(folder) > len(name) {
			name, ok = folder, true
		}
	}
	return name, ok
}

func checkLayerImport(f goFile, imported string) []string {
	to, ok := repoDirOfImport(imported)
	if !ok {
		return nil
	}
	from, ok := findLayer(path.Dir(f.path))
	if !ok {
		return []string{"its folder has no entry in allowedImports of layering_test.go"}
	}
	if isWithin(to, from) || isWithin(to, allowedImports[from]...) {
		return nil
	}
	if len(allowedImports[from]) > 0 && isWithin(to, basicPackages...) {
		return nil
	}
	return []string{fmt.Sprintf("%s may import %v and itself", from, allowedImports[from])}
}

func checkForbiddenImport(f goFile, imported string) []string {
	to, ok := repoDirOfImport(imported)
	if !ok || f.isTest() {
		return nil
	}
	var found []string
	if path.Dir(f.path) == "logstore" && isWithin(to, "logstore/remote", "internal/objectstore") {
		found = append(found, "a log knows nothing of the bucket; package remote imports it")
	}
	for _, w := range forbiddenImports {
		from := path.Dir(f.path)
		if isWithin(from, w.from...) && slices.ContainsFunc(w.to, func(t string) bool {
			// If the importing package is itself below the folder t, only the package t is forbidden,
			// and the packages below t are allowed.
			return to == t || isWithin(to, t) && !isWithin(from, t)
		}) {
			found = append(found, w.why)
		}
	}
	for _, folder := range isolatedSubfolders {
		from := path.Dir(f.path)
		if isWithin(from, folder) && isWithin(to, folder) && from != to {
			found = append(found, "the folders of "+folder+" do not import each other")
		}
	}
	return found
}

func checkRestrictedImport(f goFile, imported string) []string {
	var found []string
	for _, h := range restrictedImports {
		if !isWithin(imported, h.imports...) || isWithin(path.Dir(f.path), h.in...) || h.tests && f.isTest() {
			continue
		}
		found = append(found, fmt.Sprintf("only %v may", h.in))
	}
	return found
}

// mustBePure reports whether the file belongs to a pure package and is not a test file.
func (f goFile) mustBePure() bool { return !f.isTest() && isWithin(path.Dir(f.path), purePackages...) }

func checkPureImport(f goFile, imported string) []string {
	if !f.mustBePure() || slices.Contains(pureExceptions, imported) {
		return nil
	}
	if !isWithin(imported, impureImports...) {
		return nil
	}
	return []string{"a pure package does no I/O and uses no lock and no context"}
}

func importPath(spec *ast.ImportSpec) string { return strings.Trim(spec.Path.Value, "\"`") }

// findImpureCode returns a message with a line number for each use of a goroutine, a channel, the clock or
// the global random source in a file. A pure package must use none of them.
func findImpureCode(fset *token.FileSet, parsed *ast.File) []string {
	packages := map[string]string{} // The imports, by their name in this file.
	for _, spec := range parsed.Imports {
		imported := importPath(spec)
		name := path.Base(imported)
		if imported == "math/rand/v2" {
			name = "rand"
		}
		if spec.Name != nil {
			name = spec.Name.Name
		}
		packages[name] = imported
	}
	var found []string
	report := func(n ast.Node, what string) {
		found = append(found, fmt.Sprintf("line %d %s", fset.Position(n.Pos()).Line, what))
	}
	ast.Inspect(parsed, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.GoStmt:
			report(n, "starts a goroutine")
		case *ast.ChanType:
			report(n, "has a channel")
		case *ast.SendStmt, *ast.SelectStmt:
			report(n, "uses a channel")
		case *ast.UnaryExpr:
			if n.Op == token.ARROW {
				report(n, "uses a channel")
			}
		case *ast.SelectorExpr:
			if name, ok := n.X.(*ast.Ident); ok && packages[name.Name] == "time" && slices.Contains(clockFuncs, n.Sel.Name) {
				report(n, "uses time."+n.Sel.Name)
			}
		case *ast.CallExpr:
			f, ok := n.Fun.(*ast.SelectorExpr)
			if !ok {
				break
			}
			if name, ok := f.X.(*ast.Ident); ok && packages[name.Name] == "math/rand/v2" && !slices.Contains(seededRandFuncs, f.Sel.Name) {
				report(n, "uses the random source of the process: rand."+f.Sel.Name)
			}
		}
		return true
	})
	return found
}

// scanGoFiles parses every Go file below root, including files for other operating systems and files of
// nested modules. It does not call "go list", because the test cache would then not know which files
// the test depends on. A cached result could hide a new violation.
func scanGoFiles(t *testing.T, root string) []goFile {
	t.Helper()
	var files []goFile
	err := filepath.WalkDir(root, func(name string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		hidden := strings.HasPrefix(d.Name(), ".") || strings.HasPrefix(d.Name(), "_")
		if d.IsDir() {
			if name != root && (hidden || d.Name() == "testdata" || d.Name() == "node_modules") {
				return filepath.SkipDir
			}
			return nil
		}
		if hidden || filepath.Ext(name) != ".go" {
			return nil
		}
		rel, err := filepath.Rel(root, name)
		if err != nil {
			return err
		}
		f := goFile{path: filepath.ToSlash(rel)}
		mode := parser.ImportsOnly
		if f.mustBePure() {
			mode = parser.SkipObjectResolution
		}
		fset := token.NewFileSet()
		parsed, err := parser.ParseFile(fset, name, nil, mode)
		if err != nil {
			return err
		}
		if f.mustBePure() {
			f.unpure = findImpureCode(fset, parsed)
		}
		for _, spec := range parsed.Imports {
			f.imports = append(f.imports, importPath(spec))
		}
		files = append(files, f)
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return files
}

// TestLayering checks that no Go file in the repository breaks the import rules or the rules for pure
// packages.
func TestLayering(t *testing.T) {
	enterRoot(t)
	files := scanGoFiles(t, ".")
	if !slices.ContainsFunc(files, func(f goFile) bool { return f.path == "internal/conventions/layering_test.go" }) {
		t.Fatalf("scanned %d files and did not find this one", len(files))
	}
	for _, v := range findViolations(files) {
		t.Error(v)
	}
}

// TestLayeringNamesFolders checks that the folders that the layering rules name exist.
func TestLayeringNamesFolders(t *testing.T) {
	enterRoot(t)
	named := slices.Concat(slices.Collect(maps.Keys(allowedImports)), purePackages, isolatedSubfolders)
	for _, may := range allowedImports {
		named = append(named, may...)
	}
	for _, w := range forbiddenImports {
		named = append(slices.Concat(named, w.from), w.to...)
	}
	for _, h := range restrictedImports {
		named = append(named, h.in...)
	}
	for _, folder := range slices.Compact(slices.Sorted(slices.Values(named))) {
		if st, err := os.Stat(filepath.FromSlash(folder)); err != nil || !st.IsDir() {
			t.Errorf("a table of layering_test.go names the folder %s, which does not exist: %v", folder, err)
		}
	}
}

// TestLayeringFindsImpureCode checks that each use of a goroutine, a channel, the clock or the global
// random source in a pure package is reported. Similar code that is allowed must not be reported.
func TestLayeringFindsImpureCode(t *testing.T) {
	enterRoot(t)
	for name, tc := range map[string]struct{ path, code, want string }{
		"a goroutine":                 {"coordinator/txn/x.go", "func f() { go f() }", "line 3 starts a goroutine"},
		"a channel":                   {"coordinator/txn/x.go", "var c chan<- int", "has a channel"},
		"a send":                      {"coordinator/txn/x.go", "func f() { c <- 1 }", "uses a channel"},
		"a receive":                   {"coordinator/txn/x.go", "func f() { <-c }", "uses a channel"},
		"a wait":                      {"coordinator/txn/x.go", "func f() { select {} }", "uses a channel"},
		"the clock":                   {"logstore/producer/x.go", "import \"time\"\nvar t = time.Now()", "uses time.Now"},
		"the clock, by a name":        {"logstore/producer/x.go", "import w \"time\"\nvar now = w.Now", "uses time.Now"},
		"a timer":                     {"broker/internal/replica/fetchsession/x.go", "import \"time\"\nvar t = time.NewTimer(1)", "uses time.NewTimer"},
		"sleep":                       {"broker/internal/replica/fetchsession/x.go", "import \"time\"\nfunc f() { time.Sleep(1) }", "uses time.Sleep"},
		"the process's random source": {"coordinator/group/x.go", "import \"math/rand/v2\"\nvar n = rand.IntN(2)", "rand.IntN"},
		"a seeded source":             {"coordinator/group/x.go", "import \"math/rand/v2\"\nvar r *rand.Rand = rand.New(rand.NewPCG(1, 2))", ""},
		"a length of time":            {"coordinator/group/x.go", "import \"time\"\nvar t = time.Unix(1, 0).Add(time.Second)", ""},
		"another's Now":               {"coordinator/group/x.go", "var t = moment.Now", ""},
		"a shell":                     {"coordinator/x.go", "func f() { go f() }", ""},
		"a test":                      {"coordinator/txn/x_test.go", "func f() { go f() }", ""},
	} {
		t.Run(name, func(t *testing.T) {
			root := t.TempDir()
			writeFile(t, root, tc.path, "package x\n\n"+tc.code+"\n")
			checkViolation(t, root, tc.want)
		})
	}
}

// TestLayeringFindsViolation checks that each kind of forbidden import is reported once, and that
// similar allowed imports are not reported. Each case uses a small fake repository.
func TestLayeringFindsViolation(t *testing.T) {
	enterRoot(t)
	const kgo = "github.com/twmb/franz-go/pkg/kgo"
	for name, tc := range map[string]struct {
		path, imported string
		want           string // Part of the one expected violation, or empty if the import is allowed.
	}{
		"broker imports logstore":             {"broker/x.go", module + "/logstore", ""},
		"logstore imports coordinator":        {"logstore/x.go", module + "/coordinator", "logstore may import"},
		"coordinator imports logstore":        {"coordinator/x.go", module + "/logstore", "coordinator may import"},
		"in a test too":                       {"coordinator/x_test.go", module + "/logstore", "coordinator may import"},
		"in a file for another system":        {"logstore/x_windows.go", module + "/broker", "logstore may import"},
		"protocol imports upwards":            {"protocol/batch/x.go", module + "/logstore/vfs", "protocol may import"},
		"logstore imports a basic package":    {"logstore/x.go", module + "/internal/units", ""},
		"the suite imports a basic package":   {"compat/x.go", module + "/internal/units", "compat may import"},
		"protocol imports a sibling":          {"protocol/batch/x.go", module + "/protocol/codec", ""},
		"the binary reaches past the library": {"cmd/moldau/x.go", module + "/logstore", "cmd/moldau may import"},
		"the binary imports the library":      {"cmd/moldau/x.go", module + "/broker", ""},
		"a name that only begins alike":       {"cmd/moldau/x.go", module + "/brokerage", "cmd/moldau may import"},
		"an unknown top folder":               {"util/x.go", module + "/protocol", "no entry in allowedImports"},
		"the suite imports a cluster":         {"compat/x.go", module + "/broker/brokertest", "compat may import"},
		"the suite's test starts a cluster":   {"compat/x_test.go", module + "/broker/brokertest", "compat may import"},
		"a test of suite and cluster":         {"integration/inprocess/x_test.go", module + "/compat/scenario", ""},
		"sarama in a test of the broker":      {"broker/brokertest/x_test.go", "github.com/IBM/sarama", "only ["},
		"scenarios import what they are":      {"compat/scenarios/groups/x.go", module + "/compat/scenario", ""},
		"scenarios import who plays them":     {"compat/scenarios/groups/x.go", module + "/compat", "compat/scenarios may import"},
		"one area imports another":            {"compat/scenarios/groups/x.go", module + "/compat/scenarios/topics", "the folders of compat/scenarios"},
		"a scenario's T knows the scenarios":  {"compat/scenario/x.go", module + "/compat/scenarios/groups", "compat/scenario may import"},
		"the suite imports the broker":        {"compat/x.go", module + "/broker", "compat may import"},

		"server reaches past api":           {"broker/internal/server/x.go", module + "/broker/internal/replica", "knows nothing below"},
		"server imports api":                {"broker/internal/server/x.go", module + "/broker/internal/api", "knows nothing below it"},
		"replica calls upwards":             {"broker/internal/replica/x.go", module + "/broker/internal/api", "downwards"},
		"api calls downwards":               {"broker/internal/api/x.go", module + "/broker/internal/replica", ""},
		"quorum imports its neighbour":      {"broker/internal/control/quorum/x.go", module + "/broker/internal/replica", "neighbours"},
		"replica imports its own part":      {"broker/internal/replica/x.go", module + "/broker/internal/replica/state", ""},
		"control imports shards":            {"broker/internal/control/x.go", module + "/broker/internal/shards", "downwards"},
		"a plug-in reaches inside":          {"plugin/console/x.go", module + "/broker/internal/node", "is a Kafka client"},
		"a command reaches into tables":     {"cmd/moldau/internal/cli/x.go", module + "/plugin/tables/keeper", "tables are reached"},
		"a part imports the whole":          {"logstore/internal/segment/x.go", module + "/logstore", "do not know the whole"},
		"the log store imports the bucket":  {"logstore/x.go", module + "/logstore/remote/manifest", "nothing of the bucket"},
		"a part imports another part":       {"logstore/internal/segment/x.go", module + "/logstore/vfs", ""},
		"the whole imports a part":          {"logstore/x.go", module + "/logstore/internal/segment", ""},
		"a part's test may build the whole": {"logstore/producer/x_test.go", module + "/logstore", ""},

		"a codec outside its folder":       {"protocol/batch/x.go", "github.com/klauspost/compress/zstd", "only ["},
		"in a test too, codecs stay there": {"protocol/batch/x_test.go", "github.com/pierrec/lz4/v4", "only ["},
		"unsafe outside its folder":        {"protocol/batch/x.go", "unsafe", "only ["},
		"system calls outside its folder":  {"logstore/x.go", "golang.org/x/sys/unix", "only ["},
		"a client in the broker":           {"broker/x.go", kgo, "only ["},
		"a client in a test":               {"broker/x_test.go", kgo, ""},
		"wire types are no client":         {"broker/x.go", "github.com/twmb/franz-go/pkg/kmsg", ""},
		"a client in the tools":            {"cmd/moldau/x.go", kgo, ""},
		"package testing in production":    {"logstore/x.go", "testing", "only ["},
		"package testing in a test helper": {"internal/testkit/coordtest/x.go", "testing", ""},
		"containers in the library":        {"broker/x_test.go", "github.com/testcontainers/testcontainers-go", "only ["},

		"a pure package does I/O":          {"coordinator/group/x.go", "os", "pure package"},
		"a pure package knows a context":   {"broker/internal/replica/state/x.go", "context", "pure package"},
		"a pure package prints":            {"coordinator/controller/x.go", "log", "pure package"},
		"a pure package logs":              {"coordinator/controller/x.go", "log/slog", ""},
		"a pure package uses math/rand":    {"coordinator/group/x.go", "math/rand", "pure package"},
		"a pure package uses math/rand/v2": {"coordinator/group/x.go", "math/rand/v2", ""},
		"a test of a pure package does IO": {"coordinator/group/x_test.go", "os", ""},
		"a shell does I/O":                 {"coordinator/x.go", "context", ""},
	} {
		t.Run(name, func(t *testing.T) {
			root := t.TempDir()
			writeFileWithImport(t, root, "protocol/clean.go", "fmt")
			writeFileWithImport(t, root, tc.path, tc.imported)
			// These two files must not be reported, because testdata and hidden folders are skipped.
			writeFileWithImport(t, root, "logstore/testdata/x.go", module+"/broker")
			writeFileWithImport(t, root, ".apache/x.go", module+"/broker")

			checkViolation(t, root, tc.want)
		})
	}
}

// checkViolation checks that the files below root have one violation, which contains want, or none if want is empty.
func checkViolation(t *testing.T, root, want string) {
	t.Helper()
	switch got := findViolations(scanGoFiles(t, root)); {
	case want == "" && len(got) > 0:
		t.Errorf("legal, but: %q", got)
	case want != "" && (len(got) != 1 || !strings.Contains(got[0], want)):
		t.Errorf("violations %q, want one with %q", got, want)
	}
}

// writeFileWithImport writes a Go file with one import below root.
func writeFileWithImport(t *testing.T, root, name, imported string) {
	t.Helper()
	writeFile(t, root, name, fmt.Sprintf("package x\n\nimport _ %q\n", imported))
}

// writeFile writes a file below root.
func writeFile(t *testing.T, root, name, text string) {
	t.Helper()
	full := filepath.Join(root, filepath.FromSlash(name))
	if err := os.MkdirAll(filepath.Dir(full), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(full, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
}

// TestRequirementsHaveAHome checks that the table restrictedImports says, for each direct requirement in
// go.mod, which folders may import it. Every program that imports the broker downloads these
// requirements, so a new one must be added on purpose.
func TestRequirementsHaveAHome(t *testing.T) {
	enterRoot(t)
	text := readFile(t, "go.mod")
	direct := regexp.MustCompile(`(?m)^\t(\S+) v\S+$`).FindAllStringSubmatch(text, -1)
	if len(direct) < 5 {
		t.Fatalf("go.mod has %d direct requirements", len(direct))
	}
	for _, m := range direct {
		covered := slices.ContainsFunc(restrictedImports, func(h importRestriction) bool {
			return slices.ContainsFunc(h.imports, func(i string) bool { return isWithin(i, m[1]) || isWithin(m[1], i) })
		})
		if !covered && m[1] != "github.com/twmb/franz-go/pkg/kmsg" {
			t.Errorf("go.mod requires %s, which no entry of restrictedImports in layering_test.go names", m[1])
		}
	}
}

// TestCommandsAreInstallable fails if a module with a command has a replace
// directive: "go install PATH@VERSION" rejects such a module.
func TestCommandsAreInstallable(t *testing.T) {
	enterRoot(t)
	for _, command := range []string{"cmd/moldau", "compat/cmd/moldau-compat"} {
		dir := command
		for ; dir != "."; dir = path.Dir(dir) {
			if _, err := os.Stat(path.Join(dir, "go.mod")); err == nil {
				break
			}
		}
		text := readFile(t, path.Join(dir, "go.mod"))
		if regexp.MustCompile(`(?m)^replace\b`).MatchString(text) {
			t.Errorf("%s cannot be installed: %s/go.mod has a replace directive", command, dir)
		}
	}
}
