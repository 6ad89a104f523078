package bench

import (
	"errors"
	"os"
	"path/filepath"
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

// measureDiskRate returns how many bytes a plain program can write and sync in a second.
func measureDiskRate(dir string, bytes int64) (float64, error) {
	if err := warmPageCache(dir, bytes); err != nil {
		return 0, err
	}
	f, err := os.Create(filepath.Join(dir, "plain"))
	if err != nil {
		return 0, err
	}
	block, began, written := make([]byte, 8<<20), time.Now(), int64(0)
	for ; written < bytes && err == nil; written += int64(len(block)) {
		if _, err = f.Write(block); err == nil {
			err = f.Sync()
		}
	}
	return float64(written) / time.Since(began).Seconds(), errors.Join(err, f.Close(), os.Remove(f.Name()))
}
