package nodetest

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/logstore/vfs/vfstest"
)

func TestTopicsWhoseNamesDifferInCase(t *testing.T) {
	for name, ignoresCase := range map[string]bool{"a case-sensitive disk keeps both": false, "another rejects the second": true} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				disk := vfs.FS(vfs.NewMemFS())
				if ignoresCase {
					disk = vfstest.IgnoreCase(disk)
				}
				w := startBroker(t, disk, withDirs("/data,/second"))
				cl := w.client()
				defer cl.Close()
				createTopics(t, cl, 1, "Orders")
				w.addRecords("Orders", 0, 3)
				created, err := kadm.NewClient(cl).CreateTopic(t.Context(), 1, 1, nil, "orders")
				if !ignoresCase {
					mustSucceed(t, err)
					w.addRecords("orders", 0, 2)
				} else if !errors.Is(err, kerr.InvalidTopicException) || !strings.Contains(created.ErrMessage, "case-insensitive") {
					t.Errorf("the second topic gets %v: %s", err, created.ErrMessage)
				}
				w.shutdown()
				w = startBroker(t, disk, withDirs("/data,/second"))
				if w.expectRecords("Orders", 3); !ignoresCase {
					w.expectRecords("orders", 2)
				}
				w.shutdown()
			})
		})
	}
}
