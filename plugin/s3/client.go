package s3

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"sync"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"
	awshttp "github.com/aws/aws-sdk-go-v2/aws/transport/http"
	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/credentials/endpointcreds"
	awss3 "github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/smithy-go"
	"github.com/aws/smithy-go/logging"
	"github.com/aws/smithy-go/middleware"
	smithyhttp "github.com/aws/smithy-go/transport/http"

	"github.com/moldau-broker/moldau/internal/objectstore"
	"github.com/moldau-broker/moldau/internal/roots"
)

// client makes the calls to one bucket. Any goroutine may use it.
type client struct {
	at             objectstore.S3Location
	region, server string // For error messages.
	http           *http.Client
	// credentialsHTTP returns the client with which the SDK fetches credentials.
	credentialsHTTP func() aws.HTTPClient

	mu struct {
		sync.Mutex               // Held while the settings are read, so that only one call reads them.
		api        *awss3.Client // Nil if the next call must read the settings.
	}
}

// newClient reads the settings of AWS, so that a mistake in them stops the startup. It does not look for credentials.
func newClient(at objectstore.S3Location) (*client, error) {
	c := &client{at: at}
	cfg, err := c.loadConfig(context.Background(), awshttp.NewBuildableClient(),
		config.WithCredentialsProvider(aws.AnonymousCredentials{}))
	if err != nil {
		return nil, err
	}
	c.region, c.server = cfg.Region, "Amazon S3"
	if endpoint := awss3.NewFromConfig(cfg, c.configure).Options().BaseEndpoint; endpoint != nil {
		if err := objectstore.CheckEndpoint(*endpoint); err != nil {
			return nil, fmt.Errorf("AWS_ENDPOINT_URL_S3, AWS_ENDPOINT_URL or endpoint_url: %w", err)
		}
		c.server = *endpoint
	}
	caBundle := cfg.HTTPClient.(*awshttp.BuildableClient).GetTransport().TLSClientConfig.RootCAs // Nil if none is set.
	c.http = newHTTPClient(caBundle)
	c.credentialsHTTP = func() aws.HTTPClient {
		return awshttp.NewBuildableClient().WithTimeout(credentialsTimeout).WithTransportOptions(func(t *http.Transport) {
			t.DisableKeepAlives = true // Credentials last for minutes, and nothing would close the connection.
			if caBundle == nil {
				t.TLSClientConfig = &tls.Config{RootCAs: roots.Pool().Clone()}
			}
		})
	}
	return c, nil
}

func (c *client) loadConfig(ctx context.Context, httpClient aws.HTTPClient, more ...func(*config.LoadOptions) error) (aws.Config, error) {
	cfg, err := config.LoadDefaultConfig(ctx, append(more,
		config.WithHTTPClient(httpClient),
		config.WithEndpointCredentialOptions(func(o *endpointcreds.Options) { o.HTTPClient = httpClient }),
		config.WithRegion(c.at.Region),
		config.WithDefaultRegion("us-east-1"),
		config.WithDefaultsMode(aws.DefaultsModeLegacy), // The mode auto would make a request at the startup.
		config.WithLogger(logging.Nop{}),
		config.WithAppID("moldau"),
	)...)
	if err != nil {
		return cfg, fmt.Errorf("the settings of AWS: %w", err)
	}
	return cfg, nil
}

// configure turns off the defaults of the SDK that only Amazon's own servers are sure to understand.
func (c *client) configure(o *awss3.Options) {
	o.BaseEndpoint = cmp.Or(optional(c.at.Endpoint), o.BaseEndpoint)
	if o.BaseEndpoint != nil { // These two only choose among Amazon's endpoints.
		o.EndpointOptions.UseFIPSEndpoint = aws.FIPSEndpointStateDisabled
		o.EndpointOptions.UseDualStackEndpoint = aws.DualStackEndpointStateDisabled
	}
	o.UsePathStyle = c.at.Addressing == "path" || c.at.Addressing != "virtual" && o.BaseEndpoint != nil
	o.HTTPClient = c.http
	o.Retryer, o.RetryMaxAttempts = aws.NopRetryer{}, 0 // The callers of a store retry, each with its own policy.
	o.ContinueHeaderThresholdBytes = -1

	// Many servers reject the checksum headers and trailers of the SDK. Put sends Content-MD5 instead. The signature
	// covers that header, so the body needs no second hash.
	o.RequestChecksumCalculation = aws.RequestChecksumCalculationWhenRequired
	o.ResponseChecksumValidation = aws.ResponseChecksumValidationWhenRequired
	o.APIOptions = append(o.APIOptions, v4.SwapComputePayloadSHA256ForUnsignedPayloadMiddleware, omitAcceptEncoding)
}

