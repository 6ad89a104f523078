package tablestest

import (
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/moldau-broker/moldau/broker"
	"github.com/moldau-broker/moldau/broker/internal/node"
	"github.com/moldau-broker/moldau/logstore/objectstore"
)

// flippingFile returns a wrong bit in each read.
type flippingFile struct{ node.TemporaryFile }

func (f flippingFile) ReadAt(p []byte, offset int64) (int, error) {
	n, err := f.TemporaryFile.ReadAt(p, offset)
	p[n/2] ^= 1
	return n, err
}

func TestDamagedTemporaryFileIsNotCommitted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var isMended atomic.Bool
		n := newBackedUp(t, objectstore.NewMem(), objectstore.NewMem())
		start := n.config.Tables
		n.config.Tables = func(access broker.TablesAccess) (broker.Tables, error) {
			newFile := access.NewFile
			access.NewFile = func() (node.TemporaryFile, error) {
				f, err := newFile()
				if !isMended.Load() {
					f = flippingFile{f}
				}
				return f, err
			}
			return start(access)
		}
		n.start()
		_, err := n.admin.CreateTopic(n.ctx(), 1, 1, map[string]*string{"moldau.table": new("raw"), "moldau.table.interval.ms": new("1000")}, "t")
		n.must(err)
		large := make([]byte, 200_000)
		rand.NewChaCha8([32]byte{}).Read(large)
		n.must(n.admin.Raw.ProduceSync(n.ctx(), &kgo.Record{Topic: "t", Value: large}).FirstErr())
		n.awaitTrouble("t", "disk")
		isMended.Store(true)
		n.wantRows("t", "0:0")
	})
}
