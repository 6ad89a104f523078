package procedures

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/moldau-broker/moldau/integration"
	"github.com/moldau-broker/moldau/integration/cluster"
	"github.com/moldau-broker/moldau/integration/testbed"
)

// This file plays the entries of docs/guide/runbook.md about nodes, disks and the metadata.

// set sets variables of the runbook for all later commands.
func (s *shell) set(variables ...string) { s.env = append(s.env, variables...) }

// startOne starts a single node, and sets the variables that describe it.
func (s *shell) startOne(settings ...string) {
	admin := integration.FindFreeAddr(s.t)
	s.configure(settingsFile("process.roles=broker,controller\ncontroller.quorum.voters=1@host-1:9093\nlisteners=PLAINTEXT://:9092,CONTROLLER://:9093\n").
		with("moldau.admin.listener="+admin, "offsets.topic.replication.factor=1", "transaction.state.log.replication.factor=1", "transaction.state.log.min.isr=1").
		with(settings...))
	s.Start(s.t)
	s.set("N=1", "FILE="+s.Configs[0], "DATA="+s.Nodes[0].DataDir, "ADMIN="+admin, "TOPIC=orders", "PARTITION=0", "GROUP=billing")
}

// fillOrders creates the topic orders with one partition, and writes the numbers from 1 to 100.
func (s *shell) fillOrders(flags string) {
	s.run("moldau topics create orders -b $B -p 1 " + flags + "; seq 100 | sed 's/.*/&:&/' | moldau produce orders -b $B -k :")
}

// awaitStep repeats a step until its output matches the pattern, and returns the submatches. The step may fail, as
// `moldau cluster` does if it finds a problem.
func (p *player) awaitStep(words, pattern string) (match []string) {
	p.t.Helper()
	cluster.Retry(p.t, "the output "+pattern, func(context.Context) error {
		out, _ := p.try(p.step(words))
		if match = regexp.MustCompile(pattern).FindStringSubmatch(out); match == nil {
			return errors.New(out)
		}
		return nil
	})
	return match
}

// link returns a pattern for the link to this entry.
func (p *player) link() string {
	title, _, _ := strings.Cut(p.text, "\n")
	return `/runbook\.md#` + strings.ReplaceAll(strings.ToLower(title), " ", "-") + `\b`
}

// awaitLog waits until node i logs a line that has the words and links to this entry. The entry must quote the words.
func (p *player) awaitLog(i int, words string) {
	p.t.Helper()
	p.wantOutput(p.text, "`"+words+"`")
	cluster.Retry(p.t, "the log line", func(context.Context) error {
		if !regexp.MustCompile(words + ".*" + p.link()).MatchString(p.Nodes[i].LogOutput()) {
			return fmt.Errorf("no %q with a link to the entry", words)
		}
		return nil
	})
}

// flipByte corrupts the middle of the first segment of a partition.
func (s *shell) flipByte(dir string) {
	path := filepath.Join(dir, "00000000000000000000.log")
	data := integration.ReadFile(s.t, path)
	data[len(data)/2] ^= 0xff
	s.must(os.WriteFile(path, data, 0o600))
}

func playNodeDown(p *player) {
	p.startThree(p.pageFile())
	p.underLoad(func() {
		p.Nodes[0].Kill(p.t)
		p.awaitStep("moldau cluster", "(?s)broker 1 is down.*"+p.link())
		p.StartNode(p.t, 0)
		p.runStep("until")
		p.checkInSyncNow(0)
	})
}

func playNodeCannotWork(p *player) {
	admin, f := integration.FindFreeAddr(p.t), p.pageFile()
	p.configure(f.with("moldau.admin.listener="+admin), f, f)
	p.Start(p.t)
	p.set("N=1", "ADMIN="+admin)
	signalOthers := func(s syscall.Signal) {
		p.must(errors.Join(p.Nodes[1].Process.Signal(s), p.Nodes[2].Process.Signal(s)))
	}
	signalOthers(syscall.SIGSTOP)
	p.awaitStep("curl -s", "controller|quorum")
	signalOthers(syscall.SIGCONT)
	p.runStep("until")
	p.awaitStep("moldau cluster -b", "3 brokers")
	p.awaitOutput(func() (string, error) { return p.try(p.step("may-stop")) }, "")
}

