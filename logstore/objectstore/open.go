package objectstore

import (
	"errors"
	"fmt"
	"net/url"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/moldau-broker/moldau/logstore/vfs"
)

// Open returns the store that a URL names. It makes no request and starts no goroutine.
//
//	s3://BUCKET/PREFIX?region=R&endpoint=https://HOST:PORT&sse=aws:kms&sse-key=ID
//	file:///PATH
//
// For S3 only the bucket is required; see [S3Config]. A directory is in fsys. A URL with credentials
// is refused, and no error repeats the URL, so a URL that Open accepts may be logged.
func Open(address string, fsys vfs.FS) (Store, error) {
	u, err := url.Parse(address)
	switch {
	case err != nil || u.Opaque != "" || u.Fragment != "" || u.Scheme != "s3" && u.Scheme != "file":
		return nil, errors.New("write s3://BUCKET/PREFIX or file:///PATH")
	case strings.Contains(address, "@") && u.Scheme == "s3":
		return nil, errCredentialsInURL
	case u.Scheme == "s3":
		cfg, err := parseS3URL(u)
		if err != nil {
			return nil, err
		}
		return NewS3(cfg), nil
	case u.Host != "" || u.User != nil || u.RawQuery != "" || u.Path == "":
		return nil, errors.New("a directory needs three slashes and no parameters: file:///PATH")
	}
	path := filepath.FromSlash(u.Path)
	if filepath.VolumeName(path[1:]) != "" { // file:///C:/backup
		path = path[1:]
	}
	return NewDir(fsys, path), nil
}

var errCredentialsInURL = errors.New("the URL must not hold credentials; set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or AWS_SHARED_CREDENTIALS_FILE")

func parseS3URL(u *url.URL) (S3Config, error) {
	cfg := S3Config{Bucket: u.Host, Prefix: strings.Trim(u.Path, "/")}
	query, err := url.ParseQuery(u.RawQuery)
	if err != nil || checkKey(cfg.Bucket) != nil || cfg.Prefix != "" && checkKey(cfg.Prefix) != nil {
		return cfg, errors.New("write s3://BUCKET/PREFIX?endpoint=URL&region=NAME; bucket and prefix may have letters, digits and -_.=+")
	}
	var endpoint string
	fields := map[string]*string{"endpoint": &endpoint, "region": &cfg.Region, "sse": &cfg.Encryption, "sse-key": &cfg.EncryptionKeyID}
	for name, values := range query {
		if fields[name] == nil || len(values) != 1 {
			return cfg, errors.New("an S3 URL may have the parameters endpoint, region, sse and sse-key, each once; credentials come from the environment")
		}
		*fields[name] = values[0]
	}
	if endpoint == "" {
		return cfg, nil
	}
	e, err := url.Parse(strings.TrimSuffix(endpoint, "/"))
	if err != nil || e.Scheme != "http" && e.Scheme != "https" || e.Host == "" || e.Path != "" || e.RawQuery != "" || e.User != nil {
		return cfg, errors.New("write the endpoint as https://HOST:PORT or http://HOST:PORT")
	}
	cfg.Endpoint = e
	return cfg, nil
}

var keyPart = regexp.MustCompile(`^[\w=+-][\w.=+-]*$`)

// checkKey refuses a key that could leave a directory, or that a server would store under another name.
func checkKey(key string) error {
	for part := range strings.SplitSeq(key, "/") {
		if !keyPart.MatchString(part) {
			return fmt.Errorf("%q is not a valid key of an object", key)
		}
	}
	return nil
}

// checkRange returns the length of a range in an object of size bytes.
func checkRange(key string, offset, length, size int64) (int64, error) {
	if length == ToEnd {
		length = size - offset
	}
	if offset < 0 || length < 0 || length > size-offset {
		return 0, fmt.Errorf("get %s, which has %d bytes: %w", key, size, ErrRange)
	}
	return length, nil
}
