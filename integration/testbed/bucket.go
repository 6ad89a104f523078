package testbed

import (
	"bytes"
	"cmp"
	"encoding/xml"
	"io"
	"io/fs"
	"net"
	"net/http"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"
)

// S3Port is the port of Router at which ServeS3 listens.
const S3Port = 9000

// ServeS3 serves the handler at Router until the test ends, and returns its endpoint. It also sets credentials in the
// environment, for the processes that the test starts later.
func ServeS3(t *testing.T, handler http.Handler) (endpoint string) {
	t.Helper()
	port := ":" + strconv.Itoa(S3Port)
	l, err := net.Listen("tcp", port)
	if err != nil {
		t.Fatal(err)
	}
	server := &http.Server{Handler: handler}
	go func() { _ = server.Serve(l) }() // It ends with Close.
	t.Cleanup(func() { _ = server.Close() })
	t.Setenv("AWS_ACCESS_KEY_ID", "key")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "secret")
	return "http://" + Router.IP + port
}

// Buckets is the part of S3 that Moldau uses. The object KEY of the bucket NAME is the file Dir/NAME/KEY. Every bucket
// exists, and every signature is accepted. It is safe for concurrent use.
type Buckets struct {
	Dir string

	mu sync.Mutex // It is held over I/O, so that no reader sees half of an object.
}

// ServeHTTP implements http.Handler.
func (b *Buckets) ServeHTTP(w http.ResponseWriter, req *http.Request) {
	if body, err := io.ReadAll(req.Body); err == nil {
		content, err := b.Execute(req, body)
		RespondS3(w, req, content, err)
	}
}

// Execute carries out a request, and returns the whole object or the list that it asks for.
func (b *Buckets) Execute(req *http.Request, body []byte) (content []byte, err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	file := filepath.Join(b.Dir, req.URL.Path)
	switch {
	case req.Method == http.MethodPut:
		return nil, cmp.Or(os.MkdirAll(filepath.Dir(file), 0o700), os.WriteFile(file, body, 0o600))
	case req.Method == http.MethodDelete:
		_ = os.Remove(file) // A missing object is no error.
		return nil, nil
	case req.URL.Query().Has("list-type"):
		return listObjects(os.DirFS(file), req)
	}
	return os.ReadFile(file)
}

// RespondS3 sends the result of Buckets.Execute.
func RespondS3(w http.ResponseWriter, req *http.Request, content []byte, err error) {
	if err != nil {
		http.Error(w, "<Error><Code>NoSuchKey</Code></Error>", http.StatusNotFound)
		return
	}
	http.ServeContent(w, req, "", time.Time{}, bytes.NewReader(content))
}

// listObjects answers ListObjectsV2, always in one page.
func listObjects(bucket fs.FS, req *http.Request) ([]byte, error) {
	type object struct {
		Key          string
		Size         int64
		LastModified time.Time
	}
	var page struct {
		XMLName     xml.Name `xml:"ListBucketResult"`
		IsTruncated bool
		Contents    []object
	}
	prefix, after := req.URL.Query().Get("prefix"), req.URL.Query().Get("start-after")
	_ = fs.WalkDir(bucket, path.Dir(prefix), func(key string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() || !strings.HasPrefix(key, prefix) || key <= after {
			return err // A missing folder gives an empty list.
		}
		info, err := entry.Info()
		if err == nil {
			page.Contents = append(page.Contents, object{key, info.Size(), info.ModTime()})
		}
		return err
	})
	slices.SortFunc(page.Contents, func(a, b object) int { return strings.Compare(a.Key, b.Key) })
	if most, err := strconv.Atoi(req.URL.Query().Get("max-keys")); err == nil {
		page.Contents = page.Contents[:min(most, len(page.Contents))]
	}
	return xml.Marshal(page)
}