// playMajorityGone first brings one node back, and then loses two disks. At last all voters begin another history on empty disks.
func playMajorityGone(p *player) {
	p.startThree(p.pageFile())
	p.fillOrders("")
	p.run("until moldau cluster verify -b $B; do sleep 0.1; done")
	killTwo := func() {
		p.Nodes[1].Kill(p.t)
		p.Nodes[2].Kill(p.t)
		p.awaitStep("moldau cluster -b", "(?s)no active controller is responding.*"+p.link())
	}
	killTwo()
	p.StartNode(p.t, 1)
	p.run("until echo 101 | moldau produce orders -b $B; do sleep 0.1; done")
	p.StartNode(p.t, 2)
	p.runStep("until")

	killTwo()
	p.Nodes[0].Stop(p.t)
	p.wantOutput(p.runStep("dump-log", "DATA="+p.Nodes[0].DataDir), `^  offsets \d+ to \d+, .* epoch [1-9].*\n$`)
	for i := 1; i <= 2; i++ {
		p.must(os.RemoveAll(p.Nodes[i].DataDir))
		p.runStep("kafka-storage", "COPY="+p.Nodes[0].DataDir, "FILE="+p.Configs[i], "DATA="+p.Nodes[i].DataDir)
	}
	startAll := func(next, want string) {
		p.startNodes(1, 2, 3)
		// The partition stays offline if node 1 is back first, because it then leaves the in-sync replicas.
		cluster.Retry(p.t, "a leader", func(context.Context) error {
			out, err := p.try(p.step("moldau cluster -b"))
			if strings.Contains(out, "2 replicas of running brokers cannot lead") && strings.Contains(out, "1 offline") {
				_, err = p.try(p.follow("runbook.md: A partition has no leader").step("recover -b $B --apply"))
			}
			if err != nil {
				return fmt.Errorf("%w: %s", err, out)
			}
			return nil
		})
		p.runStep("until")
		p.wantOutput(p.run("echo "+next+" | moldau produce orders -b $B -q; moldau consume orders -b $B"), `(?s)^1\n.*\n100\n101\n.*`+want)
		p.CheckReplicas(p.t)
	}
	startAll("102", `102\n$`)

	p.beginSecondHistory()
	saved := filepath.Join(p.t.TempDir(), "copy")
	p.must(os.CopyFS(saved, os.DirFS(p.Nodes[0].DataDir)))
	for _, n := range p.Nodes {
		p.runStep("quorum-conflict", "COPY="+saved, "DATA="+n.DataDir)
	}
	startAll("103", `102\n103\n$`)
}

// beginSecondHistory lets all nodes elect a leader on formatted disks. Then node 1 gets its disk back. All nodes are stopped
// before and after it.
func (p *player) beginSecondHistory() {
	first := p.Nodes[0].DataDir
	away := filepath.Join(p.t.TempDir(), "away")
	p.must(os.Rename(first, away))
	for i, n := range p.Nodes {
		p.must(os.RemoveAll(n.DataDir))
		format, _, _ := strings.Cut(p.step("kafka-storage"), "\n")
		p.run(format, "COPY="+away, "FILE="+p.Configs[i])
	}
	p.startNodes(1, 2, 3)
	for i := range p.Nodes {
		p.AwaitReady(p.t, i)
	}
	p.Nodes[0].Kill(p.t)
	p.must(errors.Join(os.RemoveAll(first), os.Rename(away, first)))
	p.startNodes(1)
	cluster.Retry(p.t, "a node that stops", func(context.Context) error {
		if !slices.ContainsFunc(p.Nodes, func(n *integration.MoldauBroker) bool {
			return n.HasCrashed() && strings.Contains(n.LogOutput(), "the logs cannot belong to the same quorum")
		}) {
			return errors.New("no node has noticed the second history")
		}
		return nil
	})
	for _, n := range p.Nodes {
		n.Kill(p.t)
	}
}

func playFileDescriptors(p *player) {
	p.startOne()
	p.fillOrders("")
	p.wantOutput(p.runStep("/metrics"), `(?s)moldau_server_connections.*process_max_fds.*process_open_fds`)
	p.runStep("configs alter")
}

