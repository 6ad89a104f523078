package logstore

import "strconv"

// gapEndName is the file that tells a true gap before the last batch of a log from a flipped bit in the offset of that batch.
// It has the end offset of the last append that had a gap. Without it, each replica that has copied the gap and crashes
// before its next checkpoint would cut the batch off; see CheckEnd.
const gapEndName = ".moldau_gap_end"

// storeGap must be called before batches are appended. It syncs only if they have a gap, or follow one.
func (l *Log) storeGap(x batchSummary) error {
	if !x.hasGap && x.first <= l.writer.tail.Load() || l.topic == metadataTopic {
		return nil
	}
	if err := l.storeGapEpochs(x.gapEpochs); err != nil {
		return err
	}
	return l.dir.ReplaceSideFile(gapEndName, []byte(strconv.FormatInt(x.last+1, 10)))
}

// readGapEnd returns 0 if the file is missing or damaged.
func (l *Log) readGapEnd(files fileStatsByName) (int64, error) {
	if _, exists := files[gapEndName]; !exists {
		return 0, nil
	}
	text, err := l.readSideFile(gapEndName)
	end, _ := strconv.ParseInt(string(text), 10, 64)
	return end, err
}
