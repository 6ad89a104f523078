package s3

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"
	"time"
	"unicode"

	"github.com/moldau-broker/moldau/internal/objectstore"
	"github.com/moldau-broker/moldau/internal/objectstore/encrypted"
	"github.com/moldau-broker/moldau/internal/objectstore/storetest"
	"github.com/moldau-broker/moldau/internal/retry"
	"github.com/moldau-broker/moldau/internal/testkit/slow"
)

func TestContract(t *testing.T) {
	storetest.Run(t, newTestBucket(t, respond(fakeS3(objectstore.NewMem()))))

	text, err := encrypted.NewKeyFile()
	must(t, err)
	keys, err := encrypted.ParseKeys(text)
	must(t, err)
	storetest.Run(t, encrypted.New(newTestBucket(t, respond(fakeS3(objectstore.NewMem()))), keys))
}

func TestPutSignsOnlyPortableHeaders(t *testing.T) {
	setAWS(t, "ACCESS_KEY_ID=key SECRET_ACCESS_KEY=secret", "", "")
	var got *http.Request
	s, err := openWith("s3://logs/x?region=eu-west-1&sse=aws:kms&sse-key=k1", respond(func(_ http.ResponseWriter, r *http.Request) { got = r }))
	must(t, err)
	must(t, objectstore.PutBytes(t.Context(), s, "a+b", make([]byte, 3<<20)))
	auth := got.Header.Get("Authorization")
	if !strings.HasPrefix(got.URL.String(), "https://logs.s3.eu-west-1.amazonaws.com/x/a%2Bb") || !strings.Contains(auth, "/eu-west-1/s3/") ||
		!strings.Contains(auth, "content-md5") || !strings.Contains(auth, "x-amz-server-side-encryption-aws-kms-key-id") {
		t.Errorf("got %v with %q", got.URL, auth)
	}
	for _, unwanted := range []string{"checksum", "trailer", "aws-chunked", "accept-encoding", "expect"} {
		if strings.Contains(strings.ToLower(fmt.Sprint(got.Header)), unwanted) {
			t.Errorf("the request has %s: %v", unwanted, got.Header)
		}
	}
}

func TestErrorOfOneAttempt(t *testing.T) {
	const slowDown, noKey = "<Error><Code>SlowDown</Code><Message>Wait.</Message></Error>", "<Error><Code>NoSuchKey</Code></Error>"
	for name, tc := range map[string]struct {
		status       int
		region, body string
		want         string
		isFinal      bool
	}{
		"throttling":       {503, "", slowDown, "list a/b/ in the bucket bucket at http://s3: 503 SlowDown Wait.", false},
		"another region":   {301, "eu-west-1", "", "add region=eu-west-1 to the URL", false},
		"a proxy's denial": {403, "", "<html><p>No", "access denied: 403", true},
		"an expired token": {400, "", "<Error><Code>ExpiredToken</Code></Error>", "access denied: 400 ExpiredToken", true},
		"a missing key":    {404, "", noKey, "NoSuchKey", false},
		"a huge page":      {200, "", "<ListBucketResult>" + strings.Repeat(" ", maxDocumentBytes), "too large", false},
	} {
		requests := 0
		s := newTestBucket(t, respond(func(w http.ResponseWriter, _ *http.Request) {
			requests++
			w.Header().Set("X-Amz-Bucket-Region", tc.region)
			w.WriteHeader(tc.status)
			io.WriteString(w, tc.body)
		}))
		t.Setenv("AWS_MAX_ATTEMPTS", "5")
		_, err := s.List(t.Context(), "", "", 0)
		if !strings.Contains(fmt.Sprint(err), tc.want) || objectstore.IsFinal(err) != tc.isFinal || requests != 1 {
			t.Errorf("%s: got %v after %d requests", name, err, requests)
		}
	}
}

func allocatedBy(f func()) uint64 {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	f()
	runtime.ReadMemStats(&after)
	return after.TotalAlloc - before.TotalAlloc
}

func TestClaimedLengthTakesNoMemory(t *testing.T) {
	s := newTestBucket(t, roundTripFunc(func(*http.Request) (*http.Response, error) {
		return &http.Response{StatusCode: http.StatusOK, ContentLength: 1 << 30, Body: io.NopCloser(strings.NewReader("little"))}, nil
	}))
	for _, length := range []int64{objectstore.ToEnd, 1 << 30} {
		var err error
		if n := allocatedBy(func() { _, err = s.Get(t.Context(), "k", 0, length) }); n > 100<<20 || err == nil {
			t.Errorf("length %d: it has allocated %d bytes, and returned %v", length, n, err)
		}
	}
}

