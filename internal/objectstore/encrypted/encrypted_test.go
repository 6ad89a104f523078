package encrypted

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"filippo.io/age"

	"github.com/moldau-broker/moldau/internal/objectstore"
	"github.com/moldau-broker/moldau/internal/testkit/slow"
)

func newKeys(t testing.TB) Keys {
	text, err := NewKeyFile()
	must(t, err)
	keys, err := ParseKeys(text)
	must(t, err)
	return keys
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func randomBytes(n int) []byte {
	data := make([]byte, n)
	rand.NewChaCha8([32]byte{}).Read(data)
	return data
}

// rawObject returns an object of any size.
func rawObject(t testing.TB, s objectstore.Store, key string) []byte {
	data, err := objectstore.GetLarge(t.Context(), s, key, func(io.Reader, int64) error { return nil })
	must(t, err)
	return data
}

func stored(t testing.TB, m *objectstore.Mem, key string) []byte {
	data, err := m.Get(t.Context(), key, 0, objectstore.ToEnd)
	must(t, err)
	return data
}

func TestObjectsAreFilesOfAge(t *testing.T) {
	ctx, m, keys := t.Context(), objectstore.NewMem(), newKeys(t)
	e := New(m, keys)
	for _, size := range []int{0, 1, chunkBytes - 1, chunkBytes, chunkBytes + 1, 3 * chunkBytes, 3*chunkBytes + 7} {
		data := randomBytes(size)
		must(t, objectstore.PutBytes(ctx, e, "ours", data))
		r, err := age.Decrypt(bytes.NewReader(stored(t, m, "ours")), keys[0].identity)
		must(t, err)
		if got, err := io.ReadAll(r); err != nil || !bytes.Equal(got, data) {
			t.Errorf("age reads %d of %d bytes: %v", len(got), size, err)
		}

		r, err = age.EncryptReader(bytes.NewReader(data), &ageFile{key: keys[0], name: "theirs", size: int64(size)})
		must(t, err)
		file, _ := io.ReadAll(r)
		must(t, objectstore.PutBytes(ctx, m, "theirs", file))
		if listed, _ := e.List(ctx, "theirs", "", 0); listed[0].Size != int64(size) || !bytes.Equal(rawObject(t, e, "theirs"), data) {
			t.Errorf("a file of age with %d bytes is listed as %v, or read wrongly", size, listed)
		}
		edges := []int{0, 1, chunkBytes - 1, chunkBytes, 2*chunkBytes + 1, size, size + 1}
		for _, from := range edges {
			for _, to := range slices.DeleteFunc(slices.Clone(edges), func(to int) bool { return to < from }) {
				got, err := e.Get(ctx, "theirs", int64(from), int64(to-from))
				if to > size && !errors.Is(err, objectstore.ErrRange) || to <= size && (err != nil || !bytes.Equal(got, data[from:to])) {
					t.Errorf("bytes %d to %d of %d: got %d bytes, %v", from, to, size, len(got), err)
				}
			}
		}
	}
}

func TestRangeOfAnEncryptedObjectCostsOneRequest(t *testing.T) {
	m, keys := objectstore.NewMem(), newKeys(t)
	e, other := New(m, keys), New(m, keys)
	must(t, objectstore.PutBytes(t.Context(), e, "k", randomBytes(1<<20)))
	for i := range int64(10) {
		_, err := other.Get(t.Context(), "k", i*100_000, 100_000)
		must(t, err)
	}
	if n := m.Count(objectstore.OpGet); n != 11 {
		t.Errorf("ten ranges cost %d requests", n)
	}
	must(t, objectstore.PutBytes(t.Context(), e, "k", []byte("replaced")))
	if got, err := other.Get(t.Context(), "k", 2, 5); string(got) != "place" {
		t.Errorf("after the object was replaced: got %q, %v", got, err)
	}
}

func TestStoreCannotChangeAnEncryptedObject(t *testing.T) {
	ctx, m, keys := t.Context(), objectstore.NewMem(), newKeys(t)
	data := randomBytes(2*chunkBytes + 5)
	must(t, errors.Join(objectstore.PutBytes(ctx, New(m, keys), "k", data), objectstore.PutBytes(ctx, New(m, keys), "other", data)))
	sound, chunk := stored(t, m, "k"), func(i int) int { return headBytes + i*sealedChunkBytes }
	// The forger knows the public key, and not the secret one.
	forged, err := age.EncryptReader(bytes.NewReader(data), &ageFile{key: secretKey{identity: keys[0].identity, id: keys[0].id}, name: "k", size: int64(len(data))})
	must(t, err)
	forgery, _ := io.ReadAll(forged)
	harms := [][]byte{
		nil, sound[:100], sound[:chunk(2)], stored(t, m, "other"), forgery,
		slices.Concat(sound[:chunk(0)], sound[chunk(1):chunk(2)], sound[chunk(0):chunk(1)], sound[chunk(2):]),
	}
	for i := 0; i < len(sound); i += 1 + i/headBytes*1000 {
		flipped := slices.Clone(sound)
		flipped[i] ^= 1
		harms = append(harms, flipped)
	}
	for i, harmed := range harms {
		must(t, objectstore.PutBytes(ctx, m, "k", harmed))
		for _, length := range []int64{objectstore.ToEnd, int64(len(data))} {
			_, err := New(m, keys).Get(ctx, "k", 0, length)
			if errors.Is(err, objectstore.ErrKey) || !errors.Is(err, objectstore.ErrCorrupt) && !errors.Is(err, objectstore.ErrRange) {
				t.Errorf("harm %d, length %d: got %v", i, length, err)
			}
		}
	}
}

func TestWrongKeyChangesNothing(t *testing.T) {
	right, wrong := newKeys(t), newKeys(t)
	for name, tc := range map[string]struct {
		wrote, reads Keys
		want         string
	}{
		"no key":              {right, nil, "needs the key whose public key is " + right[0].id + "..., so add key-file"},
		"another key":         {right, wrong, "needs the key whose public key is " + right[0].id + "..., and key-file has only " + wrong[0].id},
		"a key and no cipher": {nil, right, "is not encrypted"},
	} {
		m := objectstore.NewMem()
		open := func(keys Keys) objectstore.Store {
			if keys == nil {
				return objectstore.NewGuard(m, objectstore.GuardConfig{ClusterID: "c"})
			}
			return objectstore.NewGuard(New(m, keys), objectstore.GuardConfig{ClusterID: "c"})
		}
		must(t, objectstore.PutBytes(t.Context(), open(tc.wrote), "a", []byte("secret")))
		s, puts := open(tc.reads), m.Count(objectstore.OpPut)
		_, get := s.Get(t.Context(), "a", 1, 1)
		for _, err := range []error{get, objectstore.PutBytes(t.Context(), s, "b", nil), s.Delete(t.Context(), "a")} {
			if !errors.Is(err, objectstore.ErrKey) || !strings.Contains(err.Error(), tc.want) || m.Count(objectstore.OpPut) != puts || m.Count(objectstore.OpDelete) > 0 {
				t.Errorf("%s: got %v", name, err)
			}
		}
	}
}

func TestKeyCanChange(t *testing.T) {
	ctx, m, old, next := t.Context(), objectstore.NewMem(), newKeys(t), newKeys(t)
	before, after := New(m, slices.Concat(old, next)), New(m, slices.Concat(next, old))
	must(t, errors.Join(objectstore.PutBytes(ctx, before, "old", []byte("1")), objectstore.PutBytes(ctx, after, "next", []byte("2"))))
	if got := string(rawObject(t, after, "old")) + string(rawObject(t, before, "next")); got != "12" {
		t.Errorf("got %q", got)
	}
	if _, err := objectstore.GetAll(ctx, New(m, old), "next"); !errors.Is(err, objectstore.ErrKey) {
		t.Errorf("the old key gets %v", err)
	}
}

func TestCopyChangesTheKey(t *testing.T) {
	ctx, from, m := t.Context(), objectstore.NewMem(), objectstore.NewMem()
	objects := map[string][]byte{objectstore.ClusterKey: []byte("moldau store 1\ncluster.id=c\n"), "a/empty": {}, "a/large": randomBytes(objectstore.MaxToEndBytes + 1), "b": {1}}
	for key, data := range objects {
		must(t, objectstore.PutBytes(ctx, from, key, data))
	}
	to, quiet := New(m, newKeys(t)), func(int, int) {}
	m.SetFaults(func(c objectstore.Call) objectstore.Fault {
		return objectstore.Fault{Err: map[objectstore.Call]error{{Op: objectstore.OpPut, Key: objectstore.ClusterKey}: objectstore.ErrDenied}[c]}
	})
	if err := objectstore.Copy(ctx, from, to, quiet); !errors.Is(err, objectstore.ErrDenied) {
		t.Fatalf("the interrupted copy returned %v", err)
	}
	m.SetFaults(nil)
	for _, other := range []objectstore.Store{New(m, newKeys(t)), m} {
		if objectstore.Copy(ctx, from, other, quiet) == nil {
			t.Error("a copy went on with another key")
		}
	}
	puts := m.Count(objectstore.OpPut)
	if must(t, objectstore.Copy(ctx, from, to, quiet)); m.Count(objectstore.OpPut) != puts+1 || objectstore.Copy(ctx, from, to, quiet) == nil {
		t.Error("objects were copied twice")
	}
	for key, data := range objects {
		if !bytes.Equal(rawObject(t, to, key), data) {
			t.Errorf("%s differs", key)
		}
	}
	err := objectstore.Copy(ctx, from, objectstore.NewMem(), func(int, int) { objectstore.PutBytes(ctx, from, "new", nil) })
	if err == nil || !strings.Contains(err.Error(), "has changed") {
		t.Errorf("a copy beside a writer returned %v", err)
	}
}

// FuzzEncrypted checks that a changed object gives the right bytes or an error.
func FuzzEncrypted(f *testing.F) {
	keys, m, data := newKeys(f), objectstore.NewMem(), randomBytes(chunkBytes+100)
	must(f, objectstore.PutBytes(f.Context(), New(m, keys), "k", data))
	sound := stored(f, m, "k")
	f.Add(uint32(0), uint16(0), []byte{}, int64(5), int64(objectstore.ToEnd))
	f.Add(uint32(140), uint16(3), []byte("-> a b\n\n"), int64(0), int64(70))
	f.Fuzz(func(t *testing.T, at uint32, cut uint16, patch []byte, offset, length int64) {
		from := int(at) % len(sound)
		must(t, objectstore.PutBytes(t.Context(), m, "k", slices.Concat(sound[:from], patch, sound[min(from+int(cut), len(sound)):])))
		if got, err := New(m, keys).Get(t.Context(), "k", offset, length); err == nil && !bytes.HasPrefix(data[offset:], got) {
			t.Error("it returned wrong bytes")
		}
	})
}

func TestLargeObjectIsCheckedFirst(t *testing.T) {
	slow.Test(t)
	m, data := objectstore.NewMem(), randomBytes(objectstore.MaxToEndBytes+1)
	for name, s := range map[string]objectstore.Store{"plain": m, "encrypted": New(m, newKeys(t))} {
		must(t, objectstore.PutBytes(t.Context(), s, "k", data))
		if _, err := objectstore.GetAll(t.Context(), s, "k"); !errors.Is(err, objectstore.ErrCorrupt) {
			t.Errorf("%s: objectstore.GetAll returned %v", name, err)
		}
		if must(t, objectstore.CopyObject(t.Context(), s, "k", "copy")); !bytes.Equal(rawObject(t, s, "copy"), data) {
			t.Errorf("%s: the copy differs", name)
		}
		for _, verdict := range []error{nil, objectstore.ErrCorrupt} {
			got, err := objectstore.GetLarge(t.Context(), s, "k", func(r io.Reader, size int64) error {
				if seen, _ := io.ReadAll(r); !bytes.Equal(seen, data) || size != int64(len(data)) {
					t.Errorf("%s: the check sees other bytes", name)
				}
				return verdict
			})
			if !errors.Is(err, verdict) || bytes.Equal(got, data) != (verdict == nil) {
				t.Errorf("%s: got %d bytes, %v", name, len(got), err)
			}
		}
	}
}
