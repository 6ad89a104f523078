package objectstore

import (
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/moldau-broker/moldau/internal/retry"
)

// Op is one of the four calls of a [Store].
type Op int8

// The calls of a store.
const (
	OpPut Op = iota
	OpGet
	OpList
	OpDelete
)

func (o Op) String() string { return [...]string{"put", "get", "list", "delete"}[o] }

// Call describes a call to [Mem]. The Key of a List is its prefix.
type Call struct {
	Op  Op
	Key string
}

// Fault is what goes wrong in a call to [Mem]. The zero value is no fault.
type Fault struct {
	Delay   time.Duration // Passes before the call takes effect.
	Hang    bool          // The call fails after StallTimeout, as a call to S3 without progress does.
	Err     error         // The call fails with this error.
	Applied bool          // A call that fails or hangs takes effect nevertheless.
	Corrupt bool          // A Get returns one wrong byte.
}

// Mem is a [Store] in memory, for tests. It starts no goroutine, so it works in a testing/synctest bubble.
type Mem struct {
	*memObjects
	faults atomic.Pointer[func(Call) Fault]
}

type memObjects struct {
	counts [OpDelete + 1]atomic.Int64
	mu     struct {
		sync.Mutex
		objects map[string]memObject
	}
}

type memObject struct {
	data     []byte // Never changed.
	modified time.Time
}

// NewMem returns an empty store without faults.
func NewMem() *Mem {
	m := &Mem{memObjects: new(memObjects)}
	m.mu.objects = map[string]memObject{}
	return m
}

// SetFaults sets the function that decides the fault of each call; nil means no faults. Several goroutines
// may call that function at once.
func (m *Mem) SetFaults(faults func(Call) Fault) { m.faults.Store(&faults) }

// With returns a store with the same objects and counts, and faults of its own.
func (m *Mem) With(faults func(Call) Fault) *Mem {
	view := &Mem{memObjects: m.memObjects}
	view.SetFaults(faults)
	return view
}

// Clone returns a store without faults that has a copy of the objects.
func (m *Mem) Clone() *Mem {
	m.mu.Lock()
	defer m.mu.Unlock()
	c := NewMem()
	maps.Copy(c.mu.objects, m.mu.objects)
	return c
}

// Count returns how many calls of a kind have begun.
func (m *Mem) Count(op Op) int { return int(m.counts[op].Load()) }

// Keys returns all keys, sorted.
func (m *Mem) Keys() []string {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.Sorted(maps.Keys(m.mu.objects))
}

// call runs apply under the lock, unless a fault prevents it.
func (m *Mem) call(ctx context.Context, c Call, apply func(Fault) error) (err error) {
	m.counts[c.Op].Add(1)
	if c.Op != OpList {
		err = CheckKey(c.Key)
	}
	var f Fault
	if faults := m.faults.Load(); faults != nil && *faults != nil {
		f = (*faults)(c)
	}
	if f.Delay > 0 {
		_ = retry.Sleep(ctx, f.Delay) // The next lines look at ctx.
	}
	if err != nil {
		return err
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if f.Applied || f.Err == nil && !f.Hang {
		m.mu.Lock()
		err = apply(f)
		m.mu.Unlock()
	}
	if f.Hang {
		if f.Err = retry.Sleep(ctx, StallTimeout); f.Err == nil {
			f.Err = ErrStalled
		}
	}
	if f.Err != nil {
		return fmt.Errorf("%v %s: %w", c.Op, c.Key, f.Err)
	}
	return err
}

// Put implements [Store].
func (m *Mem) Put(ctx context.Context, key string, body io.ReaderAt, size int64) error {
	data := make([]byte, size)
	if _, err := io.ReadFull(io.NewSectionReader(body, 0, size), data); err != nil {
		return err
	}
	return m.call(ctx, Call{OpPut, key}, func(Fault) error {
		m.mu.objects[key] = memObject{data, time.Now()}
		return nil
	})
}

// Get implements [Store].
func (m *Mem) Get(ctx context.Context, key string, offset, length int64) ([]byte, error) {
	var data []byte
	err := m.call(ctx, Call{OpGet, key}, func(f Fault) error {
		o, ok := m.mu.objects[key]
		if !ok {
			return fmt.Errorf("get %s: %w", key, ErrNotFound)
		}
		n, err := CheckRange(key, offset, length, int64(len(o.data)))
		if err != nil {
			return err
		}
		if data = slices.Clone(o.data[offset : offset+n]); f.Corrupt && n > 0 {
			data[n/2] ^= 0x40
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	return data, nil
}

// List implements [Store].
func (m *Mem) List(ctx context.Context, prefix, after string, limit int) ([]Object, error) {
	var found []Object
	err := m.call(ctx, Call{OpList, prefix}, func(Fault) error {
		for key, o := range m.mu.objects {
			if key > after && strings.HasPrefix(key, prefix) {
				found = append(found, Object{Key: key, Size: int64(len(o.data)), Modified: o.modified})
			}
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	slices.SortFunc(found, func(a, b Object) int { return strings.Compare(a.Key, b.Key) })
	if limit > 0 && len(found) > limit {
		found = found[:limit]
	}
	return found, nil
}

// Delete implements [Store].
func (m *Mem) Delete(ctx context.Context, key string) error {
	return m.call(ctx, Call{OpDelete, key}, func(Fault) error {
		delete(m.mu.objects, key)
		return nil
	})
}
