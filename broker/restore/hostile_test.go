package restore_test

import (
	"bytes"
	"compress/gzip"
	"encoding/json"
	"fmt"
	"io"
	"math"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/backup/catalog"
	"github.com/moldau-broker/moldau/broker/restore"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/internal/objectstore"
	"github.com/moldau-broker/moldau/logstore/remote"
	"github.com/moldau-broker/moldau/logstore/remote/manifest"
	"github.com/moldau-broker/moldau/protocol/batch"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

// forgery is a backup of one tiered partition, as somebody with the right to write may make it. Its checksums are right.
type forgery struct {
	topic, partition, other []byte // Metadata records.
	log                     string // The partition in the restore point, as JSON. SIZE and CRC stand for those of the pack.
	pack, manifest          []byte // Without the checksum of the batch and of the segment manifest.
}

var forgedID = kafkaid.ID{7}

const forgedLevel = 25

func encode(r metadata.Record) []byte {
	return metadata.EncodeRecord(r, metadata.VersionLevel(forgedLevel).RecordVersion(r))
}

func soundForgery() forgery {
	b := batch.NewBuilder(batch.DefaultHeaderFields(5, 0))
	b.Append(1, nil, []byte("value"))
	l := (&manifest.Manifest{Version: manifest.Version{Number: 9}, End: 5, Epochs: []manifest.Epoch{{}}, Entries: []manifest.Entry{{End: 5, SizeBytes: 100}}}).Encode()
	return forgery{
		topic:     encode(&metadata.TopicRecord{Name: "t", TopicID: forgedID}),
		partition: forgedPartition(0, 1),
		other:     forgedSetting("remote.storage.enable", "true"),
		log:       `{"start":5,"log_start":0,"high_watermark":6,"leader_epoch":0,"extents":[{"base":5,"end":6,"epoch":0,"pack":"p","position":0,"size":SIZE,"crc":CRC}]}`,
		pack:      b.Build(), manifest: l[:len(l)-4],
	}
}

func forgedPartition(epoch int32, replicas ...int32) []byte {
	return encode(&metadata.PartitionRecord{TopicID: forgedID, Replicas: replicas, ISR: replicas, Leader: 1, LeaderEpoch: epoch})
}

func forgedSetting(name, value string) []byte {
	return encode(&metadata.ConfigRecord{ResourceType: int8(controller.KindTopic), ResourceName: "t", Name: name, Value: &value})
}

func (f forgery) put(t *testing.T, store *objectstore.Mem) {
	pack := slices.Clone(f.pack)
	if b, _, err := batch.ParseFirstBatch(pack); err == nil {
		b.UpdateCRC()
	}
	records, _ := json.Marshal([][]byte{
		encode(&metadata.FeatureLevelRecord{Name: metadata.FeatureMetadataVersion, FeatureLevel: forgedLevel}),
		encode(&metadata.RegisterBrokerRecord{BrokerID: 1}), f.topic, f.partition, f.other,
	})
	name := catalog.Name{Ms: time.Now().Add(-time.Hour).UnixMilli(), Node: 1, Consistent: true, Full: true}
	id, _ := catalog.ID{Topic: forgedID}.MarshalText()
	var point bytes.Buffer
	zip := gzip.NewWriter(&point)
	fmt.Fprintf(zip, `{"version":1,"name":"%v","time":%q,"metadata":{"offset":9,"records":%s},"partitions":{"%s":%s}}`, name, time.UnixMilli(name.Ms).Format(time.RFC3339), records, id,
		strings.NewReplacer("SIZE", fmt.Sprint(len(pack)), "CRC", fmt.Sprint(catalog.Checksum(pack))).Replace(f.log))
	zip.Close()
	sum := manifest.Checksum(f.manifest)
	for key, data := range map[string][]byte{
		objectstore.ClusterKey: []byte("moldau store 1\ncluster.id=AAAAAAAAAAAAAAAAAAAAAQ\n"), name.Key(): point.Bytes(), catalog.PacksFolder + "p": pack,
		remote.FolderOf(store, forgedID, 0).Prefix + manifest.Version{Number: 9}.Key(): append(slices.Clone(f.manifest), byte(sum>>24), byte(sum>>16), byte(sum>>8), byte(sum)),
	} {
		must(t, objectstore.PutBytes(t.Context(), store, key, data))
	}
}

// restore returns the error of a restore. It checks that a refusal has changed nothing, and that no file is outside the data directory.
func (f forgery) restore(t *testing.T) (err error) {
	synctest.Test(t, func(t *testing.T) {
		store := objectstore.NewMem()
		f.put(t, store)
		c, puts := newCluster(t, store, 1), store.Count(objectstore.OpPut)
		restore.Verify(t.Context(), store, restore.Choice{}, io.Discard)
		if topic, err := restore.OpenTopic(t.Context(), store, restore.Choice{}, "t", io.Discard); err == nil {
			topic.ForEachRecord(t.Context(), 0, func(int64, int64, *batch.Record) error { return nil })
		}
		_, err = c.restoreNode(t.Context(), 1, restore.Options{Apply: true})
		isRefused := err != nil && !strings.Contains(err.Error(), "not finished")
		files, _ := c.nodes[0].FS.ReadDir("/")
		if isRefused && (len(files) > 0 || store.Count(objectstore.OpPut) != puts) || len(files) > 1 {
			t.Errorf("the restore has written %v and %q, and returned %v", files, store.Keys(), err)
		}
	})
	return err
}

func TestForgedRestorePointIsRefused(t *testing.T) {
	must(t, soundForgery().restore(t))
	named := func(name string) func(*forgery) {
		return func(f *forgery) { f.topic = encode(&metadata.TopicRecord{Name: name, TopicID: forgedID}) }
	}
	for name, tc := range map[string]struct {
		forge func(*forgery)
		want  string
	}{
		"a topic is a path":           {named("../x"), "invalid name"},
		"a topic is the metadata log": {named("__cluster_metadata"), "invalid name"},
		"a topic has no partition":    {func(f *forgery) { f.partition = f.other }, "has no partition"},
		"a partition has no replica":  {func(f *forgery) { f.partition = forgedPartition(0) }, "invalid replicas"},
		"a replica is there twice":    {func(f *forgery) { f.partition = forgedPartition(0, 1, 1) }, "invalid replicas"},
		"an epoch would overflow":     {func(f *forgery) { f.partition = forgedPartition(math.MaxInt32-5, 1) }, "has run out of"},
		"a setting is no number":      {func(f *forgery) { f.other = forgedSetting("segment.bytes", "many") }, "invalid value"},
		"a codec is unknown":          {func(f *forgery) { f.other = forgedSetting("compression.type", "zip") }, "invalid value"},
		"a setting is too small":      {func(f *forgery) { f.other = forgedSetting("segment.bytes", "-1") }, "are invalid"},
		"a transaction is open":       {func(f *forgery) { f.other = encode(new(metadata.BeginTransactionRecord)) }, "a snapshot has no"},
		"a setting stops the start": {func(f *forgery) {
			f.other = encode(&metadata.ConfigRecord{ResourceType: int8(controller.KindBroker), Name: "moldau.unknown", Value: new("1")})
		}, "could not start"},
		"a pack is missing":          {func(f *forgery) { f.log = strings.Replace(f.log, `"p"`, `"q"`, 1) }, "missing or too short"},
		"a pack is too short":        {func(f *forgery) { f.log = strings.Replace(f.log, "SIZE", "1000000000", 1) }, "missing or too short"},
		"a batch has another offset": {func(f *forgery) { batch.Batch(f.pack).SetBaseOffset(1 << 40) }, "a wrong batch"},
	} {
		t.Run(name, func(t *testing.T) {
			f := soundForgery()
			tc.forge(&f)
			expectText(t, f.restore(t), tc.want)
		})
	}
}

// FuzzRestore checks that no backup causes a panic or a file outside the data directory, and that a refusal changes nothing.
func FuzzRestore(f *testing.F) {
	s := soundForgery()
	f.Add(s.topic, s.partition, s.other, s.log, s.pack, s.manifest)
	f.Add(s.topic, s.partition, forgedSetting("segment.bytes", "1048576"), strings.Replace(s.log, `"log_start":0`, `"log_start":5`, 1), s.pack, s.manifest)
	f.Fuzz(func(t *testing.T, topic, partition, other []byte, log string, pack, manifest []byte) {
		forgery{topic, partition, other, log, pack, manifest}.restore(t)
	})
}
