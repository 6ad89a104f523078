package objectstore

import (
	"errors"
	"fmt"
	"net/url"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/moldau-broker/moldau/logstore/vfs"
)

// Open returns the store that a URL names. It reads the key file and the settings of AWS. It makes no request and starts
// no goroutine.
//
//	s3://BUCKET/PREFIX?region=R&endpoint=https://HOST:PORT&addressing=virtual&sse=aws:kms&sse-key=ID&key-file=PATH
//	file:///PATH?key-file=PATH
//
// For S3 only the bucket is required; see [S3Config]. With key-file, the store is [Encrypted]. That file and a directory are in
// fsys. A URL with credentials is refused, and no error repeats the URL, so a URL that Open accepts may be logged.
func Open(address string, fsys vfs.FS) (s Store, err error) {
	at, err := parseURL(address)
	if err != nil {
		return nil, err
	}
	if s = NewDir(fsys, at.dir); at.dir == "" {
		if s, err = NewS3(at.s3); err != nil {
			return nil, err
		}
	}
	if at.keyFile == "" {
		return s, nil
	}
	text, err := vfs.ReadFile(fsys, at.keyFile)
	if err != nil {
		return nil, fmt.Errorf("key-file: %w", err)
	}
	keys, err := ParseKeys(text)
	if err != nil {
		return nil, fmt.Errorf("key-file %s: %w", at.keyFile, err)
	}
	return NewEncrypted(s, keys), nil
}

// CheckURL returns the error that [Open] would return for the text of a URL. It reads no file.
func CheckURL(address string) error {
	_, err := parseURL(address)
	return err
}

// location is a parsed URL.
type location struct {
	dir     string // Empty for S3.
	s3      S3Config
	keyFile string
}

var errCredentialsInURL = errors.New("the URL must not hold credentials; " + adviceForKeys)

func parseURL(address string) (at location, err error) {
	u, err := url.Parse(address)
	switch {
	case err != nil || u.Opaque != "" || u.Fragment != "" || u.Scheme != "s3" && u.Scheme != "file":
		return at, errors.New("write s3://BUCKET/PREFIX or file:///PATH")
	case strings.Contains(address, "@") && u.Scheme == "s3":
		return at, errCredentialsInURL
	case strings.Contains(strings.ToUpper(address), "AGE-SECRET-KEY-"):
		return at, errors.New("the URL must not hold a key; put it into a file, and name that in key-file")
	case u.Scheme == "s3":
		return parseS3URL(u)
	case u.Host != "" || u.User != nil || u.Path == "" || !parseQuery(u, map[string]*string{"key-file": &at.keyFile}):
		return at, errors.New("a directory needs three slashes, and its only parameter is key-file: file:///PATH")
	}
	if at.dir = filepath.FromSlash(u.Path); filepath.VolumeName(at.dir[1:]) != "" { // file:///C:/backup
		at.dir = at.dir[1:]
	}
	return at, nil
}

// parseQuery sets the fields from the parameters, and reports whether each is known and has one value. An empty key-file is
// an error, because a variable that is not set must not switch the encryption off.
func parseQuery(u *url.URL, fields map[string]*string) bool {
	query, err := url.ParseQuery(u.RawQuery)
	for name, values := range query {
		if fields[name] == nil || len(values) != 1 || name == "key-file" && values[0] == "" {
			return false
		}
		*fields[name] = values[0]
	}
	return err == nil
}

func parseS3URL(u *url.URL) (at location, err error) {
	cfg := &at.s3
	if cfg.Bucket, cfg.Prefix = u.Host, strings.Trim(u.Path, "/"); checkKey(cfg.Bucket) != nil || cfg.Prefix != "" && checkKey(cfg.Prefix) != nil {
		return at, errors.New("write s3://BUCKET/PREFIX?endpoint=URL&region=NAME; bucket and prefix may have letters, digits and -_.=+")
	}
	var endpoint string
	if !parseQuery(u, map[string]*string{
		"endpoint": &endpoint, "region": &cfg.Region, "addressing": &cfg.Addressing, "sse": &cfg.Encryption, "sse-key": &cfg.EncryptionKeyID, "key-file": &at.keyFile,
	}) {
		return at, errors.New("an S3 URL may have the parameters endpoint, region, addressing, sse, sse-key and key-file, each with one value; " +
			"credentials come from the environment")
	}
	if !slices.Contains(addressings, cfg.Addressing) {
		return at, errAddressing
	}
	if endpoint != "" {
		cfg.Endpoint, err = parseEndpoint(endpoint)
	}
	return at, err
}

func parseEndpoint(text string) (*url.URL, error) {
	e, err := url.Parse(strings.TrimSuffix(text, "/"))
	if err != nil || e.Scheme != "http" && e.Scheme != "https" || e.Host == "" || e.Path != "" || e.RawQuery != "" || e.User != nil {
		return nil, errors.New("write the endpoint as https://HOST:PORT or http://HOST:PORT")
	}
	return e, nil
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
		if length = size - offset; offset >= 0 && length > MaxToEndBytes {
			return 0, &TooLargeError{key, size}
		}
	}
	if offset < 0 || length < 0 || length > size-offset {
		return 0, fmt.Errorf("get %s, which has %d bytes: %w", key, size, ErrRange)
	}
	return length, nil
}
