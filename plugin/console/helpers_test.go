package console

import (
	"html"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/moldau-broker/moldau/broker"
	"github.com/moldau-broker/moldau/broker/brokertest"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/internal/host"
	"github.com/moldau-broker/moldau/internal/tagged/auditlog"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/plugin/registry"
	"github.com/moldau-broker/moldau/plugin/tables"
	"github.com/moldau-broker/moldau/protocol/config"
)

// browser sends requests to a console, and keeps its cookie.
type browser struct {
	t          *testing.T
	console    http.Handler
	remoteAddr string
	header     http.Header
}

func newBrowser(t *testing.T, console http.Handler) *browser {
	return &browser{t, console, "127.0.0.1:1234", http.Header{"Host": {"localhost:9464"}, "Content-Type": {"application/x-www-form-urlencoded"}}}
}

// openConsole returns a browser for a console of the cluster. Each setting is NAME=VALUE.
func openConsole(t *testing.T, c *brokertest.Cluster, settings ...string) *browser {
	return newBrowser(t, newConsole(c, settings...))
}

// newConsole returns a console that runs outside the cluster, so that it can have its own settings and survives node 1.
func newConsole(c *brokertest.Cluster, settings ...string) http.Handler {
	return newServer(host.Node{
		ID: 1, Settings: config.LayeredSettings{Static: parseSettings(settings)}.BrokerSettingGetter(),
		Logger: slog.New(slog.DiscardHandler), Host: outsideHost{cluster: c},
	}, "1.2.3")
}

// outsideHost is a host without users and without a schema registry.
type outsideHost struct {
	host.Host

	cluster *brokertest.Cluster
}

func (h outsideHost) ClientEndpoint() (host.Endpoint, error) {
	return host.Endpoint{Bootstrap: h.cluster.Addrs()[:1], Dial: h.cluster.Dial}, nil
}

func (outsideHost) Audit(auditlog.Entry) {}

func (outsideHost) SchemaRegistry() host.SchemaRegistry { return nil }

func (outsideHost) Metadata() host.Metadata {
	empty, _ := controller.NewImageBuilder("", nil).Image(0, 0, 0)
	return host.NewMetadata(empty, config.LayeredSettings{})
}

func parseSettings(settings []string) map[string]string {
	values := map[string]string{}
	for _, s := range settings {
		name, value, _ := strings.Cut(s, "=")
		values[name] = value
	}
	return values
}

// startBroker runs a broker on loopback, with the topic "orders". It returns the broker's own console.
func startBroker(t *testing.T, settings ...string) (console http.Handler) {
	capture := host.Plugin{Name: "console", NewService: func(node host.Node) (host.Service, error) {
		s, err := host.Unseal(Plugin("dev")).NewService(node)
		console = s.(host.WebPages).Pages()
		return s, err
	}}
	b, err := broker.New(broker.Config{
		Dir: "/data", FS: vfs.NewMemFS(), Topics: []broker.Topic{{Name: "orders"}},
		Settings: parseSettings(append([]string{
			"listeners=PLAINTEXT://127.0.0.1:0", "moldau.admin.listener=127.0.0.1:0", "connection.failed.authentication.delay.ms=0",
		}, settings...)),
		Plugins: []broker.Plugin{registry.Plugin(), tables.Plugin(), capture},
	})
	if err != nil {
		t.Fatal(err)
	}
	done := make(chan error, 1)
	go func() { done <- b.Run(t.Context()) }()
	select {
	case err := <-done:
		t.Fatal(err)
	case <-b.Ready():
		t.Cleanup(func() { <-done })
	}
	return console
}

// withSynctestCluster runs a test with a cluster in memory and a simulated clock.
func withSynctestCluster(t *testing.T, test func(*testing.T, *brokertest.Cluster), opts ...brokertest.Option) {
	synctest.Test(t, func(t *testing.T) {
		test(t, brokertest.Start(t, append(opts, brokertest.MemoryNetwork())...))
		expireIdleClients()
	})
}

