package logstore

import (
	"errors"
	"testing"
	"time"

	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// TestNewLogDoesNotInheritAHighWatermark crashes soon after a topic was deleted and created again. The
// checkpoint knows logs only by name, and its old entry would commit the new records.
func TestNewLogDoesNotInheritAHighWatermark(t *testing.T) {
	fs := vfs.NewMemFS()
	s, old := openLog(t, fs, Config{})
	appended := old.AppendAsFollower(time.Now(), plainBatch(5, time.Now(), "old"))
	old.SetHighWatermark(5)
	if err := errors.Join(appended, s.writeHighWatermarks(), s.DeleteLog(old)); err != nil {
		t.Fatal(err)
	}
	l := createLog(t, s, "t", 0, kafkaid.ID{9}, Config{})
	if err := errors.Join(l.AppendAsFollower(time.Now(), plainBatch(2, time.Now(), "new")), s.CloseWithoutFlush()); err != nil {
		t.Fatal(err)
	}
	if _, l = openLog(t, fs, Config{}); l.EndOffset() != 2 || l.HighWatermark() != 0 {
		t.Errorf("end %d and high watermark %d, want 2 and 0", l.EndOffset(), l.HighWatermark())
	}
}
