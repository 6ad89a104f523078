package logstore

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/moldau-broker/moldau/internal/testkit/formattest"
	"github.com/moldau-broker/moldau/logstore/internal/checkpoint"
)

// TestFormatPage checks that each example file of docs/internals/format/checkpoints.md decodes to the
// documented fields, and encodes to the same bytes again.
func TestFormatPage(t *testing.T) {
	for name, again := range map[string]func(in []byte, n *formattest.FieldNameValueList) ([]byte, error){
		"offsets.hex":            reencodeOffsets,
		"leader-epoch.hex":       reencodeEpochs,
		"partition-metadata.hex": reencodeTopicID,
		"meta-properties.hex":    reencodeMetaProperties,
		"clean-shutdown.hex":     reencodeCleanShutdown,
	} {
		golden := formattest.ReadGoldenFile(t, name)
		in, want := golden.Bytes(), golden.FieldNamesAndValues()
		var got formattest.FieldNameValueList
		written, err := again(in, &got)
		if err != nil {
			t.Errorf("%s: %v", name, err)
			continue
		}
		if diff := cmp.Diff(want, got); diff != "" {
			t.Errorf("%s (-said +decoded)\n%s", name, diff)
		}
		if !bytes.Equal(in, written) {
			t.Errorf("%s\n%q\nwritten again\n%q", name, in, written)
		}
	}
}

func reencodeOffsets(in []byte, n *formattest.FieldNameValueList) ([]byte, error) {
	list, err := checkpoint.DecodeOffsets(in)
	n.Add("version", 0)
	n.Add("count", len(list))
	for _, o := range list {
		n.Add(o.Topic, fmt.Sprint(o.Partition, " ", o.Offset))
	}
	return checkpoint.EncodeOffsets(list), err
}

func reencodeEpochs(in []byte, n *formattest.FieldNameValueList) ([]byte, error) {
	list, err := checkpoint.DecodeLeaderEpochs(in)
	n.Add("version", 0)
	n.Add("count", len(list))
	for _, e := range list {
		n.Add(fmt.Sprint(e.Epoch), e.Start)
	}
	return checkpoint.EncodeLeaderEpochs(list), err
}

func reencodeTopicID(in []byte, n *formattest.FieldNameValueList) ([]byte, error) {
	id, err := checkpoint.DecodeTopicID(in)
	n.Add("version:", 0)
	n.Add("topic_id:", id.String())
	return checkpoint.EncodeTopicID(id), err
}

func reencodeMetaProperties(in []byte, n *formattest.FieldNameValueList) ([]byte, error) {
	m, err := checkpoint.DecodeMetaProperties(in)
	n.Add("cluster.id", m.ClusterID)
	n.Add("directory.id", m.Directory.String())
	n.Add("node.id", m.NodeID)
	n.Add("version", m.Version)
	return checkpoint.EncodeMetaProperties(m), err
}

func reencodeCleanShutdown(in []byte, n *formattest.FieldNameValueList) ([]byte, error) {
	epoch, err := checkpoint.DecodeCleanShutdownFile(in)
	n.Add("brokerEpoch", epoch)
	return checkpoint.EncodeCleanShutdownFile(epoch), err
}
