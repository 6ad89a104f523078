package backup

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/moldau-broker/moldau/integration"
	"github.com/moldau-broker/moldau/integration/testbed"
)

// TestComposeFile runs the commands and variables of deploy/compose/backup.yml as processes on their default ports, and
// plays the disaster of its comment. It does not test SeaweedFS's image, whose entry point passes its arguments to weed.
func TestComposeFile(t *testing.T) {
	if !strings.Contains(*s3, "seaweedfs") {
		t.Skip("it needs SeaweedFS; run make check WHAT=backup SERVERS=seaweedfs")
	}
	p, find := startComposeStore(t, "backup.yml")
	if p == nil {
		return
	}
	data := filepath.Join(p.dirs[0], "data")
	node, wait := p.serve(p.dirs[0], "moldau serve --from-environment")
	wait()
	p.run(0, "moldau topics create numbers; seq 100 | moldau produce numbers", "")
	repeatUntil(t, "1 partition with 100 offsets", "", integration.BinaryPath(t), "restore", "topic", "numbers")
	node.Kill(t)
	must(t, os.RemoveAll(data))
	p.run(0, find(`run --rm kafka (.*)`), "")
	_, wait = p.serve(p.dirs[0], "moldau serve --from-environment")
	wait()
	p.run(0, "moldau tool kafka-console-consumer --bootstrap-server localhost:9092 --topic numbers --from-beginning --max-messages 100 --timeout-ms 60000", `(?s)^1\n.*\n100\n`)
}

var tablesPython = flag.String("tables", "", "the python of compat/tables/install; without it the tests of tables are skipped")

// TestTablesComposeFile does the same for deploy/compose/tables.yml, and lets DuckDB and PyIceberg read tables on SeaweedFS.
func TestTablesComposeFile(t *testing.T) {
	if *tablesPython == "" {
		t.Skip("it needs SeaweedFS and the readers; run make check WHAT=tables")
	}
	p, find := startComposeStore(t, "tables.yml")
	if p == nil {
		return
	}
	_, wait := p.serve(p.dirs[0], "moldau serve --from-environment")
	wait()
	p.run(0, find(`# +(echo tea \|) `)+find(`-T kafka (.*)`)+"; "+find(`exec kafka (.*)`)+"; moldau tables flush notes", "")
	p.env = append(p.env, "PYTHONPATH="+integration.RepoPath("compat/tables"), "QUERY="+strings.ReplaceAll(find(`(?s)echo "(.*?)" \| duckdb`), "#", ""),
		"MOLDAU=moldau", "BOOTSTRAP=localhost:9092", "REGISTRY=http://localhost:8081", "CATALOG=http://localhost:8181", "S3=localhost:8333")
	p.run(0, *tablesPython+` -c 'import judges, os; print(judges.connect_duckdb().execute(os.environ["QUERY"]).fetchall())'`, `\('tea',\)`)
	p.run(0, *tablesPython+" -m catalog", "the readers agree")
}

// TestTablesOnGarage lets the readers of TestTablesComposeFile read from the second S3 server.
func TestTablesOnGarage(t *testing.T) {
	if *tablesPython == "" {
		t.Skip("it needs Garage and the readers; run make check WHAT=tables")
	}
	store, p := startGarage(t), newPlayer(t, "", 1)
	registry, catalog := integration.FindFreeAddr(t), integration.FindFreeAddr(t)
	_, wait := p.serve(p.dirs[0], fmt.Sprintf("moldau serve --listen %s --set moldau.registry.listener=%s --set moldau.tables.listener=%s --set 'moldau.tables.url=%s'",
		p.addrs[0], registry, catalog, store))
	wait()
	p.env = append(p.env, "PYTHONPATH="+integration.RepoPath("compat/tables"), "MOLDAU=moldau", "BOOTSTRAP="+p.addrs[0],
		"REGISTRY=http://"+registry, "CATALOG=http://"+catalog, "S3="+regexp.MustCompile(`endpoint=http://([^&]+)`).FindStringSubmatch(store)[1])
	p.run(0, *tablesPython+" -m catalog", "the readers agree")
}

// startComposeStore starts the store of a compose file, and sets its variables. find returns the first group of a
// pattern in the file. The player is nil if the test has run in another process.
func startComposeStore(t *testing.T, name string) (_ *player, find func(pattern string) string) {
	weed := install(t, "weed", "seaweedfs=4.18")
	if !testbed.EnsureLinuxNamespaces(t, "-binary", integration.BinaryPath(t)) {
		return nil, nil
	}
	file := strings.NewReplacer("${S3_SECRET:?export a random S3_SECRET}", secretKey, "$S3_SECRET", secretKey,
		"${PORT:-9092}", "9092", "=s3 ", "=127.0.0.1 ", "=s3:", "=127.0.0.1:", "//s3:", "//127.0.0.1:", "-dir=/data", "-dir="+t.TempDir()).
		Replace(string(integration.ReadFile(t, integration.RepoPath("deploy/compose/"+name))))
	find = func(pattern string) string {
		match := regexp.MustCompile(pattern).FindStringSubmatch(file)
		if match == nil {
			t.Fatalf("the file has no %s", pattern)
		}
		return match[1]
	}
	for _, m := range regexp.MustCompile(`(?m)^ +([A-Z_]+): (?:&\w+ )?"?([^*"\n]+)"?$`).FindAllStringSubmatch(file, -1) {
		t.Setenv(m[1], m[2])
	}
	p := newPlayer(t, "", 1)
	data := filepath.Join(p.dirs[0], "data")
	p.env = []string{p.env[0] + ":" + filepath.Dir(weed), "KAFKA_LOG_DIRS=" + data}
	integration.StartProcess(t, exec.Command(weed, strings.Fields(find(`seaweedfs:4\.18\n +command: (.*)`))...))
	p.run(0, "timeout 180 sh -c '"+strings.Join(strings.Fields(find(`(?s)>-\n(.*?)\n\n`)), " ")+"'", "")
	return p, find
}
