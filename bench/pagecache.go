package bench

import (
	"errors"
	"os"
	"path/filepath"
)

// warmPageCache writes and deletes a file, so that the host gives this virtual machine memory for
// the page cache before the next run.
//
// A virtual machine may return free memory to its host. The first write to such memory is up to 16
// times slower: writing 256 MiB took 630 ms instead of 40 ms. Without this warm-up, a broker would
// look faster when it runs after a broker that deletes its files early.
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
