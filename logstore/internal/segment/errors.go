package segment

import (
	"fmt"
)

// CorruptBatchError means that there is no valid batch at a position of a segment.
type CorruptBatchError struct {
	Path     string
	Position int64
	Reason   string
}

func (e *CorruptBatchError) Error() string {
	return fmt.Sprintf("%s: corrupt batch at position %d: %s", e.Path, e.Position, e.Reason)
}

// TornWriteError means that a write failed and the incomplete batch could not be removed. Nothing
// more may be written to the file.
type TornWriteError struct {
	Path        string
	Position    int64 // End of the valid batches.
	Write       error
	TruncateErr error
}

func (e *TornWriteError) Error() string {
	return fmt.Sprintf("%s: write at %d failed (%v) and the file could not be cut back (%v)", e.Path, e.Position, e.Write, e.TruncateErr)
}

func (e *TornWriteError) Unwrap() []error { return []error{e.Write, e.TruncateErr} }

// lengthOverhead is the number of bytes of a batch that its length field does not include: the
// base offset and the length field itself.
const lengthOverhead = 12
