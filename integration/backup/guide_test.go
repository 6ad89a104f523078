package backup

import (
	"context"
	"flag"
	"fmt"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/moldau-broker/moldau/integration"
)

var s3 = flag.String("s3", "", "play the guide on these stores, with the default interval: garage, seaweedfs, directory")

// TestGuideOnOneNode plays the first example of backup.md, which needs nothing but a directory.
func TestGuideOnOneNode(t *testing.T) {
	integration.SkipUnlessMoldau(t)
	p := newPlayer(t, "", 1)
	p.blocks, _ = guideBlocks(t)
	p.env = append(p.env, "MOLDAU_CLI_BOOTSTRAP_SERVER="+p.addrs[0])
	start := func(command string) *integration.MoldauBroker {
		node, wait := p.serve(p.dirs[0], strings.TrimSpace(command)+" --set moldau.backup.interval.ms=1000 --listen "+p.addrs[0])
		wait()
		return node
	}
	prepare, arguments, _ := strings.Cut(p.next("mkdir backup"), "moldau serve")
	p.run(0, prepare, "")
	node := start("moldau serve" + arguments)
	p.run(0, p.next("moldau produce"), "3 acknowledged")
	node.Stop(t) // The shutdown creates a last restore point, so the test need not wait for one.
	p.run(0, p.next("moldau restore"), "The node has been restored")
	start(p.next("moldau serve"))
	p.run(0, p.next("moldau consume"), "^one\ntwo\nthree\n$")
	p.wantAllPlayed()
}

// TestGuide runs all other code blocks of backup.md and restore.md. Three nodes under an exactly-once pipeline lose all processes and disks.
func TestGuide(t *testing.T) {
	integration.SkipUnlessMoldau(t)
	if *s3 == "" {
		playGuide(t, stores["directory"](t), time.Second)
		return
	}
	for name := range strings.SplitSeq(*s3, ",") {
		t.Run(name, func(t *testing.T) { playGuide(t, stores[name](t), 10*time.Second) })
	}
}

const (
	exampleURL = "s3://backups/kafka?endpoint=https://s3.example.com&region=us-east-1"
	partitions = 3
)

// player runs the code blocks of the guide.
type player struct {
	t       *testing.T
	blocks  []string // Those that are not played yet.
	env     []string
	replace []string // Pairs of the page's example and our value.
	dirs    []string // The working directory of each node, with its server.properties.
	addrs   []string
	nodes   []*integration.MoldauBroker
}

// blocksOf returns the code blocks of a page of the guide without their indentation. It leaves out sample output.
func blocksOf(t *testing.T, page string) (blocks []string) {
	text := string(integration.ReadFile(t, integration.RepoPath("docs/guide/"+page)))
	for _, m := range regexp.MustCompile("(?ms)^( *)```(\\w+)(\n.*?)^ *```$").FindAllStringSubmatch(text, -1) {
		if indentation, language, block := m[1], m[2], m[3]; language != "text" {
			blocks = append(blocks, strings.ReplaceAll(block, "\n"+indentation, "\n")[1:])
		}
	}
	return blocks
}

// guideBlocks returns the blocks of backup.md and restore.md. Those for a cluster begin where the bucket first appears.
func guideBlocks(t *testing.T) (oneNode, cluster []string) {
	blocks := slices.Concat(blocksOf(t, "backup.md"), blocksOf(t, "restore.md"))
	i := indexOfBlock(t, blocks, exampleURL)
	return blocks[:i], blocks[i:]
}

// indexOfBlock returns the index of the first block that has the text.
func indexOfBlock(t *testing.T, blocks []string, has string) int {
	t.Helper()
	i := slices.IndexFunc(blocks, func(block string) bool { return strings.Contains(block, has) })
	if i < 0 {
		t.Fatalf("no block has %q: %q", has, blocks)
	}
	return i
}

func newPlayer(t *testing.T, url string, nodes int) *player {
	p := &player{t: t}
	_, p.blocks = guideBlocks(t)
	bin := t.TempDir()
	must(t, os.Symlink(integration.BinaryPath(t), filepath.Join(bin, "moldau")))
	p.env = []string{"PATH=" + bin + ":" + os.Getenv("PATH"), "AWS_ACCESS_KEY_ID=" + accessKey, "AWS_SECRET_ACCESS_KEY=" + secretKey}
	for range nodes {
		p.dirs, p.addrs = append(p.dirs, t.TempDir()), append(p.addrs, integration.FindFreeAddr(t))
	}
	p.replace = []string{exampleURL + "&key-file=/etc/moldau/backup.key", url, "localhost:9092", p.addrs[0]}
	return p
}

