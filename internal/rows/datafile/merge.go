package datafile

import (
	"fmt"
	"io"
	"iter"

	"github.com/moldau-broker/moldau/internal/rows/columns"
)

// Merge writes the rows of the files, in their order, as one file with the schema s. It joins row groups up to
// groupBytes of memory, and holds one more group besides.
func Merge(out io.Writer, s *columns.Schema, files []File, groupBytes int) (Info, error) {
	w := NewWriter(out, s)
	for err := range w.Copy(files, groupBytes) {
		if err != nil {
			return Info{}, err
		}
	}
	return w.Close()
}

// Copy is Merge in steps, and leaves the writer open. It returns nil after each row group, and an error as the last thing.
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

// An InputError says that Merge could not read the file with this index.
type InputError struct {
	Index int
	Err   error
}

func (e *InputError) Error() string { return fmt.Sprintf("file %d of the merge: %v", e.Index+1, e.Err) }

func (e *InputError) Unwrap() error { return e.Err }
