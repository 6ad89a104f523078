package procedures

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/moldau-broker/moldau/integration"
)

// The procedures in this file are the tutorials in docs/start.

// varyingOutput matches the parts of an output that differ between runs: a cluster ID, a number, or a role in the quorum.
var varyingOutput = regexp.MustCompile(`[\w-]{22}:|\d+|leader$|voter$`)

// wantShownOutput fails the test unless out has each line of the page's output block that contains the words.
func (p *player) wantShownOutput(out, words string) {
	p.t.Helper()
	normalize := func(line string) string {
		return varyingOutput.ReplaceAllString(strings.Join(strings.Fields(line), " "), "*")
	}
	printed := map[string]bool{"": true}
	for line := range strings.Lines(out) {
		printed[normalize(line)] = true
	}
	for line := range strings.Lines(p.step(words)) {
		if !printed[normalize(line)] {
			p.t.Errorf("the page shows the line %q, but the output is:\n%s", line, out)
		}
	}
}

// saveFile writes the first step that contains the words to a file in the working directory.
func (p *player) saveFile(name, words string) {
	p.t.Helper()
	p.must(os.WriteFile(filepath.Join(p.dir, name), []byte(p.step(words)), 0o600))
}

func playGoTutorial(p *player) {
	p.run(strings.ReplaceAll(p.step("go mod init"), "$HOME/moldau", `"$REPO"`), "REPO="+integration.RepoPath("."))
	p.saveFile("shop/orders_test.go", "package shop")
	p.wantShownOutput(p.run("cd shop\n"+p.step("go test")), "=== RUN")
}

func playComposeTutorial(p *player) {
	if exec.Command("docker", "version").Run() != nil {
		p.t.Skip("SKIP compose tutorial: it needs a container engine; run make check WHAT=containers/tutorial")
	}
	if exec.Command("docker", "compose", "version").Run() != nil { // Debian has only the older program.
		docker, err := exec.LookPath("docker")
		p.must(err)
		p.installScript("docker", `[ "$1" = compose ] || exec `+docker+` "$@"; shift; exec docker-compose "$@"`)
	}
	p.run("cd \"$REPO\"\n"+p.step("make image"), "REPO="+integration.RepoPath("."))
	p.saveFile("compose.yml", "services:")
	p.env = append(p.env, "COMPOSE_PROJECT_NAME=moldau-tutorial")
	defer p.run("docker compose down -v")

	password := p.wantOutput(p.runStep("compose up"), `The password is (\w+)`)[1]
	p.wantShownOutput(p.runStep("kafka-topics"), "Created topic")
	console := p.wantOutput(p.text, "<(http://\\S+)> and enter the password")
	p.wantOutput(p.run("curl -fsSL --user :"+password+" "+console[1]+"/topics"), "orders")
	p.runStep("compose down")
	p.runStep("compose up")
	p.awaitOutput(func() (string, error) { return p.try("moldau consume orders") }, "tea")
}

func playClusterTutorial(p *player) {
	p.enterRepository()
	p.inBackground(p.step("make cluster"))
	log := p.run("until grep -qs 'Clients connect' log; do sleep 0.1; done; cat log")
	p.wantShownOutput(log, "node 1: process")

	bootstrap := p.wantOutput(p.step("topics create"), `B=\S+`)[0]
	p.wantShownOutput(p.runStep("topics create"), "created topic")
	p.run("curl -fsSL " + p.wantOutput(p.text, `<(http://\S+)>`)[1])

	pid := p.wantOutput(log, `node 1: process (\d+)`)[1]
	count := p.run(strings.Replace(p.step("kill -9 PID"), "PID", pid, 1), bootstrap)
	p.wantOutput(count, `(?m)^ *1000$`)
	p.wantOutput(p.runStep("seq 1001", bootstrap), "1000 acknowledged")

	p.runStep("moldau serve")
	p.awaitOutput(func() (string, error) { return p.try("bin/moldau cluster -b $B", bootstrap) }, "3 brokers")
	p.wantShownOutput(p.runStep("cluster verify", bootstrap), "consistent")
}

func playSuiteTutorial(p *player) {
	p.enterRepository()
	build := strings.NewReplacer("-C compat", `-C "$REPO/compat"`, "../bin/", `"$PWD/bin/"`).Replace(p.step("go build"))
	p.run(build, "REPO="+integration.RepoPath("."))
	p.run("(" + p.step("make run") + ") >log 2>&1 & until grep -qs 'Kafka Server started' log; do sleep 0.1; done")

	out := p.run(strings.TrimSpace(p.step("--out report")) + ` || echo "exit code $?"`)
	p.wantOutput(out, "exit code 1")
	p.wantShownOutput(out, "not offered")
	p.wantShownOutput(out, "DIFFERS")
	p.run("test -s report/report.html")
	p.runStep("--expected-failures")
}
