package segment

import (
	"io"
	"sync"

	"github.com/moldau-broker/moldau/logstore/vfs"
)

// chunkBytes is the size of a read when a whole segment is read.
const chunkBytes = 1 << 20

var chunks = sync.Pool{New: func() any { b := make([]byte, chunkBytes); return &b }}

// readAheadReader serves forward reads of a file from a buffer, which it fills in large chunks.
type readAheadReader struct {
	f     vfs.File
	limit int64
	ahead int64 // No more is read in advance than up to this position.

	chunk *[]byte // From the pool; larger ranges get their own buffer.
	buf   []byte
	have  []byte // The filled part of buf.
	at    int64  // File position of the buffered bytes.
}

func newReadAheadReader(f vfs.File, start, limit int64) *readAheadReader {
	c := chunks.Get().(*[]byte)
	return &readAheadReader{f: f, limit: limit, ahead: limit, chunk: c, buf: *c, at: start}
}

func (r *readAheadReader) close() { chunks.Put(r.chunk) }

// bytesAt returns n bytes from the file position pos. The next call may overwrite the returned bytes.
// If the range extends past the end of the file or past r.limit, the error is io.ErrUnexpectedEOF.
func (r *readAheadReader) bytesAt(pos, n int64) ([]byte, error) {
	if pos+n > r.limit {
		return nil, io.ErrUnexpectedEOF
	}
	if pos < r.at || pos+n > r.at+int64(len(r.have)) {
		if n > int64(cap(r.buf)) {
			r.buf = make([]byte, n) // n is bounded by limit, the size of the file.
		}
		read, err := r.f.ReadAt(r.buf[:max(n, min(int64(len(r.buf)), r.limit-pos, r.ahead-pos))], pos)
		r.have, r.at = r.buf[:read], pos
		if int64(read) < n {
			if err == nil || err == io.EOF { //nolint:errorlint // ReadAt returns it unwrapped.
				err = io.ErrUnexpectedEOF
			}
			return nil, err
		}
	}
	return r.have[pos-r.at : pos-r.at+n : pos-r.at+n], nil
}
