package codec

import (
	"errors"
	"fmt"
	"io"
	"sync"

	"github.com/klauspost/compress/zstd"
	"github.com/pierrec/lz4/v4"
)

// encoder is the interface that the writers of all compression libraries implement.
type encoder interface {
	io.WriteCloser
	Reset(w io.Writer)
}

// encoderPoolKey identifies a pool of encoders by codec and compression level. The level uses the
// scale of the compression library, not the scale of Kafka. The libraries have few levels, so there
// are few pools.
type encoderPoolKey struct {
	codec Codec
	level int
}

// encoders holds the idle encoders: a *sync.Pool for each encoderPoolKey.
var encoders sync.Map

// newEncoderPoolKey returns the pool key for a codec and a Kafka compression level. It converts the
// level to the matching level of the codec's library.
func newEncoderPoolKey(c Codec, level int) encoderPoolKey {
	switch c {
	case Gzip:
		return encoderPoolKey{c, toGzipLibraryLevel(level)}
	case LZ4:
		return encoderPoolKey{c, int(toLZ4LibraryLevel(level))}
	case Zstd:
		return encoderPoolKey{c, int(toZstdLibraryLevel(level))}
	default:
		return encoderPoolKey{c, 0}
	}
}

// NewWriter returns a writer that compresses into w. level is Kafka's compression.<codec>.level, or
// DefaultLevel. A level out of range becomes the nearest valid level. Codecs that have no levels
// ignore the argument.
//
// The caller must call Close, even after an error, because Close returns the encoder to its pool.
// Close writes the end of the compressed data, but does not close w.
func NewWriter(w io.Writer, c Codec, level int) (io.WriteCloser, error) {
	if c == None {
		return &compressingWriter{enc: passthroughEncoder{w}}, nil
	}
	if !c.IsKnown() {
		return nil, fmt.Errorf("%w %d", ErrUnknown, c)
	}
	s := newEncoderPoolKey(c, level)
	pool, ok := encoders.Load(s)
	if !ok {
		pool, _ = encoders.LoadOrStore(s, &sync.Pool{New: func() any { return newEncoder(s) }})
	}
	enc := pool.(*sync.Pool).Get().(encoder)
	enc.Reset(w)
	return &compressingWriter{enc: enc, pool: pool.(*sync.Pool)}, nil
}

func newEncoder(s encoderPoolKey) encoder {
	switch s.codec {
	case Gzip:
		return newGzipEncoder(s.level)
	case Snappy:
		return newSnappyEncoder()
	case LZ4:
		return newLZ4Encoder(lz4.CompressionLevel(s.level))
	case Zstd:
		return newZstdEncoder(zstd.EncoderLevel(s.level))
	default:
		panic(fmt.Sprintf("BUG: no encoder for %v", s.codec))
	}
}

// compressingWriter uses a pooled encoder until Close.
type compressingWriter struct {
	enc  encoder // Nil after Close.
	pool *sync.Pool
}

func (w *compressingWriter) Write(p []byte) (int, error) {
	if w.enc == nil {
		return 0, errors.New("write to a closed compressor")
	}
	return w.enc.Write(p)
}

func (w *compressingWriter) Close() error {
	enc := w.enc
	if enc == nil {
		return nil
	}
	w.enc = nil
	err := enc.Close()
	if w.pool != nil {
		enc.Reset(nil) // Reusable even after an error, because Reset discards all state.
		if !isInSynctestBubble() {
			w.pool.Put(enc)
		}
	}
	return err
}

// passthroughEncoder writes bytes unchanged. It is the encoder for the codec None.
type passthroughEncoder struct{ io.Writer }

func (passthroughEncoder) Close() error    { return nil }
func (passthroughEncoder) Reset(io.Writer) {}

// Compress compresses src and appends the result to dst. The level is Kafka's
// compression.<codec>.level, or DefaultLevel.
func Compress(dst []byte, c Codec, level int, src []byte) ([]byte, error) {
	if c == None {
		return append(dst, src...), nil
	}
	out := sliceWriter{dst}
	w, err := NewWriter(&out, c, level)
	if err != nil {
		return dst, err
	}
	_, err = w.Write(src)
	if err := errors.Join(err, w.Close()); err != nil {
		return dst, err
	}
	return out.b, nil
}

// sliceWriter is a writer that appends to b.
type sliceWriter struct{ b []byte }

func (s *sliceWriter) Write(p []byte) (int, error) {
	s.b = append(s.b, p...)
	return len(p), nil
}
