package objectstore

import (
	"context"
	"crypto/md5"
	"encoding/base64"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"
)

// maxObjectBytes is the limit of S3 for an object that one PUT writes.
const maxObjectBytes = 5 << 30

// Put implements [Store]. It sends Content-MD5, the only checksum that all servers which we tried check.
func (s *S3) Put(ctx context.Context, key string, body io.ReaderAt, size int64) error {
	if size > maxObjectBytes {
		return fmt.Errorf("put %s: %d bytes are more than one object may have", key, size)
	}
	sum := md5.New()
	if _, err := io.CopyN(sum, io.NewSectionReader(body, 0, size), size); err != nil {
		return fmt.Errorf("put %s: %w", key, err)
	}
	header := http.Header{"Content-Md5": {base64.StdEncoding.EncodeToString(sum.Sum(nil))}, "Content-Type": {"application/octet-stream"}}
	if s.cfg.Encryption != "" {
		header.Set("X-Amz-Server-Side-Encryption", s.cfg.Encryption)
	}
	if s.cfg.EncryptionKeyID != "" {
		header.Set("X-Amz-Server-Side-Encryption-Aws-Kms-Key-Id", s.cfg.EncryptionKeyID)
	}
	return s.do(ctx, s3Request{method: http.MethodPut, key: key, header: header, body: body, size: size}, nil)
}

// Get implements [Store].
func (s *S3) Get(ctx context.Context, key string, offset, length int64) (data []byte, err error) {
	if offset < 0 || length < ToEnd || max(offset, length) > maxObjectBytes {
		return nil, fmt.Errorf("get %s: %w", key, ErrRange)
	}
	// HTTP has no empty range, so a range that may be empty begins one byte earlier.
	first, header := offset, http.Header{}
	if length <= 0 && offset > 0 {
		first--
	}
	if length == ToEnd && offset > 0 {
		header.Set("Range", fmt.Sprintf("bytes=%d-", first))
	} else if offset+length > 0 {
		header.Set("Range", fmt.Sprintf("bytes=%d-%d", first, offset+length-1))
	}
	err = s.do(ctx, s3Request{method: http.MethodGet, key: key, header: header}, func(resp *http.Response) error {
		from, size, err := parseContentRange(resp)
		if err != nil {
			return err
		}
		n, err := checkRange(key, offset, length, size)
		if err != nil {
			return err
		}
		if from != first || size > maxObjectBytes {
			return fmt.Errorf("asked for byte %d on, and the server sent byte %d on of %d", first, from, size)
		}
		if data, err = readArrived(resp.Body, offset-first+n); err == nil {
			data = data[offset-first:]
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	return data, nil
}

// readArrived reads n bytes. Beyond the size of a pack, it takes memory only for twice the bytes that have arrived.
func readArrived(r io.Reader, n int64) (data []byte, err error) {
	for have := 0; int64(have) < n; have = len(data) {
		more := int(min(n-int64(have), max(int64(have), 32<<20)))
		data = slices.Grow(data, more)[:have+more]
		if _, err := io.ReadFull(r, data[have:]); err != nil {
			return nil, err
		}
	}
	return data, nil
}

// parseContentRange returns the position of a response's first byte, and the size of the whole object.
// The status does not matter, because rclone answers a range with 200.
func parseContentRange(resp *http.Response) (from, size int64, err error) {
	header := resp.Header.Get("Content-Range")
	if header == "" && resp.StatusCode == http.StatusOK && resp.ContentLength >= 0 {
		return 0, resp.ContentLength, nil
	}
	var last int64
	if _, err := fmt.Sscanf(header, "bytes %d-%d/%d", &from, &last, &size); err != nil || size < 0 {
		return 0, 0, fmt.Errorf("the response has no length, or the invalid Content-Range %.100q", header)
	}
	return from, size, nil
}

// listPage is the response to ListObjectsV2.
type listPage struct {
	XMLName               xml.Name `xml:"ListBucketResult"` // A proxy's page must not count as an empty bucket.
	IsTruncated           bool
	NextContinuationToken string
	Contents              []struct {
		Key          string
		Size         int64
		LastModified time.Time
	}
}

const (
	maxKeyBytes = 1024 // The limit of S3.
	// maxEmptyPages ends an endless listing. A versioned bucket sends empty pages while it passes deleted objects.
	maxEmptyPages = 10_000
)

// List implements [Store].
func (s *S3) List(ctx context.Context, prefix, after string, limit int) ([]Object, error) {
	found, err := s.list(ctx, prefix, after, limit, func(key string) bool { return len(key) <= maxKeyBytes && checkKey(key) == nil })
	slices.SortFunc(found, func(a, b Object) int { return strings.Compare(a.Key, b.Key) }) // SeaweedFS sorts folder by folder.
	return found, err
}

// FindUnlisted returns the name of an object that List leaves out because no key can have that name, or "". It ignores
// the empty objects that stand for folders, and names that begin with a dot.
func (s *S3) FindUnlisted(ctx context.Context) (string, error) {
	found, err := s.list(ctx, "", "", 0, func(key string) bool {
		return checkKey(key) != nil && !strings.HasSuffix(key, "/") && !strings.HasPrefix(key, ".")
	})
	if len(found) == 0 {
		return "", err
	}
	return found[0].Key, nil
}

func (s *S3) list(ctx context.Context, prefix, after string, limit int, isWanted func(key string) bool) ([]Object, error) {
	query := url.Values{"list-type": {"2"}, "prefix": {s.prefix + prefix}}
	if after != "" {
		query.Set("start-after", s.prefix+after)
	}
	var found []Object
	tokens := map[string]bool{"": true}
	for emptyPages := 0; emptyPages < maxEmptyPages; emptyPages++ {
		if limit > 0 {
			query.Set("max-keys", strconv.Itoa(min(limit-len(found), 1000)))
		}
		var page listPage
		err := s.do(ctx, s3Request{method: http.MethodGet, query: query}, func(resp *http.Response) error {
			return xml.NewDecoder(io.LimitReader(resp.Body, 16<<20)).Decode(&page)
		})
		if err != nil {
			return nil, err
		}
		for _, c := range page.Contents {
			key, ok := strings.CutPrefix(c.Key, s.prefix)
			if !ok || !strings.HasPrefix(key, prefix) || key <= after || !isWanted(key) {
				continue
			}
			if emptyPages = 0; c.Size < 0 {
				return nil, fmt.Errorf("list %s: the server says that %s has %d bytes", prefix, key, c.Size)
			}
			if n := len(found); n > 0 && key <= found[n-1].Key && path.Dir(key) == path.Dir(found[n-1].Key) {
				return nil, fmt.Errorf("list %s: the server does not sort keys, so it cannot be used", prefix)
			}
			if found = append(found, Object{Key: key, Size: c.Size, Modified: c.LastModified}); len(found) == limit {
				return found, nil
			}
		}
		if !page.IsTruncated {
			return found, nil
		}
		if tokens[page.NextContinuationToken] {
			return nil, fmt.Errorf("list %s: the server cut the list and gave no way to continue", prefix)
		}
		tokens[page.NextContinuationToken] = true
		query.Set("continuation-token", page.NextContinuationToken)
	}
	return nil, fmt.Errorf("list %s: the server sends page after page without an object", prefix)
}

// Delete implements [Store].
func (s *S3) Delete(ctx context.Context, key string) error {
	if err := s.do(ctx, s3Request{method: http.MethodDelete, key: key}, nil); !errors.Is(err, ErrNotFound) {
		return err
	}
	return nil
}
