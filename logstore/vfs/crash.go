package vfs

import (
	"maps"
	"math/rand/v2"
	"slices"
)

// CrashMode is what a simulated power cut does to changes that are not synced. Synced changes
// always survive.
type CrashMode int8

const (
	// CrashLoseAll loses all unsynced changes.
	CrashLoseAll CrashMode = iota
	// CrashKeepAll keeps all changes, as kill -9 does.
	CrashKeepAll
	// CrashPrefix keeps the changes made before a random cutoff time, like a journaling file system.
	// In half of the crashes, one cutoff applies to the whole disk. In the other half, each file has
	// its own cutoff, and so does the directory tree. A new file may then exist without its content.
	CrashPrefix
	// CrashSubset keeps a random subset of the directory changes and of the written blocks
	// (512 B or 4 KiB). Lost blocks read as zeros, and a file may extend past its last
	// surviving byte.
	CrashSubset
	// CrashTorn simulates a torn write: it keeps part of one write and all earlier changes.
	// The rest of that write is missing or reads as zeros.
	CrashTorn

	crashModes // The number of modes.
)

// CrashModes returns all modes.
func CrashModes() []CrashMode {
	var all []CrashMode
	for mode := range crashModes {
		all = append(all, mode)
	}
	return all
}

func (c CrashMode) String() string {
	names := [crashModes]string{"lose all", "keep all", "prefix", "subset", "torn"}
	if c < 0 || c >= crashModes {
		return "unknown"
	}
	return names[c]
}

// SimulateCrash returns a copy of the file system as it could look after a power failure now. All
// data in the copy counts as synced. The original does not change, so a test can try many outcomes
// of the same crash. The same random seed gives the same result.
func (m *MemFS) SimulateCrash(rng *rand.Rand, mode CrashMode) *MemFS {
	m.mu.Lock()
	defer m.mu.Unlock()
	keepNames, content := m.chooseChangesSurvivingCrashLocked(rng, mode)
	keepEarlierChangesToSameEntries(m.mu.names, keepNames)

	trees := map[*inode]map[string]*inode{}
	entries := func(dir *inode) map[string]*inode {
		if trees[dir] == nil {
			trees[dir] = maps.Clone(dir.synced)
		}
		return trees[dir]
	}
	for i, op := range m.mu.names {
		if keepNames[i] {
			op.apply(entries)
		}
	}
	after := NewMemFS()
	after.mu.now = m.mu.now
	after.mu.root = buildPostCrashTree(m.mu.root, entries, content)
	return after
}

// buildPostCrashTree copies a file or directory tree as it would be after the crash. It visits
// entries sorted by name, so that the result depends only on the random seed.
func buildPostCrashTree(n *inode, entries func(*inode) map[string]*inode, content func(*inode) []byte) *inode {
	if !n.isDir() {
		data := content(n)
		return &inode{data: data, durable: slices.Clone(data), modTime: n.modTime}
	}
	cp := newDirInode(n.modTime)
	children := entries(n)
	for _, name := range slices.Sorted(maps.Keys(children)) {
		child := buildPostCrashTree(children[name], entries, content)
		cp.entries[name], cp.synced[name] = child, child
	}
	return cp
}

// chooseChangesSurvivingCrashLocked decides which unsynced directory changes survive the crash. It also returns a
// function that computes a file's content after the crash.
func (m *MemFS) chooseChangesSurvivingCrashLocked(rng *rand.Rand, mode CrashMode) (keepNames []bool, content func(*inode) []byte) {
	names := func(keep func(directoryChange) bool) []bool {
		flags := make([]bool, len(m.mu.names))
		for i, op := range m.mu.names {
			flags[i] = keep(op)
		}
		return flags
	}
	before := func(cut uint64) ([]bool, func(*inode) []byte) {
		return names(func(op directoryChange) bool { return op.seq < cut }), func(n *inode) []byte { return fileContentAtCrashPoint(n, cut) }
	}
	switch mode {
	case CrashLoseAll:
		return before(0)
	case CrashKeepAll:
		return before(m.mu.seq + 1)
	case CrashPrefix:
		if rng.IntN(2) == 0 {
			return before(randomCrashPoint(rng, m.listUnsyncedChangeSeqNumsLocked()))
		}
		var nameSeqs []uint64
		for _, op := range m.mu.names {
			nameSeqs = append(nameSeqs, op.seq)
		}
		cut := randomCrashPoint(rng, nameSeqs)
		return names(func(op directoryChange) bool { return op.seq < cut }), func(n *inode) []byte {
			return fileContentAtCrashPoint(n, randomCrashPoint(rng, unsyncedEditSeqNums(n)))
		}
	case CrashSubset:
		blockBytes := []int64{512, 4096}[rng.IntN(2)]
		return names(func(directoryChange) bool { return rng.IntN(2) == 0 }), func(n *inode) []byte {
			return simulateRandomBlockLoss(rng, n, blockBytes)
		}
	case CrashTorn:
		victim, ok := m.chooseTornWriteLocked(rng)
		if !ok {
			return before(randomCrashPoint(rng, m.listUnsyncedChangeSeqNumsLocked()))
		}
		keepNames, content := before(victim.seq)
		return keepNames, func(n *inode) []byte {
			if slices.ContainsFunc(n.pending, func(e unsyncedFileEdit) bool { return e.seq == victim.seq }) {
				return applyTornWrite(rng, content(n), victim)
			}
			return content(n)
		}
	}
	panic("BUG: unknown crash mode " + mode.String())
}

