package mirrortest

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/moldau-broker/moldau/protocol/config"
	"github.com/moldau-broker/moldau/protocol/tagged/mirrorstate"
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