// omitAcceptEncoding removes a header that the SDK would sign. A proxy that rewrites it would break the signature.
func omitAcceptEncoding(stack *middleware.Stack) error {
	_, _ = stack.Finalize.Remove("DisableAcceptEncodingGzip") // The only error is that the step is absent.
	return nil
}

// CloseIdleConnections is for [objectstore.CloseIdle].
func (c *client) CloseIdleConnections() { c.http.CloseIdleConnections() }

// call runs one operation, and translates its error. The text what names the operation and its key. After a denial, call
// repeats the operation if there are new credentials, because the old ones may have expired or been rotated on the way.
func (c *client) call(ctx context.Context, what string, operation func(*awss3.Client) error) error {
	api, keys, err := c.authenticate(ctx)
	if err == nil {
		if err = c.translate(operation(api), keys); errors.Is(err, objectstore.ErrDenied) || errors.Is(err, errExpired) {
			c.forget(api)
			if api, next, failed := c.authenticate(ctx); failed == nil && !areSameKeys(keys, next) {
				err = c.translate(operation(api), next)
			}
		}
	}
	if err == nil {
		return nil
	}
	if ctx.Err() != nil {
		err = context.Cause(ctx)
	}
	return fmt.Errorf("%s in the bucket %s at %s: %w", what, c.at.Bucket, c.server, err)
}

// errExpired is not final, because the source of the credentials renews them as soon as its own clock says so.
var errExpired = errors.New("the credentials have expired before their renewal; check this machine's clock")

// translate turns an error of the SDK into one of package objectstore, or into one short line. keys have signed the request.
func (c *client) translate(err error, keys aws.Credentials) error {
	if err == nil {
		return nil
	}
	if unknown, ok := errors.AsType[x509.UnknownAuthorityError](err); ok {
		return fmt.Errorf("%w; name the server's CA in AWS_CA_BUNDLE", unknown)
	}
	if failed, ok := errors.AsType[*url.Error](err); ok {
		return failed.Err
	}
	failed, ok := errors.AsType[*smithyhttp.ResponseError](err)
	if !ok {
		return err
	}
	status := failed.HTTPStatusCode()
	text := fmt.Sprintf("%d %s", status, http.StatusText(status))
	if e, ok := errors.AsType[smithy.APIError](err); ok {
		text = fmt.Sprintf("%d %.60s %.200s", status, e.ErrorCode(), e.ErrorMessage())
	} else if status/100 == 2 { // The response could not be read or parsed.
		text = fmt.Sprintf("%.300s", failed.Err)
	}
	text = strings.TrimSpace(objectstore.Printable(text))
	switch region := failed.Response.Header.Get("X-Amz-Bucket-Region"); {
	case region != "" && region != c.region:
		return fmt.Errorf("%s; add region=%.60s to the URL", text, objectstore.Printable(region))
	case hasCode(err, "NoSuchKey"): // A bare 404 may come from a proxy, or mean the bucket.
		return objectstore.ErrNotFound
	case status == http.StatusRequestedRangeNotSatisfiable:
		return objectstore.ErrRange
	case keys.CanExpire && hasCode(err, "ExpiredToken"):
		return fmt.Errorf("%w: %s", errExpired, text)
	case status == http.StatusForbidden, status == http.StatusUnauthorized, hasCode(err, "ExpiredToken"):
		return fmt.Errorf("%w: %s", objectstore.ErrDenied, text)
	}
	return errors.New(text)
}

// hasCode reports whether the server has responded with the given error code of S3.
func hasCode(err error, code string) bool {
	e, ok := errors.AsType[smithy.APIError](err)
	return ok && e.ErrorCode() == code
}
