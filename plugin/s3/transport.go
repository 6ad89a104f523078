package s3

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"io"
	"net"
	"net/http"
	"time"

	"github.com/moldau-broker/moldau/internal/objectstore"
	"github.com/moldau-broker/moldau/internal/roots"
)

// maxDocumentBytes limits a listing or an error, which the SDK reads into memory. A full page has at most 2 MB.
const maxDocumentBytes = 16 << 20

// newHTTPClient returns the client for requests to S3. It trusts caBundle, or [roots.Pool] if that is nil. It speaks
// only HTTP/1.1, in which a canceled request also closes its connection, so a dead connection is not used again.
func newHTTPClient(caBundle *x509.CertPool) *http.Client {
	return &http.Client{
		Transport: watchdog{roots.Transport(&http.Transport{
			Proxy:               http.ProxyFromEnvironment,
			DialContext:         (&net.Dialer{Timeout: 10 * time.Second}).DialContext,
			TLSClientConfig:     &tls.Config{RootCAs: caBundle},
			MaxIdleConnsPerHost: 32,
			IdleConnTimeout:     time.Minute,
			DisableCompression:  true,
		})},
		// A redirect names another region, for which the signature is wrong.
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
}

// watchdog cancels a request that makes no progress for [objectstore.StallTimeout], and applies maxDocumentBytes.
type watchdog struct{ next http.RoundTripper }

func (w watchdog) RoundTrip(r *http.Request) (*http.Response, error) {
	ctx, cancel := context.WithCancelCause(r.Context())
	stall := time.AfterFunc(objectstore.StallTimeout, func() { cancel(objectstore.ErrStalled) })
	finish := func() {
		stall.Stop()
		cancel(nil)
	}
	r = r.WithContext(ctx)
	if r.Body != nil && r.Body != http.NoBody {
		r.Body = &watchedBody{ReadCloser: r.Body, ctx: ctx, stall: stall, onClose: func() {}}
	}
	resp, err := w.next.RoundTrip(r)
	if err != nil {
		defer finish()
		return nil, cmp.Or(context.Cause(ctx), err)
	}
	resp.Body = &watchedBody{ReadCloser: resp.Body, ctx: ctx, stall: stall, onClose: finish}
	if isObject := r.Method == http.MethodGet && !r.URL.Query().Has("list-type") && resp.StatusCode/100 == 2; !isObject {
		resp.Body = http.MaxBytesReader(nil, resp.Body, maxDocumentBytes)
	}
	return resp, nil
}

func (w watchdog) CloseIdleConnections() { (&http.Client{Transport: w.next}).CloseIdleConnections() }

// watchedBody postpones the timer whenever bytes pass.
type watchedBody struct {
	io.ReadCloser
	ctx     context.Context
	stall   *time.Timer
	onClose func()
}

func (b *watchedBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	if b.ctx.Err() != nil {
		return n, context.Cause(b.ctx)
	}
	if n > 0 {
		b.stall.Reset(objectstore.StallTimeout)
	}
	return n, err
}

func (b *watchedBody) Close() error {
	defer b.onClose()
	return b.ReadCloser.Close()
}
