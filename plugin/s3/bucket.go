package s3

import (
	"context"
	"crypto/md5"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net/http"
	"path"
	"slices"
	"strings"

	"github.com/aws/aws-sdk-go-v2/aws"
	awsmiddleware "github.com/aws/aws-sdk-go-v2/aws/middleware"
	awss3 "github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
	smithyhttp "github.com/aws/smithy-go/transport/http"

	"github.com/moldau-broker/moldau/internal/objectstore"
)

// maxObjectBytes is the limit of S3 for an object that one PUT writes.
const maxObjectBytes = 5 << 30

// bucket is an [objectstore.Store] in S3. It checks each response, because a proxy or a faulty server may have sent it.
type bucket struct {
	*client
	prefix string // Empty, or ends with a slash.
}

func newBucket(at objectstore.S3Location) (*bucket, error) {
	c, err := newClient(at)
	if err != nil {
		return nil, err
	}
	return &bucket{client: c, prefix: strings.TrimPrefix(at.Prefix+"/", "/")}, nil
}

// Put implements [objectstore.Store]. It sends Content-MD5, the only checksum that all servers which we tried verify.
func (b *bucket) Put(ctx context.Context, key string, body io.ReaderAt, size int64) error {
	if err := objectstore.CheckKey(key); err != nil {
		return err
	}
	if size > maxObjectBytes {
		return fmt.Errorf("put %s: %d bytes are more than one object may have", key, size)
	}
	sum := md5.New()
	if _, err := io.CopyN(sum, io.NewSectionReader(body, 0, size), size); err != nil {
		return fmt.Errorf("put %s: %w", key, err)
	}
	return b.call(ctx, "put "+b.prefix+key, func(api *awss3.Client) error {
		_, err := api.PutObject(ctx, &awss3.PutObjectInput{
			Bucket:               &b.at.Bucket,
			Key:                  new(b.prefix + key),
			Body:                 io.NewSectionReader(body, 0, size),
			ContentLength:        &size,
			ContentMD5:           new(base64.StdEncoding.EncodeToString(sum.Sum(nil))),
			ServerSideEncryption: types.ServerSideEncryption(b.at.Encryption),
			SSEKMSKeyId:          optional(b.at.EncryptionKeyID),
		})
		return err
	})
}

// optional returns nil for "", so that the SDK leaves the parameter out.
func optional(text string) *string {
	if text == "" {
		return nil
	}
	return &text
}