// expireIdleClients advances the bubble's clock until all sessions have closed their Kafka clients.
func expireIdleClients() { advanceClock(clientLifetime) }

func advanceClock(d time.Duration) {
	synctest.Sleep(d)
}

func newKafkaClient(t *testing.T, c *brokertest.Cluster, opts ...kgo.Opt) *kgo.Client {
	cl, err := kgo.NewClient(append(opts, kgo.SeedBrokers(c.Addrs()...), kgo.Dialer(c.Dial))...)
	must(t, err)
	t.Cleanup(cl.Close)
	return cl
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func (b *browser) get(path string) response        { return b.send(http.MethodGet, path, "") }
func (b *browser) post(path, form string) response { return b.send(http.MethodPost, path, form) }

// submitAction submits the form of the named console action, expects a redirect, and returns the page that the
// redirect leads to.
func (b *browser) submitAction(name, form string) response {
	b.t.Helper()
	return b.get(b.post("actions/"+name, form).expect(http.StatusSeeOther).Header().Get("Location"))
}

func (b *browser) send(method, path, form string) response {
	r := httptest.NewRequestWithContext(b.t.Context(), method, "/console/"+strings.TrimPrefix(path, "/console/"), strings.NewReader(form))
	r.RemoteAddr, r.Host, r.Header = b.remoteAddr, b.header.Get("Host"), b.header.Clone()
	w := httptest.NewRecorder()
	b.console.ServeHTTP(w, r)
	for _, c := range w.Result().Cookies() {
		b.header.Set("Cookie", c.Name+"="+c.Value)
	}
	return response{w, b}
}

type response struct {
	*httptest.ResponseRecorder

	browser *browser
}

var tagsAndSpaces = regexp.MustCompile(`(<[^>]*>|\s)+`)

// expect checks the status and the visible text. A phrase that begins with "!" must be absent.
func (r response) expect(status int, phrases ...string) response {
	t := r.browser.t
	t.Helper()
	text := html.UnescapeString(tagsAndSpaces.ReplaceAllString(r.Body.String(), " "))
	if r.Code != status {
		t.Fatalf("status %d, want %d: %s", r.Code, status, text)
	}
	for _, p := range phrases {
		if phrase, absent := strings.CutPrefix(p, "!"); strings.Contains(text, phrase) == absent {
			t.Errorf("want %q: %s", p, text)
		}
	}
	return r
}

func (r response) expectText(phrases ...string) response {
	r.browser.t.Helper()
	return r.expect(http.StatusOK, phrases...)
}

// attributeBetween returns the first quoted value in the page that stands directly between the HTML
// fragments before and after.
func (r response) attributeBetween(before, after string) string {
	r.browser.t.Helper()
	match := regexp.MustCompile(regexp.QuoteMeta(before) + `"([^"]*)"` + regexp.QuoteMeta(after)).FindStringSubmatch(r.Body.String())
	if match == nil {
		r.browser.t.Fatalf("no %s...%s in %s", before, after, r.Body)
	}
	return html.UnescapeString(match[1])
}

func (r response) click(label string) response {
	r.browser.t.Helper()
	return r.browser.get(r.attributeBetween("href=", ">"+html.EscapeString(label)+"<"))
}

// expectMarked checks that the page marks the field with this name, and still has the values that were typed.
func (r response) expectMarked(field string, typed ...string) response {
	t := r.browser.t
	t.Helper()
	if got := r.attributeBetween("name=", " aria-invalid"); got != field {
		t.Errorf("the field %s is marked, want %s", got, field)
	}
	for _, value := range typed {
		if body, value := r.Body.String(), html.EscapeString(value); !strings.Contains(body, `value="`+value+`"`) && !strings.Contains(body, value+"</textarea>") {
			t.Errorf("the form has lost %q", value)
		}
	}
	return r
}
