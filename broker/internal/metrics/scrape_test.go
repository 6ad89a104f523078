package metrics

import (
	"strconv"
	"testing"

	"github.com/moldau-broker/moldau/coordinator/group"
)

func TestSelectGroupsKeepsLimitsAndPrefersActiveGroups(t *testing.T) {
	groups := []group.Summary{
		{ID: "x", Members: 1, Offsets: make([]group.PartitionOffset, maxPositions)},
		{ID: "y", Members: 1, Offsets: make([]group.PartitionOffset, 1)},
	}
	for i := range maxGroups {
		groups = append(groups, group.Summary{ID: strconv.Itoa(i)})
	}
	selected, omitted := selectGroups(groups)
	if len(selected) != maxGroups || omitted != 2 || selected[0].ID != "x" || selected[1].ID != "0" {
		t.Errorf("%d groups are selected and %d omitted; the first are %s and %s", len(selected), omitted, selected[0].ID, selected[1].ID)
	}
}
