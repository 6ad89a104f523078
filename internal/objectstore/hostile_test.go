package objectstore

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net/http"
	"runtime"
	"strings"
	"testing"
	"unicode"
)

func allocatedBy(f func()) uint64 {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	f()
	runtime.ReadMemStats(&after)
	return after.TotalAlloc - before.TotalAlloc
}

func TestClaimedLengthTakesNoMemory(t *testing.T) {
	s := newTestS3(t, roundTripFunc(func(*http.Request) (*http.Response, error) {
		return &http.Response{StatusCode: http.StatusOK, ContentLength: 1 << 30, Body: io.NopCloser(strings.NewReader("little"))}, nil
	}))
	for _, length := range []int64{ToEnd, 1 << 30} {
		var err error
		if n := allocatedBy(func() { _, err = s.Get(t.Context(), "k", 0, length) }); n > 100<<20 || err == nil {
			t.Errorf("length %d: it has allocated %d bytes, and returned %v", length, n, err)
		}
	}
}

func TestLargeObjectIsCheckedFirst(t *testing.T) {
	m, data := NewMem(), randomBytes(MaxToEndBytes+1)
	for name, s := range map[string]Store{"plain": m, "encrypted": NewEncrypted(m, newKeys(t))} {
		must(t, PutBytes(t.Context(), s, "k", data))
		if _, err := GetAll(t.Context(), s, "k"); !errors.Is(err, ErrDamaged) {
			t.Errorf("%s: GetAll returned %v", name, err)
		}
		if must(t, CopyObject(t.Context(), s, "k", "copy")); !bytes.Equal(rawObject(t, s, "copy"), data) {
			t.Errorf("%s: the copy differs", name)
		}
		for _, verdict := range []error{nil, ErrDamaged} {
			got, err := GetLarge(t.Context(), s, "k", func(r io.Reader, size int64) error {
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

func TestEndlessListingEnds(t *testing.T) {
	for _, tokens := range []int{2, 1 << 30} {
		pages := 0
		s := newTestS3(t, answer(func(w http.ResponseWriter, _ *http.Request) {
			pages++
			fmt.Fprintf(w, "<ListBucketResult><IsTruncated>true</IsTruncated><NextContinuationToken>%d</NextContinuationToken></ListBucketResult>", pages%tokens)
		}))
		if _, err := s.List(t.Context(), "", "", 0); err == nil {
			t.Errorf("%d tokens: no error", tokens)
		}
	}
}

func TestFindUnlistedInABucket(t *testing.T) {
	s := newTestS3(t, answer(func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, "<ListBucketResult>")
		for _, key := range []string{"", ".keep", "folder/", "old.parquet", "part (1).parquet"} {
			fmt.Fprintf(w, "<Contents><Key>a/b/%s</Key></Contents>", key)
		}
		fmt.Fprint(w, "</ListBucketResult>")
	}))
	if name, err := s.FindUnlisted(t.Context()); name != "part (1).parquet" {
		t.Errorf("got %q, %v", name, err)
	}
}

// FuzzAnswer checks that no answer of a server gives a range of another length, an invalid key or size, or an error that
// steers a terminal.
func FuzzAnswer(f *testing.F) {
	var status uint16
	var header, body string
	s := newTestS3(f, answer(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Range", header)
		w.WriteHeader(200 + int(status%400))
		io.WriteString(w, body)
	}))
	f.Add(uint16(6), "bytes 2-5/10", "abcd")
	f.Add(uint16(203), "", "<Error><Code>a&#10;b</Code></Error>")
	f.Add(uint16(0), "", "<ListBucketResult><Contents><Key>a/b/../x</Key></Contents><Contents><Key>a/b/k</Key><Size>1</Size></Contents></ListBucketResult>")
	f.Add(uint16(0), "", "<ListBucketResult><Contents><Key>a/b/k</Key><Size>-1</Size></Contents></ListBucketResult>")
	f.Add(uint16(0), "bytes 0-0/24", "moldau store 1\ncluster.id=a\nnode.id=2\n")
	f.Fuzz(func(t *testing.T, a uint16, b, c string) {
		status, header, body = a, b, c
		data, getErr := s.Get(t.Context(), "k", 2, 4)
		found, listErr := s.List(t.Context(), "", "", 0)
		header = fmt.Sprintf("bytes 0-0/%d", len(body))
		owner, _ := Owner(t.Context(), s)
		if text := fmt.Sprint(getErr, listErr, owner); getErr == nil && len(data) != 4 || strings.ContainsFunc(text, unicode.IsControl) {
			t.Errorf("got %q and %q", data, text)
		}
		for _, o := range found {
			if checkKey(o.Key) != nil || o.Size < 0 {
				t.Errorf("it lists %+v", o)
			}
		}
	})
}
