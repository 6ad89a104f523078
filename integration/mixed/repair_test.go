//go:build mixed

package mixed

import (
	"bytes"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/moldau-broker/moldau/integration"
)

// TestRepairedMetadataLog corrupts the metadata log of a voter while it is stopped, and again while it runs. Apache
// Kafka must start on the repaired files. Then the two commands that verify read Apache's replica and directory.
func TestRepairedMetadataLog(t *testing.T) {
	hurt := &node{product: moldau, roles: combined}
	other := &node{product: moldau, roles: combined}
	c := newCluster(t, staticVoters, "", other, hurt, &node{product: moldau, roles: combined})
	c.formatAndStart()
	c.createTopic("precious", 1, 2)
	progress, stop := c.startProducing("precious")
	progress()
	log := filepath.Join(hurt.dataDir(), "__cluster_metadata-0")
	corruptAndAwaitRepair := func(then func()) {
		f, err := os.OpenFile(filepath.Join(log, "00000000000000000000.log"), os.O_RDWR, 0)
		must(t, err)
		content, err := os.ReadFile(f.Name())
		must(t, err)
		_, err = f.WriteAt([]byte("P"), int64(bytes.Index(content, []byte("precious"))))
		must(t, errors.Join(err, f.Close()))
		before := strings.Count(hurt.output.String(), "metadata log repaired")
		then()
		eventually(t, func() error {
			if out := hurt.output.String(); strings.Count(out, "metadata log repaired") == before {
				return errors.New(out)
			}
			return nil
		})
	}
	run := func(want string, args ...string) {
		if out, err := exec.Command(integration.BinaryPath(t), args...).CombinedOutput(); err != nil || !strings.Contains(string(out), want) {
			t.Fatalf("moldau %v: %v\n%s", args, err, out)
		}
	}
	hurt.kill()
	corruptAndAwaitRepair(func() { c.start(hurt) })
	c.awaitISR("precious", 1, 2)
	corruptAndAwaitRepair(func() { run("REPAIRED", "cluster", "scrub", "-b", other.addr) })

	hurt.stop(t) // Apache Kafka refuses the write-ahead log that a kill leaves.
	hurt.product = apache
	c.start(hurt)
	c.awaitISR("precious", 1, 2)
	c.moveLeader("precious", 2)
	progress()
	c.expectRecords(c.newClient(kgo.ConsumeTopics("precious")), stop())
	c.moveLeader("precious", 1)
	run("are consistent", "cluster", "verify", "-b", other.addr)
	hurt.kill()
	run("found no problems", "verify", hurt.dataDir())
	// With this field, a later start of Moldau would trust a synced end that Apache Kafka has not raised.
	if state, err := os.ReadFile(filepath.Join(log, "quorum-state")); err != nil || bytes.Contains(state, []byte("storesSyncedEnd")) {
		t.Errorf("Apache Kafka has left %s: %v", state, err)
	}
}
