package backup

import (
	"bytes"
	"compress/gzip"
	"fmt"
	"log/slog"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/backup/catalog"
	"github.com/moldau-broker/moldau/internal/objectstore"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

func TestNeedsOfRestorePointsFromOtherReleases(t *testing.T) {
	const name = "0000-20260102T030405.678Z-1-whole-full"
	for sentence, c := range map[string]struct {
		fields string
		lowest int64
		isRead bool
	}{
		"a restore point without tiered partitions needs nothing": {`"version":1,"retention":{"ms":1}`, math.MaxInt64, true},
		"a restore point of release 0.1.0 may need all":           {`"version":1`, 0, true},
		"a restore point of a newer release stays":                {`"version":99`, 0, false},
	} {
		var object, log bytes.Buffer
		zip, store := gzip.NewWriter(&object), objectstore.NewMem()
		fmt.Fprintf(zip, `{%s,"name":%q,"time":"2026-01-02T03:04:05Z","metadata":{},"partitions":{}}`, c.fields, name)
		zip.Close()
		if err := objectstore.PutBytes(t.Context(), store, catalog.PointsFolder+name, object.Bytes()); err != nil {
			t.Fatal(err)
		}
		n := NewNeeds(store, time.Hour, func() int32 { return 0 }, slog.New(slog.NewTextHandler(&log, nil)))
		n.Lowest(kafkaid.ID{1}, 0, time.Time{})
		n.Refresh(t.Context())
		lowest, isRead := n.Lowest(kafkaid.ID{1}, 0, time.Time{})
		if lowest != c.lowest || isRead != c.isRead || n.MayNeedTopic(kafkaid.ID{1}, time.Time{}) != (lowest == 0) || strings.Contains(log.String(), "delete that") {
			t.Errorf("%s: the lowest offset is %d, %t\n%s", sentence, lowest, isRead, &log)
		}
	}
}
