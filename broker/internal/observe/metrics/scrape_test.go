package metrics

import (
	"context"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/moldau-broker/moldau/coordinator/group"
)

func TestSelectGroupsKeepsLimitsAndPrefersActiveGroups(t *testing.T) {
	groups := []group.MetricsSnapshot{
		{ID: "x", Members: 1, Offsets: make([]group.PartitionOffset, maxPositions)},
		{ID: "y", Members: 1, Offsets: make([]group.PartitionOffset, 1)},
	}
	for i := range maxGroups {
		groups = append(groups, group.MetricsSnapshot{ID: strconv.Itoa(i)})
	}
	selected, omitted := selectGroupsToReport(groups)
	if len(selected) != maxGroups || omitted != 2 || selected[0].ID != "x" || selected[1].ID != "0" {
		t.Errorf("%d groups are selected and %d omitted; the first are %s and %s", len(selected), omitted, selected[0].ID, selected[1].ID)
	}
}

func TestNoLogIsReadAfterClose(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var node Exporter
		finished := false
		go node.runUnlessClosed(t.Context(), func(ctx context.Context) {
			<-ctx.Done()
			time.Sleep(time.Second) // A disk read cannot be interrupted.
			finished = true
		})
		synctest.Wait()
		node.Close()
		if !finished {
			t.Error("Close returned during a read")
		}
		node.runUnlessClosed(t.Context(), func(context.Context) { t.Error("a read began after Close") })
	})
}
