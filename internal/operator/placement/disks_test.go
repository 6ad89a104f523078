package placement

import (
	"fmt"
	"testing"

	"github.com/google/go-cmp/cmp"
)

func TestPlanDiskMoves(t *testing.T) {
	// disk takes sizes in GiB.
	disk := func(path string, total, free int64, replicas ...int64) Disk {
		d := Disk{Path: path, TotalBytes: total << 30, FreeBytes: free << 30}
		for i, size := range replicas {
			d.Replicas = append(d.Replicas, DiskReplica{path, int32(i), size << 30})
		}
		return d
	}
	for name, tc := range map[string]struct {
		disks []Disk
		want  []string
	}{
		"a new disk gets half":                    {[]Disk{disk("a", 100, 60, 10, 10, 10, 10), disk("b", 100, 100)}, []string{"10 a>b", "10 a>b"}},
		"a new disk takes from all":               {[]Disk{disk("a", 100, 70, 10, 10, 10), disk("b", 100, 70, 10, 10, 10), disk("c", 100, 100)}, []string{"10 a>c", "10 b>c"}},
		"a disk of three times the size":          {[]Disk{disk("a", 100, 60, 10, 10, 10, 10), disk("b", 300, 300)}, []string{"10 a>b", "10 a>b", "10 a>b"}},
		"empty replicas are spread":               {[]Disk{disk("a", 100, 100, 0, 0), disk("b", 100, 100)}, []string{"0 a>b"}},
		"a huge replica stays":                    {[]Disk{disk("a", 100, 40, 50, 10), disk("b", 100, 100)}, []string{"10 a>b"}},
		"one replica fills a small disk":          {[]Disk{disk("a", 10, 0, 10), disk("b", 100, 100)}, []string{"10 a>b"}},
		"a small difference stays":                {[]Disk{disk("a", 100, 48, 50, 1, 1), disk("b", 100, 50, 50)}, nil},
		"other files leave room for one":          {[]Disk{disk("a", 100, 60, 10, 10, 10, 10), disk("b", 100, 29)}, []string{"10 a>b"}},
		"a disk below its reserve takes little":   {[]Disk{disk("a", 100, 5, 1, 0, 0, 0), disk("b", 100, 5)}, []string{"0 a>b", "0 a>b", "0 a>b"}},
		"disks of an unknown size are left alone": {[]Disk{disk("a", 0, 0, 10, 10), disk("b", 0, 0)}, nil},
	} {
		var got []string
		for _, m := range PlanDiskMoves(1, tc.disks) {
			got = append(got, fmt.Sprintf("%d %s>%s", m.Bytes>>30, m.From, m.To))
		}
		if diff := cmp.Diff(tc.want, got); diff != "" {
			t.Errorf("%s: %s", name, diff)
		}
	}
}

// Replicas of less than emptyReplicaBytes weigh almost the same, so the largest half of them has nearly all bytes.
func TestSmallReplicasAreSpreadByBytesAndByNumber(t *testing.T) {
	old := Disk{Path: "old", TotalBytes: 1 << 40, FreeBytes: 1 << 39}
	for i := range int32(44) {
		old.Replicas = append(old.Replicas, DiskReplica{"t", i, int64(toInt(i < 12)) * 700_000})
	}
	var bytes int64
	moves := PlanDiskMoves(1, []Disk{old, {Path: "new", TotalBytes: 1 << 40, FreeBytes: 1 << 39}})
	for _, m := range moves {
		bytes += m.Bytes
	}
	if bytes != 6*700_000 || len(moves) < 17 || len(moves) > 22 {
		t.Errorf("%d of 44 replicas move, with %d of %d bytes", len(moves), bytes, 12*700_000)
	}
}
