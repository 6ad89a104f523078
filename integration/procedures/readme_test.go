package procedures

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/moldau-broker/moldau/integration"
)

var commandSpan = regexp.MustCompile("`((?:make|go|git|docker|kcat|curl|\\S*moldau\\S*) [^`]+)`")

// findCommands returns a page as one procedure. Its steps are the code blocks, and the commands in the text.
func findCommands(page string) procedure {
	p := findBlocks(page)
	for _, span := range commandSpan.FindAllStringSubmatch(page, -1) {
		p.steps = append(p.steps, span[1])
	}
	return p
}

// playReadme does what a new user does. The namespace has no network, so the check must have filled
// Go's cache of modules.
func playReadme(p *player) {
	// A copy instead of "git clone", which would miss the changes that are not committed.
	p.run(`mkdir clone
		cd "$REPO"
		git ls-files -z --cached --others --exclude-standard | tar -c --null --ignore-failed-read -T - | tar -x --no-same-owner -C "$OLDPWD/clone"`,
		"REPO="+integration.RepoPath("."))
	installed := filepath.Join(p.dir, "bin", "moldau")
	p.must(os.Remove(installed))
	p.installScript("moldau", "echo moldau is not installed yet; exit 127") // It hides the developer's own.
	run := func(words string, variables ...string) string { return p.run("cd clone\n"+p.step(words), variables...) }

	// serve runs a step whose last line does not end. It calls use with the output.
	serve := func(words, ready string, use func(log string)) {
		step := p.step(words)
		p.wantOutput(step, regexp.QuoteMeta(words)+`.*\n?$`)
		session := strings.TrimSpace(p.run(`cd clone; : >../log; setsid bash -ec "$STEP" >../log 2>&1 & echo $!`, "STEP="+step))
		// Nothing reaps orphans in the namespace, so a process that has ended stays as a zombie.
		running := "ps -o stat= -p " + session + " -s " + session + " | grep -v Z >/dev/null"
		log := p.run("while " + running + " && ! grep -q '" + ready + "' log; do sleep 0.1; done; cat log")
		p.wantOutput(log, ready)
		use(log)
		p.run("kill -TERM -- -" + session + "; while " + running + "; do sleep 0.1; done")
	}
	const started = "Kafka Server started"
	console := func(text string) string { return p.wantOutput(text, `http://\S+/console`)[0] }

	serve("make run", started, func(log string) {
		p.wantOutput(run("bin/moldau topics"), `(?m)^tea$`)
		for _, url := range []string{console(log), console(p.step("make run"))} {
			p.wantOutput(p.run("curl -fsSL "+url+"/topics"), "orders")
		}
	})
	serve("make cluster", "Clients connect", func(log string) {
		consoles := p.wantOutput(log, `(?s)(http://\S+/console).*?(http://\S+/console).*?(http://\S+/console)`)[1:]
		for _, url := range consoles {
			p.run("curl -fsSL " + url)
		}
	})
	p.must(os.Remove(installed))
	run("make install", "GOBIN="+filepath.Dir(installed))
	p.wantOutput(p.run("moldau --version"), `^moldau version \S+\n$`)
	// These need a container engine or a network, so their tutorials play them.
	for words, tutorial := range map[string]string{
		"make image": "compose.md", "go install": "install.md", "WHAT=jvm": "python-node-jvm.md", "def test_": "python-node-jvm.md",
	} {
		p.wantOutput(p.follow("start: "+tutorial).text, regexp.QuoteMeta(strings.TrimPrefix(p.step(words), "make ")))
	}
	if os.Getenv("ALL") != "" { // Before a release all tests must also build here, and the examples run.
		run("make test", "GOFLAGS=-run=^Example "+os.Getenv("GOFLAGS"))
	}
	// All tests must find their packages here, without a network. The check "test" builds and runs them with the same command.
	p.wantOutput(run("make test", "GOFLAGS=-n "+os.Getenv("GOFLAGS")), `logstore\.test`)
}