// playDiskFull fills the only disk of a node, and gives up records. Then it fills the disk again, and adds another one.
func playDiskFull(p *player) {
	disk, spare := testbed.NewRAMDisk(p.t, 64<<20), testbed.NewRAMDisk(p.t, 512<<20)
	p.startOne("metadata.log.dir="+p.t.TempDir(), "log.segment.delete.delay.ms=0")
	useDirs := func(dirs string) {
		p.changeSettings(0, func(f settingsFile) settingsFile { return f.with("log.dirs=" + dirs) })
	}
	p.restart(0, func() {
		p.run(`cp -a $DATA/. ` + disk.Dir)
		useDirs(disk.Dir)
	})
	p.AwaitReady(p.t, 0)
	p.fillOrders("")
	fill := func() {
		if _, err := p.try(`yes $(printf %01000d 0) | head -100000 | moldau produce orders -b $B -z none --timeout 3s`); err == nil {
			p.t.Fatal("the disk has taken more than its size")
		}
		p.awaitStep("cluster disks", `full .* orders \d+`)
	}
	fill()
	p.awaitLog(0, "disk is full")
	p.wantOutput(p.runStep("balance"), "nothing to change")
	p.runStep("configs describe")
	p.runStep("retention.ms", "KEEP=1s")
	p.runStep("until")
	p.runStep("retention.ms", "KEEP=7d")

	fill()
	p.restart(0, func() {
		useDirs(disk.Dir + "," + spare.Dir)
		p.follow("disks.md: Add or replace a disk").runStep("kafka-storage", "DATA="+disk.Dir)
	})
	p.awaitStep("cluster disks", "(?s)full.*online|online.*full")
	const count = "moldau consume orders -b $B | wc -l"
	before := p.run(count)
	p.wantOutput(p.runStep("balance"), "balance the disks")
	p.runStep("until")
	p.wantOutput(p.run(count), "^"+before)
	p.run("echo more | moldau produce orders -b $B")
}

func playDiskFailed(p *player) {
	p.onTwoDisks(func() {
		p.must(os.Rename(p.disk(0, "b"), p.disk(0, "b")+".unmounted"))
		p.awaitLog(0, "log directory is offline")
		p.awaitStep("cluster disks", "of broker 1 is offline")
		p.restart(0, func() { p.must(os.Rename(p.disk(0, "b")+".unmounted", p.disk(0, "b"))) })
		p.runStep("until")
		p.awaitDisks(map[string]string{"a": someReplicas, "b": someReplicas})
	})
}

func playRecordsCorrupt(p *player) {
	p.startThree(p.pageFile())
	p.fillOrders("")
	p.set("TOPIC=orders")
	p.run("until moldau cluster verify -b $B; do sleep 0.1; done")
	p.flipByte(filepath.Join(p.Nodes[0].DataDir, "orders-0"))
	p.runStep("cluster scrub")
	p.awaitLog(0, "a segment is damaged")
	p.awaitStep("cluster verify", "consistent")
	p.CheckReplicas(p.t)
}

// playReadersStop corrupts the only replica of two topics. The second also loses its transaction index.
func playReadersStop(p *player) {
	p.startThree(p.pageFile())
	client, err := kgo.NewClient(kgo.SeedBrokers(p.Nodes[0].Address), kgo.TransactionalID("play"))
	p.must(err)
	defer client.Close()
	for _, topic := range []string{"orders", "payments"} {
		p.run("moldau tool kafka-topics --bootstrap-server $B --create --replica-assignment 1 --config min.insync.replicas=1 --topic " + topic)
		for _, value := range []string{"aborted", "committed"} {
			p.must(client.BeginTransaction())
			p.must(client.ProduceSync(p.t.Context(), &kgo.Record{Topic: topic, Value: []byte(value)}).FirstErr())
			p.must(client.EndTransaction(p.t.Context(), value == "committed"))
		}
		p.run("moldau consume -b $B --read-committed --follow -n 1 " + topic)
	}
	p.restart(0, func() {
		for _, topic := range []string{"orders", "payments"} {
			path := filepath.Join(p.Nodes[0].DataDir, topic+"-0", "00000000000000000000.log")
			data := integration.ReadFile(p.t, path)
			data[12+int(data[11])+70] ^= 1 // In the abort marker.
			p.must(os.WriteFile(path, data, 0o600))
		}
		p.must(os.Remove(filepath.Join(p.Nodes[0].DataDir, "payments-0", "00000000000000000000.txnindex")))
	})
	p.AwaitReady(p.t, 0)
	p.run("moldau cluster scrub -b $B --rate -1 || true")
	p.awaitLog(0, "no running replica can repair corrupt records")

	p.set("TOPIC=orders", "PARTITION=0")
	p.awaitStep("cluster salvage", p.columnsOf("FIRST OFFSET")+`\s+orders +0 +1 +1 +1`)
	p.wantOutput(p.runStep("--apply"), "salvaged 1 of 1 corrupt range")
	p.wantOutput(p.run("moldau consume $TOPIC -b $B --read-committed"), `^committed\n$`)

	p.set("TOPIC=payments")
	p.awaitStep("--apply", "cannot be salvaged.*--delete-earlier")
	p.runStep("saved.jsonl")
	p.wantOutput(p.run("cat saved.jsonl"), "aborted")
	cluster.Retry(p.t, "the committed record", func(context.Context) error {
		if out, _ := p.try("moldau consume $TOPIC -b $B --read-committed"); out != "committed\n" {
			return errors.New(out)
		}
		return nil
	})
	p.awaitStep("salvage -b", "no partition needs a salvage")
}

