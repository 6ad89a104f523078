// Package drawn has what the tests share that play drawn faults on whole brokers: a load whose records tell their own
// fate, and corruption to the files of a partition. It needs the clock of a synctest bubble.
package drawn

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/moldau-broker/moldau/logstore/vfs"
)

// CorruptFile harms one file in the folder of a partition, and says how. It returns "" if the drawn kind of file is absent or
// empty. Files are cut or removed only if the node is down.
func CorruptFile(r *rand.Rand, fs vfs.FS, dir string, isDown bool) (what string, err error) {
	entries, _ := fs.ReadDir(dir)
	suffix := []string{".log", ".log", ".log", "index", ".txnindex", ".snapshot", "checkpoint"}[r.IntN(7)]
	if entries = slices.DeleteFunc(entries, func(e os.DirEntry) bool { return !strings.HasSuffix(e.Name(), suffix) }); len(entries) == 0 {
		return "", nil
	}
	path := filepath.Join(dir, entries[len(entries)-1-r.IntN(1+r.IntN(len(entries)))].Name())
	data, _ := vfs.ReadFile(fs, path)
	if len(data) == 0 {
		return "", nil
	}
	f, err := fs.OpenFile(path, os.O_RDWR, 0)
	if errors.Is(err, os.ErrNotExist) { // The broker has just removed it.
		return "", nil
	} else if err != nil {
		return "", err
	}
	defer f.Close()
	at, kinds := r.IntN(len(data)), 2
	if isDown {
		kinds = 4
	}
	switch r.IntN(kinds) {
	case 0:
		bit := byte(1) << r.IntN(8)
		what = fmt.Sprintf("flip the bit %#x at %d of %d in %s", bit, at, len(data), path)
		_, err = f.WriteAt([]byte{data[at] ^ bit}, int64(at))
	case 1:
		zeros := make([]byte, 1+r.IntN(len(data)-at))
		what = fmt.Sprintf("write %d zeros at %d of %d in %s", len(zeros), at, len(data), path)
		_, err = f.WriteAt(zeros, int64(at))
	case 2:
		what = fmt.Sprintf("cut at %d of %d %s", at, len(data), path)
		err = f.Truncate(int64(at))
	default:
		what = "remove " + path
		err = fs.Remove(path)
	}
	return what, errors.Join(err, f.Sync(), fs.SyncDir(dir))
}
