package script

import (
	"errors"
	"reflect"
	"testing"
	"testing/synctest"
	"time"
)

// TestInbox checks that Poll returns the records that were put into a RecordQueue, and that their
// offsets are committed only once. It also checks that the queue keeps its first error.
func TestInbox(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		in, never := NewRecordQueue(), make(chan struct{})
		go func() {
			in.Put(never, "a", Record{Partition: 1, Offset: 4})
			in.Put(never, "a", Record{Partition: 1, Offset: 5})
			in.Put(never, "b", Record{Offset: 7})
		}()
		got, err := in.Poll(time.Second)
		if err != nil || len(got) != 3 || got[1].Offset != 5 {
			t.Fatalf("polled %v, %v", got, err)
		}
		refused := errors.New("refused")
		if err := in.CommitPolledOffsets(func(map[string]map[int]int64) error { return refused }); !errors.Is(err, refused) {
			t.Errorf("a refused commit: %v", err)
		}
		for _, want := range []map[string]map[int]int64{{"a": {1: 6}, "b": {0: 8}}, {}} {
			err := in.CommitPolledOffsets(func(offsets map[string]map[int]int64) error {
				if !reflect.DeepEqual(offsets, want) {
					t.Errorf("committed %v, want %v", offsets, want)
				}
				return nil
			})
			if err != nil {
				t.Error(err)
			}
		}

		first := errors.New("first")
		in.SetError(first)
		in.SetError(errors.New("second"))
		for range 2 {
			if _, err := in.Poll(time.Second); !errors.Is(err, first) {
				t.Errorf("after a failure: %v", err)
			}
		}
		done := make(chan struct{})
		close(done)
		in.Put(done, "a", Record{}) // Put must return because done is closed, although nobody polls.
	})
}
