package mirrortest

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/moldau-broker/moldau/internal/tagged/mirrorstate"
	"github.com/moldau-broker/moldau/protocol/config"
)

func TestPowerCutDuringAPromotionAfterADisaster(t *testing.T) {
	for name, returns := range map[string]bool{"the broker returns": true, "it stays away": false} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				a, b := w.start("a", 1), w.start("b", 3, "default.replication.factor=1 broker.session.timeout.ms=2000 broker.heartbeat.interval.ms=500")
				a.createTopic("t", 3)
				a.commit("g", "t", 0) // The promotion commits for the other partitions, after it has read the ends.
				b.mirror("a").awaitOffset("g", "t", 0)
				var victim, index int32
				for i := range int32(3) {
					leader, _, err := b.leaderOf("t", i)
					if w.must(err); int(leader) != b.leader(config.MirrorsTopic) && int(leader) != b.leader("__consumer_offsets") {
						victim, index = leader, i
					}
				}
				w.must(a.tryProduce("t", index, "x"))
				b.awaitSame(a, "t")
				a.kill()
				w.hold()
				replies := make(chan mirrorstate.Reply)
				go func() {
					reply, _ := b.try(mirrorstate.Command{Action: mirrorstate.Promote, Source: "a", SourceIsLost: true})
					replies <- reply
				}()
				sleep(time.Second)
				if b.cutPower(int(victim)); returns {
					b.start()
				}
				sleep(3 * time.Second)
				w.release()
				for _, reply := range []mirrorstate.Reply{<-replies, b.promoteAfterLoss("a")} {
					if len(reply.Sources) == 0 {
						t.Fatalf("the reply is %+v", reply)
					}
					if p := reply.Sources[0].Partitions[index]; p.IsComplete || returns && p.End > 0 || !strings.Contains(fmt.Sprint(reply.Notes), "during the promotion") {
						t.Errorf("the copy ends at %d, is complete: %t, and has the notes %q", p.End, p.IsComplete, reply.Notes)
					}
				}
			})
		})
	}
}

// The files of the newest segment vanish after a kill, and no checkpoint has their offsets. So the start notices nothing.
func TestLostEndThatOnlyTheCoordinatorKnows(t *testing.T) {
	inWorld(t, func(w *world) {
		a := w.start("a", 1)
		a.createTopic("t", 1, "segment.bytes=100")
		b := w.start("b", 1, "replica.high.watermark.checkpoint.interval.ms=3600000 log.flush.offset.checkpoint.interval.ms=3600000").mirror("a")
		a.produce("t", "k=kept")
		sleep(10 * time.Second) // The first checkpoint comes early.
		a.produce("t", "k=lost")
		a.commit("g", "t", 0)
		b.awaitOffset("g", "t", 0)
		a.kill()
		b.kill()
		disk := b.nodes[0].disk
		files, err := disk.ReadDir("/data/t-0")
		w.must(err)
		for _, f := range files {
			if strings.HasPrefix(f.Name(), "00000000000000000001.") {
				w.must(disk.Remove("/data/t-0/" + f.Name()))
			}
		}
		b.start().awaitRecords("t", committed, "0:k=kept")
		if strings.Contains(w.logged(), "before its checkpoint") {
			t.Fatal("the start has noticed the loss")
		}
		b.expectWarningAfterLoss(a, "t-0 may have lost their newest copied records")
	})
}
