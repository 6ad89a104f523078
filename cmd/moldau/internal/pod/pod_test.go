package pod

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/moldau-broker/moldau/protocol/config"
)

const (
	nodePort     = `{"spec": {"type": "NodePort", "ports": [{"port": 9094, "nodePort": 31000}]}}`
	privateNode  = `{"metadata": {"name": "n", "labels": {"zone": "a"}}, "status": {"addresses": [{"type": "InternalIP", "address": "10.0.0.1"}]}}`
	publicNode   = `{"status": {"addresses": [{"type": "InternalIP", "address": "10.0.0.1"}, {"type": "ExternalIP", "address": "2001:db8::1"}]}}`
	servicePath  = "/api/v1/namespaces/shop/services/s"
	nodePath     = "/api/v1/nodes/n"
	insideOfPods = "CLIENT://pod:9092"
)

func loadBalancer(ingress string) string {
	return `{"spec": {"type": "LoadBalancer", "ports": [{"port": 9094, "nodePort": 31000}]}, "status": {"loadBalancer": {"ingress": [` + ingress + `]}}}`
}

// fakeAPI has the answers for each path, of which the last one repeats. Other paths are forbidden.
type fakeAPI map[string][]string

func (f fakeAPI) RoundTrip(r *http.Request) (*http.Response, error) {
	w, answers := httptest.NewRecorder(), f[r.URL.Path]
	if len(answers) == 0 || r.Header.Get("Authorization") != "Bearer token" {
		http.Error(w, `{"message": "the user may not get it"}`, http.StatusForbidden)
		return w.Result(), nil
	}
	f[r.URL.Path] = answers[min(1, len(answers)-1):]
	_, err := io.WriteString(w, answers[0])
	return w.Result(), err
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func write(t *testing.T, dir, name string, content []byte) string {
	path := filepath.Join(dir, name)
	if err := os.WriteFile(path, content, 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// run returns the settings that prepare writes, and its output or error.
func run(t *testing.T, o options, api fakeAPI) (map[string]string, string) {
	o.from, o.to, o.node, o.advertised = write(t, t.TempDir(), "shared", []byte("num.partitions=3")), t.TempDir(), "n", insideOfPods
	client := &apiClient{&http.Client{Transport: api}, "https://api", "shop", func() ([]byte, error) { return []byte("token"), nil }}
	var out strings.Builder
	if err := o.prepare(t.Context(), client, &out); err != nil {
		return nil, err.Error()
	}
	return must(config.ReadProperties(filepath.Join(o.to, "server.properties"))), out.String()
}

func TestOutsideAddress(t *testing.T) {
	for name, c := range map[string]struct {
		host string
		api  fakeAPI
		want string
	}{
		"a private node":                 {"", fakeAPI{servicePath: {nodePort}, nodePath: {privateNode}}, "10.0.0.1:31000"},
		"a public node":                  {"", fakeAPI{servicePath: {nodePort}, nodePath: {publicNode}}, "[2001:db8::1]:31000"},
		"a given host needs no node":     {"kafka.example", fakeAPI{servicePath: {nodePort}}, "kafka.example:31000"},
		"a balancer that comes late":     {"", fakeAPI{servicePath: {loadBalancer(""), loadBalancer(`{"ip": "192.0.2.1"}`)}}, "192.0.2.1:9094"},
		"a balancer with a name":         {"", fakeAPI{servicePath: {loadBalancer(`{"ip": "192.0.2.1", "hostname": "lb.example"}`)}}, "lb.example:9094"},
		"a given host needs no balancer": {"kafka.example", fakeAPI{servicePath: {loadBalancer("")}}, "kafka.example:9094"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				got, out := run(t, options{service: "s", host: c.host}, c.api)
				want := map[string]string{"num.partitions": "3", "advertised.listeners": insideOfPods + ",EXTERNAL://" + c.want}
				if diff := cmp.Diff(want, got); diff != "" {
					t.Error(diff, out)
				}
			})
		})
	}
}

func TestRack(t *testing.T) {
	got, out := run(t, options{rackLabel: "zone"}, fakeAPI{nodePath: {privateNode}})
	if diff := cmp.Diff(map[string]string{"num.partitions": "3", "broker.rack": "a"}, got); diff != "" {
		t.Error(diff, out)
	}
}

func TestRefusals(t *testing.T) {
	for want, c := range map[string]struct {
		options options
		api     fakeAPI
	}{
		"n has no label room":     {options{rackLabel: "room"}, fakeAPI{nodePath: {privateNode}}},
		"the user may not get it": {options{service: "s"}, fakeAPI{servicePath: {nodePort}}},
		"has no address":          {options{service: "s"}, fakeAPI{servicePath: {nodePort}, nodePath: {"{}"}}},
		"has the type ClusterIP":  {options{service: "s"}, fakeAPI{servicePath: {strings.Replace(nodePort, "NodePort", "ClusterIP", 1)}}},
	} {
		if settings, got := run(t, c.options, c.api); settings != nil || !strings.Contains(got, want) {
			t.Errorf("got %v and %q, want an error with %q", settings, got, want)
		}
	}
}

// writeSecret writes the files of the chart's Secret, with a certificate for inside.example.
func writeSecret(t *testing.T) (string, *x509.Certificate) {
	dir, key := t.TempDir(), must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))
	template := &x509.Certificate{Subject: pkix.Name{CommonName: "ca"}, IsCA: true, BasicConstraintsValid: true, NotBefore: time.Unix(0, 0), NotAfter: time.Unix(1e9, 0)}
	authority := must(x509.ParseCertificate(must(x509.CreateCertificate(rand.Reader, template, template, key.Public(), key))))
	write(t, dir, "ca.crt", pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: authority.Raw}))
	write(t, dir, "ca.key", pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: must(x509.MarshalPKCS8PrivateKey(key))}))
	shared := must(issue(&x509.Certificate{DNSNames: []string{"inside.example"}}, tls.Certificate{Leaf: authority, PrivateKey: key}))
	write(t, dir, "tls.crt", shared)
	write(t, dir, "tls.key", shared)
	return dir, authority
}

const keystoreSetting = "listener.name.external.ssl.keystore.location"

func TestCertificateHasTheOutsideAddress(t *testing.T) {
	dir, authority := writeSecret(t)
	trusted := x509.NewCertPool()
	trusted.AddCert(authority)
	for _, host := range []string{"192.0.2.1", "kafka.example"} {
		settings, _ := run(t, options{service: "s", host: host, tlsDir: dir}, fakeAPI{servicePath: {nodePort}})
		issued := must(tls.LoadX509KeyPair(settings[keystoreSetting], settings[keystoreSetting])).Leaf
		for _, name := range []string{host, "inside.example"} {
			if _, err := issued.Verify(x509.VerifyOptions{DNSName: name, Roots: trusted, CurrentTime: authority.NotAfter}); err != nil {
				t.Error(err)
			}
		}
	}
}

func TestForeignCertificateStays(t *testing.T) {
	dir, _ := writeSecret(t)
	if err := os.Remove(filepath.Join(dir, "ca.key")); err != nil {
		t.Fatal(err)
	}
	for host, warns := range map[string]bool{"inside.example": false, "other.example": true} {
		settings, out := run(t, options{service: "s", host: host, tlsDir: dir}, fakeAPI{servicePath: {nodePort}})
		if settings == nil || settings[keystoreSetting] != "" || strings.Contains(out, "warning") != warns {
			t.Errorf("for %s, the settings are %v, and the output is %q", host, settings, out)
		}
	}
}