// Get implements [objectstore.Store].
func (b *bucket) Get(ctx context.Context, key string, offset, length int64) (data []byte, err error) {
	if err := objectstore.CheckKey(key); err != nil {
		return nil, err
	}
	if offset < 0 || length < objectstore.ToEnd || max(offset, length) > maxObjectBytes {
		return nil, fmt.Errorf("get %s: %w", key, objectstore.ErrRange)
	}
	// HTTP has no empty range, so a range that may be empty begins one byte earlier.
	first := offset
	if length <= 0 && offset > 0 {
		first--
	}
	request := &awss3.GetObjectInput{Bucket: &b.at.Bucket, Key: new(b.prefix + key)}
	if length == objectstore.ToEnd && offset > 0 {
		request.Range = new(fmt.Sprintf("bytes=%d-", first))
	} else if offset+length > 0 {
		request.Range = new(fmt.Sprintf("bytes=%d-%d", first, offset+length-1))
	}
	err = b.call(ctx, "get "+b.prefix+key, func(api *awss3.Client) error {
		object, err := api.GetObject(ctx, request)
		if err != nil {
			return err
		}
		defer object.Body.Close()
		raw := awsmiddleware.GetRawResponse(object.ResultMetadata).(*smithyhttp.Response)
		from, size, err := parseContentRange(raw.Response)
		if err != nil {
			return err
		}
		n, err := objectstore.CheckRange(key, offset, length, size)
		if err != nil {
			return err
		}
		if from != first || size > maxObjectBytes {
			return fmt.Errorf("asked for byte %d on, and the server sent byte %d on of %d", first, from, size)
		}
		if data, err = readArrived(object.Body, offset-first+n); err != nil {
			return err
		}
		data = data[offset-first:]
		_, _ = io.CopyN(io.Discard, object.Body, 4<<10) // The connection is reused only after the end of the response.
		return nil
	})
	return data, err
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

// maxEmptyPages ends an endless listing. A versioned bucket sends empty pages while it passes deleted objects.
const maxEmptyPages = 10_000

// List implements [objectstore.Store].
func (b *bucket) List(ctx context.Context, prefix, after string, limit int) ([]objectstore.Object, error) {
	found, err := b.list(ctx, prefix, after, limit, func(key string) bool {
		return len(key) <= objectstore.MaxKeyBytes && objectstore.CheckKey(key) == nil
	})
	// SeaweedFS sorts folder by folder.
	slices.SortFunc(found, func(a, b objectstore.Object) int { return strings.Compare(a.Key, b.Key) })
	return found, err
}

// FindUnlisted returns the name of an object that List leaves out because no key can have that name, or "". It ignores
// the empty objects that stand for folders, and names that begin with a dot.
func (b *bucket) FindUnlisted(ctx context.Context) (string, error) {
	found, err := b.list(ctx, "", "", 0, func(key string) bool {
		return objectstore.CheckKey(key) != nil && !strings.HasSuffix(key, "/") && !strings.HasPrefix(key, ".")
	})
	if len(found) == 0 {
		return "", err
	}
	return found[0].Key, nil
}

// list does not use the SDK's paginator, which takes a truncated page without a token for the last page.
func (b *bucket) list(ctx context.Context, prefix, after string, limit int, isWanted func(key string) bool) (
	found []objectstore.Object, _ error,
) {
	request := &awss3.ListObjectsV2Input{Bucket: &b.at.Bucket, Prefix: new(b.prefix + prefix)}
	if after != "" {
		request.StartAfter = new(b.prefix + after)
	}
	tokens := map[string]bool{"": true}
	for emptyPages := 0; emptyPages < maxEmptyPages; emptyPages++ {
		if limit > 0 {
			request.MaxKeys = new(int32(min(limit-len(found), 1000)))
		}
		page, err := b.listPage(ctx, request)
		if err != nil {
			return nil, err
		}
		for _, c := range page.Contents {
			key, ok := strings.CutPrefix(aws.ToString(c.Key), b.prefix)
			if !ok || !strings.HasPrefix(key, prefix) || key <= after || !isWanted(key) {
				continue
			}
			o := objectstore.Object{Key: key, Size: aws.ToInt64(c.Size), Modified: aws.ToTime(c.LastModified)}
			if emptyPages = 0; o.Size < 0 {
				return nil, fmt.Errorf("list %s: the server says that %s has %d bytes", prefix, key, o.Size)
			}
			if n := len(found); n > 0 && key <= found[n-1].Key && path.Dir(key) == path.Dir(found[n-1].Key) {
				return nil, fmt.Errorf("list %s: the server does not sort keys, so it cannot be used", prefix)
			}
			if found = append(found, o); len(found) == limit {
				return found, nil
			}
		}
		if !*page.IsTruncated {
			return found, nil
		}
		token := aws.ToString(page.NextContinuationToken)
		if tokens[token] {
			return nil, fmt.Errorf("list %s: the server truncated the listing and gave no way to continue", prefix)
		}
		tokens[token], request.ContinuationToken = true, &token
	}
	return nil, fmt.Errorf("list %s: the server sends page after page without an object", prefix)
}

// listPage repeats the request for each page but the first. The caller of List could only begin again, so a long listing would
// never get through a server that throttles.
func (b *bucket) listPage(ctx context.Context, request *awss3.ListObjectsV2Input) (page *awss3.ListObjectsV2Output, _ error) {
	tries := 1
	if request.ContinuationToken != nil {
		tries = 5
	}
	err := objectstore.Retries(tries).Do(ctx, func() (err error) {
		page, err = b.requestPage(ctx, request)
		return err
	})
	return page, err
}

func (b *bucket) requestPage(ctx context.Context, request *awss3.ListObjectsV2Input) (page *awss3.ListObjectsV2Output, _ error) {
	err := b.call(ctx, "list "+*request.Prefix, func(api *awss3.Client) (err error) {
		page, err = api.ListObjectsV2(ctx, request)
		if hasCode(err, "NoSuchKey") { // The caller must not take that for a missing object.
			return errors.New("the server responds to a listing with NoSuchKey")
		}
		if err == nil && page.IsTruncated == nil { // The SDK would take a proxy's web page for an empty bucket.
			return errors.New("the response is not a listing of S3, because it lacks IsTruncated")
		}
		return err
	})
	return page, err
}

// Delete implements [objectstore.Store].
func (b *bucket) Delete(ctx context.Context, key string) error {
	if err := objectstore.CheckKey(key); err != nil {
		return err
	}
	err := b.call(ctx, "delete "+b.prefix+key, func(api *awss3.Client) error {
		_, err := api.DeleteObject(ctx, &awss3.DeleteObjectInput{Bucket: &b.at.Bucket, Key: new(b.prefix + key)})
		return err
	})
	if errors.Is(err, objectstore.ErrNotFound) {
		return nil
	}
	return err
}
