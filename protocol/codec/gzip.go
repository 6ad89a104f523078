package codec

import (
	"errors"
	"io"

	"github.com/klauspost/compress/gzip"
)

// gzipDecoder decompresses gzip data. Like Java's GZIPInputStream, it accepts several concatenated
// gzip streams ("members").
type gzipDecoder struct {
	in passthroughDecoder
	zr gzip.Reader
}

func (d *gzipDecoder) reset(src []byte) error {
	d.in.rest = src
	err := d.zr.Reset(&d.in)
	if errors.Is(err, io.EOF) { // Empty input is not valid gzip data.
		return io.ErrUnexpectedEOF
	}
	return err
}

func (d *gzipDecoder) Read(p []byte) (int, error) { return d.zr.Read(p) }
func (d *gzipDecoder) release() bool              { return d.in.release() }

func newGzipEncoder(level int) encoder {
	// NewWriterLevel fails only for an invalid level, which toGzipLibraryLevel never returns.
	zw, err := gzip.NewWriterLevel(nil, level)
	if err != nil {
		panic("BUG: " + err.Error())
	}
	return zw
}

// toGzipLibraryLevel converts compression.gzip.level (-1, or 1 to 9) to the library's level.
func toGzipLibraryLevel(level int) int {
	if level == DefaultLevel {
		return gzip.DefaultCompression
	}
	return min(max(level, gzip.DefaultCompression), gzip.BestCompression)
}
