package procedures

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/moldau-broker/moldau/integration"
	"github.com/moldau-broker/moldau/integration/cluster"
)

// The procedures in this file start their nodes themselves, on Kafka's usual ports.

// attach makes a cluster of nodes that a command has started.
func (s *shell) attach(login []kgo.Opt, addrs ...string) {
	s.Cluster = &cluster.Cluster{Login: login}
	for _, addr := range addrs {
		s.Nodes = append(s.Nodes, &integration.MoldauBroker{Address: addr})
	}
	s.Connect(s.t)
	s.AwaitFullISR(s.t)
}

// installScript puts a shell script into PATH.
func (s *shell) installScript(name, script string) {
	s.must(os.WriteFile(filepath.Join(s.dir, "bin", name), []byte("#!/bin/sh\n"+script+"\n"), 0o700))
}

// enterRepository makes the working directory look like the repository after "make build".
func (s *shell) enterRepository() {
	for _, name := range []string{"Makefile", ".ci", "scripts", "deploy"} {
		s.must(os.Symlink(integration.RepoPath(name), filepath.Join(s.dir, name)))
	}
	program, err := exec.LookPath("make")
	s.must(err)
	s.installScript("make", "exec "+program+` --old-file=broker --old-file=build "$@"`)
}

// inBackground runs a command that does not end. Its output goes to the file "log".
func (s *shell) inBackground(command string) { s.run(strings.TrimSpace(command) + " >>log 2>&1 &") }

func playAdminListener(p *player) {
	command := p.step("moldau serve")
	p.inBackground(command)
	p.attach(nil, "localhost:9092")
	p.underLoad(func() {
		paths := regexp.MustCompile("`(/[^`]+)`").FindAllStringSubmatch(p.text, -1)
		if len(paths) == 0 {
			p.t.Fatal("the page names no path")
		}
		for _, path := range paths {
			p.run("curl -fsSL -o /dev/null " + p.wantOutput(command, `listener=(\S+)`)[1] + path[1])
		}
	})
}

func playLogLevel(p *player) {
	p.inBackground("moldau serve")
	p.attach(nil, "localhost:9092")
	p.underLoad(func() {
		p.run("if grep DEBUG log; then exit 1; fi")
		p.runStep("--broker-logger")
		p.run("until grep -q '] DEBUG ' log; do sleep 0.1; done")
	})
}

// playSystemd installs the files for real, into empty folders that only the test sees. It has no systemd:
// a script runs the command of the installed unit, without the unit's restrictions.
func playSystemd(p *player) {
	p.enterRepository()
	p.run(`for dir in /usr/local/bin /var/lib /etc; do mount -t tmpfs empty $dir; done
		mkdir -p /etc/systemd/system /var/lib/moldau
		echo 127.0.0.1 localhost >/etc/hosts`)
	p.installScript("sudo", `exec "$@"`)
	p.installScript("useradd", `for name; do :; done; echo "$name:x:0:" >>/etc/group`)
	p.installScript("systemctl", `for name; do :; done; $(sed -n 's/^ExecStart=//p' "/etc/systemd/system/$name.service") >>log 2>&1 &`)
	p.runStep("systemctl")
	p.attach(nil, "localhost:9092")
	p.underLoad(func() { p.run("ls /var/lib/moldau/meta.properties") })
}

func (p *player) startSecuredNode() {
	integration.KcatPath(p.t)
	out := p.run(p.follow("security.md: Secure a single node").step("moldau serve") + "\necho password $MOLDAU_PASSWORD")
	password := p.wantOutput(out, `(?s)1 brokers:.*password (\w+)`)[1]
	p.env = append(p.env, "MOLDAU_PASSWORD="+password) // The page goes on in the same shell.
	p.attach(cluster.LoginOptions(integration.ReadFile(p.t, filepath.Join(p.dir, "ca.pem")), "alice", password), "localhost:9092")
}

func playSecuredNode(p *player) {
	p.startSecuredNode()
	p.underLoad(func() {})
}

func playCommandsWithLogin(p *player) {
	p.startSecuredNode()
	p.underLoad(func() {
		p.run("echo another >password.txt")
		p.wantOutput(p.runStep("moldau users"), "classic-out")
		cluster.Retry(p.t, "the new user", func(context.Context) error {
			if out, err := p.try("moldau topics list --user bob --ca-file ca.pem", "MOLDAU_PASSWORD=another"); err != nil {
				return fmt.Errorf("%w: %s", err, out)
			}
			return nil
		})
	})
}
