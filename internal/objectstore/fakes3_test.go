package objectstore

import (
	"bytes"
	"crypto/md5"
	"encoding/base64"
	"encoding/xml"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
	"time"
)

// roundTripFunc is a transport without a network, which works in a synctest bubble.
type roundTripFunc func(*http.Request) (*http.Response, error)

func (f roundTripFunc) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }

func answer(h http.HandlerFunc) roundTripFunc {
	return func(r *http.Request) (*http.Response, error) {
		w := httptest.NewRecorder()
		h(w, r)
		return w.Result(), nil
	}
}

func newTestS3(t testing.TB, transport http.RoundTripper) *S3 {
	setAWS(t, "ACCESS_KEY_ID=key SECRET_ACCESS_KEY=secret", "", "")
	s, err := NewS3(S3Config{Bucket: "bucket", Prefix: "a/b", Endpoint: &url.URL{Scheme: "http", Host: "s3"}, Transport: transport})
	must(t, err)
	return s
}

// fakeS3 serves the bucket "bucket" from m, and lists two objects at a time. Real servers, which also
// check the signatures, are in integration/backup.
func fakeS3(m *Mem) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		key, q := strings.TrimPrefix(r.URL.Path, "/bucket/"), r.URL.Query()
		switch {
		case r.Method == http.MethodPut:
			data, _ := io.ReadAll(r.Body)
			if sum := md5.Sum(data); r.Header.Get("Content-MD5") != base64.StdEncoding.EncodeToString(sum[:]) {
				w.WriteHeader(http.StatusBadRequest)
				return
			}
			PutBytes(r.Context(), m, key, data)
		case r.Method == http.MethodDelete:
			m.Delete(r.Context(), key)
		case key == "":
			found, _ := m.List(r.Context(), q.Get("prefix"), max(q.Get("start-after"), q.Get("continuation-token")), 2)
			fmt.Fprint(w, xml.Header, "<ListBucketResult>")
			for _, o := range found {
				fmt.Fprintf(w, "<Contents><Key>%s</Key><Size>%d</Size><LastModified>2020-01-02T03:04:05.000Z</LastModified></Contents>", o.Key, o.Size)
			}
			if len(found) == 2 {
				fmt.Fprintf(w, "<IsTruncated>true</IsTruncated><NextContinuationToken>%s</NextContinuationToken>", found[1].Key)
			}
			fmt.Fprint(w, "</ListBucketResult>")
		default:
			data, err := m.Get(r.Context(), key, 0, ToEnd)
			if err != nil {
				http.Error(w, "<Error><Code>NoSuchKey</Code></Error>", http.StatusNotFound)
				return
			}
			http.ServeContent(w, r, "", time.Time{}, bytes.NewReader(data))
		}
	}
}
