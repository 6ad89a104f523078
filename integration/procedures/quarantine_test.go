package procedures

import (
	"context"
	"fmt"
	"slices"

	"github.com/moldau-broker/moldau/integration/cluster"
)

// playRecordsTruncated lets one replica alone acknowledge records, kills it, and elects the other one. It runs no other
// clients, because their checks allow no loss.
func playRecordsTruncated(p *player) {
	file := p.pageFile()
	p.configure(file, file, file)
	p.Start(p.t)
	p.run("moldau topics create orders -b $B -p 1 -r 2 -c min.insync.replicas=1 -c segment.bytes=1048576")
	var orders cluster.PartitionState
	await := func(what string, via int32, isDone func() bool) {
		cluster.Retry(p.t, what, func(ctx context.Context) error {
			all, err := p.PartitionsAt(ctx, via)
			if i := slices.IndexFunc(all, func(s cluster.PartitionState) bool { return s.Topic == "orders" }); i >= 0 {
				if orders = all[i]; isDone() {
					return nil
				}
			}
			return fmt.Errorf("%v (%w)", orders, err)
		})
	}
	await("the topic", 1, func() bool { return len(orders.ISR) == 2 })
	leader, follower := orders.Leader, cluster.Without(orders.Replicas, orders.Leader)[0]
	third := cluster.Without(cluster.Without(p.BrokerIDs(), leader), follower)[0]
	b := "B=" + p.Nodes[third-1].Address
	p.run("echo both | moldau produce orders -b $B", b)
	p.Nodes[follower-1].Kill(p.t)
	await("the fencing", third, func() bool { return len(orders.ISR) == 1 })
	p.run(`for i in $(seq 3000); do printf 'key%d:%01000d\n' $i $i; done > lost; moldau produce orders -b $B -k : -f lost`, b) // Three segments.
	p.Nodes[leader-1].Kill(p.t)
	p.StartNode(p.t, int(follower-1))
	p.AwaitReady(p.t, int(follower-1))
	await("the offline partition", third, func() bool { return orders.Leader < 0 })
	p.run("moldau cluster recover orders -b $B --apply; echo new | moldau produce orders -b $B", b)
	p.StartNode(p.t, int(leader-1))
	p.AwaitReady(p.t, int(leader-1))
	await("the return", leader, func() bool { return len(orders.ISR) == 2 })

	p.wantOutput(p.run("moldau consume orders -b $B"), "^both\nnew\n$")
	p.wantOutput(p.run("moldau cluster -b $B || true"), "has truncated .* offsets 1 to 3000 of orders-0")
	p.wantOutput(p.Nodes[leader-1].LogOutput(), "cut off and kept aside")
	id := "ID=" + p.wantOutput(p.runStep("quarantine -b"), p.columnsOf("KEPT-UNTIL")+`\n(\w+) +orders`)[1]
	p.wantOutput(p.run("moldau dump-log --records "+p.Nodes[leader-1].DataDir+`/moldau-aside-0.*-stray/*/*.log | grep -c 'key "key'`), "^3000\n")
	p.wantOutput(p.runStep("print", id), `(?s)^1\tkey1\t.*\n3000\tkey3000\t0+3000\n`)
	p.wantOutput(p.runStep("quarantine copy", id, "TOPIC=orders"), "wrote 3000 records")
	p.runStep("discard", id)
	p.run(`moldau consume orders-lost -b $B --output '%k:%v\n' | cmp - lost`)
	p.wantOutput(p.run("moldau cluster quarantine -b $B"), "no records are in quarantine")
}
