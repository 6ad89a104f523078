package api

import (
	"io/fs"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/logstore"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// countingFS counts its open files.
type countingFS struct {
	vfs.FS
	open atomic.Int64
}

type countedFile struct {
	vfs.File
	open *atomic.Int64
}

func (c *countingFS) OpenFile(name string, flag int, perm fs.FileMode) (vfs.File, error) {
	f, err := c.FS.OpenFile(name, flag, perm)
	if err != nil {
		return nil, err
	}
	c.open.Add(1)
	return countedFile{f, &c.open}, nil
}

func (f countedFile) Close() error {
	f.open.Add(-1)
	return f.File.Close()
}

func TestUnreadResponsesHoldFewFiles(t *testing.T) {
	const partitions, maxFiles, clients = 100, 16, 3
	for name, tc := range map[string]struct{ valueBytes, served int }{
		"small batches are all served":       {1, partitions},
		"large ones up to the bytes to copy": {100_000, maxFiles/2 + maxCopiedBytes/100_100},
	} {
		t.Run(name, func(t *testing.T) {
			files := &countingFS{FS: vfs.NewMemFS()}
			n := newNodeWithStore(t, 1, logstore.Options{FS: files, MaxFiles: maxFiles})
			n.createTopic("t", 1, partitions)
			var all []fetchAt
			for p := range int32(partitions) {
				n.appendValues("t", p, strings.Repeat("x", tc.valueBytes))
				all = append(all, fetchAt{p, 0})
			}
			req := fetchOf(12, "t", kafkaid.ID{}, all...)
			var unread []func()
			for range clients {
				answer, err := n.Serve(t.Context(), rawRequestOf(req))
				if err != nil {
					t.Fatal(err)
				}
				unread = append(unread, answer.Release)
			}
			if open := files.open.Load() - 1; open > maxFiles { // The journal is always open, and not part of the limit.
				t.Errorf("%d files are open, and the limit is %d", open, maxFiles)
			}
			for _, release := range unread {
				release()
			}
			if served := countPartitionsWithRecords(t, askFetch(t, n, req)); served != tc.served {
				t.Errorf("%d partitions have records, want %d", served, tc.served)
			}
		})
	}
}

func countPartitionsWithRecords(t *testing.T, resp *kmsg.FetchResponse) (n int) {
	t.Helper()
	for _, p := range resp.Topics[0].Partitions {
		n += len(recordValues(t, p.RecordBatches))
	}
	return n
}
