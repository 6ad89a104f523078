package policy

// Candidate describes a directory that may get a new replica.
type Candidate struct {
	Online, Cordoned, Full bool
	Logs                   int
	UsableBytes            int64 // -1 if unknown.
}

// Place returns the directory for a new replica, or None if all are offline. It chooses the one that leaves
// the most free space for each of its logs. So equal disks get equal counts, as in Kafka, and an empty disk
// gets more than one that is nearly full. It takes a full or a cordoned directory only if there is no other,
// because the controller has already placed the replica on this broker.
func Place(dirs []Candidate) int {
	sized := true
	for _, d := range dirs {
		sized = sized && (d.UsableBytes >= 0 || !d.Online)
	}
	best, bestRank, bestShare := None, 0, 0.0
	for i, d := range dirs {
		rank, share := 0, 1/float64(d.Logs+1)
		if sized {
			share *= float64(d.UsableBytes)
		}
		if d.Full {
			rank++
		}
		if d.Cordoned {
			rank += 2
		}
		if d.Online && (best == None || rank < bestRank || rank == bestRank && share > bestShare) {
			best, bestRank, bestShare = i, rank, share
		}
	}
	return best
}
