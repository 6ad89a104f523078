package kafkatools

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
)

// TestHTTPTools checks the output and the exit codes on which health checks and scripts rely.
func TestHTTPTools(t *testing.T) {
	var busy atomic.Int32
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		user, _, _ := r.BasicAuth()
		switch {
		case r.URL.Path == "/missing":
			http.Error(w, "missing", http.StatusNotFound)
		case r.URL.Path == "/moved":
			w.Header().Set("Location", "/")
			w.WriteHeader(http.StatusFound)
		case r.URL.Path == "/busy" && busy.Add(1) < 3:
			w.WriteHeader(http.StatusServiceUnavailable)
		default:
			fmt.Fprint(w, strings.Join([]string{r.Method, r.Header.Get("Content-Type"), user, string(body)}, "|"))
		}
	}))
	defer server.Close()
	for line, want := range map[string]string{
		"curl $B":                                              "GET||| 0",
		"curl $B/missing":                                      "missing\n 0",
		"curl -f http://$B/missing":                            " 22",
		"curl -fail --silent $B/missing":                       " 22",
		"curl -s -o $DIR/x -w '%{http_code}' $B/moved":         "302 0",
		"curl -sSL $B/moved":                                   "GET||| 0",
		"curl --output $DIR/x --silent --head --fail $B":       " 0",
		"curl -f --retry 2 --retry-delay 0.001 $B/busy":        "GET||| 0",
		"curl -X PUT -H 'Content-Type: a/b' -u me:pw -d {} $B": "PUT|a/b|me|{} 0",
		`printf 'a\nb' | curl -d @- -d c $B`:                   "POST|application/x-www-form-urlencoded||ab&c 0",
		`printf 'a\nb' | curl --data-binary @- $B`:             "POST|application/x-www-form-urlencoded||a\nb 0",
		"curl -w '%{http_code}' 127.0.0.1:1":                   "000 7",
		"curl --no-such-option $B":                             " 2",
		"cub sr-ready $HOST $PORT 10":                          " 0",
		"cub sr-ready $HOST 1 0.01":                            " 1",
		"dub wait $HOST $PORT 10":                              " 0",
		"dub wait $HOST 1 0.01":                                " 1",
		`printf 'nonsense\n\n' | nc -w 10 $HOST $PORT`:         "400 Bad Request 0",
	} {
		tool, args, stdin := parseSessionLine(t, line, server.Listener.Addr().String(), t.TempDir())
		var out strings.Builder
		code := Run(t.Context(), &Env{In: strings.NewReader(stdin), Out: &out, Err: io.Discard}, tool, args)
		if got := fmt.Sprint(out.String(), " ", code); got != want && (tool != "nc" || !strings.HasSuffix(got, want)) {
			t.Errorf("%s: printed and returned %q, want %q", line, got, want)
		}
	}
}
