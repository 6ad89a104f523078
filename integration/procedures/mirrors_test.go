package procedures

import (
	"os"
	"path/filepath"

	"github.com/moldau-broker/moldau/integration"
)

// This file plays docs/guide/mirrors.md, and the entry of the runbook about mirrors.

// playMirrorStopped makes a topic again at the source, so that the mirror has the only copy of the old records.
func playMirrorStopped(p *player) {
	source := integration.NewMoldauBroker(p.t)
	source.Start(p.t)
	file := filepath.Join(p.dir, "old.properties")
	p.must(os.WriteFile(file, []byte("bootstrap.servers="+source.Address), 0o600))
	p.startOne("moldau.mirror.sources=old:"+file, "moldau.mirror.interval.ms=200")
	p.set("OLD="+source.Address, "SOURCE=old", "TOPIC=orders")
	fill := func(values string) {
		p.run("moldau topics create orders -b $OLD; printf '%s\\n' " + values + " | moldau produce orders -b $OLD")
	}
	await := func(command, text string) {
		p.awaitOutput(func() (string, error) { return p.try(command + " || true") }, text)
	}
	fill("first second")
	p.run("moldau mirror start old --topics orders -b $B --apply")
	await("moldau consume orders -b $B", "second")
	p.run("moldau topics delete orders -b $OLD --apply")
	fill("again")

	await(p.step("mirror status"), "diverged")
	out, _ := p.try(p.step("mirror verify"))
	p.wantOutput(out, "orders")
	p.runStep("saved.json")
	p.wantOutput(p.run("cat saved.json"), "(?s)first.*second")
	p.runStep("mirror recopy")
	p.runStep("until moldau")
	await("moldau consume orders -b $B", "again")
}
