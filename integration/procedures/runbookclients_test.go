package procedures

import (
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
