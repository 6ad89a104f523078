package broker

import (
	"testing"
	"testing/synctest"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/moldau-broker/moldau/logstore/vfs"
)

// TestMetadataLogLosesItsEnd truncates the metadata log to the point where the only topic was
// created. It checks that records that are acknowledged afterwards are kept, and that the leader
// epoch still increases.
func TestMetadataLogLosesItsEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const path = "/data/" + metadataDir + "/00000000000000000000.log"
		disk := vfs.NewMemFS()
		w := startBroker(t, disk, nil)
		cl := w.client()
		if _, err := kadm.NewClient(cl).CreateTopic(t.Context(), 1, 1, nil, "t"); err != nil {
			t.Fatal(err)
		}
		cl.Close()
		w.shutdown()
		early, err := vfs.ReadFile(disk, path)
		if err != nil {
			t.Fatal(err)
		}

		lastEpoch := int32(-1)
		for life := range 5 { // Each start has a new producer id and a new leader epoch.
			if life == 3 {
				if err := vfs.WriteFileAtomic(disk, path, early); err != nil {
					t.Fatal(err)
				}
			}
			w = startBroker(t, disk, nil)
			cl = w.client()
			produce(t, cl, "t", life, life+1)
			ends, err := kadm.NewClient(cl).ListEndOffsets(t.Context(), "t")
			if err != nil {
				t.Fatal(err)
			}
			end := ends["t"][0]
			if end.Offset != int64(life+1) {
				t.Errorf("%d records were acknowledged, the log has %d", life+1, end.Offset)
			}
			if end.LeaderEpoch <= lastEpoch {
				t.Errorf("leader epoch %d follows %d", end.LeaderEpoch, lastEpoch)
			}
			lastEpoch = end.LeaderEpoch
			cl.Close()
			w.shutdown()
		}
	})
}
