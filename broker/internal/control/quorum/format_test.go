package quorum

import (
	"bytes"
	"fmt"
	"slices"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/moldau-broker/moldau/broker/internal/control/quorum/kraft"
	"github.com/moldau-broker/moldau/internal/testkit/formattest"
	"github.com/moldau-broker/moldau/protocol/batch"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

// TestFormatPage checks that the examples in docs/internals/format/metadata-log.md decode to the documented
// fields, and encode to the same bytes again.
func TestFormatPage(t *testing.T) {
	for name, again := range map[string]func(in []byte, n *formattest.FieldNameValueList) ([]byte, error){
		"topic-record.hex":     roundTripRecord,
		"partition-record.hex": roundTripRecord,
		"leader-change.hex":    roundTripControl,
		"snapshot-header.hex":  roundTripControl,
		"quorum-state.hex":     roundTripState,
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
			t.Errorf("%s\n%x\nwritten again\n%x", name, in, written)
		}
	}
}

func formatID(id kafkaid.ID) string { return id.String() }

func roundTripRecord(in []byte, n *formattest.FieldNameValueList) ([]byte, error) {
	r, version, err := metadata.DecodeRecordAndVersion(in)
	if err != nil {
		return nil, err
	}
	n.Add("frameVersion", in[0]) // The decoder accepts only one frame version.
	n.Add("apiKey", uint16(r.RecordType()))
	n.Add("version", version)
	switch r := r.(type) {
	case *metadata.TopicRecord:
		n.Add("name", r.Name)
		n.Add("topicId", formatID(r.TopicID))
	case *metadata.PartitionRecord:
		n.Add("partitionId", r.PartitionID)
		n.Add("topicId", formatID(r.TopicID))
		n.Add("replicas", r.Replicas)
		n.Add("isr", r.ISR)
		n.Add("removingReplicas", r.RemovingReplicas)
		n.Add("addingReplicas", r.AddingReplicas)
		n.Add("leader", r.Leader)
		n.Add("leaderEpoch", r.LeaderEpoch)
		n.Add("partitionEpoch", r.PartitionEpoch)
		var dirs []string
		for _, id := range r.Directories {
			dirs = append(dirs, formatID(id))
		}
		n.Add("directories", dirs)
	}
	n.Add("tags", 0)
	return metadata.EncodeRecord(r, version), nil
}

func roundTripControl(in []byte, n *formattest.FieldNameValueList) ([]byte, error) {
	typ, ok := batch.ParseControlType(in)
	if !ok {
		return nil, fmt.Errorf("no key")
	}
	const keyLen = 4
	r, err := metadata.DecodeControlRecord(typ, in[keyLen:])
	if err != nil {
		return nil, err
	}
	n.Add("key.version", 0)
	n.Add("key.type", typ)
	switch r := r.(type) {
	case *metadata.LeaderChangeMessage:
		voters := func(list []metadata.LeaderChangeVoter) (out []string) {
			for _, v := range list {
				out = append(out, fmt.Sprint(v.ID, " ", formatID(v.DirectoryID)))
			}
			return out
		}
		n.Add("version", r.Version)
		n.Add("leaderId", r.LeaderID)
		n.Add("voters", voters(r.Voters))
		n.Add("grantingVoters", voters(r.GrantingVoters))
		n.Add("tags", 0)
	case *metadata.SnapshotHeaderRecord:
		n.Add("version", r.Version)
		n.Add("lastContainedLogTimestamp", r.LastContainedLogTimestamp)
		n.Add("tags", 0)
	}
	return slices.Concat(batch.EncodeControlKey(typ), metadata.EncodeControlRecord(r)), nil
}

func roundTripState(in []byte, n *formattest.FieldNameValueList) ([]byte, error) {
	s, err := decodeElectionState(in)
	n.Add("leaderId", s.LeaderID)
	n.Add("leaderEpoch", s.Epoch)
	n.Add("votedId", s.Voted.ID)
	n.Add("votedDirectoryId", formatID(s.Voted.DirectoryID))
	n.Add("data_version", maxStateVersion)
	n.Add("storesSyncedEnd", true)
	return encodeElectionState(s, maxStateVersion), err
}

// TestFormatPageSnapshot checks that a snapshot has the records and the file name that
// docs/internals/format/metadata-log.md describes.
func TestFormatPageSnapshot(t *testing.T) {
	voters := &metadata.VotersRecord{Voters: []metadata.VoterNode{{ID: 1}}}
	c := snapshotToWrite{
		id: kraft.SnapshotID{End: 93, Epoch: 1}, kraftVersion: 1, voters: voters, lastTimestampMs: 5,
		records: slices.Values([][]byte{metadata.EncodeRecord(&metadata.NoOpRecord{}, 0)}),
	}
	var got []string
	for rest := c.encode(7); len(rest) > 0; {
		b, next, err := batch.ParseFirstBatch(rest)
		if err != nil {
			t.Fatal(err)
		}
		rest = next
		for it := b.Records(1 << 10); it.Next(); {
			what := "data"
			if typ, ok := batch.ParseControlType(it.Record().Key); ok {
				what = fmt.Sprint("control ", typ)
			}
			got = append(got, fmt.Sprint(it.Offset(), " ", what))
		}
	}
	if diff := cmp.Diff([]string{"0 control 3", "1 control 5", "2 control 6", "3 data", "4 control 4"}, got); diff != "" {
		t.Errorf("(-the page +encode)\n%s", diff)
	}
	if name := snapshotFileName(c.id); name != "00000000000000000093-0000000001.checkpoint" {
		t.Error(name)
	}
}
