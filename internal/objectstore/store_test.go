package objectstore

import (
	"errors"
	"io"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/moldau-broker/moldau/internal/retry"
	"github.com/moldau-broker/moldau/logstore/vfs"
)

// TestContract runs the checks of `moldau remote check`, and some more, on each kind of store.
func TestContract(t *testing.T) {
	memFS := vfs.NewMemFS()
	memFS.MkdirAll("/store", 0o755)
	for name, s := range map[string]Store{
		"memory": NewMem(), "a directory": NewDir(vfs.OS, t.TempDir()), "a directory in memory": NewDir(memFS, "/store"),
		"S3": newTestS3(t, answer(fakeS3(NewMem()))), "encrypted S3": NewEncrypted(newTestS3(t, answer(fakeS3(NewMem()))), newKeys(t)),
	} {
		t.Run(name, func(t *testing.T) {
			ctx := t.Context()
			if err := Check(ctx, s, func(string, time.Duration) {}); err != nil {
				t.Fatal(err)
			}
			for _, key := range []string{"", "../x", "a//b", "a/", ".hidden", "a b"} {
				if PutBytes(ctx, s, key, nil) == nil {
					t.Errorf("the key %q was accepted", key)
				}
			}
			if s.Put(ctx, "short", strings.NewReader("abc"), 4) == nil {
				t.Error("a body that is too short was accepted")
			}
			PutBytes(ctx, s, "k", []byte("first"))
			PutBytes(ctx, s, "k", []byte("2nd"))
			got, err := GetAll(ctx, s, "k")
			if all, _ := s.List(ctx, "", "", 0); string(got) != "2nd" || len(all) != 1 {
				t.Errorf("got %q, %v and the objects %v", got, err, all)
			}
		})
	}
}

func TestCheckFindsBadStores(t *testing.T) {
	for want, fault := range map[string]func(Call) Fault{
		"read an object: get": func(c Call) Fault { return Fault{Err: map[Op]error{OpGet: ErrDenied}[c.Op]} },
		"wrong bytes":         func(Call) Fault { return Fault{Corrupt: true} },
		"delete objects":      func(c Call) Fault { return Fault{Err: map[Op]error{OpDelete: ErrDenied}[c.Op]} },
	} {
		if err := Check(t.Context(), NewMem().With(fault), func(string, time.Duration) {}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

func TestDirSurvivesPowerCut(t *testing.T) {
	disk := vfs.NewMemFS()
	disk.MkdirAll("/store", 0o755)
	disk.SyncDir("/")
	if err := PutBytes(t.Context(), NewDir(disk, "/store"), "a/b/c", []byte("x")); err != nil {
		t.Fatal(err)
	}
	after := NewDir(disk.SimulateCrash(rand.New(rand.NewPCG(1, 2)), vfs.CrashLoseAll), "/store")
	if got, err := GetAll(t.Context(), after, "a/b/c"); string(got) != "x" {
		t.Errorf("got %q, %v", got, err)
	}
}

func TestMissingDirIsAnOutage(t *testing.T) {
	d := NewDir(vfs.NewMemFS(), "/gone")
	_, get := GetAll(t.Context(), d, "k")
	_, list := d.List(t.Context(), "", "", 0)
	for _, err := range []error{get, list, PutBytes(t.Context(), d, "k", nil), d.Delete(t.Context(), "k")} {
		if err == nil || errors.Is(err, ErrNotFound) {
			t.Errorf("got %v", err)
		}
	}
}

func TestS3DistrustsAnswers(t *testing.T) {
	for name, h := range map[string]http.HandlerFunc{
		"a missing bucket": func(w http.ResponseWriter, _ *http.Request) {
			http.Error(w, "<Error><Code>NoSuchBucket</Code></Error>", http.StatusNotFound)
		},
		"a proxy's 404":  http.NotFound,
		"a proxy's page": func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, "<html>Please log in</html>") },
		"503":            func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusServiceUnavailable) },
		"a cut body": func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Range", "bytes 2-5/10")
			io.WriteString(w, "ab")
		},
		"a range that is ignored": func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Length", "10")
			io.WriteString(w, "0123456789")
		},
	} {
		s := newTestS3(t, answer(h))
		_, get := s.Get(t.Context(), "k", 2, 4)
		_, list := s.List(t.Context(), "", "", 0)
		if get == nil || list == nil || errors.Is(get, ErrNotFound) || errors.Is(get, ErrRange) {
			t.Errorf("%s: Get returned %v, and List %v", name, get, list)
		}
	}
}

