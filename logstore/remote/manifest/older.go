package manifest

// firstVersion of a manifest has two layouts. Release 0.3.0 wrote it with the list of late aborts, and the earlier releases without.
const firstVersion = 1

// lacksLateAborts tells the two apart, after the entries are read. That is certain, because the layouts are the same up to there,
// the checksum has confirmed the length, and even an empty list has four bytes.
func (d *decoder) lacksLateAborts() bool { return d.version == firstVersion && len(d.rest) == 0 }
