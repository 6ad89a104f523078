package procedures

import (
	"context"
	"errors"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/moldau-broker/moldau/integration"
)

// This file plays the entries of docs/guide/runbook.md about groups, transactions and schemas.

// commit sets the offset of the group billing in the topic orders.
func (s *shell) commit(offset int64) {
	var offsets kadm.Offsets
	offsets.AddOffset("orders", 0, offset, -1)
	s.must(s.Admin.CommitAllOffsets(s.t.Context(), "billing", offsets))
}

func playGroupBehind(p *player) {
	p.startOne()
	p.fillOrders("")
	p.commit(10)
	p.wantOutput(p.runStep("groups describe"), `orders +0 +10 +100 +90\b`)
	p.runStep("reset-offsets")
	p.wantOutput(p.runStep("groups describe"), `orders +0 +100 +100 +0\b`)
	p.runStep("groups delete")
}

func playGroupAhead(p *player) {
	p.startOne()
	p.fillOrders("")
	p.commit(150)
	p.wantOutput(p.run("moldau cluster -b $B"), "(?s)billing is ahead of.*"+p.link())
	p.wantOutput(p.runStep("groups describe"), "is ahead of orders-0")
	p.runStep("reset-offsets", "BEFORE=2h")
	p.wantOutput(p.runStep("groups describe"), `orders +0 +0 +100 +100\b`)
}

func playTooManyGroups(p *player) {
	p.startOne("moldau.coordinator.memory.bytes=500") // One group fills it.
	p.fillOrders("")
	p.commit(10)
	var offsets kadm.Offsets
	offsets.AddOffset("orders", 0, 10, -1)
	if err := p.Admin.CommitAllOffsets(p.t.Context(), "shipping", offsets); !errors.Is(err, kerr.GroupMaxSizeReached) {
		p.t.Fatalf("a second group gets %v", err)
	}
	p.wantOutput(p.runStep("groups list"), "billing")
	p.runStep("kafka-transactions.sh")
	p.runStep("groups delete")
	p.must(p.Admin.CommitAllOffsets(p.t.Context(), "shipping", offsets))
}

func playOpenTransaction(p *player) {
	p.startOne()
	p.fillOrders("")
	producer, err := kgo.NewClient(kgo.SeedBrokers(p.Addrs()...), kgo.TransactionalID("stuck"), kgo.TransactionTimeout(15*time.Minute))
	p.must(err)
	defer producer.Close()
	p.must(producer.BeginTransaction())
	p.must(producer.ProduceSync(p.t.Context(), &kgo.Record{Topic: "orders", Value: []byte("open")}).FirstErr())
	p.run("printf 'newest\\nnewest\\n' | moldau produce orders -b $B")
	p.wantOutput(p.run("moldau consume orders -b $B"), `\n100\nnote: an open transaction holds back up to 3 records.*\n$`)

	p.set("ID=" + p.wantOutput(p.runStep(" list"), `(?m)^(\w+)\s.*Ongoing`)[1])
	p.wantOutput(p.runStep(" describe"), "orders-0")
	p.runStep("forceTerminateTransaction")
	p.runStep("moldau cluster")
	p.awaitStep("--read-committed", "newest")
}

// playNoCoordinator plays the steps on a sound cluster. No fault from outside stops a shard whose partition works.
func playNoCoordinator(p *player) {
	p.startThree(p.pageFile())
	p.set("N=1", "TOPIC=__consumer_offsets", "GROUP=billing")
	p.fillOrders("")
	p.commit(10)
	p.AwaitFullISR(p.t)
	p.awaitStep("moldau cluster -b", "3 brokers")
	p.runStep("scrub")
	p.runStep("may-stop")
	p.restart(0, func() {})
	p.awaitStep("groups describe", `orders +0 +10 +100`)
}

// playSchemasLost gives a second node the place of the rehearsal.
func playSchemasLost(p *player) {
	good, corrupt := integration.FindFreeAddr(p.t), integration.FindFreeAddr(p.t)
	p.startOne("moldau.registry.listener=" + corrupt)
	integration.NewMoldauBroker(p.t, "--set", "moldau.registry.listener="+good).Start(p.t)
	p.set("GOOD=http://"+good, "REGISTRY=http://"+corrupt)
	p.run(`echo '"string"' >kept.avsc; echo '"long"' >lost.avsc
		for r in $GOOD $REGISTRY; do until moldau schemas register kept kept.avsc --registry $r; do sleep 0.1; done; done
		moldau schemas register lost lost.avsc --registry $GOOD`)
	p.runStep("schemas copy")
	p.wantOutput(p.runStep("schemas list"), `kept +1 +1 .*\nlost +1 +2 `)
}

func playRecordsRejected(p *player) {
	p.startOne()
	p.set("TOPIC=small", "BYTES=2000")
	p.run("moldau topics create small -b $B -c max.message.bytes=200")
	const produce = "seq 300 | tr -d '\\n' | moldau produce small -b $B"
	out, _ := p.try(produce)
	p.wantOutput(out, "MESSAGE_TOO_LARGE")
	p.awaitLog(0, "records were rejected")
	p.wantOutput(p.runStep("moldau clients"), `moldau-cli .*topic "small".*larger than max.message.bytes`)
	p.runStep("topics alter")
	p.run(produce)
	p.wantOutput(p.runStep("moldau doctor"), `(?s)topic "small" rejected the records of 1 request.*`+p.link())
}

// joinAndLeave lets the client worker join the group billing, read a record of orders, and leave again.
func (s *shell) joinAndLeave() {
	member, err := kgo.NewClient(kgo.SeedBrokers(s.Addrs()...), kgo.ClientID("worker"), kgo.ConsumerGroup("billing"), kgo.ConsumeTopics("orders"), kgo.DisableAutoCommit())
	s.must(err)
	defer member.Close()
	s.must(member.PollFetches(s.t.Context()).Err())
}

func playRepeatedRebalances(p *player) {
	p.startOne("group.initial.rebalance.delay.ms=0")
	p.fillOrders("")
	p.set("GROUP=billing")
	for range 3 {
		p.joinAndLeave()
	}
	p.awaitStep("--rebalances", `(?s)(worker .*a member left.*){3}`)
	p.wantOutput(p.runStep("moldau doctor"), `(?s)"billing" rebalances again and again.*`+p.link())
}

func playDiagnoseClient(p *player) {
	p.startOne("group.initial.rebalance.delay.ms=0")
	p.fillOrders("")
	p.set("GROUP=billing", "CLIENT=billing")
	p.joinAndLeave()
	misspelt, err := kgo.NewClient(kgo.SeedBrokers(p.Addrs()...), kgo.ClientID("billing"), kgo.ConsumeTopics("order", "orders"), kgo.FetchMaxWait(100*time.Millisecond))
	p.must(err)
	defer misspelt.Close()
	go func() {
		for !misspelt.PollFetches(context.Background()).IsClientClosed() {
		}
	}()
	p.awaitStep("moldau doctor", `(?s)clients: 1 problem in the last 15 minutes.*asked for topic "order", which does not exist; there is "orders"`)
	p.wantOutput(p.runStep("moldau clients"), `(?s)billing +User:ANONYMOUS.*LAST +COUNT.*UNKNOWN_TOPIC_OR_PARTITION`)
	p.wantOutput(p.runStep("moldau trace"), `node \d+ +\d+ ms  Fetch`)
	p.wantOutput(p.runStep("--rebalances"), "worker .*a new member joined")
}
