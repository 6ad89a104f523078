package kafkatools

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/pflag"

	"github.com/moldau-broker/moldau/internal/pattern"
	"github.com/moldau-broker/moldau/internal/retry"
	"github.com/moldau-broker/moldau/internal/roots"
	"github.com/moldau-broker/moldau/internal/textfile"
)

// Exit codes of curl.
const (
	curlUsage       = 2
	curlNoHost      = 6
	curlNoConnect   = 7
	curlHTTPError   = 22
	curlWriteError  = 23
	curlReadError   = 26
	curlTimeout     = 28
	curlNoResponse  = 56
	curlUntrustedCA = 60
)

// curlError is a failure with one of curl's exit codes.
type curlError struct {
	code int
	error
}

// curlCall is one command line of curl. Debian's curl needs several megabytes of libraries, so the image has this part
// of it: what health checks and set-up scripts use.
type curlCall struct {
	url, method, user, output, writeOut string
	headers                             []string
	body                                []byte // Nil without a body.

	fail, failWithBody, silent, showError, location, insecure, head, include, retryRefused, retryAll bool

	retries                             int
	maxTime, connectTimeout, retryDelay float64 // In seconds.
}

// runCurl implements curl for HTTP and HTTPS.
func runCurl(ctx context.Context, e *Env, args []string) error {
	var c curlCall
	failure := c.parse(e, args)
	if failure == nil {
		failure = c.run(ctx, e)
	}
	if failure == nil {
		return nil
	}
	if !c.silent || c.showError || failure.code == curlUsage {
		fmt.Fprintf(e.Err, "curl: (%d) %v\n", failure.code, failure.error)
	}
	return &exitError{failure.code}
}

func (c *curlCall) parse(e *Env, args []string) *curlError {
	f := pflag.NewFlagSet("curl", pflag.ContinueOnError)
	f.SetOutput(io.Discard)
	f.StringVar(&c.url, "url", "", "the URL, instead of the argument")
	f.StringVarP(&c.method, "request", "X", "", "the method")
	f.StringArrayVarP(&c.headers, "header", "H", nil, "a header of the request")
	f.StringVarP(&c.user, "user", "u", "", "USER:PASSWORD")
	f.StringVarP(&c.output, "output", "o", "-", "the file for the body of the response")
	f.StringVarP(&c.writeOut, "write-out", "w", "", "a text to print at the end; it may have %{http_code}")
	f.BoolVarP(&c.fail, "fail", "f", false, "exit with 22 if the status is 400 or above")
	f.BoolVar(&c.failWithBody, "fail-with-body", false, "the same, but print the body")
	f.BoolVarP(&c.silent, "silent", "s", false, "print no errors")
	f.BoolVarP(&c.showError, "show-error", "S", false, "print errors in spite of --silent")
	f.BoolVarP(&c.location, "location", "L", false, "follow redirects")
	f.BoolVarP(&c.insecure, "insecure", "k", false, "accept any certificate")
	f.BoolVarP(&c.head, "head", "I", false, "ask only for the headers")
	f.BoolVarP(&c.include, "include", "i", false, "print the headers, too")
	f.BoolP("verbose", "v", false, "without effect")
	// Health checks often say -fail, which curl reads as -f -a -i -l.
	f.BoolP("append", "a", false, "without effect on HTTP")
	f.BoolP("list-only", "l", false, "without effect on HTTP")
	f.Float64VarP(&c.maxTime, "max-time", "m", 0, "seconds for each attempt")
	f.Float64Var(&c.connectTimeout, "connect-timeout", 0, "seconds to connect")
	f.IntVar(&c.retries, "retry", 0, "attempts after a timeout or a busy server")
	f.Float64Var(&c.retryDelay, "retry-delay", 1, "seconds between attempts")
	f.BoolVar(&c.retryRefused, "retry-connrefused", false, "also retry a refused connection")
	f.BoolVar(&c.retryAll, "retry-all-errors", false, "retry every failure")
	data := f.StringArrayP("data", "d", nil, "the body, or @FILE, which loses its line breaks")
	binary := f.StringArray("data-binary", nil, "the body, or @FILE")
	raw := f.StringArray("data-raw", nil, "the body")
	err := f.Parse(args)
	switch {
	case err != nil:
	case f.NArg() > 1 || (f.NArg() == 1) == (c.url != ""):
		err = errors.New("name one URL")
	case strings.Contains(curlStatusVariable().ReplaceAllString(c.writeOut, ""), "%{"):
		err = errors.New("--write-out knows only %{http_code}")
	}
	if err != nil {
		return &curlError{curlUsage, fmt.Errorf("%w. Moldau's curl has these options:\n%s", err, f.FlagUsages())}
	}
	if c.url = cmp.Or(c.url, f.Arg(0)); !strings.Contains(c.url, "://") {
		c.url = "http://" + c.url
	}
	if err := c.readBody(e.In, *data, *binary, *raw); err != nil {
		return &curlError{curlReadError, err}
	}
	return nil
}

var curlStatusVariable = pattern.CompileOnUse(`%\{(http|response)_code\}`)

