package tablestest

import (
	"math/rand/v2"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/moldau-broker/moldau/internal/host"
	"github.com/moldau-broker/moldau/internal/objectstore"
)

// flippingFile returns a wrong bit in each read.
type flippingFile struct{ host.TemporaryFile }

func (f flippingFile) ReadAt(p []byte, offset int64) (int, error) {
	n, err := f.TemporaryFile.ReadAt(p, offset)
	p[n/2] ^= 1
	return n, err
}

// smallFile has room for 500,000 bytes.
type smallFile struct{ host.TemporaryFile }

func (f smallFile) WriteAt(p []byte, offset int64) (int, error) {
	if offset+int64(len(p)) > 500_000 {
		return 0, syscall.ENOSPC
	}
	return f.TemporaryFile.WriteAt(p, offset)
}

// filesHost passes temporary files through wrap.
type filesHost struct {
	host.Host

	wrap func(host.TemporaryFile) host.TemporaryFile
}

func (h filesHost) NewTemporaryFile() (host.TemporaryFile, error) {
	f, err := h.Host.NewTemporaryFile()
	return h.wrap(f), err
}

// startWithFiles starts a node whose temporary files pass through wrap. Its table t lacks that many records of 200,000 bytes.
func startWithFiles(t *testing.T, records int, wrap func(host.TemporaryFile) host.TemporaryFile) *backedUp {
	n := newBackedUp(t, objectstore.NewMem(), objectstore.NewMem())
	n.config.Plugins[1] = withHost(n.config.Plugins[1], func(node host.Node) host.Host { return filesHost{node.Host, wrap} })
	n.start()
	_, err := n.admin.CreateTopic(n.ctx(), 1, 1, nil, "t")
	n.must(err)
	random := rand.NewChaCha8([32]byte{})
	for range records {
		large := make([]byte, 200_000)
		random.Read(large)
		n.must(n.admin.Raw.ProduceSync(n.ctx(), &kgo.Record{Topic: "t", Value: large}).FirstErr())
	}
	n.set("t", "moldau.table=raw moldau.table.interval.ms=1000")
	return n
}

func TestCorruptTemporaryFileIsNotCommitted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var isMended atomic.Bool
		n := startWithFiles(t, 1, func(f host.TemporaryFile) host.TemporaryFile {
			if isMended.Load() {
				return f
			}
			return flippingFile{f}
		})
		n.awaitTrouble("t", "disk")
		isMended.Store(true)
		n.wantRows("t", "0:0")
	})
}

func TestTableCatchesUpWithLittleRoom(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startWithFiles(t, 10, func(f host.TemporaryFile) host.TemporaryFile { return smallFile{f} })
		pass(time.Minute)
		n.wantRows("t", offsets(0, 0, 10))
		n.awaitTrouble("t", "disk") // The merges have no room.
		if h := n.head("t"); h.Unmerged >= quickRules().Appends {
			t.Errorf("%d manifests are not joined", h.Unmerged)
		}
	})
}