// slowBody returns a byte every 20 s, and hangs after n bytes.
type slowBody struct {
	req *http.Request
	n   int
}

func (b *slowBody) Read([]byte) (int, error) {
	if b.n--; b.n < 0 {
		<-b.req.Context().Done()
	}
	if err := retry.Sleep(b.req.Context(), 20*time.Second); err != nil {
		return 0, err
	}
	return 1, nil
}

func TestS3FailsOnlyWithoutProgress(t *testing.T) {
	for sent, want := range map[int]error{5: nil, 3: errStalled} {
		s := newTestS3(t, roundTripFunc(func(r *http.Request) (*http.Response, error) {
			return &http.Response{StatusCode: http.StatusOK, ContentLength: 5, Body: io.NopCloser(&slowBody{r, sent})}, nil
		}))
		synctest.Test(t, func(t *testing.T) {
			if _, err := GetAll(t.Context(), s, "k"); !errors.Is(err, want) {
				t.Errorf("%d of 5 bytes: got %v, want %v", sent, err, want)
			}
		})
	}
}

func TestS3SignsAndAsksForEncryption(t *testing.T) {
	var got *http.Request
	s := newTestS3(t, nil)
	opened, err := Open("s3://logs/x?region=eu-west-1&sse=aws:kms&sse-key=k1", nil)
	if err != nil {
		t.Fatal(err)
	}
	s.cfg = opened.(*S3).cfg
	s.cfg.Transport = answer(func(_ http.ResponseWriter, r *http.Request) { got = r })
	s, _ = NewS3(s.cfg)
	PutBytes(t.Context(), s, "a+b", []byte("x"))
	auth := got.Header.Get("Authorization")
	if got.URL.String() != "https://logs.s3.eu-west-1.amazonaws.com/x/a%2Bb" || !strings.Contains(auth, "/eu-west-1/s3/") ||
		!strings.Contains(auth, "content-md5") || !strings.Contains(auth, "x-amz-server-side-encryption-aws-kms-key-id") {
		t.Errorf("got %v with %q", got.URL, auth)
	}
}

func TestOpenRefusesSecretsWithoutRepeatingThem(t *testing.T) {
	for _, url := range []string{
		"s3://key:hush@bucket", "s3://key:a/hush@bucket", "s3://bucket?secret=hush", "s3://bucket?hush", "s3://b?endpoint=https://u:hush@host",
		"s3://b?endpoint=https://u:hush%40host", "s3://b?endpoint=hush", "s3://b#hush", "https://hush", "file://hush/path", "s3://hush%zz", "s3://b/../hush",
	} {
		if _, err := Open(url, nil); err == nil || strings.Contains(err.Error(), "hush") {
			t.Errorf("%s: got %v", url, err)
		}
	}
}

func TestGuard(t *testing.T) {
	ctx, m, firstUses := t.Context(), NewMem(), 0
	ours := NewGuard(m, GuardConfig{ClusterID: "ours", OnFirstUse: func() error { firstUses++; return nil }})
	if err := errors.Join(PutBytes(ctx, ours, "a", nil), PutBytes(ctx, ours, "b", nil)); err != nil || firstUses != 1 {
		t.Fatalf("got %v after %d first uses", err, firstUses)
	}
	if err := NewGuard(m, GuardConfig{ClusterID: "other"}).Delete(ctx, "a"); !errors.Is(err, ErrForeign) {
		t.Errorf("another cluster got %v", err)
	}
	drill := NewGuard(m, GuardConfig{ClusterID: "ours", ReadOnly: func() bool { return true }})
	if _, err := GetAll(ctx, drill, "a"); err != nil || drill.Delete(ctx, "a") == nil || PutBytes(ctx, drill, "c", nil) == nil {
		t.Errorf("a drill may write, or may not read: %v", err)
	}
	if keys := m.Keys(); !slices.Equal(keys, []string{"a", "b", ClusterKey}) {
		t.Fatalf("the store has %q", keys)
	}
	for _, key := range m.Keys() {
		m.Delete(ctx, key)
	}
	_, get := GetAll(ctx, ours, "a")
	_, list := ours.List(ctx, "", "", 0)
	restarted := PutBytes(ctx, NewGuard(m, GuardConfig{ClusterID: "ours", Used: true}), "a", nil)
	if get == nil || errors.Is(get, ErrNotFound) || list == nil || restarted == nil || len(m.Keys()) > 0 {
		t.Errorf("an emptied store gave %v, %v and %v, and has %q", get, list, restarted, m.Keys())
	}
}