// listUnsyncedChangeSeqNumsLocked returns the sorted sequence numbers of all unsynced changes.
func (m *MemFS) listUnsyncedChangeSeqNumsLocked() []uint64 {
	var seqs []uint64
	for _, op := range m.mu.names {
		seqs = append(seqs, op.seq)
	}
	for _, n := range m.mu.dirty {
		seqs = append(seqs, unsyncedEditSeqNums(n)...)
	}
	slices.Sort(seqs)
	return seqs
}

func unsyncedEditSeqNums(n *inode) []uint64 {
	var seqs []uint64
	for _, e := range n.pending {
		seqs = append(seqs, e.seq)
	}
	return seqs
}

// randomCrashPoint takes the sorted sequence numbers of the unsynced changes and picks a random
// cutoff. Changes below the cutoff survive the simulated crash.
func randomCrashPoint(rng *rand.Rand, seqs []uint64) uint64 {
	i := rng.IntN(len(seqs) + 1)
	if i == len(seqs) {
		if i == 0 {
			return 0
		}
		return seqs[i-1] + 1
	}
	return seqs[i]
}

// fileContentAtCrashPoint returns the content of a file after a simulated crash. This is the durable
// content plus the unsynced changes whose sequence number is below cut.
func fileContentAtCrashPoint(n *inode, cut uint64) []byte {
	buf := slices.Clone(n.durable)
	for _, e := range n.pending {
		if e.seq < cut {
			buf = e.apply(buf)
		}
	}
	return buf
}

// simulateRandomBlockLoss returns the content of a file after a simulated crash. This is the
// durable content plus randomly chosen blocks of the unsynced changes.
func simulateRandomBlockLoss(rng *rand.Rand, n *inode, blockBytes int64) []byte {
	if len(n.pending) == 0 {
		return slices.Clone(n.durable)
	}
	// Choose the chance that an unsynced block survives the crash, in eighths. Prefer very low and
	// very high chances, because they reveal the most bugs.
	outOf8 := []int{0, 1, 4, 7, 8}[rng.IntN(5)]
	survives := func() bool { return rng.IntN(8) < outOf8 }
	buf := slices.Clone(n.durable)
	for _, e := range n.pending {
		if e.truncate {
			if survives() {
				buf = e.apply(buf)
			}
			continue
		}
		for start := e.off; start < e.off+int64(len(e.data)); {
			end := min((start/blockBytes+1)*blockBytes, e.off+int64(len(e.data)))
			if survives() {
				buf = writeToBufferAt(buf, start, e.data[start-e.off:end-e.off])
			}
			start = end
		}
	}
	// The new file size may reach the disk before the data does.
	if whole := int64(len(fileContentAtCrashPoint(n, ^uint64(0)))); whole > int64(len(buf)) && rng.IntN(2) == 0 {
		buf = resizeBuffer(buf, int64(len(buf))+rng.Int64N(whole-int64(len(buf)))+1)
	}
	return buf
}

// chooseTornWriteLocked picks a random unsynced write that the simulated crash will apply only in
// part. The write has at least two bytes.
func (m *MemFS) chooseTornWriteLocked(rng *rand.Rand) (unsyncedFileEdit, bool) {
	var writes []unsyncedFileEdit
	for _, n := range m.mu.dirty {
		for _, e := range n.pending {
			if len(e.data) >= 2 {
				writes = append(writes, e)
			}
		}
	}
	if len(writes) == 0 {
		return unsyncedFileEdit{}, false
	}
	slices.SortFunc(writes, func(a, b unsyncedFileEdit) int { return int(int64(a.seq) - int64(b.seq)) })
	return writes[rng.IntN(len(writes))], true
}

// applyTornWrite copies only a part of the write e to buf. The part is either the beginning or the
// end of the write, because a disk may write sectors in any order.
func applyTornWrite(rng *rand.Rand, buf []byte, e unsyncedFileEdit) []byte {
	at := 1 + rng.Int64N(int64(len(e.data))-1)
	switch rng.IntN(3) {
	case 0:
		return writeToBufferAt(buf, e.off, e.data[:at])
	case 1: // The file grows to its full size, but only the first bytes are written.
		if end := e.off + int64(len(e.data)); end > int64(len(buf)) {
			buf = resizeBuffer(buf, end)
		}
		return writeToBufferAt(buf, e.off, e.data[:at])
	default:
		return writeToBufferAt(buf, e.off+at, e.data[at:])
	}
}

// apply performs the creation, removal or rename. The entries function returns a directory's
// entry map, which apply modifies.
func (o directoryChange) apply(entries func(*inode) map[string]*inode) {
	if o.from.dir != nil && entries(o.from.dir)[o.from.name] == o.node {
		delete(entries(o.from.dir), o.from.name)
	}
	if o.to.dir != nil {
		entries(o.to.dir)[o.to.name] = o.node
	}
}

// keepEarlierChangesToSameEntries marks additional changes as surviving the crash. If a directory change is
// kept, all earlier changes to the same directory entries are kept, too. Real file systems never
// lose an earlier change to an entry while keeping a later one.
func keepEarlierChangesToSameEntries(ops []directoryChange, keep []bool) {
	needed := map[dirEntryKey]bool{}
	for i, op := range slices.Backward(ops) {
		places := op.affectedDirEntries()
		keep[i] = keep[i] || slices.ContainsFunc(places, func(p dirEntryKey) bool { return needed[p] })
		if keep[i] {
			for _, p := range places {
				needed[p] = true
			}
		}
	}
}
