package objectstore

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strings"
	"sync"
	"time"
	"unicode"

	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/minio/minio-go/v7/pkg/s3utils"
	"github.com/minio/minio-go/v7/pkg/signer"

	"github.com/moldau-broker/moldau/internal/roots"
)

// StallTimeout is how long a call to S3 may send and receive nothing before it fails. The whole call
// has no limit, because a large object on a slow link needs minutes.
const StallTimeout = 30 * time.Second

var errStalled = fmt.Errorf("no progress for %v", StallTimeout)

// S3Config says where the objects of an [S3] are. Only Bucket is required.
type S3Config struct {
	Bucket string
	Prefix string // The folder of all keys, without a slash at either end.
	// Endpoint has the scheme and the host of a server. Default: that of AWS's settings, or Amazon's.
	Endpoint *url.URL
	Region   string // Default: AWS_REGION, AWS_DEFAULT_REGION, that of the profile, or us-east-1.
	// Addressing is "virtual" for the bucket in the host name, or "path". Default: the profile's addressing_style, or else
	// virtual at Amazon and path elsewhere.
	Addressing string
	// Encryption and EncryptionKeyID are sent as x-amz-server-side-encryption and its KMS key id.
	Encryption, EncryptionKeyID string
	// Transport sends the requests. The default honours HTTPS_PROXY, AWS_CA_BUNDLE and SSL_CERT_FILE.
	Transport http.RoundTripper
}

var (
	addressings   = []string{"", "auto", "path", "virtual"}
	errAddressing = errors.New("addressing must be virtual, for the bucket in the host name, or path")
)

// S3 is a [Store] in a bucket. awslogin.go says where its credentials come from.
type S3 struct {
	cfg    S3Config
	prefix string  // Empty, or ends with a slash.
	base   url.URL // Of the bucket.
	client *http.Client

	// The lock is held while credentials are fetched, so that only one call fetches them.
	mu struct {
		sync.Mutex
		identity // Its provider is nil if the next call must look for credentials.
	}
}

// NewS3 returns the store in a bucket. It reads the settings of AWS, and fails for those that it cannot honour. It makes no request.
func NewS3(cfg S3Config) (*S3, error) {
	name, _ := profileName()
	p, err := readProfile(name)
	if err == nil && cfg.Endpoint == nil {
		cfg.Endpoint, err = p.endpoint("S3")
	}
	if err == nil && cfg.Transport == nil {
		cfg.Transport, err = newTransport(p)
	}
	if err != nil {
		return nil, err
	}
	cfg.Region = cmp.Or(cfg.Region, os.Getenv("AWS_REGION"), os.Getenv("AWS_DEFAULT_REGION"), p["region"], "us-east-1")
	if cfg.Addressing = cmp.Or(cfg.Addressing, p["addressing_style"]); !slices.Contains(addressings, cfg.Addressing) {
		return nil, fmt.Errorf("addressing_style of the profile %s: %w", name, errAddressing)
	}
	s := &S3{cfg: cfg, base: bucketURL(cfg), client: &http.Client{
		Transport: cfg.Transport,
		// A redirect names another region, for which the signature is wrong.
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}}
	if cfg.Prefix != "" {
		s.prefix = cfg.Prefix + "/"
	}
	return s, nil
}

func newTransport(p profile) (http.RoundTripper, error) {
	authorities, err := p.authorities()
	return roots.Transport(&http.Transport{
		Proxy: http.ProxyFromEnvironment, DialContext: (&net.Dialer{Timeout: 10 * time.Second}).DialContext,
		TLSClientConfig: &tls.Config{RootCAs: authorities}, MaxIdleConnsPerHost: 32, IdleConnTimeout: time.Minute, DisableCompression: true,
	}), err
}

func bucketURL(cfg S3Config) url.URL {
	server := cmp.Or(cfg.Endpoint, &url.URL{Scheme: "https", Host: amazonHost("s3", cfg.Region)})
	fitsAmazon := cfg.Endpoint == nil && !strings.Contains(cfg.Bucket, ".") // Amazon's certificate does not cover a bucket with a dot.
	if cfg.Addressing == "virtual" || cfg.Addressing != "path" && fitsAmazon {
		return url.URL{Scheme: server.Scheme, Host: cfg.Bucket + "." + server.Host, Path: "/"}
	}
	return url.URL{Scheme: server.Scheme, Host: server.Host, Path: "/" + cfg.Bucket + "/"}
}

// credentials returns the keys with which to sign.
func (s *S3) credentials(ctx context.Context) (credentials.Value, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.provider != nil && !s.mu.provider.IsExpired() {
		return s.mu.Value, nil
	}
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	id, err := login{&credentials.CredContext{Client: s.client, Context: ctx}, s.cfg.Region}.find()
	if err != nil {
		return credentials.Value{}, fmt.Errorf("%w: %s", ErrDenied, printable(err.Error()))
	}
	s.mu.identity = id
	return id.Value, nil
}

// printable removes what could end a line of the log, or steer a terminal, from a text that a server has sent.
func printable(text string) string {
	return strings.Map(func(c rune) rune {
		if !unicode.IsPrint(c) {
			return ' '
		}
		return c
	}, text)
}

