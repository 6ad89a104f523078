package conventions

import (
	"os/exec"
	"path"
	"slices"
	"strings"
	"testing"
)

// coreFolders are Kafka. Everything else that the moldau command serves is a plug-in.
var coreFolders = []string{"broker", "coordinator", "logstore", "protocol"}

// findPathToPlugin returns a chain of imports from a package of the core to a plug-in, or nil. Tests do not count,
// because no program links them.
func findPathToPlugin(files []goFile) []string {
	imports, chains := map[string][]string{}, [][]string{}
	for _, f := range files {
		if f.isTest() {
			continue
		}
		dir := path.Dir(f.path)
		if isWithin(dir, coreFolders...) {
			chains = append(chains, []string{dir})
		}
		for _, imported := range f.imports {
			if to, ok := repoDirOfImport(imported); ok {
				imports[dir] = append(imports[dir], to)
			}
		}
	}
	for seen := map[string]bool{}; len(chains) > 0; chains = chains[1:] {
		last := chains[0][len(chains[0])-1]
		if isWithin(last, "plugin") {
			return chains[0]
		}
		if !seen[last] {
			seen[last] = true
			for _, to := range imports[last] {
				chains = append(chains, append(slices.Clone(chains[0]), to))
			}
		}
	}
	return nil
}

func TestCoreReachesNoPlugin(t *testing.T) {
	enterRoot(t)
	if chain := findPathToPlugin(scanGoFiles(t, ".")); chain != nil {
		t.Errorf("the core reaches a plug-in: %s; pass the plug-in in broker.Config.Plugins", strings.Join(chain, " imports "))
	}
}

func TestPathToPluginIsFound(t *testing.T) {
	helper := goFile{path: "internal/helper/x.go", imports: []string{module + "/plugin/tables"}}
	for name, tc := range map[string]struct{ path, imported, want string }{
		"directly":            {"broker/internal/node/x.go", "plugin/registry", "broker/internal/node plugin/registry"},
		"through a helper":    {"logstore/x.go", "internal/helper", "logstore internal/helper plugin/tables"},
		"only in a test":      {"broker/x_test.go", "plugin/registry", ""},
		"from outside a core": {"cmd/moldau/x.go", "plugin/registry", ""},
	} {
		got := findPathToPlugin([]goFile{helper, {path: tc.path, imports: []string{module + "/" + tc.imported}}})
		if strings.Join(got, " ") != tc.want {
			t.Errorf("%s: got %q, want %q", name, got, tc.want)
		}
	}
}

// brokertestModules lists the modules that a user's test compiles if it imports brokertest. Before you add one, consider
// a plug-in: each user downloads, audits and compiles this list.
var brokertestModules = []string{
	module,
	// Kafka's protocol and compression.
	"github.com/twmb/franz-go", "github.com/twmb/franz-go/pkg/kmsg", "github.com/klauspost/compress", "github.com/pierrec/lz4/v4",
	// Settings, and the state of the coordinators.
	"github.com/magiconair/properties", "golang.org/x/text", "github.com/tidwall/btree", "github.com/zeebo/xxh3",
	// Keystores and OAuth.
	"github.com/pavlo-v-chernykh/keystore-go/v4", "github.com/youmark/pkcs8", "software.sslmate.com/src/go-pkcs12",
	"github.com/go-jose/go-jose/v4", "golang.org/x/crypto",
	// Metrics.
	"github.com/prometheus/client_golang", "github.com/prometheus/client_model", "github.com/prometheus/common",
	"github.com/prometheus/procfs", "github.com/beorn7/perks", "github.com/cespare/xxhash/v2", "github.com/munnerz/goautoneg",
	"github.com/pandatix/go-abnf", "google.golang.org/protobuf", "golang.org/x/sys",
}

// brokertestTestModules lists what our own tests of the packages that brokertest links may use in addition. A user does
// not compile these modules, but `go mod tidy` still puts them into the user's go.sum.
var brokertestTestModules = []string{
	"github.com/google/go-cmp", "github.com/twmb/franz-go/pkg/kadm", "go.uber.org/goleak", "pgregory.net/rapid",
}

// TestBrokertestStaysLight fails if brokertest reaches a module that is not on the lists.
func TestBrokertestStaysLight(t *testing.T) {
	enterRoot(t)
	// The test cache does not know what a child process reads.
	scanGoFiles(t, ".")
	readFile(t, "go.mod")

	// check returns our own packages among those that `go list -deps` prints.
	check := func(allowed []string, args ...string) (own []string) {
		const format = `{{if .Module}}{{.Module.Path}} {{.ImportPath}}{{end}}`
		list := exec.CommandContext(t.Context(), "go", append([]string{"list", "-deps", "-f", format}, args...)...)
		list.Stderr = t.Output()
		out, err := list.Output()
		if err != nil {
			t.Fatalf("go list: %v", err)
		}
		for line := range strings.Lines(string(out)) {
			switch mod, pkg, _ := strings.Cut(strings.TrimSpace(line), " "); {
			case mod == module:
				own = append(own, pkg)
			case !slices.Contains(allowed, mod):
				t.Errorf("brokertest brings the module %s into its users' go.sum, for the package %s", mod, pkg)
				allowed = append(slices.Clip(allowed), mod)
			}
		}
		return own
	}
	linked := check(brokertestModules, "./broker/brokertest")
	if !slices.Contains(linked, module+"/logstore") {
		t.Fatalf("go list has found only %q", linked)
	}
	if !t.Failed() {
		check(slices.Concat(brokertestModules, brokertestTestModules), append([]string{"-test"}, linked...)...)
	}
}
