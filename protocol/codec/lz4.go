package codec

import (
	"encoding/binary"
	"fmt"
	"math/bits"
	"slices"

	"github.com/pierrec/lz4/v4"
)

const (
	lz4Magic         = 0x184D2204
	lz4LongestHeader = 15      // Includes the optional 8-byte content size.
	lz4Uncompressed  = 1 << 31 // Set in a block's length if the block is not compressed.

	// Bits of the frame's FLG byte.
	lz4Reserved         = 0b0000_0011 // Includes the bit for a dictionary id, which Kafka does not support.
	lz4ContentChecksum  = 0b0000_0100
	lz4ContentSize      = 0b0000_1000
	lz4BlockChecksum    = 0b0001_0000
	lz4BlockIndependent = 0b0010_0000
	lz4VersionMask      = 0b1100_0000
	lz4Version          = 0b0100_0000
)

// lz4Decoder reads an LZ4 frame with independent blocks. Like Kafka, it ignores the content
// checksum. The batch's CRC already protects the data, and verifying the content checksum took
// about 17% of the time of a compressed Produce request.
type lz4Decoder struct {
	head  [lz4LongestHeader]byte // Backing array for the rewritten frame header.
	start passthroughDecoder     // Frame header rewritten to disable the content checksum, if needed.
	in    passthroughDecoder     // The rest of the input.
	zr    *lz4.Reader
}

func newLZ4Decoder() *lz4Decoder {
	d := &lz4Decoder{}
	d.zr = lz4.NewReader(lz4InputReader{d})
	// A concurrency above 1 would make the library start goroutines. So set it to 1 explicitly,
	// although that is the default.
	if err := d.zr.Apply(lz4.ConcurrencyOption(1)); err != nil {
		panic("BUG: " + err.Error())
	}
	return d
}

func (d *lz4Decoder) reset(src []byte) error {
	if err := checkLZ4Frame(src); err != nil {
		return err
	}
	d.start.rest, d.in.rest = nil, src
	if src[4]&lz4ContentChecksum != 0 {
		n := lz4HeaderLen(src[4])
		head := d.head[:copy(d.head[:], src[:n])]
		head[4] &^= lz4ContentChecksum
		head[n-1] = lz4HeaderChecksum(head)
		d.start.rest, d.in.rest = head, src[n:len(src)-4]
	}
	d.zr.Reset(lz4InputReader{d})
	return nil
}

func (d *lz4Decoder) Read(p []byte) (int, error) { return d.zr.Read(p) }

func (d *lz4Decoder) release() bool {
	d.start.rest, d.in.rest = nil, nil
	d.zr.Reset(lz4InputReader{d})
	return true
}

// lz4InputReader supplies the compressed input to the LZ4 library. If the decoder rewrote the frame
// header to disable the content checksum, it returns the new header instead of the original.
type lz4InputReader struct{ *lz4Decoder }

func (in lz4InputReader) Read(p []byte) (int, error) {
	if len(in.start.rest) > 0 {
		return in.start.Read(p)
	}
	return in.in.Read(p)
}

// lz4HeaderLen returns the length of the header of a frame with these flags.
func lz4HeaderLen(flags byte) int {
	if flags&lz4ContentSize != 0 {
		return lz4LongestHeader
	}
	return lz4LongestHeader - 8
}

// lz4HeaderChecksum computes the checksum byte that ends an LZ4 frame header. It hashes the 2 or 10
// header bytes after the magic number with xxHash-32, and returns the second byte of the hash.
func lz4HeaderChecksum(head []byte) byte {
	const p1, p2, p3, p4, p5 uint32 = 2654435761, 2246822519, 3266489917, 668265263, 374761393
	in := head[4 : len(head)-1]
	h := p5 + uint32(len(in))
	for ; len(in) >= 4; in = in[4:] {
		h = bits.RotateLeft32(h+binary.LittleEndian.Uint32(in)*p3, 17) * p4
	}
	for _, b := range in {
		h = bits.RotateLeft32(h+uint32(b)*p5, 11) * p1
	}
	h = (h ^ h>>15) * p2
	h = (h ^ h>>13) * p3
	return byte((h ^ h>>16) >> 8)
}

