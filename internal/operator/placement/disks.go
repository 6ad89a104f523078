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
	bytes  int64
	room   int64 // The bytes that may still move here.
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
		// The rule is that of moves between brokers; see hasRoomFor.
		d := &draftDisk{Disk: disk, room: max(disk.FreeBytes-min(disk.TotalBytes/10, maxReserveBytes), disk.FreeBytes/1000)}
		d.Replicas = slices.SortedFunc(slices.Values(disk.Replicas), func(a, b DiskReplica) int {
			return cmp.Or(cmp.Compare(b.Bytes, a.Bytes), cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
		})
		for _, r := range d.Replicas {
			d.weight, d.bytes = d.weight+r.weight(), d.bytes+r.Bytes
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

// moveOneReplica moves a replica that helps, from the fullest disk that has one to the emptiest that takes it.
func moveOneReplica(disks []*draftDisk) (DiskMove, bool) {
	slices.SortStableFunc(disks, func(a, b *draftDisk) int { return cmp.Compare(b.load(), a.load()) })
	for _, from := range disks {
		for _, to := range slices.Backward(disks) {
			if to.load() >= 0.9*from.load() {
				break
			}
			i := from.chooseFor(to)
			if i < 0 {
				continue
			}
			r := from.Replicas[i]
			from.Replicas = slices.Delete(from.Replicas, i, i+1)
			from.weight, to.weight, to.room = from.weight-r.weight(), to.weight+r.weight(), to.room-r.Bytes
			from.bytes, to.bytes = from.bytes-r.Bytes, to.bytes+r.Bytes
			return DiskMove{DiskReplica: r, From: from.Path, To: to.Path}, true
		}
	}
	return DiskMove{}, false
}

// chooseFor returns the index of the replica that d gives to an emptier disk, or -1. That is the largest replica that
// leaves d both the higher load and the higher share of bytes. If there is none, it is the smallest that leaves d the
// higher load. The load alone would give away all bytes, if the replicas are smaller than emptyReplicaBytes.
//
// A replica may also go to a disk that then has at most half of d's present load. So one replica that fills a small disk moves.
func (d *draftDisk) chooseFor(to *draftDisk) int {
	staysFuller := func(own, other, moved float64) bool {
		return (other+moved)/float64(to.TotalBytes) <= (own-moved)/float64(d.TotalBytes)
	}
	smallest := -1
	for i, r := range d.Replicas {
		switch {
		case r.Bytes > to.room:
		case !staysFuller(d.weight, to.weight, r.weight()):
			if smallest < 0 && (to.weight+r.weight())/float64(to.TotalBytes) <= d.load()/2 {
				smallest = i
			}
		case staysFuller(float64(d.bytes), float64(to.bytes), float64(r.Bytes)):
			return i
		default:
			smallest = i
		}
	}
	return smallest
}
