package bench

import (
	"errors"
	"os"
	"path/filepath"
)

// warmPageCache writes and deletes a file, so that the page cache of the next run uses memory
// that the host has already given to this virtual machine. If the machine has returned free
// memory to its host, the first write to each page is up to 16 times as expensive: writing 256
// MiB took 630 ms instead of 40 ms. Without this warm-up, a broker would look faster when it
// runs after a broker that deletes its files early.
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
