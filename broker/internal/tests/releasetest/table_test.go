package releasetest

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/parquet-go/parquet-go"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/tagged/tablestate"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/plugin/tables/iceberg"
	"github.com/moldau-broker/moldau/plugin/tables/plan"
)

// row has some columns of a table with moldau.table=raw.
type row struct {
	Value []byte `parquet:"value,optional"`
	Kafka struct {
		Offset int64 `parquet:"offset"`
	} `parquet:"_kafka"`
}

// expectTable checks that the files of the table's newest snapshot have one row for each record.
func (n *featureNode) expectTable() {
	cl, err := client.NewClient(time.Minute, kgo.SeedBrokers("node-1:9092"), kgo.Dialer(n.net.Dial))
	n.must(err)
	defer cl.Close()
	reply, err := cl.AskTables(n.t.Context(), 1, tablestate.Request{Action: tablestate.Status, Topic: "rows"})
	if err != nil || len(reply.Tables) != 1 || reply.Tables[0].Trouble != "" || reply.Tables[0].GapOffsets != 0 {
		n.t.Fatalf("the tables are %+v: %v", reply, err)
	}
	head, err := plan.DecodeHead(reply.Tables[0].Head)
	n.must(err)
	get := func(url string) []byte {
		data, err := vfs.ReadFile(n.cfg.FS, strings.TrimPrefix(url, "file://"))
		n.must(err)
		return data
	}
	metadata, err := iceberg.DecodeMetadata(get(head.URL(head.Metadata.Key)))
	n.must(err)
	manifests, _, err := iceberg.DecodeList(get(metadata.Current().ManifestList))
	n.must(err)
	var got, want []string
	for _, m := range manifests {
		entries, err := iceberg.DecodeManifest(get(m.Path))
		n.must(err)
		for _, e := range slices.DeleteFunc(entries, func(e iceberg.Entry) bool { return e.Status == iceberg.Deleted }) {
			rows, err := parquet.Read[row](bytes.NewReader(get(e.File.Path)), e.File.Bytes)
			n.must(err)
			for _, r := range rows {
				got = append(got, fmt.Sprintf("%03d %s", r.Kafka.Offset, r.Value))
			}
		}
	}
	for _, line := range n.records {
		if f := strings.Fields(line); f[0] == "rows" {
			want = append(want, f[2]+" "+f[6])
		}
	}
	n.expect("the rows", want, slices.Sorted(slices.Values(got)))
}
