package objectstore

import (
	"errors"
	"fmt"
	"net/url"
	"regexp"
	"slices"
	"strings"

	"github.com/moldau-broker/moldau/internal/fileurl"
	"github.com/moldau-broker/moldau/logstore/vfs"
)

// Open returns the store that a URL names, if that is an unencrypted directory in fsys. The function of the same name
// in plugin/s3 opens all URLs.
func Open(address string, fsys vfs.FS) (Store, error) {
	at, err := ParseURL(address)
	if err != nil {
		return nil, err
	}
	if at.Dir == "" || at.KeyFile != "" {
		return nil, errors.New("s3:// and key-file need a plug-in that this program lacks; " +
			"add s3.Plugin() from github.com/moldau-broker/moldau/plugin/s3")
	}
	return NewDir(fsys, at.Dir), nil
}

// CheckURL returns the error of [ParseURL].
func CheckURL(address string) error {
	_, err := ParseURL(address)
	return err
}

// Location is a parsed URL of a store.
type Location struct {
	Dir     string     // Empty for S3.
	S3      S3Location // Zero for a directory.
	KeyFile string     // The path of the keys that encrypt the store, or "".
}

// S3Location says where the objects of a store in S3 are. Only Bucket is required.
type S3Location struct {
	Bucket   string
	Prefix   string // The folder of all keys, without a slash at either end.
	Endpoint string // The scheme and the host of a server.
	Region   string
	// Addressing is "virtual" for the bucket in the host name, or "path". With "" or "auto" the client chooses.
	Addressing string
	// Encryption and EncryptionKeyID are sent as x-amz-server-side-encryption and its KMS key id.
	Encryption, EncryptionKeyID string
}

var errCredentialsInURL = errors.New("the URL must not hold credentials; " +
	"set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or AWS_SHARED_CREDENTIALS_FILE")

// ParseURL parses the URL of a store. It reads no file.
//
//	s3://BUCKET/PREFIX?region=R&endpoint=https://HOST:PORT&addressing=virtual&sse=aws:kms&sse-key=ID&key-file=PATH
//	file:///PATH?key-file=PATH
//
// It rejects a URL with credentials, and no error repeats the URL. So a URL that it accepts may be logged.
func ParseURL(address string) (at Location, err error) {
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
	case u.Host != "" || u.User != nil || u.Path == "" || !parseQuery(u, map[string]*string{"key-file": &at.KeyFile}):
		return at, errors.New("a directory needs three slashes, and its only parameter is key-file: file:///PATH")
	}
	at.Dir = fileurl.Path(u.Path)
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

func parseS3URL(u *url.URL) (at Location, err error) {
	cfg := &at.S3
	if cfg.Bucket, cfg.Prefix = u.Host, strings.Trim(u.Path, "/"); CheckKey(cfg.Bucket) != nil || cfg.Prefix != "" && CheckKey(cfg.Prefix) != nil {
		return at, errors.New("write s3://BUCKET/PREFIX?endpoint=URL&region=NAME; bucket and prefix may have letters, digits and -_.=+")
	}
	if !parseQuery(u, map[string]*string{
		"endpoint": &cfg.Endpoint, "region": &cfg.Region, "addressing": &cfg.Addressing, "sse": &cfg.Encryption, "sse-key": &cfg.EncryptionKeyID, "key-file": &at.KeyFile,
	}) {
		return at, errors.New("an S3 URL may have the parameters endpoint, region, addressing, sse, sse-key and key-file, each with one value; " +
			"credentials come from the environment")
	}
	if !slices.Contains([]string{"", "auto", "path", "virtual"}, cfg.Addressing) {
		return at, errors.New("addressing must be virtual, for the bucket in the host name, or path")
	}
	if cfg.Endpoint != "" {
		err = CheckEndpoint(cfg.Endpoint)
	}
	return at, err
}

// CheckEndpoint rejects the URL of a server if it has more than a scheme, a host and a port. The error does not repeat
// the URL, which may have a password.
func CheckEndpoint(text string) error {
	e, err := url.Parse(strings.TrimSuffix(text, "/"))
	if err != nil || e.Scheme != "http" && e.Scheme != "https" || e.Host == "" || e.Path != "" || e.RawQuery != "" || e.User != nil {
		return errors.New("write the endpoint as https://HOST:PORT or http://HOST:PORT")
	}
	return nil
}

var keyPart = regexp.MustCompile(`^[\w=+-][\w.=+-]*$`)

// CheckKey rejects a key that could leave a directory, or that a server would store under another name.
func CheckKey(key string) error {
	for part := range strings.SplitSeq(key, "/") {
		if !keyPart.MatchString(part) {
			return fmt.Errorf("%q is not a valid key of an object", key)
		}
	}
	return nil
}

// CheckRange returns the length of a range in an object of size bytes, or the error that [Store.Get] must return.
func CheckRange(key string, offset, length, size int64) (int64, error) {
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
