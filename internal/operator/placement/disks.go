package placement

import (
	"cmp"
	"slices"
)

// Disk is a log directory that takes replicas.
type Disk struct {
	Path string
	// TotalBytes and FreeBytes are those of its volume. Both are 0 if they are unknown.
	TotalBytes, FreeBytes int64
	Replicas              []DiskReplica
}

// DiskReplica is a replica on a Disk.
type DiskReplica struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	Bytes     int64  `json:"bytes"`
}

// DiskMove takes a replica to another disk of its broker.
type DiskMove struct {
	DiskReplica

	Broker int32  `json:"broker"`
	From   string `json:"from"`
	To     string `json:"to"`
}

// emptyReplicaBytes is added to the size of each replica, so that empty partitions are spread, too.
const emptyReplicaBytes = 1 << 20

func (r DiskReplica) weight() float64 { return float64(r.Bytes + emptyReplicaBytes) }

// draftDisk is a Disk with the moves so far. Its Replicas are those that may still move.
type draftDisk struct {
	Disk

	weight float64
}

// load is what PlanDiskMoves evens out: the part of the disk that replicas take.
func (d *draftDisk) load() float64 { return d.weight / float64(d.TotalBytes) }

// PlanDiskMoves returns the moves that give each disk of a broker bytes in proportion to its size. It accepts a difference
// of a tenth, because sizes change all the time. No replica moves twice, and no move fills a disk, even if no old copy is
// deleted before the last move has ended.
func PlanDiskMoves(broker int32, disks []Disk) (moves []DiskMove) {
	var drafts []*draftDisk
	for _, disk := range disks {
		if disk.TotalBytes <= 0 {
			return nil
		}
		d := &draftDisk{Disk: disk}
		d.Replicas = slices.SortedFunc(slices.Values(disk.Replicas), func(a, b DiskReplica) int {
			return cmp.Or(cmp.Compare(b.Bytes, a.Bytes), cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
		})
		for _, r := range d.Replicas {
			d.weight += r.weight()
		}
		drafts = append(drafts, d)
	}
	for {
		move, ok := moveOneReplica(drafts)
		if !ok {
			return moves
		}
		move.Broker = broker
		moves = append(moves, move)
	}
}

// moveOneReplica moves the largest replica that helps, from the fullest disk that has one to the emptiest that takes it.
func moveOneReplica(disks []*draftDisk) (DiskMove, bool) {
	slices.SortStableFunc(disks, func(a, b *draftDisk) int { return cmp.Compare(b.load(), a.load()) })
	for _, from := range disks {
		for _, to := range slices.Backward(disks) {
			if to.load() >= 0.9*from.load() {
				break
			}
			room := to.FreeBytes - min(to.TotalBytes/10, maxReserveBytes)
			i := slices.IndexFunc(from.Replicas, func(r DiskReplica) bool {
				return r.Bytes <= room && (to.weight+r.weight())/float64(to.TotalBytes) <= (from.weight-r.weight())/float64(from.TotalBytes)
			})
			if i < 0 {
				continue
			}
			r := from.Replicas[i]
			from.Replicas = slices.Delete(from.Replicas, i, i+1)
			from.weight, to.weight, to.FreeBytes = from.weight-r.weight(), to.weight+r.weight(), to.FreeBytes-r.Bytes
			return DiskMove{DiskReplica: r, From: from.Path, To: to.Path}, true
		}
	}
	return DiskMove{}, false
}
