package txn

import (
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/internal/testkit/coordtest"
)

func TestMemoryLimit(t *testing.T) {
	cfg := DefaultConfig()
	cfg.IDExpiration, cfg.IDExpirationInterval = 10*time.Minute, 24*time.Hour
	m := coordtest.NewShardSimulator(func() coordinator.Shard { return New(cfg) }, 1)
	m.SubmitInput(ProducerIDBlock{First: 1, Count: 10})
	expect := func(id string, want int16) {
		t.Helper()
		in, _ := parseCommand("init " + id)
		r, _ := m.SubmitAndGetReply(in)
		if got := r.Body.(*kmsg.InitProducerIDResponse).ErrorCode; got != want {
			t.Errorf("transactional id %s: error code %d, want %d", id, got, want)
		}
	}
	expect("a", 0)
	m.MemoryLimit = 2 * m.Shard().(*Shard).MemoryBytes()
	expect("b", 0)
	m.Failover()
	m.SubmitInput(ProducerIDBlock{First: 11, Count: 10})
	expect("c", kerr.PolicyViolation.Code)
	m.AdvanceClock(cfg.IDExpiration)
	expect("b", 0)

	expect("c", kerr.PolicyViolation.Code) // The id a now expires without waiting for the periodic cleanup.
	m.AdvanceClock(0)
	expect("c", 0)
	expect("a", kerr.PolicyViolation.Code)
}