// next returns the first block that has the text and is not played yet, and notes it as played.
func (p *player) next(has string) string {
	p.t.Helper()
	i := indexOfBlock(p.t, p.blocks, has)
	block := p.blocks[i]
	p.blocks = slices.Delete(p.blocks, i, i+1)
	return strings.NewReplacer(p.replace...).Replace(block)
}

func (p *player) wantAllPlayed() {
	if len(p.blocks) > 0 {
		p.t.Errorf("this test does not play %q", p.blocks)
	}
}

// run runs commands in the directory of a node, and returns the submatches of a pattern in their output.
func (p *player) run(node int, script, pattern string) []string {
	p.t.Helper()
	cmd := exec.CommandContext(p.t.Context(), "sh", "-ec", script)
	cmd.Dir, cmd.Env = p.dirs[node], append(os.Environ(), p.env...)
	out, err := cmd.CombinedOutput()
	p.t.Logf("%s%s", script, out)
	match := regexp.MustCompile(pattern).FindStringSubmatch(string(out))
	if err != nil || match == nil {
		p.t.Fatalf("want %q: %v", pattern, err)
	}
	return match
}

func (p *player) writeSettings(fromGuide string, interval time.Duration) {
	var controllers, voters []string
	for i := range p.dirs {
		controllers = append(controllers, integration.FindFreeAddr(p.t))
		voters = append(voters, fmt.Sprintf("%d@%s", i+1, controllers[i]))
	}
	for i, dir := range p.dirs {
		must(p.t, os.WriteFile(filepath.Join(dir, "server.properties"), fmt.Appendf(nil, `node.id=%d
controller.quorum.voters=%s
listeners=PLAINTEXT://%s,CONTROLLER://%s
log.dirs=%s/data
default.replication.factor=3
min.insync.replicas=2
offsets.topic.num.partitions=3
transaction.state.log.num.partitions=3
group.initial.rebalance.delay.ms=0
moldau.backup.interval.ms=%d
%s`, i+1, strings.Join(voters, ","), p.addrs[i], controllers[i], dir, interval.Milliseconds(), fromGuide), 0o600))
	}
}

// serve starts a process, and returns a function that waits until it is ready.
func (p *player) serve(dir, command string) (*integration.MoldauBroker, func()) {
	m := integration.NewMoldauBroker(p.t)
	m.Bin, m.Env = "sh", p.env
	m.StartProcess(p.t, []string{"-c", "cd " + dir + " && exec " + command})
	return m, func() {
		integration.WaitUntil(p.t, patience, "a node is ready", func() bool {
			return m.HasCrashed() || strings.Contains(m.LogOutput(), "Kafka Server started")
		})
	}
}

func (p *player) startCluster() {
	p.nodes = nil
	for _, dir := range p.dirs {
		m, wait := p.serve(dir, "moldau serve server.properties")
		p.nodes = append(p.nodes, m)
		defer wait()
	}
}

func playGuide(t *testing.T, url string, interval time.Duration) {
	key := filepath.Join(t.TempDir(), "backup.key")
	if strings.HasPrefix(url, "s3:") {
		url += "&key-file=" + key
	}
	p := newPlayer(t, url, 3)
	p.run(0, "moldau remote new-key "+key, "Wrote")
	p.writeSettings(p.next("moldau.backup.enable"), interval)
	p.startCluster()
	p.run(0, fmt.Sprintf("for t in orders invoices; do moldau topics create $t -p %d -b %s; done", partitions, p.addrs[0]), "")
	load := startLoad(t, p.addrs, 0)
	integration.WaitUntil(t, patience, "the pipeline has run for three intervals", func() bool {
		return load.hasRunFor(3 * interval)
	})
	status := p.next("moldau remote check")
	integration.WaitUntil(t, patience, "a consistent restore point", func() bool {
		<-time.After(interval / 4)
		out, _ := exec.Command(integration.BinaryPath(t), "cluster", "status", "-b", p.addrs[0]).Output()
		return strings.Contains(string(out), "the newest consistent backup")
	})
	p.run(0, status, `(?s)The store works.*backup: the newest consistent backup is \w+ old`)
	p.env = append(p.env, "MOLDAU_REMOTE_URL="+url) // The block has exported it.
	p.run(0, p.next("verify"), "The restore point can be restored")
	p.run(0, p.next("backup list"), `consistent +0000-`)

	disaster := time.Now()
	for i, m := range p.nodes {
		m.Kill(t)
		must(t, os.RemoveAll(filepath.Join(p.dirs[i], "data")))
	}
	load.stop()
	point := p.run(0, p.next("moldau restore server.properties"), `--restore-point (\d{4}-([^-]+)\S+) --apply`)
	pointTime, err := time.Parse("20060102T150405.000Z", point[2])
	must(t, err)
	t.Logf("the restore point is %v older than the disaster", disaster.Sub(pointTime))
	p.replace = append(p.replace, "RESTORE_POINT", point[1])
	restore := p.next("--restore-point RESTORE_POINT")
	for node := range p.dirs {
		p.run(node, restore, "has been restored")
	}
	p.startCluster()
	orders := checkOrders(t, p.addrs, load.committedBefore(pointTime.Add(-time.Second)))
	if needed := load.committedBefore(disaster.Add(-20 * time.Second)); orders < needed {
		t.Errorf("%d transactions were committed 20 s before the disaster, and %d are restored", needed, orders)
	}
	load = startLoad(t, p.addrs, orders)
	integration.WaitUntil(t, patience, "the pipeline goes on", func() bool { return load.hasRunFor(interval / 2) })
	load.drain(t)
	checkOrders(t, p.addrs, orders+1)
	if in, out := readCommitted(t, p.addrs, "orders"), readCommitted(t, p.addrs, "invoices"); !slices.Equal(in, out) {
		t.Errorf("the pipeline has turned %d orders into %d invoices", len(in), len(out))
	}

	p.playRest(orders)
	for _, m := range p.nodes {
		if strings.Contains(m.LogOutput(), secretKey) {
			t.Error("a log has the secret key")
		}
	}
}

