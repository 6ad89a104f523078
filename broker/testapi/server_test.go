package testapi

import (
	"bytes"
	"cmp"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/moldau-broker/moldau/broker"
	"github.com/moldau-broker/moldau/internal/testkit/saved"
	"github.com/moldau-broker/moldau/plugin/registry"
	"github.com/moldau-broker/moldau/protocol/config"
)

// testServer is a Server that runs until the end of a test.
type testServer struct {
	*Server
	t testing.TB
}

// startServer starts a server on free ports. settings holds alternating config names and values.
func startServer(t testing.TB, cfg Config, settings ...string) testServer {
	t.Helper()
	cfg.Broker.Plugins = []broker.Plugin{registry.Plugin()}
	s, err := Start(withSettings(cfg, settings...))
	if err != nil {
		t.Fatal(err)
	}
	done := make(chan error)
	go func() { done <- s.Serve(t.Context()) }()
	t.Cleanup(func() {
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
	return testServer{s, t}
}

func withSettings(cfg Config, settings ...string) Config {
	cfg.Broker.Settings = map[string]string{"listeners": "PLAINTEXT://127.0.0.1:0", config.AdminListener: "127.0.0.1:0"}
	for pair := range slices.Chunk(settings, 2) {
		cfg.Broker.Settings[pair[0]] = pair[1]
	}
	return cfg
}

// send sends an HTTP request of the form "METHOD PATH BODY" and returns "STATUS BODY". A relative
// path is appended to BasePath. headers holds alternating names and values.
func (s testServer) send(request string, headers ...string) string {
	s.t.Helper()
	parts := strings.SplitN(request+" ", " ", 3)
	if parts[1][0] != '/' {
		parts[1] = BasePath + "/" + parts[1]
	}
	req, err := http.NewRequestWithContext(s.t.Context(), parts[0], "http://"+s.Addr().String()+parts[1], strings.NewReader(parts[2]))
	if err != nil {
		s.t.Fatal(err)
	}
	for pair := range slices.Chunk(headers, 2) {
		req.Header.Set(pair[0], pair[1])
	}
	req.Host = req.Header.Get("Host")
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		s.t.Fatal(err)
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		s.t.Fatal(err)
	}
	return fmt.Sprintf("%d %s", resp.StatusCode, body)
}

// runScript sends one request for each line of a script. If a line ends with "=> STATUS TEXT", the
// response must have that status and contain that text. Otherwise the status must be 200.
func (s testServer) runScript(script string) {
	s.t.Helper()
	for line := range strings.Lines(strings.TrimSpace(script)) {
		request, want, _ := strings.Cut(strings.TrimSpace(line), " => ")
		status, text, _ := strings.Cut(cmp.Or(want, "200"), " ")
		if got := s.send(request); !strings.HasPrefix(got, status) || !strings.Contains(got, text) {
			s.t.Fatalf("%s\n got %.2000s\nwant %s %s", request, got, status, text)
		}
	}
}

// produceInBackground writes a record to the topic orders with a real client.
func (s testServer) produceInBackground(value string) <-chan kgo.ProduceResult {
	cl, err := kgo.NewClient(kgo.SeedBrokers(s.BrokerAddrs()...), kgo.ClientID("shop"), kgo.ProducerLinger(0),
		kgo.MetadataMinAge(10*time.Millisecond), kgo.RetryBackoffFn(func(int) time.Duration { return 0 }))
	if err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(cl.Close)
	result := make(chan kgo.ProduceResult, 1)
	go func() {
		produced := cl.ProduceSync(s.t.Context(), &kgo.Record{Topic: "orders", Value: []byte(value)})
		cl.Close() // Otherwise it can connect again, and add to the events that a test expects.
		result <- produced[0]
	}()
	return result
}

// TestScripts runs each script in testdata against a new server and checks the responses.
func TestScripts(t *testing.T) {
	files, err := filepath.Glob("testdata/*.txt")
	if err != nil || len(files) == 0 {
		t.Fatal(files, err)
	}
	for _, file := range files {
		t.Run(filepath.Base(file), func(t *testing.T) {
			script, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			startServer(t, Config{}).runScript(string(script))
		})
	}
}

func TestBodiesInEveryForm(t *testing.T) {
	s := startServer(t, Config{})
	post := func(body string) string {
		resp, err := http.Post("http://"+s.Addr().String()+BasePath+"/topics/orders/records", "", strings.NewReader(body))
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		text, _ := io.ReadAll(resp.Body)
		return resp.Status + string(text)
	}
	const text = "{\"records\":\n[{\"value\": \"é\"}]}\n"
	s.runScript(`POST topics {"name":"orders"}`)
	for _, body := range saved.Forms(text) {
		post(body)
	}
	if got := s.send("GET topics/orders/records"); strings.Count(got, `"é"`) != len(saved.Forms(text)) {
		t.Errorf("not every form was stored as é: %s", got)
	}
	bodies := saved.Refused(text)
	bodies["more than 250000 JSON values"] = `{"records":[` + strings.Repeat("{},", maxBodyValues/2) + "{}]}"
	for want, body := range bodies {
		if got := post(body); !strings.HasPrefix(got, "400") || !strings.Contains(got, want) {
			t.Errorf("got %.200s, want %q", got, want)
		}
	}
}

func TestFaultsReachClients(t *testing.T) {
	for action, wantRequests := range map[string]int{
		`"error","error":"NOT_LEADER_OR_FOLLOWER"`: 2, `"drop"`: 2, `"lose-response"`: 2, `"close-after"`: 1, `"delay","ms":1`: 1, `"throttle","ms":1`: 1,
	} {
		t.Run(action, func(t *testing.T) {
			s := startServer(t, Config{})
			s.runScript(`POST topics {"name":"orders"}
				POST faults {"action":"observe","apis":["Produce"]}
				POST faults {"action":"drop","clientId":"other"}
				POST faults {"apis":["Produce"],"topic":"orders","clientId":"shop","times":1,"action":` + action + `}`)
			if r := <-s.produceInBackground("tea"); r.Err != nil {
				t.Fatal(r.Err)
			}
			s.runScript(`GET topics/orders => 200 "endOffset":1
				GET faults/3 => 200 "count":1
				GET faults/1 => 200 "count":` + strconv.Itoa(wantRequests))
		})
	}
}

func TestHeldRequestFollowsDecisions(t *testing.T) {
	s := startServer(t, Config{})
	s.runScript(`POST topics {"name":"orders"}
		POST emulate {"maxVersions":{"Produce":9}}
		POST faults {"action":"hold","apis":["Produce"]}`)
	result := s.produceInBackground("tea")
	s.runScript(`POST wait/fault {"id":1} => 200 "value":"tea"
		POST faults/1/requests/1 {"action":"drop"}
		POST faults/1/requests/1 {"action":"pass"} => 404
		POST wait/fault {"id":1,"count":2}
		GET topics/orders => 200 "endOffset":0
		POST faults/1/requests/2 {"action":"serve"} => 200 "BaseOffset":0
		POST faults/1/requests/2 {"action":"serve"} => 409 already
		GET topics/orders => 200 "endOffset":1
		POST faults/1/requests/2 {"action":"respond","body":{"Topics":[{"Topic":"orders","Partitions":[{"BaseOffset":9007199254740993}]}]}}`)
	if r := <-result; r.Err != nil || r.Record.Offset != 9007199254740993 {
		t.Errorf("the client got offset %d and the error %v", r.Record.Offset, r.Err)
	}
	s.produceInBackground("milk")
	s.runScript(`POST wait/fault {"id":1,"count":3}
		DELETE faults
		POST wait/records {"topic":"orders","count":2}`)
}

func TestWebPagesAreRefused(t *testing.T) {
	s := startServer(t, Config{})
	for header, want := range map[string]string{
		"Origin http://localhost:3000": "403", "Origin null": "403", "Sec-Fetch-Site cross-site": "403",
		"Host evil.example:9464": "403", "Host localhost.evil.example": "403", "Host evil.example.": "403",
		"Sec-Fetch-Site none": "200", "Host kafka:9464": "200", "Host [::1]:9464": "200", "Host host.docker.internal": "200",
	} {
		if got := s.send("GET topics", strings.Fields(header)...); !strings.HasPrefix(got, want) {
			t.Errorf("%s: got %s, want %s", header, got, want)
		}
	}
}

func TestReachableListenersNeedConfirmation(t *testing.T) {
	for _, settings := range [][]string{{config.AdminListener, ":0"}, {"listeners", "PLAINTEXT://0.0.0.0:0"}} {
		if _, err := Start(withSettings(Config{}, settings...)); err == nil || !strings.Contains(err.Error(), "--test-api-allow-remote") {
			t.Errorf("%v: got %v", settings, err)
		}
	}
	for _, cfg := range []Config{{AllowRemote: true}, {InContainer: true}} {
		if err := cfg.requireLoopbackListeners(":0", nil); err != nil {
			t.Error(err)
		}
	}
}

func TestContainerNeedsATokenFromOutside(t *testing.T) {
	const local, outside = "127.0.0.1:1", "172.17.0.1:1"
	for name, tc := range map[string]struct {
		cfg                 Config
		from, header, wants string
	}{
		"the container itself":  {Config{InContainer: true}, local, "", ""},
		"its host":              {Config{InContainer: true}, outside, "", "start the container with"},
		"an empty token":        {Config{InContainer: true}, outside, "Bearer ", "start the container with"},
		"a confirmed start":     {Config{InContainer: true, AllowRemote: true}, outside, "", ""},
		"the token":             {Config{InContainer: true, Token: "abc"}, outside, "bearer abc", ""},
		"another token":         {Config{InContainer: true, Token: "abc"}, outside, "Bearer abd", "missing or wrong"},
		"a token always counts": {Config{AllowRemote: true, Token: "abc"}, local, "", "missing or wrong"},
	} {
		r := httptest.NewRequestWithContext(t.Context(), http.MethodGet, "http://localhost"+BasePath+"/topics", nil)
		r.RemoteAddr = tc.from
		r.Header.Set("Authorization", tc.header)
		if err := tc.cfg.authenticate(r); (err == nil) != (tc.wants == "") || err != nil && !strings.Contains(err.Error(), tc.wants) {
			t.Errorf("%s: got %v", name, err)
		}
	}
	s := startServer(t, Config{Token: "abc"})
	if without, with := s.send("GET topics"), s.send("GET topics", "Authorization", "Bearer abc"); !strings.HasPrefix(without, "403") || !strings.HasPrefix(with, "200") {
		t.Errorf("without the token: %s; with it: %s", without, with)
	}
}

func TestDataDirectorySurvives(t *testing.T) {
	withDir := broker.Config{Dir: t.TempDir()}
	t.Run("a reset is refused if the directory is in use", func(t *testing.T) {
		startServer(t, Config{Broker: withDir, KeepData: true}).runScript(`POST topics {"name":"precious"}
			POST reset => 409 would empty
			POST crash => 409
			POST snapshots {"name":"a"} => 409`)
	})
	t.Run("by default the directory is not used", func(t *testing.T) {
		startServer(t, Config{Broker: withDir}).runScript("GET topics => 200 []\nPOST reset")
	})
	withDir.ClusterID, withDir.KeepClusterID = "5L6g3nShT-eMCtK--X86sw", true // The container image does the same.
	startServer(t, Config{Broker: withDir, KeepData: true}).runScript("GET topics => 200 precious")
}

// TestClusterDialsItsAdvertisedAddress checks that the cluster's Dial function reaches a node by its
// advertised address, even if nothing listens there. The console uses this function to reach the
// other nodes.
func TestClusterDialsItsAdvertisedAddress(t *testing.T) {
	s := startServer(t, Config{})
	s.runScript(`POST reset {"advertise":["127.0.0.1:1"]}`)
	conn, err := s.main.Dial(t.Context(), "tcp", "127.0.0.1:1")
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
}

func TestResetKeepsIdentityOfSecuredBroker(t *testing.T) {
	s := startServer(t, Config{}, "node.id", "7", config.GenerateTLS, "true", config.FirstUsers, "alice:secret",
		"authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
		"listeners", "INTERNAL://127.0.0.1:0,QUORUM://127.0.0.1:9", "listener.security.protocol.map", "INTERNAL:PLAINTEXT",
		"controller.listener.names", "QUORUM", "controller.quorum.voters", "7@127.0.0.1:9")
	if before, after := s.send("GET status"), s.send("POST reset"); before != after || !strings.Contains(after, "BEGIN CERTIFICATE") {
		t.Errorf("before the reset: %safter it: %s", before, after)
	}
	s.runScript(`POST topics {"name":"orders","records":[{}]} => 200 "endOffset":1`)
}

func TestManualListsEveryOperation(t *testing.T) {
	manual, err := os.ReadFile("../../docs/reference/test-api-operations.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, op := range Operations() {
		if !bytes.Contains(manual, []byte("`"+op.Method+" "+op.Path+"`")) {
			t.Errorf("the manual does not have %s %s", op.Method, op.Path)
		}
	}
}

// BenchmarkReset measures POST /reset of a cluster with ten topics, a group and a transactional id.
func BenchmarkReset(b *testing.B) {
	s := startServer(b, Config{})
	for b.Loop() {
		b.StopTimer()
		for i := range 10 {
			s.runScript(fmt.Sprintf(`POST topics {"name":"topic-%d","partitions":3,"records":[{"value":"tea"}]}`, i))
		}
		s.runScript(`POST requests {"api":"FindCoordinator","body":{"CoordinatorKeys":["g"]}}
			POST requests {"api":"ConsumerGroupHeartbeat","body":{"Group":"g","MemberID":"m","RebalanceTimeoutMillis":1000,"SubscribedTopicNames":["topic-0"],"Topics":[]}}
			POST requests {"api":"FindCoordinator","body":{"CoordinatorType":1,"CoordinatorKeys":["t"]}}
			POST requests {"api":"InitProducerID","body":{"TransactionalID":"t","TransactionTimeoutMillis":1000}}`)
		b.StartTimer()
		s.runScript("POST reset")
	}
}