// CorrectLZ4Header returns a copy of an LZ4 frame with the right header checksum. In message format 0, Kafka
// wrote a wrong one (KIP-57).
func CorrectLZ4Header(frame []byte) []byte {
	if len(frame) <= 4 || len(frame) < lz4HeaderLen(frame[4]) {
		return frame // A reader rejects it.
	}
	frame = slices.Clone(frame)
	n := lz4HeaderLen(frame[4])
	frame[n-1] = lz4HeaderChecksum(frame[:n])
	return frame
}

// checkLZ4Frame checks that src is exactly one valid LZ4 frame, without decompressing it. It rejects
// the same frames as Kafka. The check is needed because the LZ4 library accepts more than Kafka:
// legacy frames, skippable frames, concatenated frames, and blocks that depend on earlier blocks.
func checkLZ4Frame(src []byte) error {
	if len(src) < 7 || binary.LittleEndian.Uint32(src) != lz4Magic {
		return fmt.Errorf("%w: no LZ4 frame header", ErrCorrupt)
	}
	flags, blocks := src[4], src[5]
	if flags&lz4VersionMask != lz4Version || flags&lz4BlockIndependent == 0 || flags&lz4Reserved != 0 {
		return fmt.Errorf("%w: LZ4 frame flags %08b not supported", ErrCorrupt, flags)
	}
	if blocks&0x8f != 0 || blocks>>4 < 4 {
		return fmt.Errorf("%w: LZ4 block descriptor %08b not supported", ErrCorrupt, blocks)
	}
	at, after := lz4HeaderLen(flags), 0
	if len(src) < at || src[at-1] != lz4HeaderChecksum(src[:at]) {
		return fmt.Errorf("%w: checksum of the LZ4 frame header is wrong", ErrCorrupt)
	}
	largest := uint32(1) << (8 + 2*(blocks>>4)) // Block size code 4 means 64 KiB, and 7 means 4 MiB.
	if flags&lz4BlockChecksum != 0 {
		after = 4
	}
	for {
		if len(src) < at+4 {
			return fmt.Errorf("%w: LZ4 frame without its end mark", ErrCorrupt)
		}
		size := binary.LittleEndian.Uint32(src[at:])
		at += 4
		if size == 0 {
			break
		}
		if size &^= lz4Uncompressed; size > largest {
			return fmt.Errorf("%w: LZ4 block of %d bytes, the frame allows %d", ErrCorrupt, size, largest)
		}
		at += int(size) + after
	}
	if flags&lz4ContentChecksum != 0 {
		at += 4
	}
	if at != len(src) {
		return fmt.Errorf("%w: LZ4 frame is %d bytes long, %d were sent", ErrCorrupt, at, len(src))
	}
	return nil
}

// newLZ4Encoder returns an encoder that writes frames like Kafka's client: independent blocks of 64
// KiB, and no checksums except the header checksum.
func newLZ4Encoder(level lz4.CompressionLevel) encoder {
	zw := lz4.NewWriter(nil)
	err := zw.Apply(
		lz4.BlockSizeOption(lz4.Block64Kb),
		lz4.ChecksumOption(false),
		lz4.BlockChecksumOption(false),
		lz4.ConcurrencyOption(1),
		lz4.CompressionLevelOption(level),
	)
	if err != nil {
		panic("BUG: " + err.Error())
	}
	return zw
}

// toLZ4LibraryLevel converts compression.lz4.level to the library's level. Kafka's default level 9 selects
// the fast compressor. All other levels select the slower high-compression mode.
func toLZ4LibraryLevel(level int) lz4.CompressionLevel {
	switch {
	case level == DefaultLevel || level == 9:
		return lz4.Fast
	case level > 9:
		return lz4.Level9
	default:
		return 1 << (8 + max(level, 1)) // Level1 to Level8.
	}
}
