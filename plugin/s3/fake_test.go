package s3

import (
	"bytes"
	"crypto/md5"
	"encoding/base64"
	"encoding/xml"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"

	"github.com/moldau-broker/moldau/internal/objectstore"
)

// roundTripFunc is a transport without a network, which works in a synctest bubble.
type roundTripFunc func(*http.Request) (*http.Response, error)

func (f roundTripFunc) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }

func respond(h http.HandlerFunc) roundTripFunc {
	return func(r *http.Request) (*http.Response, error) {
		w := httptest.NewRecorder()
		r = r.Clone(r.Context())
		if r.Body == nil { // As on a server.
			r.Body = http.NoBody
		}
		h(w, r)
		return w.Result(), nil
	}
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// openWith opens a bucket that sends all requests to the transport, also those for credentials.
func openWith(address string, transport http.RoundTripper) (*bucket, error) {
	s, err := Open(address, nil)
	if err != nil {
		return nil, err
	}
	b := s.(*bucket)
	b.http.Transport = watchdog{transport}
	b.credentialsHTTP = func() aws.HTTPClient { return &http.Client{Transport: transport} }
	return b, nil
}

func newTestBucket(t testing.TB, transport http.RoundTripper) *bucket {
	setAWS(t, "ACCESS_KEY_ID=key SECRET_ACCESS_KEY=secret", "", "")
	b, err := openWith("s3://bucket/a/b?endpoint=http://s3", transport)
	must(t, err)
	return b
}

// fakeS3 serves the bucket "bucket" from m, and lists two objects at a time. Real servers, which also
// check the signatures, are in integration/backup.
func fakeS3(m *objectstore.Mem) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		key, q := strings.Trim(strings.TrimPrefix(r.URL.Path, "/bucket"), "/"), r.URL.Query()
		switch {
		case r.Method == http.MethodPut:
			data, _ := io.ReadAll(r.Body)
			if sum := md5.Sum(data); r.Header.Get("Content-MD5") != base64.StdEncoding.EncodeToString(sum[:]) {
				w.WriteHeader(http.StatusBadRequest)
				return
			}
			objectstore.PutBytes(r.Context(), m, key, data)
		case r.Method == http.MethodDelete:
			m.Delete(r.Context(), key)
		case key == "":
			found, _ := m.List(r.Context(), q.Get("prefix"), max(q.Get("start-after"), q.Get("continuation-token")), 2)
			fmt.Fprint(w, xml.Header, "<ListBucketResult>")
			for _, o := range found {
				fmt.Fprintf(w, "<Contents><Key>%s</Key><Size>%d</Size><LastModified>2020-01-02T03:04:05.000Z</LastModified></Contents>", o.Key, o.Size)
			}
			if fmt.Fprintf(w, "<IsTruncated>%t</IsTruncated>", len(found) == 2); len(found) == 2 {
				fmt.Fprintf(w, "<NextContinuationToken>%s</NextContinuationToken>", found[1].Key)
			}
			fmt.Fprint(w, "</ListBucketResult>")
		default:
			data, err := m.Get(r.Context(), key, 0, objectstore.ToEnd)
			if err != nil {
				http.Error(w, "<Error><Code>NoSuchKey</Code></Error>", http.StatusNotFound)
				return
			}
			http.ServeContent(w, r, "", time.Time{}, bytes.NewReader(data))
		}
	}
}