// playFileUnreadable lets strace fail each read of one file, for the node and for the steps.
func playFileUnreadable(p *player) {
	p.startOne()
	if out, err := p.try("strace -o /dev/null true"); err != nil {
		p.t.Skip("SKIP unreadable-file: strace does not work:", out)
	}
	p.fillOrders("")
	p.Nodes[0].Stop(p.t)
	p.StartNode(p.t, 0)
	p.AwaitReady(p.t, 0)
	p.run("echo last | moldau produce orders --partition 0 -b $B")
	p.Nodes[0].Kill(p.t) // A startup reads no file of a partition that is unchanged since a clean shutdown.
	p.set("BAD="+filepath.Join(p.Nodes[0].DataDir, "orders-0", "partition.metadata"), "STEP="+p.step("dd if"))
	const onBadDisk = `strace -f -o /dev/null -P "$BAD" -e inject=read,pread64:error=EIO`
	out, _ := p.try(onBadDisk + " timeout 60 moldau serve --config $FILE")
	p.wantOutput(out, "partition.metadata.*do not remove it.*"+p.link())
	p.run(onBadDisk + `:when=1 sh -c "$STEP"`) // The second read is behind the end of the file.
	p.run(`test -s "$BAD" && ! grep -q topic_id "$BAD"`)
	p.StartNode(p.t, 0)
	p.AwaitReady(p.t, 0)
	p.runStep("cluster scrub")
	p.wantOutput(p.run("moldau consume orders -b $B | wc -l"), `^101\n`)
}

func playMetadataCorrupt(p *player) {
	p.startOne()
	p.fillOrders("")
	p.Nodes[0].Stop(p.t)
	p.flipByte(filepath.Join(p.Nodes[0].DataDir, "__cluster_metadata-0"))
	out, _ := p.try("timeout 60 moldau serve --config $FILE")
	p.wantOutput(out, "(?s)moldau repair-metadata.*"+p.link())
	p.wantOutput(p.runStep("repair-metadata"), "(?s)Nothing was changed.*The metadata log was repaired")
	p.StartNode(p.t, 0)
	p.runStep("until")
	p.wantOutput(p.run("moldau consume orders -b $B | wc -l"), `^100\n`)
}

// playTwoLeaders plays the steps on a sound follower, because only a rare race gives an epoch two leaders.
func playTwoLeaders(p *player) {
	p.startThree(p.pageFile())
	p.underLoad(func() {
		i := slices.Index([]string{"1", "2", "3"}, p.awaitStep("moldau cluster -b", `(?m)^(\d) .*  voter$`)[1])
		p.restart(i, func() { p.runStep("mv ", "DATA="+p.Nodes[i].DataDir) })
		p.runStep("until")
		p.checkInSyncNow(i)
	})
	p.CheckReplicas(p.t)
}

func playWrongSetting(p *player) {
	p.startOne()
	p.run("moldau configs alter --broker 1 -b $B --set max.connections=500")
	p.runStep("--check")
	p.awaitStep("configs describe", "max.connections +500")
	p.runStep("--unset", "SETTING=max.connections")
	p.run("while moldau configs describe --broker 1 -b $B | grep max.connections; do sleep 0.1; done; echo num.partitions=many >>$FILE")
	p.awaitStep("--check", "num.partitions")
}

func playBugReport(p *player) {
	p.startOne()
	p.runStep("moldau cluster")
	p.runStep("goroutine")
	p.run("grep -q '^goroutine 1 ' goroutines.txt")
}
