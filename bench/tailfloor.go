package bench

import (
	"context"
	"errors"
	"os"
	"time"

	"github.com/moldau-broker/moldau/internal/retry"
)

// measurePlainWrites is the floor of the tail: what the kernel and the disk alone make of a load. It appends each
// record to the files of three replicas, and returns the time from the record's planned moment until the third write
// has returned. Like a broker, it syncs a full file and deletes the one before it in the background.
func measurePlainWrites(ctx context.Context, parent string, load steadyLoad) (_ LatencyPercentiles, err error) {
	dir, err := os.MkdirTemp(parent, "plain")
	if err != nil {
		return LatencyPercentiles{}, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	// The channel has room for all files, so that the writer never waits for it.
	full := make(chan *os.File, clusterSize*(load.records/(tailSegmentBytes/tailRecordBytes)+tailPartitions))
	r, err := runWorkers(ctx, 0, 2, func(ctx context.Context, worker int, sum *workerResult) error {
		if worker == 0 {
			return syncAndExpire(full)
		}
		defer close(full)
		var logs [tailPartitions][clusterSize]plainLog
		defer func() {
			for _, replicas := range logs {
				for _, l := range replicas {
					_ = l.file.Close() // The file is deleted next.
				}
			}
		}()
		batch := make([]byte, 1<<20)
		for next, turn, began := 0, 0, time.Now(); next < load.records; turn++ {
			if err := retry.Sleep(ctx, load.due(next)+tailLinger-time.Since(began)); err != nil {
				return err
			}
			end := min(int(time.Since(began)/load.step)+1, next+len(batch)/tailRecordBytes, load.records)
			for i := range clusterSize {
				if err := logs[turn%tailPartitions][i].append(dir, batch[:(end-next)*tailRecordBytes], full); err != nil {
					return err
				}
			}
			for now := time.Since(began); next < end; next++ {
				if due := load.due(next); due >= load.warmUp {
					sum.latency.Add(now - due)
				}
			}
		}
		return nil
	})
	return r.Latency, err
}

// plainLog is the newest file of one replica.
type plainLog struct {
	file  *os.File
	bytes int
}

func (l *plainLog) append(dir string, batch []byte, full chan<- *os.File) (err error) {
	if l.bytes+len(batch) > tailSegmentBytes {
		full <- l.file
		*l = plainLog{}
	}
	if l.file == nil {
		if l.file, err = os.CreateTemp(dir, ""); err != nil {
			return err
		}
	}
	l.bytes += len(batch)
	_, err = l.file.Write(batch)
	return err
}

// syncAndExpire keeps one full file for each replica.
func syncAndExpire(full <-chan *os.File) (err error) {
	var kept []string
	for f := range full {
		err = errors.Join(err, f.Sync(), f.Close())
		if kept = append(kept, f.Name()); len(kept) > tailPartitions*clusterSize {
			err = errors.Join(err, os.Remove(kept[0]))
			kept = kept[1:]
		}
	}
	return err
}