// playRest plays the sections after the restore of the cluster, which has at least the given number of transactions.
func (p *player) playRest(orders int) {
	t, drillAddr := p.t, integration.FindFreeAddr(p.t)
	p.replace = append(p.replace, "localhost:19092", drillAddr)
	restore, serve, _ := strings.Cut(p.next("--read-only"), "\n")
	p.run(0, restore, "(?s)This is a test restore.*The node has been restored")
	drill, wait := p.serve(p.dirs[0], "sh -c 'MOLDAU_PASSWORD=drill; "+strings.Replace(serve, " moldau ", " exec moldau ", 1)+"'")
	wait()
	p.run(0, "! moldau topics list --timeout 2s -b "+drillAddr+" && MOLDAU_PASSWORD=drill moldau topics list --user tester -b "+drillAddr, "orders")
	drill.Stop(t)
	drill, wait = p.serve(p.dirs[0], serve[strings.Index(serve, "moldau serve"):]) // The clients of this test have no login.
	wait()
	checkOrders(t, []string{drillAddr}, orders)
	drill.Stop(t)

	p.run(0, "moldau topics delete orders --apply -b "+p.addrs[0], "")
	copied, _ := strconv.Atoi(p.run(0, p.next("restore topic"), `(?s)Restored (\d+) records to the topic orders-restored.*their original offsets`)[1])
	// The last offsets were those of markers, so no record shows the end.
	if got := readAtMost(t, p.addrs, "orders-restored", copied); len(got) < partitions*orders || len(got)%partitions != 0 {
		t.Errorf("the restored topic has %d records of at least %d transactions", len(got), orders)
	}
	p.run(0, p.next("gc"), "Not needed for a restore to")

	undo := p.next("restore undo")
	p.run(0, "! "+undo, "Stop its nodes first")
	for _, m := range p.nodes {
		m.Kill(t)
	}
	p.run(0, undo, "Generation 1 has been undone")
	p.wantAllPlayed()
}

// load writes numbered transactions with one record in each partition of orders, and copies them to invoices exactly once.
type load struct {
	stopWriter, stopCopier context.CancelFunc
	writer, copier         sync.WaitGroup
	first                  int

	sync.Mutex
	committed  []time.Time // Of each transaction from first on.
	copying    time.Time   // When the copier first committed.
	lastCopied map[int32]int
}

func newClient(t *testing.T, addrs []string, opts ...kgo.Opt) *kgo.Client {
	cl, err := kgo.NewClient(append(opts, kgo.SeedBrokers(addrs...), kgo.RecordPartitioner(kgo.ManualPartitioner()))...)
	must(t, err)
	return cl
}