type s3Request struct {
	method string
	key    string     // Unused for a listing.
	query  url.Values // Only a listing has one.
	header http.Header
	body   io.ReaderAt
	size   int64
}

// do sends a request. If the server accepts it, do passes the response to read, which may be nil.
func (s *S3) do(ctx context.Context, r s3Request, read func(*http.Response) error) (err error) {
	what := "list " + r.query.Get("prefix")
	if r.query == nil {
		if what = strings.ToLower(r.method) + " " + s.prefix + r.key; checkKey(r.key) != nil {
			return checkKey(r.key)
		}
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	stall := time.AfterFunc(StallTimeout, func() { cancel(errStalled) })
	defer stall.Stop()
	defer func() {
		if u, ok := errors.AsType[*url.Error](err); ok {
			err = u.Err
		}
		if err != nil {
			err = fmt.Errorf("%s in the bucket %s at %s: %w", what, s.cfg.Bucket, s.base.Host, cmp.Or(context.Cause(ctx), err))
		}
	}()
	req, err := s.newRequest(ctx, r)
	if err != nil {
		return err
	}
	if r.size > 0 {
		body := &progressReader{from: io.NewSectionReader(r.body, 0, r.size), stall: stall}
		// The transport may go on reading after an early response, when the caller has freed r.body.
		defer func() { _ = body.Close() }()
		req.Body, req.ContentLength = body, r.size
	}
	resp, err := s.client.Do(req)
	if _, unknown := errors.AsType[x509.UnknownAuthorityError](err); unknown {
		return fmt.Errorf("%w; name the server's authority in AWS_CA_BUNDLE", errors.Unwrap(err))
	}
	if err != nil {
		return err
	}
	raw := resp.Body
	defer raw.Close()
	resp.Body = &progressReader{from: raw, stall: stall}
	if resp.StatusCode/100 != 2 {
		return s.refusal(resp, r.query == nil)
	}
	if read != nil {
		err = read(resp)
	}
	_, _ = io.CopyN(io.Discard, resp.Body, 4<<10) // Only a response that was read to its end leaves the connection usable.
	return err
}

func (s *S3) newRequest(ctx context.Context, r s3Request) (*http.Request, error) {
	keys, err := s.credentials(ctx)
	if err != nil {
		return nil, err
	}
	u := s.base
	if r.query == nil {
		u.Path += s.prefix + r.key
	}
	u.RawPath, u.RawQuery = s3utils.EncodePath(u.Path), s3utils.QueryEncode(r.query)
	req, err := http.NewRequestWithContext(ctx, r.method, u.String(), http.NoBody)
	if err != nil {
		return nil, err
	}
	if r.header != nil {
		req.Header = r.header
	}
	req.Header.Set("User-Agent", "moldau")
	req.Header.Set("X-Amz-Content-Sha256", "UNSIGNED-PAYLOAD") // The signature covers Content-MD5.
	return signer.SignV4(*req, keys.AccessKeyID, keys.SecretAccessKey, keys.SessionToken, s.cfg.Region), nil
}

// refusal returns the error for a response that is no success.
func (s *S3) refusal(resp *http.Response, forObject bool) error {
	var answer struct{ Code, Message string }
	_ = xml.NewDecoder(io.LimitReader(resp.Body, 64<<10)).Decode(&answer) // A proxy may send HTML; the status remains.
	text := strings.TrimSpace(printable(fmt.Sprintf("%d %.60s %.200s", resp.StatusCode, cmp.Or(answer.Code, http.StatusText(resp.StatusCode)), answer.Message)))
	if region := resp.Header.Get("X-Amz-Bucket-Region"); region != "" && region != s.cfg.Region {
		return fmt.Errorf("%s; add region=%.60s to the URL", text, printable(region))
	}
	switch {
	case answer.Code == "NoSuchKey" && forObject: // A bare 404 may come from a proxy, or mean the bucket.
		return ErrNotFound
	case resp.StatusCode == http.StatusRequestedRangeNotSatisfiable:
		return ErrRange
	case resp.StatusCode == http.StatusForbidden, resp.StatusCode == http.StatusUnauthorized, answer.Code == "ExpiredToken":
		s.mu.Lock()
		defer s.mu.Unlock()
		s.mu.provider = nil // The keys in the file may have been replaced.
		return fmt.Errorf("%w: %s", ErrDenied, text)
	}
	return errors.New(text)
}

// progressReader postpones a timer whenever bytes pass. It does not touch its source after Close.
type progressReader struct {
	stall *time.Timer

	mu   sync.Mutex // Held during a read, so that Close waits for it.
	from io.Reader  // Nil after Close.
}

func (p *progressReader) Read(b []byte) (int, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.from == nil {
		return 0, io.ErrClosedPipe
	}
	n, err := p.from.Read(b)
	if n > 0 {
		p.stall.Reset(StallTimeout)
	}
	return n, err
}

func (p *progressReader) Close() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.from = nil
	return nil
}
