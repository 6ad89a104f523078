package bench

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"time"
)

// warmPageCache writes and deletes a file of the given size before a benchmark run. In a virtual
// machine, this makes the host allocate the memory that the page cache will need during the run.
//
// A virtual machine may return free memory to its host. The first write to such memory is up to 16
// times slower: writing 256 MiB took 630 ms instead of 40 ms. Without this warm-up, a broker's result
// would depend on how much memory the previously measured broker has just freed.
func warmPageCache(dir string, bytes int64) error {
	f, err := os.Create(filepath.Join(dir, "room"))
	if err != nil {
		return err
	}
	block := make([]byte, 1<<20)
	for ; bytes > 0 && err == nil; bytes -= int64(len(block)) {
		_, err = f.Write(block)
	}
	return errors.Join(err, f.Close(), os.Remove(f.Name()))
}

// measureDiskRate returns how many bytes a plain program can write and sync in a second. It has several files, because a single
// writer leaves the disk idle while it copies.
func measureDiskRate(dir string, bytes int64) (float64, error) {
	const writers = 6
	if err := warmPageCache(dir, bytes); err != nil {
		return 0, err
	}
	block, began := make([]byte, 4<<20), time.Now()
	blocks, errs := max(bytes/writers/int64(len(block)), 1), make([]error, writers)
	pathOf := func(writer int) string { return filepath.Join(dir, fmt.Sprint("plain", writer)) }
	var wg sync.WaitGroup
	for i := range writers {
		wg.Go(func() { errs[i] = writeAndSyncBlocks(pathOf(i), block, blocks) })
	}
	wg.Wait()
	rate := float64(writers*blocks*int64(len(block))) / time.Since(began).Seconds()
	for i := range writers {
		errs = append(errs, os.Remove(pathOf(i)))
	}
	return rate, errors.Join(errs...)
}

func writeAndSyncBlocks(path string, block []byte, count int64) error {
	f, err := os.Create(path)
	if err != nil {
		return err
	}
	for ; count > 0 && err == nil; count-- {
		if _, err = f.Write(block); err == nil {
			err = f.Sync()
		}
	}
	return errors.Join(err, f.Close())
}
