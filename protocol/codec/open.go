package codec

import (
	"errors"
	"fmt"
	"io"
	"sync"
)

// decoder is a pooled decompressor of one codec. One stream uses it at a time.
type decoder interface {
	io.Reader
	// reset makes the decoder read from src. It may parse the header of the compression format, but
	// must not decompress any data yet.
	reset(src []byte) error
	// release drops the decoder's reference to the compressed input. It reports whether the decoder
	// uses little enough memory to be pooled for reuse.
	release() bool
}

// decoders holds the idle decoders of each codec. sync.Pool frees them if they are not
// used.
var decoders = [...]sync.Pool{
	Gzip:   {New: func() any { return new(gzipDecoder) }},
	Snappy: {New: func() any { return new(snappyDecoder) }},
	LZ4:    {New: func() any { return newLZ4Decoder() }},
	Zstd:   {New: func() any { return newZstdDecoder() }},
}

// NewReader returns a reader of the decompressed content of src. If src is corrupt, NewReader or Read
// returns an error that wraps ErrCorrupt. src must not change until the reader is closed. The
// caller must call Close, which returns the decoder to its pool.
//
// Trailing bytes after the compressed stream are treated as corruption. An LZ4 frame with
// dependent blocks is also rejected as corrupt, because Kafka's own clients cannot read it.
//
// The output may be ten thousand times as large as src, so callers must not read all of it
// into memory.
//
// These readers take turns with the one large window of zstd, and keep it until Close. So before Close, the caller must neither
// wait for long nor read from a second one. Otherwise it needs NewOwnReader.
func NewReader(c Codec, src []byte) (io.ReadCloser, error) { return newReader(c, src, false) }

// NewOwnReader is like NewReader, but neither waits for another reader nor makes one wait. Each may hold 128 MiB, so the caller
// must bound their number.
func NewOwnReader(c Codec, src []byte) (io.ReadCloser, error) { return newReader(c, src, true) }

func newReader(c Codec, src []byte, isOwn bool) (io.ReadCloser, error) {
	s := &decompressingReader{codec: c}
	switch {
	case c == None:
		s.dec = &passthroughDecoder{src}
		return s, nil
	case !c.IsKnown():
		return nil, fmt.Errorf("%w %d", ErrUnknown, c)
	}
	s.dec = decoders[c].Get().(decoder)
	if d, isZstd := s.dec.(*zstdDecoder); isZstd {
		d.isOwn = isOwn
	}
	if err := s.recoverPanic(func() error { return s.dec.reset(src) }); err != nil {
		_ = s.Close()
		return nil, err
	}
	return s, nil
}

// decompressingReader reads from a decoder and converts its errors and panics to ErrCorrupt.
type decompressingReader struct {
	dec    decoder // Nil after Close.
	codec  Codec
	err    error // The first error; all later reads return it.
	broken bool  // The decoder panicked and must not be used again.
}

func (s *decompressingReader) Read(p []byte) (n int, err error) {
	if s.err != nil {
		return 0, s.err
	}
	if s.dec == nil {
		return 0, errors.New("read of a closed " + s.codec.String() + " stream")
	}
	err = s.recoverPanic(func() error {
		var err error
		n, err = s.dec.Read(p)
		return err
	})
	s.err = err
	return n, err
}

// recoverPanic runs a call into a compression library and reports a panic as corrupt data. The
// input is untrusted and may make the library panic.
func (s *decompressingReader) recoverPanic(call func() error) (err error) {
	defer func() {
		if r := recover(); r != nil {
			s.broken = true
			err = fmt.Errorf("%s: %w: decoder panicked: %v", s.codec, ErrCorrupt, r)
		}
	}()
	return s.wrapError(call())
}

// wrapError turns a library's error into an ErrCorrupt.
func (s *decompressingReader) wrapError(err error) error {
	switch {
	case err == nil, errors.Is(err, io.EOF):
		return err
	case errors.Is(err, ErrCorrupt):
		return fmt.Errorf("%s: %w", s.codec, err)
	default:
		return fmt.Errorf("%s: %w: %w", s.codec, ErrCorrupt, err)
	}
}

// Close returns the decoder to its pool.
func (s *decompressingReader) Close() error {
	dec := s.dec
	s.dec = nil
	if dec == nil || s.codec == None {
		return nil
	}
	keep := false
	// Recover here too, because a decoder that has panicked may panic again in release.
	_ = s.recoverPanic(func() error { keep = dec.release(); return nil })
	if keep && !s.broken {
		decoders[s.codec].Put(dec)
	}
	return nil
}

// passthroughDecoder is the decoder for uncompressed data. The other decoders also use it to read
// their input. They do not use bytes.Reader, because the zstd library would then decompress the whole
// input at once instead of streaming it.
type passthroughDecoder struct{ rest []byte }

func (p *passthroughDecoder) Read(b []byte) (int, error) {
	if len(p.rest) == 0 {
		return 0, io.EOF
	}
	n := copy(b, p.rest)
	p.rest = p.rest[n:]
	return n, nil
}

// ReadByte implements io.ByteReader, so that gzip does not add its own read buffer.
func (p *passthroughDecoder) ReadByte() (byte, error) {
	if len(p.rest) == 0 {
		return 0, io.EOF
	}
	b := p.rest[0]
	p.rest = p.rest[1:]
	return b, nil
}

func (p *passthroughDecoder) reset(src []byte) error { p.rest = src; return nil }
func (p *passthroughDecoder) release() bool          { p.rest = nil; return true }
