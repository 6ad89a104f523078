package logstore

import (
	"bytes"
	"testing"

	"github.com/moldau-broker/moldau/internal/tagged/logreport"
	"github.com/moldau-broker/moldau/logstore/vfs"
)

func TestOnlyItsOwnIntactNotesOfLossesCount(t *testing.T) {
	for name, change := range map[string]func(*Log, []byte) []byte{
		"intact":        func(_ *Log, b []byte) []byte { return b },
		"another digit": func(_ *Log, b []byte) []byte { return bytes.Replace(b, []byte("4"), []byte("6"), 1) },
		"cut off":       func(_ *Log, b []byte) []byte { return b[:len(b)/2] },
		"another topic": func(l *Log, b []byte) []byte { return l.sealLossNotes([16]byte{9}, b[:bytes.IndexByte(b, '\n')]) },
	} {
		mem := vfs.NewMemFS()
		s, l := openLog(t, mem, Config{})
		mustAppend(t, l, producerBatch(7, 0, 0, 9, false, t0))
		l.NoteLosses(logreport.Loss{From: 3, To: 4})
		closeStore(t, s)
		damageFile(t, mem, l.filePath(lossNotesName), func(b []byte) []byte { return change(l, b) })
		s, l = openLog(t, mem, Config{})
		_, notAside := mem.Stat(l.filePath(lossNotesName + ".damaged"))
		if got, counts := l.NotedLosses(), name == "intact"; (len(got) == 1) != counts || (notAside != nil) != counts {
			t.Errorf("%s: the losses are %v; the copy: %v", name, got, notAside)
		}
		closeStore(t, s)
	}
}