func startLoad(t *testing.T, addrs []string, first int) *load {
	l := &load{first: first, lastCopied: map[int32]int{}}
	var writing, copying context.Context
	writing, l.stopWriter = context.WithCancel(t.Context())
	copying, l.stopCopier = context.WithCancel(t.Context())
	t.Cleanup(l.stop)
	writer := newClient(t, addrs, kgo.TransactionalID("writer"), kgo.WithContext(copying), kgo.ProducerLinger(0))
	context.AfterFunc(copying, writer.Close) // Nothing else ends a produce that a dead broker may have got.
	l.writer.Go(func() {
		for n := first; writing.Err() == nil && writer.BeginTransaction() == nil; n++ {
			for partition := range int32(partitions) {
				<-time.After(10 * time.Millisecond) // Most restore points shall fall into a transaction.
				if writer.ProduceSync(copying, &kgo.Record{Topic: "orders", Partition: partition, Value: []byte(strconv.Itoa(n))}).FirstErr() != nil {
					return
				}
			}
			if writer.EndTransaction(copying, kgo.TryCommit) != nil {
				return
			}
			l.Lock()
			l.committed = append(l.committed, time.Now())
			l.Unlock()
		}
	})
	session, err := kgo.NewGroupTransactSession(kgo.SeedBrokers(addrs...), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.WithContext(copying),
		kgo.TransactionalID("copier"), kgo.ConsumerGroup("copier"), kgo.InstanceID("copier"), kgo.ConsumeTopics("orders"),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.FetchMaxWait(200*time.Millisecond))
	must(t, err)
	context.AfterFunc(copying, session.Close)
	l.copier.Go(func() {
		for copying.Err() == nil {
			records := session.PollFetches(copying).Records()
			if session.Begin() != nil {
				return
			}
			for _, r := range records {
				session.Produce(copying, &kgo.Record{Topic: "invoices", Partition: r.Partition, Value: r.Value}, nil)
			}
			if done, _ := session.End(copying, kgo.TryCommit); done {
				l.noteCopied(records)
			}
		}
	})
	return l
}

func (l *load) noteCopied(records []*kgo.Record) {
	l.Lock()
	defer l.Unlock()
	for _, r := range records {
		if l.lastCopied[r.Partition], _ = strconv.Atoi(string(r.Value)); l.copying.IsZero() {
			l.copying = time.Now()
		}
	}
}

func (l *load) hasRunFor(d time.Duration) bool {
	l.Lock()
	defer l.Unlock()
	return !l.copying.IsZero() && len(l.committed) > 0 && l.committed[len(l.committed)-1].Sub(l.copying) > d
}

func (l *load) committedBefore(at time.Time) int {
	n, _ := slices.BinarySearchFunc(l.committed, at, time.Time.Compare)
	return l.first + n
}

// drain ends the writer, and then the copier when it has copied all.
func (l *load) drain(t *testing.T) {
	l.stopWriter()
	l.writer.Wait()
	integration.WaitUntil(t, patience, "all orders are copied", func() bool {
		l.Lock()
		defer l.Unlock()
		last := l.first + len(l.committed) - 1
		return l.lastCopied[0] == last && l.lastCopied[1] == last && l.lastCopied[2] == last
	})
	l.stop()
}

func (l *load) stop() {
	l.stopWriter()
	l.stopCopier()
	l.writer.Wait()
	l.copier.Wait()
}

// readCommitted returns the committed records of a topic as partition:value, by partition and then by offset.
func readCommitted(t *testing.T, addrs []string, topic string) []string {
	t.Helper()
	return readAtMost(t, addrs, topic, math.MaxInt)
}

// readAtMost is readCommitted, but also ends when it has the given number of records.
func readAtMost(t *testing.T, addrs []string, topic string, records int) []string {
	t.Helper()
	cl := newClient(t, addrs, kgo.ConsumeTopics(topic), kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.KeepControlRecords(), kgo.FetchMaxWait(200*time.Millisecond))
	defer cl.Close()
	admin := integration.NewAdminClient(t, addrs[0])
	left := map[int32]int64{}
	integration.WaitUntil(t, patience, topic+" has leaders", func() bool {
		ends, err := admin.ListEndOffsets(t.Context(), topic)
		for partition, end := range ends[topic] {
			left[partition] = end.Offset
		}
		return err == nil && ends.Error() == nil && len(left) == partitions
	})
	var values [partitions][]string
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	for len(left) > 0 && records > 0 { // An open transaction would keep this from ending.
		must(t, ctx.Err())
		cl.PollFetches(ctx).EachRecord(func(r *kgo.Record) {
			if !r.Attrs.IsControl() {
				values[r.Partition] = append(values[r.Partition], fmt.Sprintf("%d:%s", r.Partition, r.Value))
				records--
			}
			if r.Offset+1 >= left[r.Partition] {
				delete(left, r.Partition)
			}
		})
	}
	return slices.Concat(values[:]...)
}

// checkOrders checks that orders has the transactions from 0 on, each once and whole. It returns their number.
func checkOrders(t *testing.T, addrs []string, atLeast int) int {
	t.Helper()
	got := readCommitted(t, addrs, "orders")
	n := len(got) / partitions
	var want []string
	for i := range partitions * n {
		want = append(want, fmt.Sprintf("%d:%d", i/n, i%n))
	}
	if !slices.Equal(got, want) || n < max(atLeast, 1) {
		t.Fatalf("orders has %d records, want at least %d whole transactions: %.300q", len(got), atLeast, strings.Join(got, " "))
	}
	return n
}
