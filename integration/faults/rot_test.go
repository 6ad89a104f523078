package faults

import (
	"context"
	"fmt"
	"os"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/integration"
)

// rotAndScrub harms another batch in each replica of a partition while the nodes run, and then scrubs its topic.
func (r *faultRun) rotAndScrub([]int) {
	r.load.AwaitProgress()
	all := r.Partitions(r.t)
	r.random.Shuffle(len(all), func(a, b int) { all[a], all[b] = all[b], all[a] })
	for _, p := range all {
		// Only the older half is harmed. A consumer of the newest batches would get them before the scrub.
		count := len(listStoredBatches(r.t, r.ReplicaDir(p, p.Leader))) / 2
		if count < len(p.Replicas) || len(p.Replicas) < 2 || strings.HasPrefix(p.Topic, "__") {
			continue
		}
		before, places := r.countLogged("log repaired"), r.random.Perm(count)
		var logs [][]storedBatch
		for _, id := range p.Replicas {
			logs = append(logs, listStoredBatches(r.t, r.ReplicaDir(p, id)))
		}
		for n, log := range logs {
			r.harmBatch(log[places[n]])
		}
		for _, id := range p.Replicas {
			r.must(r.startScrub(r.t.Context(), id, p.Topic))
		}
		r.await("the repair of all replicas", func() bool { return r.countLogged("log repaired") >= before+len(p.Replicas) })
		return
	}
	r.t.Fatal("no partition has enough batches")
}

// startScrub sends the request of moldau cluster scrub, with the login of the test's client.
func (r *faultRun) startScrub(ctx context.Context, id int32, topic string) error {
	req := kmsg.NewPtrDescribeLogDirsRequest()
	req.UnknownTags.Set(0x4d53, fmt.Appendf(nil, `{"start":true,"topic":%q}`, topic))
	_, err := req.RequestWith(ctx, r.Client.Broker(int(id)))
	return err
}

// harmBatch flips a bit of a batch, or zeroes it.
func (r *faultRun) harmBatch(b storedBatch) {
	from, to := b.at, b.at+b.bytes
	harm, how := make([]byte, to-from), "zeroed"
	if r.random.IntN(2) == 0 {
		harm, how = integration.ReadFile(r.t, b.file)[from:to], "flipped a bit of"
		harm[r.random.IntN(len(harm))] ^= 1 << r.random.IntN(8)
	}
	f, err := os.OpenFile(b.file, os.O_WRONLY, 0)
	r.must(err)
	defer f.Close()
	_, err = f.WriteAt(harm, int64(from))
	r.must(err)
	r.logf("  %s the batch at %d in %s", how, b.at, b.file)
}
