// Package codec compresses and decompresses the records of a batch. Begin with NewReader and
// Compress.
//
// A broker decompresses untrusted data, so all decompression is streamed. A reader reports corruption
// as ErrCorrupt, and holds only a limited part of the output in memory:
//   - gzip: 32 KiB.
//   - snappy: one block, which is at most 22 times as large as its compressed form.
//   - lz4: at most 8 MiB.
//   - zstd: at most 8 MiB, or 128 MiB for a frame that needs it; see NewReader.
//
// Readers and writers are pooled, because creating one costs more than decompressing a small batch.
//
// The package uses the same formats as Kafka's Java client:
//   - gzip: a standard gzip stream.
//   - snappy: the framing of snappy-java ("xerial"). Readers also accept a block without framing.
//   - lz4: an LZ4 frame with independent blocks.
//   - zstd: a standard zstd frame.
//
// This package does not know the layout of batches or records; see protocol/batch.
package codec

import (
	"errors"
	"strconv"
)

// Codec is a compression codec, as in bits 0 to 2 of a batch's attributes.
type Codec int8

// Kafka's codecs. The values 5 to 7 are not used.
const (
	None   Codec = 0
	Gzip   Codec = 1
	Snappy Codec = 2
	LZ4    Codec = 3
	Zstd   Codec = 4
)

// DefaultLevel selects Kafka's default compression level for the codec. The defaults are -1 for gzip
// (the same as zlib level 6), 9 for lz4 (which selects the fast compressor), and 3 for zstd.
const DefaultLevel = 0

var (
	// ErrCorrupt reports data that the codec cannot decompress.
	ErrCorrupt = errors.New("compressed data is corrupt")
	// ErrUnknown reports an unknown compression codec id.
	ErrUnknown = errors.New("unknown compression codec")
)

// names holds the values of compression.type, by codec.
var names = [...]string{"none", "gzip", "snappy", "lz4", "zstd"}

// IsKnown reports whether c is one of the five codecs.
func (c Codec) IsKnown() bool { return c >= None && c <= Zstd }

// String returns the codec's name in compression.type.
func (c Codec) String() string {
	if !c.IsKnown() {
		return "codec(" + strconv.Itoa(int(c)) + ")"
	}
	return names[c]
}

// Parse returns the codec with the given name. The codec None has two names: "uncompressed" in
// a topic's compression.type, and "none" in a producer's. Parse returns false for "producer",
// which is not a codec.
func Parse(name string) (Codec, bool) {
	if name == "uncompressed" {
		return None, true
	}
	for c, n := range names {
		if n == name {
			return Codec(c), true
		}
	}
	return None, false
}
