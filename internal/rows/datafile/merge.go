package datafile

import (
	"fmt"
	"io"
	"iter"

	"github.com/moldau-broker/moldau/internal/rows/columns"
)

// Merge writes the rows of the files, in order, as one Parquet file with the schema s. It combines consecutive row groups as long
// as they take at most groupBytes of memory together. Besides those, Merge needs memory for the one row group that it is reading.
func Merge(out io.Writer, s *columns.Schema, files []File, groupBytes int) (Info, error) {
	w := NewWriter(out, s)
	for err := range w.Copy(files, groupBytes) {
		if err != nil {
			return Info{}, err
		}
	}
	return w.Close()
}

// Copy works like [Merge], but in steps, and leaves the writer open. It yields nil after each row group that it reads, and stops at an error.
func (w *Writer) Copy(files []File, groupBytes int) iter.Seq[error] {
	return func(yield func(error) bool) {
		joined, footerLimit := columns.NewBatch(w.schema), maxFooterBytes
		if len(files) > 1 { // The last group and the schema need room, too, and Close could not name a file.
			footerLimit /= 2
		}
		for i, f := range files {
			for b, err := range Read(f, w.schema) {
				switch {
				case err != nil:
					err = &InputError{i, err}
				case joined.Len() > 0 && joined.Size()+b.Size() <= groupBytes:
					joined.Join(b)
				default:
					err, joined = w.Write(joined), b
					if err == nil && w.footerBytes > footerLimit {
						err = &InputError{i, errFullFooter}
					}
				}
				if !yield(err) || err != nil {
					return
				}
			}
		}
		yield(w.Write(joined))
	}
}

// An InputError means that [Merge] or [Writer.Copy] failed on the input file files[Index].
type InputError struct {
	Index int
	Err   error
}

func (e *InputError) Error() string { return fmt.Sprintf("file %d of the merge: %v", e.Index+1, e.Err) }

func (e *InputError) Unwrap() error { return e.Err }
