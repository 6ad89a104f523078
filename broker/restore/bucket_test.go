package restore_test

import (
	"bytes"
	"fmt"
	"io"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/moldau-broker/moldau/broker"
	"github.com/moldau-broker/moldau/broker/internal/backup/catalog"
	"github.com/moldau-broker/moldau/broker/internal/harness/testcluster"
	"github.com/moldau-broker/moldau/broker/restore"
	"github.com/moldau-broker/moldau/internal/objectstore"
	"github.com/moldau-broker/moldau/internal/objectstore/encrypted"
	"github.com/moldau-broker/moldau/protocol/batch"
)

func TestRestoreReadsEachPackOnce(t *testing.T) {
	inBubble(t, func(t *testing.T, store *objectstore.Mem) {
		const partitions, rounds = 50, 5
		old := newCluster(t, store, 1).start()
		old.createTopic("t", partitions)
		for range rounds {
			var records []*kgo.Record
			for p := range int32(partitions) {
				records = append(records, &kgo.Record{Topic: "t", Partition: p, Key: []byte("k")})
			}
			must(t, old.kafka.ProduceSync(t.Context(), records...).FirstErr())
			waitForRestorePoint()
		}
		old.stop(broker.ErrAbort)
		var gets atomic.Int64
		store.SetFaults(func(call objectstore.Call) objectstore.Fault {
			if call.Op == objectstore.OpGet && strings.HasPrefix(call.Key, catalog.PacksFolder) {
				gets.Add(1)
			}
			return objectstore.Fault{}
		})
		expectOnce := func(what string) {
			if n, packs := gets.Swap(0), len(keysBelow(store, catalog.PacksFolder)); n != int64(packs) {
				t.Errorf("%s makes %d requests for %d packs", what, n, packs)
			}
		}
		must(t, restore.Verify(t.Context(), store, restore.Choice{}, io.Discard))
		expectOnce("verify")
		topic, err := restore.OpenTopic(t.Context(), store, restore.Choice{}, "t", io.Discard)
		must(t, err)
		for p := range int32(partitions) {
			must(t, topic.ForEachRecord(t.Context(), p, func(int64, int64, *batch.Record) error { return nil }))
		}
		expectOnce("the copy of a topic")
		c := newCluster(t, store, 1)
		c.restore(restore.Options{})
		expectOnce("a restore")
		if got := len(strings.Fields(c.start().read("t"))); got != partitions*rounds {
			t.Errorf("%d records are restored", got)
		}
	})
}

func encrypt(t *testing.T, store objectstore.Store) objectstore.Store {
	text, err := encrypted.NewKeyFile()
	must(t, err)
	keys, err := encrypted.ParseKeys(text)
	must(t, err)
	return encrypted.New(store, keys)
}

func TestEncryptedBackupWithATieredTopic(t *testing.T) {
	inBubble(t, func(t *testing.T, store *objectstore.Mem) {
		nodeWith := func(s objectstore.Store) *cluster {
			c := newTieringNode(t, store)
			testcluster.Harness(&c.nodes[0]).Remote = s
			return c
		}
		right := encrypt(t, store)
		old := nodeWith(right).start()
		old.createTopic("t", 1, "remote.storage.enable=true", "local.retention.ms=1000")
		tier(old, "k=confidential")
		old.stop(broker.ErrAbort)
		for _, key := range store.Keys() {
			if data, _ := store.Get(t.Context(), key, 0, objectstore.ToEnd); !bytes.HasPrefix(data, []byte("age-")) || bytes.Contains(data, []byte("confidential")) {
				t.Errorf("%s is not encrypted", key)
			}
		}
		expectText(t, fmt.Sprint(store.Keys()), ".log")

		puts := store.Count(objectstore.OpPut)
		for _, wrong := range []objectstore.Store{store, encrypt(t, store)} {
			_, err := nodeWith(wrong).restoreNode(t.Context(), 1, restore.Options{Apply: true})
			expectText(t, err, "it needs the key")
			testcluster.Harness(&old.nodes[0]).Remote = wrong
			old.start()
			waitForRestorePoint()
			expectText(t, old.backupState().Trouble, "it needs the key")
			old.stop(broker.ErrAbort)
		}
		if store.Count(objectstore.OpPut) != puts {
			t.Error("a node with the wrong key has written to the store")
		}
		must(t, restore.Verify(t.Context(), right, restore.Choice{}, io.Discard))
		c := nodeWith(right)
		c.restore(restore.Options{})
		c.start().expect("t", "0:k=confidential")
	})
}