func TestEndlessListingEnds(t *testing.T) {
	slow.Test(t)
	for _, tokens := range []int{2, 1 << 30} {
		pages := 0
		s := newTestBucket(t, respond(func(w http.ResponseWriter, _ *http.Request) {
			pages++
			fmt.Fprintf(w, "<ListBucketResult><IsTruncated>true</IsTruncated><NextContinuationToken>%d</NextContinuationToken></ListBucketResult>", pages%tokens)
		}))
		if _, err := s.List(t.Context(), "", "", 0); err == nil {
			t.Errorf("%d tokens: no error", tokens)
		}
	}
}

func TestListingGoesOnAfterAThrottledPage(t *testing.T) {
	m, requests := objectstore.NewMem(), 0
	for key := range 7 {
		must(t, objectstore.PutBytes(t.Context(), m, fmt.Sprint("a/b/", key), nil))
	}
	s := newTestBucket(t, respond(func(w http.ResponseWriter, r *http.Request) {
		if requests++; requests%2 == 0 {
			http.Error(w, "<Error><Code>SlowDown</Code></Error>", http.StatusServiceUnavailable)
			return
		}
		fakeS3(m)(w, r)
	}))
	synctest.Test(t, func(t *testing.T) {
		if found, err := s.List(t.Context(), "", "", 0); len(found) != 7 || requests != 7 {
			t.Errorf("got %d of 7 objects with %d requests: %v", len(found), requests, err)
		}
	})
}

func TestFindUnlistedInABucket(t *testing.T) {
	s := newTestBucket(t, respond(func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, "<ListBucketResult><IsTruncated>false</IsTruncated>")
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
	s := newTestBucket(f, respond(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Range", header)
		w.WriteHeader(200 + int(status%400))
		io.WriteString(w, body)
	}))
	f.Add(uint16(6), "bytes 2-5/10", "abcd")
	f.Add(uint16(203), "", "<Error><Code>a&#10;b</Code></Error>")
	f.Add(uint16(0), "", "<ListBucketResult><IsTruncated>false</IsTruncated><Contents><Key>a/b/../x</Key></Contents><Contents><Key>a/b/k</Key><Size>1</Size></Contents></ListBucketResult>")
	f.Add(uint16(0), "", "<ListBucketResult><IsTruncated>false</IsTruncated><Contents><Key>a/b/k</Key><Size>-1</Size></Contents></ListBucketResult>")
	f.Add(uint16(0), "bytes 0-0/24", "moldau store 1\ncluster.id=a\nnode.id=2\n")
	f.Fuzz(func(t *testing.T, a uint16, b, c string) {
		status, header, body = a, b, c
		data, getErr := s.Get(t.Context(), "k", 2, 4)
		found, listErr := s.List(t.Context(), "", "", 0)
		header = fmt.Sprintf("bytes 0-0/%d", len(body))
		owner, _ := objectstore.Owner(t.Context(), s)
		if text := fmt.Sprint(getErr, listErr, owner); getErr == nil && len(data) != 4 || strings.ContainsFunc(text, unicode.IsControl) {
			t.Errorf("got %q and %q", data, text)
		}
		for _, o := range found {
			if objectstore.CheckKey(o.Key) != nil || o.Size < 0 {
				t.Errorf("it lists %+v", o)
			}
		}
	})
}

func TestDistrustsAnswers(t *testing.T) {
	for name, h := range map[string]http.HandlerFunc{
		"a missing bucket": func(w http.ResponseWriter, _ *http.Request) {
			http.Error(w, "<Error><Code>NoSuchBucket</Code></Error>", http.StatusNotFound)
		},
		"an empty page":  func(http.ResponseWriter, *http.Request) {},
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
		s := newTestBucket(t, respond(h))
		_, get := s.Get(t.Context(), "k", 2, 4)
		_, list := s.List(t.Context(), "", "", 0)
		if get == nil || list == nil || errors.Is(get, objectstore.ErrNotFound) || errors.Is(get, objectstore.ErrRange) {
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

func TestFailsOnlyWithoutProgress(t *testing.T) {
	for sent, want := range map[int]error{5: nil, 3: objectstore.ErrStalled} {
		s := newTestBucket(t, roundTripFunc(func(r *http.Request) (*http.Response, error) {
			return &http.Response{StatusCode: http.StatusOK, ContentLength: 5, Body: io.NopCloser(&slowBody{r, sent})}, nil
		}))
		synctest.Test(t, func(t *testing.T) {
			if _, err := objectstore.GetAll(t.Context(), s, "k"); !errors.Is(err, want) {
				t.Errorf("%d of 5 bytes: got %v, want %v", sent, err, want)
			}
		})
	}
}
