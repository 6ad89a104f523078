package procedures

import (
	"cmp"
	"os"
	"path/filepath"

	"github.com/moldau-broker/moldau/integration"
)

// playTables plays all commands of docs/guide/tables.md. The program duckdb is a script for the library of the same release.
func playTables(p *player) {
	python := filepath.Join(cmp.Or(os.Getenv("JUDGES"), integration.RepoPath("compat/tables/out")), "python/bin/python")
	if _, err := os.Stat(python); err != nil {
		p.t.Skip("SKIP tables.md: it needs the readers; run make check WHAT=tables")
	}
	p.set("PYTHONPATH=" + integration.RepoPath("compat/tables"))
	p.installScript("duckdb", python+` -c 'import judges, sys; print(judges.connect_duckdb().execute(sys.argv[1]).fetchall())' "$2"`)
	p.enterRepository()
	p.must(os.Symlink(integration.RepoPath("examples"), filepath.Join(p.dir, "examples")))
	p.inBackground(p.step("make run"))
	p.run("until grep -qs 'Kafka Server started' log; do sleep 0.1; done")
	p.wantOutput(p.runStep("tables enable"), `(?s)country +string.*newest 3 records and found no decoding errors.*enabled table kafka.orders`)
	p.awaitOutput(func() (string, error) { return p.try(p.step("duckdb")) }, "[('CZ', 10), ('DE', 5)]")

	read := p.follow("tables.md: Read a table")
	p.wantOutput(p.run(python+` -c "$CODE"`, "CODE="+read.step("pyiceberg")), `(?m)^3$`)
	p.wantOutput(read.runStep("iceberg_scan"), `\[\(3,\)\]`)

	p.run(`echo garbage | moldau produce orders`)
	manage := p.follow("tables.md: Manage tables")
	p.wantOutput(manage.runStep("status"), `(?s)orders +orders +schema +running +3 +0 +1 .*flushed table kafka.orders: 4 rows.*4 rows in 2 files: 4 matching`)
	p.wantOutput(manage.runStep("drop"), `deleted table kafka.orders`)
	p.run(`while find moldau-tables -type f -not -path "*/_writers/*" | grep -q .; do sleep 0.1; done`) // The sign of life belongs to the broker.
}

func playTableStopped(p *player) {
	p.must(os.Mkdir(p.bucket(), 0o700))
	p.startOne("moldau.tables.url=file://" + p.bucket())
	p.set("TOPIC=orders")
	p.fillOrders("")
	p.run("moldau tables enable orders --mode text -b $B --apply; moldau tables flush orders -b $B")
	p.withoutBucket(func() {
		p.run("echo 101 | moldau produce orders -b $B; ! moldau tables flush orders -b $B --timeout 1s")
		p.wantOutput(p.run("! moldau topics delete orders -b $B --apply --timeout 1s 2>&1"), "no topic was deleted.*--no-flush")
		p.awaitStep("tables status", `(?s)waiting.*orders \(store\).*`+p.link())
		p.wantOutput(p.run("moldau tables drop orders -b $B 2>&1 || true"), "the files may stay")
	})
	p.wantOutput(p.runStep("tables flush"), "101 rows")
	p.wantOutput(p.runStep("tables verify"), "101 matching")
	p.wantOutput(p.runStep("tables resume"), "has not diverged")

	p.run(`f=$(find bucket -name '*.parquet' | head -1); printf x | dd of="$f" bs=1 seek=10 conv=notrunc`)
	out, _ := p.try(p.step("tables verify"))
	p.wantOutput(out, `parquet: it does not have the bytes that were stored`)
	p.run(`truncate -s 1 "$(find bucket -name '*.parquet' | head -1)"`)
	p.wantOutput(p.run("! moldau topics delete orders -b $B --apply 2>&1"), "no topic was deleted.*another size")
	p.runStep("tables drop")
	p.run("moldau tables enable orders --mode text -b $B --apply")
	p.wantOutput(p.runStep("tables flush"), "101 rows")
	p.runStep("tables verify")

	p.run("moldau topics alter orders --unset moldau.table -b $B; echo 102 | moldau produce orders -b $B")
	p.wantOutput(p.runStep("tables verify"), "has not read 1 later offset yet")
	p.wantOutput(p.run("! moldau topics delete orders -b $B --apply 2>&1"), "no topic was deleted.*it is off")
	p.wantOutput(p.run("! echo 'topics: [{name: other}]' | moldau apply -f - --delete topics --apply -b $B 2>&1"), "nothing was changed.*it is off")
	p.wantOutput(p.run("moldau tables enable orders -b $B --apply; moldau topics delete orders -b $B --apply"), "moldau.table=text")
	p.awaitStep("tables status", `(?s)ended +102 .*the topic was deleted`)

	p.run("moldau topics create orders -b $B; moldau topics alter orders --set moldau.table=text -b $B")
	p.wantOutput(p.runStep("tables verify"), "Only the files were checked")
	p.run("moldau topics delete orders -b $B --apply --no-flush")
}
