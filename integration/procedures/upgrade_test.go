package procedures

import (
	"cmp"
	"flag"
	"slices"
	"strings"

	"github.com/moldau-broker/moldau/integration"
)

var previousBinary = flag.String("previous-binary", "", "the binary from which the play of an upgrade begins; default: that of the tree")

// playUpgrade rolls a cluster from the previous binary to that of the tree and back, with both kinds of quorum.
func playUpgrade(p *player) {
	tree := integration.BinaryPath(p.t)
	release := cmp.Or(*previousBinary, tree)
	for _, f := range []settingsFile{p.pageFile(), p.dynamicFile()} {
		p.configure(f, f, f)
		for _, n := range p.Nodes {
			n.Bin, n.Args = release, append(withDefaultSessions(n.Args), "--set", "log.cleaner.backoff.ms=1000")
		}
		p.Start(p.t)
		p.AwaitFullISR(p.t)
		load := p.NewWorkload(p.t, 1, loadInterval)
		compacted := p.StartCompactedLoad(p.t, load)
		load.RunClientsDuring(func() {
			load.AwaitProgress()
			compacted.AwaitCompaction(p.t)
			for _, bin := range []string{tree, release} {
				for i, n := range p.Nodes {
					p.restart(i, func() { n.Bin = bin })
					p.runStep("moldau cluster")
					p.checkInSyncNow(i)
					load.AwaitProgress()
					if i == 1 {
						p.crashEachRelease()
						p.CheckLiveness(p.t, load, &compacted.History) // Each release leads, and follows the other one.
					}
				}
				compacted.AwaitCompaction(p.t)
				p.CheckLiveness(p.t, load, &compacted.History)
			}
		})
		compacted.Close(p.t)
		p.t.Logf("%+v", load.CheckHistory())
		p.CheckNoFatalLogLines(p.t)
		p.CheckReplicas(p.t)
	}
}

// crashEachRelease kills and restarts the second and the third node, which run different binaries.
func (p *player) crashEachRelease() {
	for i := 1; i < 3; i++ {
		p.Nodes[i].Kill(p.t)
		p.StartNode(p.t, i)
		p.AwaitReady(p.t, i)
		p.AwaitFullISR(p.t)
	}
}

// withDefaultSessions removes the test's short heartbeats and sessions from a node's arguments, because the
// defaults of two releases must work together.
func withDefaultSessions(args []string) (rest []string) {
	for pair := range slices.Chunk(args, 2) {
		if !strings.HasPrefix(pair[1], "broker.session.") && !strings.HasPrefix(pair[1], "broker.heartbeat.") {
			rest = append(rest, pair...)
		}
	}
	return rest
}
