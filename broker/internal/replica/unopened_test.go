package replica

import (
	"encoding/binary"
	"hash/crc32"
	"testing"

	"github.com/moldau-broker/moldau/logstore/vfs"
)

// TestLeaderWithoutLog checks that a leader whose log cannot be opened gives up the leadership, but
// only if there is another replica.
func TestLeaderWithoutLog(t *testing.T) {
	for name, replicas := range map[string]int{"the only replica": 1, "one of two replicas": 2} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t, replicas)
			c.createTopic()
			h := c.homes[0]
			mustProduce(t, h.partition(), "a")
			segment := h.partition().log.Dir() + "/00000000000000000000.log"
			if err := h.m.Close(7); err != nil {
				t.Fatal(err)
			}
			if err := vfs.WriteFileAtomic(h.mem, segment, legacyV1Message()); err != nil {
				t.Fatal(err)
			}
			if h.tryOpenLogs() == nil {
				t.Fatal("the log was opened")
			}
			if (h.cannotLead != nil) != (replicas > 1) {
				t.Errorf("the broker would stop for %v", h.cannotLead)
			}
			if err := h.m.Close(8); err != nil {
				t.Fatal(err)
			}
			_ = h.tryOpenLogs()
			if epoch, _ := h.store.WasCleanShutdown(); epoch != -1 {
				t.Errorf("the broker would register with the previous epoch %d", epoch)
			}
		})
	}
}

// legacyV1Message returns a message in Kafka's old message format v1, which the log store refuses to
// open.
func legacyV1Message() []byte {
	m := make([]byte, 100)
	binary.BigEndian.PutUint32(m[8:], uint32(len(m)-12))
	m[16] = 1
	binary.BigEndian.PutUint32(m[12:], crc32.ChecksumIEEE(m[16:]))
	return m
}
