package registry_test

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/brokertest"
	"github.com/moldau-broker/moldau/plugin/registry"
	"github.com/moldau-broker/moldau/protocol/config"
)

// api sends requests to the registry of one node.
type api struct {
	t       testing.TB
	url     string
	send    func(*http.Request) (*http.Response, error)
	headers map[string]string
}

// inBubble runs a test with a cluster whose nodes have a registry.
func inBubble(t *testing.T, test func(*testing.T, *brokertest.Cluster), opts ...brokertest.Option) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) { test(t, brokertest.Start(t, append(opts, brokertest.With(registry.Plugin()))...)) })
}

func connect(t testing.TB, c *brokertest.Cluster, node int) api {
	transport := &http.Transport{DialContext: c.Dial, TLSClientConfig: c.TLSConfig(), DisableKeepAlives: true}
	return api{t: t, url: c.RegistryURLs()[node-1], send: transport.RoundTrip}
}

type requestFunc = func(context.Context, int32, kmsg.Request) (kmsg.Response, error)

// startAlone starts a registry without a broker of its own. wrap may change its requests and their responses.
func startAlone(t testing.TB, c *brokertest.Cluster, wrap func(requestFunc) requestFunc) (api, *prometheus.Registry) {
	request := func(ctx context.Context, to int32, req kmsg.Request) (kmsg.Response, error) {
		return c.DoAt(ctx, max(int(to), 1), req)
	}
	if wrap != nil {
		request = wrap(request)
	}
	metrics := prometheus.NewRegistry()
	handler, stop, err := registry.Standalone{
		Settings: map[string]string{config.RegistryListener: "none"},
		Logger:   slog.New(slog.DiscardHandler), Metrics: metrics, Request: request, Replicas: 3,
		Listen: func(string) (net.Listener, error) { return make(idleListener), nil },
	}.Start()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(stop)
	return api{t: t, url: "http://localhost", send: func(req *http.Request) (*http.Response, error) {
		w := httptest.NewRecorder()
		handler.ServeHTTP(w, req)
		return w.Result(), nil
	}}, metrics
}

// idleListener has no clients.
type idleListener chan struct{}

func (l idleListener) Accept() (net.Conn, error) { <-l; return nil, net.ErrClosed }
func (l idleListener) Close() error              { close(l); return nil }
func (l idleListener) Addr() net.Addr            { return &net.TCPAddr{} }

func (a api) with(header, value string) api {
	a.headers = map[string]string{header: value}
	return a
}

func (a api) as(user, password string) api {
	req := &http.Request{Header: http.Header{}}
	req.SetBasicAuth(user, password)
	return a.with("Authorization", req.Header.Get("Authorization"))
}

// do sends a request such as "GET /subjects". It may run on any goroutine.
func (a api) do(request, body string) (status int, mediaType, answer string) {
	a.t.Helper()
	method, path, _ := strings.Cut(request, " ")
	req, err := http.NewRequestWithContext(a.t.Context(), method, a.url+path, strings.NewReader(body))
	if err != nil {
		panic(err)
	}
	if body != "" {
		req.Header.Set("Content-Type", "application/vnd.schemaregistry.v1+json")
	}
	for name, value := range a.headers {
		req.Header.Set(name, value)
	}
	resp, err := a.send(req)
	if err != nil {
		a.t.Errorf("%s: %v", request, err)
		return 0, "", ""
	}
	defer resp.Body.Close()
	text, _ := io.ReadAll(resp.Body)
	return resp.StatusCode, resp.Header.Get("Content-Type"), string(text)
}

// want sends a request. Its answer must have the status or error code, and all the parts. A part that begins with
// "!" must be absent, and one that begins with "=" is the whole answer.
func (a api) want(request, body string, code int, parts ...string) {
	a.t.Helper()
	status, _, answer := a.do(request, body)
	ok := status == 200 && code == 200 || status == 204 && code == 204
	if code >= 400 {
		ok = strings.HasPrefix(fmt.Sprint(code), fmt.Sprint(status)) && strings.HasPrefix(answer, fmt.Sprintf(`{"error_code":%d,"message":"`, code))
	}
	for _, part := range parts {
		switch part[0] {
		case '!':
			ok = ok && !strings.Contains(answer, part[1:])
		case '=':
			ok = ok && answer == part[1:]
		default:
			ok = ok && strings.Contains(answer, part)
		}
	}
	if !ok {
		a.t.Errorf("%s %.200s\ngot  %d %.600s\nwant %d with %q", request, body, status, answer, code, parts)
	}
}

// register registers a schema that must get the id.
func (a api) register(subject, body string, id int) {
	a.t.Helper()
	a.want("POST /subjects/"+subject+"/versions", body, 200, fmt.Sprintf(`{"id":%d,`, id))
}

// bodyOf returns the body of a request for a schema. more has further fields.
func bodyOf(schema string, more ...string) string {
	quoted, _ := json.Marshal(schema)
	return "{" + strings.Join(append([]string{`"schema":` + string(quoted)}, more...), ",") + "}"
}

// recordOf returns the body for the Avro record R with these fields.
func recordOf(fields ...string) string {
	return bodyOf(`{"type":"record","name":"R","fields":[` + strings.Join(fields, ",") + `]}`)
}

const (
	fieldA         = `{"name":"a","type":"int"}`
	fieldB         = `{"name":"b","type":"int"}`
	optionalFieldB = `{"name":"b","type":"int","default":0}`
	isProtobuf     = `"schemaType":"PROTOBUF"`
)

func rawRecord(key, value string) brokertest.Record {
	r := brokertest.Record{Key: []byte(key), Value: []byte(value)}
	if value == "NULL" {
		r.Value = nil
	}
	return r
}

func storedSchema(subject string, version, id int, text string) brokertest.Record {
	quoted, _ := json.Marshal(text)
	return rawRecord(fmt.Sprintf(`{"keytype":"SCHEMA","subject":%q,"version":%d,"magic":1}`, subject, version),
		fmt.Sprintf(`{"subject":%q,"version":%d,"id":%d,"schema":%s,"deleted":false}`, subject, version, id, quoted))
}

var schemasTopic = brokertest.Topic("_schemas", 1, "cleanup.policy=compact")

// setProtection sets moldau.registry.topic.protect for all brokers.
func setProtection(c *brokertest.Cluster, on bool) {
	c.Do(context.Background(), &kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeBroker,
		Configs:      []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: config.RegistryProtectTopic, Value: new(fmt.Sprint(on))}},
	}}})
}

func deleteSchemasTopic(c *brokertest.Cluster) {
	setProtection(c, false)
	c.DeleteTopic("_schemas")
}

// compact replaces the topic by the newest record of each key, without tombstones, and restarts the cluster.
func compact(c *brokertest.Cluster) {
	records, newest := c.Records("_schemas"), map[string]int64{}
	for _, r := range records {
		newest[string(r.Key)] = r.Offset
	}
	deleteSchemasTopic(c)
	c.CreateTopic("_schemas", 1, "cleanup.policy=compact")
	for _, r := range records {
		if newest[string(r.Key)] == r.Offset && r.Value != nil {
			c.Produce("_schemas", r)
		}
	}
	c.Stop()
	c.Restart()
}
