package state

import (
	"cmp"
	"hash/maphash"
	"iter"
	"math"
	"slices"
)

// A subject can have thousands of versions, and a request must not compare its schema with each. An image cannot
// hold an index of their meanings, because a replay parses no schema. So requests build indexes when they need them,
// and the cache keeps them. Each index covers an aligned block of version numbers, so a new version outdates none.

// An index covers indexFanOut numbers, or a power of that up to maxIndexed, which bounds the time to build it.
const (
	indexFanOut = 16
	maxIndexed  = indexFanOut * indexFanOut * indexFanOut
)

// Index finds the versions of a block by their hashes. It includes soft-deleted ones. It is immutable.
type Index struct {
	entries []indexEntry // Sorted by hash.
}

type indexEntry struct {
	hash   uint64
	number int
}

// Size estimates the bytes of memory that the index and its key hold.
func (x *Index) Size() int { return 150 + 16*cap(x.entries) }

// IndexKey identifies an index together with all that it was built from.
type IndexKey struct {
	kind                       indexKind
	blockSize                  int
	newest                     int64 // The sequence of the last version of the block.
	rewrites, brokenReferences int64
}

type indexKind int

const (
	byTextAndID indexKind = iota // It needs no parser.
	byMeaning
)

// textSeed decides only which versions are compared in vain, so no result depends on it.
var textSeed = maphash.MakeSeed()

// search describes the versions that a caller wants to examine.
type search struct {
	kind indexKind
	// hashes returns hashes of which a version must have one. It is called only if the subject has many versions.
	hashes func() ([]uint64, error)
}

func searchText(text string) search {
	return search{byTextAndID, func() ([]uint64, error) { return []uint64{maphash.String(textSeed, text)}, nil }}
}

func searchID(id int32) search {
	return search{byTextAndID, func() ([]uint64, error) { return []uint64{uint64(id)}, nil }}
}

// narrow yields versions of the candidate's subject, newest first. They include all that the search describes, and may
// include any others, so the caller must still compare each. If an index cannot be built now, it yields the whole block.
func (im *Image) narrow(c *Candidate, s search, f Filter) iter.Seq[*Version] {
	return func(yield func(*Version) bool) {
		var hashes []uint64
		var hashErr error
		for last := im.newestBelow(c.Subject, math.MaxInt); last != nil; {
			size := 1
			for size < maxIndexed && last.Number%(size*indexFanOut) == 0 {
				size *= indexFanOut
			}
			versions := []*Version{last}
			if size > 1 {
				if hashes == nil && hashErr == nil {
					hashes, hashErr = s.hashes()
				}
				if index, err := im.index(c, s.kind, last, size); err == nil && hashErr == nil {
					versions = im.lookUp(index, c.Subject, hashes)
				} else {
					versions = im.block(last, size)
				}
			}
			for _, v := range slices.Backward(versions) {
				if f.accepts(v) && !yield(v) {
					return
				}
			}
			last = im.newestBelow(c.Subject, last.Number-size+1)
		}
	}
}

// newestBelow returns the last version of a subject before a number, or nil. It may be soft-deleted.
func (im *Image) newestBelow(subject string, end int) (newest *Version) {
	im.versions.Descend(&Version{Subject: subject, Number: end - 1}, func(v *Version) bool {
		if v.Subject == subject {
			newest = v
		}
		return false
	})
	return newest
}

// block returns the versions of the block that ends with last, oldest first.
func (im *Image) block(last *Version, size int) []*Version {
	first := &Version{Subject: last.Subject, Number: last.Number - size + 1}
	return slices.Collect(ascend(im.versions, first, LiveAndDeleted, func(v *Version) bool { return v.Subject == last.Subject && v.Number <= last.Number }))
}

// index returns the index of the block that ends with last.
func (im *Image) index(c *Candidate, kind indexKind, last *Version, size int) (*Index, error) {
	return c.Cache.Indexes(IndexKey{kind, size, last.sequence, im.rewrites, im.brokenReferences}, func() (*Index, error) {
		x := &Index{}
		for _, v := range im.block(last, size) {
			if kind == byTextAndID {
				x.entries = append(x.entries, indexEntry{maphash.String(textSeed, v.Text), v.Number}, indexEntry{uint64(v.ID), v.Number})
				continue
			}
			summary, err := im.summarize(v, c.summaries)
			if err != nil {
				return nil, err
			}
			for _, hash := range summary.meaning.Hashes() {
				x.entries = append(x.entries, indexEntry{hash, v.Number})
			}
		}
		slices.SortFunc(x.entries, func(a, b indexEntry) int { return cmp.Compare(a.hash, b.hash) })
		return x, nil
	})
}

// lookUp returns the versions of an index that have one of the hashes, oldest first.
func (im *Image) lookUp(x *Index, subject string, hashes []uint64) (found []*Version) {
	var numbers []int
	for _, hash := range hashes {
		i, _ := slices.BinarySearchFunc(x.entries, hash, func(e indexEntry, hash uint64) int { return cmp.Compare(e.hash, hash) })
		for ; i < len(x.entries) && x.entries[i].hash == hash; i++ {
			numbers = append(numbers, x.entries[i].number)
		}
	}
	slices.Sort(numbers)
	for _, number := range slices.Compact(numbers) {
		found = append(found, im.get(subject, number))
	}
	return found
}
