package pod

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"time"
)

// accountDir is where a pod finds the credentials of its service account.
const accountDir = "/var/run/secrets/kubernetes.io/serviceaccount/"

// maxObjectBytes is more than Kubernetes stores for one object.
const maxObjectBytes = 8 << 20

// apiClient reads objects from Kubernetes. Its own library would double the size of the binary for two requests.
type apiClient struct {
	http      *http.Client
	server    string
	namespace string
	readToken func() ([]byte, error) // The kubelet replaces the token before it expires.
}

func connectFromPod() (*apiClient, error) {
	authority, authorityErr := os.ReadFile(accountDir + "ca.crt")
	namespace, namespaceErr := os.ReadFile(accountDir + "namespace")
	if err := errors.Join(authorityErr, namespaceErr); err != nil {
		return nil, fmt.Errorf("this command must run in a pod with a service account: %w", err)
	}
	trusted := x509.NewCertPool()
	trusted.AppendCertsFromPEM(authority)
	transport := &http.Transport{TLSClientConfig: &tls.Config{RootCAs: trusted, MinVersion: tls.VersionTLS12}}
	return &apiClient{
		http:      &http.Client{Transport: transport, Timeout: 30 * time.Second},
		server:    "https://" + net.JoinHostPort(os.Getenv("KUBERNETES_SERVICE_HOST"), os.Getenv("KUBERNETES_SERVICE_PORT")),
		namespace: string(namespace),
		readToken: func() ([]byte, error) { return os.ReadFile(accountDir + "token") },
	}, nil
}

func (c *apiClient) getNode(ctx context.Context, name string) (n node, err error) {
	err = c.get(ctx, "nodes/"+url.PathEscape(name), &n)
	return n, err
}

func (c *apiClient) getService(ctx context.Context, name string) (s service, err error) {
	err = c.get(ctx, "namespaces/"+c.namespace+"/services/"+url.PathEscape(name), &s)
	return s, err
}

func (c *apiClient) get(ctx context.Context, path string, object any) error {
	token, err := c.readToken()
	if err != nil {
		return err
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, c.server+"/api/v1/"+path, http.NoBody)
	if err != nil {
		return err
	}
	request.Header.Set("Authorization", "Bearer "+string(token))
	response, err := c.http.Do(request)
	if err != nil {
		return fmt.Errorf("cannot reach Kubernetes' API; a NetworkPolicy must allow that: %w", err)
	}
	defer response.Body.Close()
	body := json.NewDecoder(io.LimitReader(response.Body, maxObjectBytes))
	if response.StatusCode != http.StatusOK {
		var status struct{ Message string }
		_ = body.Decode(&status) // A proxy's answer has no message.
		return fmt.Errorf("cannot read %s from Kubernetes: %s: %s", path, response.Status, status.Message)
	}
	if err := body.Decode(object); err != nil {
		return fmt.Errorf("cannot read %s from Kubernetes: %w", path, err)
	}
	return nil
}
