// Package codec compresses and decompresses the records of a batch.
//
// A broker decompresses untrusted data, so all decompression is streamed: a reader holds only
// a limited window of the output, and reports corruption as ErrCorrupt. The window is at most
// 8 MiB for zstd and lz4 and 32 KiB for gzip. For snappy it is one block, which is at most 22
// times its compressed size. One zstd reader at a time may have a window of 128 MiB. Readers
// and writers are pooled, because creating one costs more than decompressing a small batch.
//
// The formats are those of Kafka's Java client: a gzip member, snappy in
// "xerial" framing (a bare snappy block is read too), an LZ4 frame of
// independent blocks, a zstd frame. Begin with NewReader and Compress.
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

// DefaultLevel selects Kafka's default level of each codec: -1 for gzip (zlib's 6), 9 for
// lz4 (the fast compressor), 3 for zstd.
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
