package quiet

import (
	"context"
	"errors"
	"slices"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/moldau-broker/moldau/integration/cluster"
	"github.com/moldau-broker/moldau/integration/testbed"
)

// event is something that happens to a cluster in an ordinary week.
type event struct {
	name string
	// happen returns when the cause is over. It gets the index of the node whose turn it is.
	happen func(r *run, node int)
	// alerts are the sorted names of the alerts that must fire. No other may.
	alerts []string
	// causes are the texts of which each line with the level ERROR must contain one.
	causes      []string
	shiftsClock bool
}

var events = []event{
	{name: "rolling-restart", happen: (*run).restartOneByOne},
	{name: "kill", happen: func(r *run, node int) { r.killFor(node, outage/3) }},
	{
		name: "long-outage", happen: func(r *run, node int) { r.killFor(node, 140*time.Second) },
		alerts: []string{"MoldauNodeDown"},
	},
	{name: "kill-all", happen: (*run).killAll},
	{name: "freeze", happen: (*run).freeze},
	{
		name: "full-disk", happen: (*run).fillDisk,
		alerts: []string{"MoldauDiskFull"}, causes: []string{"disk is full", syscall.ENOSPC.Error()},
	},
	{name: "clock-ahead", happen: func(r *run, node int) { r.jumpClock(node, 2*time.Hour) }, shiftsClock: true},
	// Like Kafka, a broker rejects records that are over an hour ahead of its clock (message.timestamp.after.max.ms).
	{name: "clock-behind", happen: func(r *run, node int) { r.jumpClock(node, -30*time.Minute) }, shiftsClock: true},
	{name: "reassignment", happen: (*run).reassign},
	{name: "recreate-topic", happen: (*run).recreateTopic},
	{name: "bucket-away", happen: func(r *run, _ int) { r.cutOff(testbed.Router, testbed.S3Port) }},
	{name: "source-away", happen: func(r *run, _ int) { r.cutOff(r.sourceHost, brokerPort) }},
}

// outage is how long most events last. It is longer than a broker's session and than a request's timeout of 30 s, and
// shorter than a transaction's timeout and than the minute for which the first alerts wait.
const outage = 35 * time.Second

// serveFor lets the time pass, and checks that all producers make progress before the event ends.
func (r *run) serveFor(d time.Duration) {
	<-time.After(d)
	r.awaitProgress()
}

// restartOneByOne waits only for /readyz between two nodes, as docs/guide/operations.md allows.
func (r *run) restartOneByOne(first int) {
	for n := range r.Nodes {
		i := (first + n) % len(r.Nodes)
		r.Nodes[i].Stop(r.t)
		r.StartNode(r.t, i)
		r.await("/readyz", func(ctx context.Context) error {
			_, err := r.curl(ctx, i, adminPort, "/readyz")
			return err
		})
	}
}

func (r *run) killFor(i int, d time.Duration) {
	r.Nodes[i].Kill(r.t)
	r.serveFor(d)
	r.StartNode(r.t, i)
}

func (r *run) killAll(first int) {
	for _, n := range r.Nodes {
		cluster.SignalSender(syscall.SIGKILL)(r.t, n) // No node must have the time to notice the end of another.
	}
	for _, n := range r.Nodes {
		n.Kill(r.t)
	}
	for n := range r.Nodes {
		r.StartNode(r.t, (first+n)%len(r.Nodes))
	}
}

// freeze does not ask for progress, because librdkafka waits a minute for a response.
func (r *run) freeze(i int) {
	cluster.SignalSender(syscall.SIGSTOP)(r.t, r.Nodes[i])
	<-time.After(outage)
	cluster.SignalSender(syscall.SIGCONT)(r.t, r.Nodes[i])
}

// openTransaction writes to each partition of a topic. The ledger lacks these records, so no reader may get them.
func (r *run) openTransaction(id string, timeout time.Duration) *kgo.Client {
	client, err := kgo.NewClient(kgo.SeedBrokers(r.Addrs()...), kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.TransactionalID(id), kgo.TransactionTimeout(timeout))
	must(r.t, err)
	must(r.t, client.BeginTransaction())
	for p := range int32(partitions) {
		must(r.t, client.ProduceSync(r.t.Context(), &kgo.Record{Topic: audit, Partition: p, Value: []byte(id)}).FirstErr())
	}
	return client
}

// fillDisk lets another program take all space. One transaction is aborted at once, so that its markers reach the node
// before it leaves the cluster. Another one times out while the other nodes serve its partitions.
func (r *run) fillDisk(i int) {
	r.openTransaction("abandoned", 10*time.Second).Close()
	client := r.openTransaction("aborted", 2*time.Minute)
	defer client.Close()
	r.disks[i].Fill(r.t)
	aborted := make(chan error, 1)
	go func() { aborted <- client.EndTransaction(r.t.Context(), kgo.TryAbort) }()

	began := time.Now()
	for ; time.Since(began) < outage; <-time.After(20 * time.Millisecond) {
		r.disks[i].Fill(r.t) // The node frees space by itself.
	}
	if err := r.load.findStalled(began.Add(outage / 2)); err != nil {
		r.t.Errorf("while the disk is full, %v", err)
	}
	r.disks[i].RemoveFillerFile(r.t)
	must(r.t, <-aborted)
}

// jumpClock sets the clock of a node wrong, and later right again, as NTP would.
func (r *run) jumpClock(i int, shift time.Duration) {
	r.shiftClock(i, shift)
	r.serveFor(outage)
	r.shiftClock(i, 0)
}

// reassign takes all replicas from a node, and then gives it new ones, which it copies from the leaders and the bucket.
func (r *run) reassign(i int) {
	before := r.Partitions(r.t)
	without := slices.Clone(before)
	for n, p := range without {
		without[n].Replicas = cluster.Without(p.Replicas, int32(i+1))
	}
	r.MoveLeaders(r.t, without)
	r.awaitProgress()
	r.MoveLeaders(r.t, before)
}

// recreateTopic deletes a topic and creates it again. The producers are idle meanwhile, because the ledger must know
// which topic has each record. With any broker, librdkafka ignores the leaders of the new topic while their epochs are
// below the old ones (confluentinc/librdkafka#4898), so its application restarts. The Java application keeps running.
func (r *run) recreateTopic(int) {
	r.stopProducers()
	r.checkConsumers()
	r.load.librdkafka.CloseStdinAndWait(r.t)
	_, err := output(r.Command(r.t.Context(), "topics", "delete", clicks, "--apply"))
	must(r.t, err)
	r.load.ledger.forget(clicks)
	createTopic(r.t, r.Cluster, clicks)
	r.load.startLibrdkafka()
	r.load.start()
	r.serveFor(outage / 3)
}

// cutOff drops the packets of all nodes to a port.
func (r *run) cutOff(to testbed.VirtualHost, port int) {
	for _, h := range r.hosts {
		testbed.DropPackets(r.t, h, to, port)
	}
	r.serveFor(outage)
	r.await("a dropped packet", func(context.Context) error {
		if !testbed.HasDroppedPackets(r.t) {
			return errors.New("the event has hit no packet")
		}
		return nil
	})
	testbed.StopDroppingPackets(r.t)
}
