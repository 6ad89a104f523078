package tablestest

import (
	"encoding/binary"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/harness/testcluster"
)

// The CRC of a batch does not cover its offset and its epoch. The leader must notice the damage, so that another replica takes over.
func TestBitFlipsInTheHeaderOfABatch(t *testing.T) {
	const records = 20
	cases := map[string]struct {
		settings  string
		batch, at int
		bit       byte
		endsFirst bool // The batch is the last of its segment.
	}{
		"last":      {"", 19, 7, 0x20, false},
		"epoch":     {"", 19, 14, 0x01, false},
		"up":        {"", 8, 7, 0x10, false},
		"down":      {"", 8, 7, 0x08, false},
		"far":       {"", 8, 4, 0x01, false},
		"compacted": {"cleanup.policy=compact min.compaction.lag.ms=3600000 segment.ms=60000", 8, 7, 0x08, true},
	}
	dir := t.TempDir()
	runWith(t, testcluster.Config{Nodes: 3, Dir: dir, Settings: parse("default.replication.factor=3")}, func(c *cluster) {
		for topic, tc := range cases {
			c.createTopic(topic, 1, "moldau.table=off", tc.settings)
			for i := range records {
				if i == 9 && tc.endsFirst {
					pass(2 * time.Minute)
				}
				c.produce(topic, 0, "v")
			}
			files, _ := filepath.Glob(filepath.Join(dir, fmt.Sprint("*", c.leader(topic, 0)), topic+"-0", "*.log"))
			if len(files) != map[bool]int{false: 1, true: 2}[tc.endsFirst] {
				t.Fatalf("the leader has the segments %v", files)
			}
			data, err := os.ReadFile(files[0])
			c.must(err)
			data[tc.batch*int(12+binary.BigEndian.Uint32(data[8:]))+tc.at] ^= tc.bit
			c.must(os.WriteFile(files[0], data, 0o600))
			c.set(topic, "moldau.table=raw")
			c.wantRows(topic, offsets(0, 0, records))
			c.produce(topic, 0, "v")
			c.wantRows(topic, offsets(0, 0, records+1))
			if !strings.Contains(c.log.String(), files[0]) {
				t.Errorf("%s: no damage is logged", topic)
			}
		}
	})
}

func TestRecordsThatAreGivenUpAreAGap(t *testing.T) {
	dir := t.TempDir()
	runWith(t, testcluster.Config{Nodes: 1, Dir: dir, Settings: parse()}, func(c *cluster) {
		for topic, damaged := range map[string]int{"delete": 4, "compact": 3, "last": 9} {
			c.createTopic(topic, 1, "moldau.table=off", map[string]string{"compact": "cleanup.policy=compact min.compaction.lag.ms=3600000"}[topic])
			for range 10 {
				c.produce(topic, 0, "value")
			}
			files, _ := filepath.Glob(filepath.Join(dir, topic+"-0", "*.log"))
			data, err := os.ReadFile(files[0])
			c.must(err)
			copy(data[(damaged+1)*int(12+binary.BigEndian.Uint32(data[8:]))-4:], "ZZ")
			c.must(os.WriteFile(files[0], data, 0o600))
			c.set(topic, "moldau.table=raw")
			c.wantRows(topic, strings.TrimSpace(offsets(0, 0, damaged)+" "+offsets(0, damaged+1, 10)))
			c.await(func() error {
				if h := c.head(topic); len(h.Gaps) != 1 || h.Gaps[0].Start != int64(damaged) || h.Totals.GapOffsets != 1 {
					return fmt.Errorf("%s has the gaps %v", topic, h.Gaps)
				}
				return nil
			})
		}
	})
}
