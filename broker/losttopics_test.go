package broker

import (
	"strings"
	"testing"
	"testing/synctest"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/moldau-broker/moldau/logstore/vfs"
)

// TestDamagedMetadataLog checks that the broker restores the topics that a damaged metadata log has
// lost, and that a deleted topic stays deleted.
func TestDamagedMetadataLog(t *testing.T) {
	for name, harm := range map[string]func([]byte) []byte{
		"half as long":   func(b []byte) []byte { return b[:len(b)/2] },
		"empty":          func([]byte) []byte { return nil },
		"a flipped bit":  func(b []byte) []byte { b[len(b)/2] ^= 1; return b },
		"as it was left": func(b []byte) []byte { return b },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				disk := vfs.NewMemFS()
				w := startBroker(t, disk, nil)
				cl := w.client()
				adm := kadm.NewClient(cl)
				produce(t, cl, "first", 0, 3)
				produce(t, cl, "deleted", 0, 3)
				offsets := make(kadm.Offsets)
				offsets.AddOffset("first", 0, 2, -1)
				if err := adm.CommitAllOffsets(t.Context(), "g", offsets); err != nil {
					t.Fatal(err)
				}
				if _, err := adm.DeleteTopic(t.Context(), "deleted"); err != nil {
					t.Fatal(err)
				}
				produce(t, cl, "last", 0, 3)
				cl.Close()
				w.shutdown()

				path := "/data/" + metadataDir + "/00000000000000000000.log"
				log, err := vfs.ReadFile(disk, path)
				if err != nil {
					t.Fatal(err)
				}
				if err := vfs.WriteFileAtomic(disk, path, harm(log)); err != nil {
					t.Fatal(err)
				}
				if err := disk.MkdirAll("/data/backup-2026", 0o755); err != nil { // This is not a partition directory.
					t.Fatal(err)
				}
				copyTopicID(t, disk, "first-0", "first-20261225")
				copyTopicID(t, disk, "last-0", "last-2147483647")
				for range 2 { // The second start finds nothing to restore.
					w = startBroker(t, disk, nil)
					for _, topic := range []string{"first", "last"} {
						cl = w.client()
						if all, err := kadm.NewClient(cl).ListTopics(t.Context()); err != nil || len(all[topic].Partitions) != 1 {
							t.Fatalf("topic %s has %d partitions, want 1; error: %v", topic, len(all[topic].Partitions), err)
						}
						cl.AddConsumeTopics(topic)
						consume(t, cl, 3)
						cl.Close()
					}
					cl = w.client()
					got, err := kadm.NewClient(cl).FetchOffsets(t.Context(), "g")
					if o, ok := got.Lookup("first", 0); err != nil || !ok || o.At != 2 {
						t.Errorf("committed offset %v %+v, %v", ok, o, err)
					}
					topics, err := kadm.NewClient(cl).ListTopics(t.Context())
					if err != nil || topics.Has("deleted") || topics.Has("backup") {
						t.Errorf("topics %v, %v", topics.Names(), err)
					}
					cl.Close()
					w.shutdown()
				}
				if strings.Contains(w.log.String(), "had lost topics") {
					t.Error("the second start restored topics again")
				}
			})
		})
	}
}

// copyTopicID creates a directory that looks like a partition of the same topic, as a manual backup does.
func copyTopicID(t *testing.T, disk vfs.FS, from, to string) {
	t.Helper()
	id, err := vfs.ReadFile(disk, "/data/"+from+"/partition.metadata")
	if err == nil {
		err = disk.MkdirAll("/data/"+to, 0o755)
	}
	if err == nil {
		err = vfs.WriteFileAtomic(disk, "/data/"+to+"/partition.metadata", id)
	}
	if err != nil {
		t.Fatal(err)
	}
}