func (c *curlCall) readBody(stdin io.Reader, data, binary, raw []string) error {
	var parts []string
	for i, text := range append(data, binary...) {
		if name, isFile := strings.CutPrefix(text, "@"); isFile {
			content, err := readCurlFile(name, stdin)
			if err == nil && i < len(data) {
				content, err = textfile.Decode(content, name)
			}
			if err != nil {
				return err
			}
			if text = string(content); i < len(data) {
				text = strings.NewReplacer("\r", "", "\n", "").Replace(text)
			}
		}
		parts = append(parts, text)
	}
	if parts = append(parts, raw...); len(parts) > 0 {
		c.body = []byte(strings.Join(parts, "&"))
	}
	return nil
}

func readCurlFile(name string, stdin io.Reader) ([]byte, error) {
	const maxBytes = 32 << 20 // More than any listener of a node accepts.
	if name == "-" {
		return textfile.ReadAllBinary(stdin, "standard input", maxBytes)
	}
	return textfile.ReadBinary(name, maxBytes)
}

func (c *curlCall) run(ctx context.Context, e *Env) *curlError {
	seconds := func(n float64) time.Duration { return time.Duration(n * float64(time.Second)) }
	cl := &http.Client{Timeout: seconds(c.maxTime), Transport: roots.Transport(&http.Transport{
		Proxy: http.ProxyFromEnvironment, DisableKeepAlives: true, DisableCompression: true,
		DialContext:     (&net.Dialer{Timeout: seconds(c.connectTimeout)}).DialContext,
		TLSClientConfig: &tls.Config{InsecureSkipVerify: c.insecure},
	})}
	if !c.location {
		cl.CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	}
	status, failure := c.attempt(ctx, cl, e.Out)
	for left := c.retries; left > 0 && c.isRetried(status, failure) && retry.Sleep(ctx, seconds(c.retryDelay)) == nil; left-- {
		status, failure = c.attempt(ctx, cl, e.Out)
	}
	text := curlStatusVariable().ReplaceAllString(c.writeOut, fmt.Sprintf("%03d", status))
	fmt.Fprint(e.Out, strings.NewReplacer(`\n`, "\n", `\t`, "\t").Replace(text))
	return failure
}

func (c *curlCall) isRetried(status int, failure *curlError) bool {
	switch status {
	case http.StatusRequestTimeout, http.StatusTooManyRequests, http.StatusInternalServerError, http.StatusBadGateway,
		http.StatusServiceUnavailable, http.StatusGatewayTimeout:
		return true
	}
	return failure != nil && (c.retryAll || failure.code == curlTimeout || c.retryRefused && errors.Is(failure.error, syscall.ECONNREFUSED))
}

func (c *curlCall) newRequest(ctx context.Context) (*http.Request, error) {
	method := http.MethodGet
	if c.body != nil {
		method = http.MethodPost
	} else if c.head {
		method = http.MethodHead
	}
	req, err := http.NewRequestWithContext(ctx, cmp.Or(c.method, method), c.url, bytes.NewReader(c.body))
	if err != nil {
		return nil, err
	}
	req.Header.Set("Accept", "*/*")
	if c.body != nil {
		req.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	}
	if c.user != "" {
		user, password, _ := strings.Cut(c.user, ":")
		req.SetBasicAuth(user, password)
	}
	for _, header := range c.headers {
		name, value, _ := strings.Cut(header, ":")
		req.Header.Set(name, strings.TrimSpace(value))
	}
	req.Host = cmp.Or(req.Header.Get("Host"), req.Host)
	return req, nil
}

// attempt sends the request once. status is 0 without a response.
func (c *curlCall) attempt(ctx context.Context, cl *http.Client, out io.Writer) (status int, _ *curlError) {
	req, err := c.newRequest(ctx)
	if err != nil {
		return 0, &curlError{curlUsage, err}
	}
	resp, err := cl.Do(req)
	if err != nil {
		return 0, newCurlTransferError(err)
	}
	defer resp.Body.Close()
	var failure *curlError
	if resp.StatusCode >= http.StatusBadRequest && (c.fail || c.failWithBody) {
		if failure = (&curlError{curlHTTPError, errors.New("The requested URL returned error: " + strconv.Itoa(resp.StatusCode))}); c.fail {
			return resp.StatusCode, failure
		}
	}
	if c.output != "-" {
		file, err := os.Create(c.output)
		if err != nil {
			return resp.StatusCode, &curlError{curlWriteError, err}
		}
		defer func() { _ = file.Close() }() // The writes have reported their errors.
		out = file
	}
	if c.head || c.include {
		fmt.Fprintf(out, "%s %s\r\n", resp.Proto, resp.Status)
		_ = resp.Header.Write(out) // The copy below reports an output that fails.
		fmt.Fprint(out, "\r\n")
	}
	if _, err := io.Copy(out, resp.Body); err != nil {
		return resp.StatusCode, newCurlTransferError(err)
	}
	return resp.StatusCode, failure
}

func newCurlTransferError(err error) *curlError {
	if _, ok := errors.AsType[*net.DNSError](err); ok {
		return &curlError{curlNoHost, err}
	}
	if _, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		return &curlError{curlUntrustedCA, err}
	}
	if failed, ok := errors.AsType[net.Error](err); ok && failed.Timeout() {
		return &curlError{curlTimeout, err}
	}
	if failed, ok := errors.AsType[*net.OpError](err); ok && failed.Op == "dial" {
		return &curlError{curlNoConnect, err}
	}
	return &curlError{curlNoResponse, err}
}
