package backup

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/moldau-broker/moldau/integration"
)

// The server refuses each call. As Amazon does, it repeats the session token in its answer.
func TestNoSecretIsShown(t *testing.T) {
	integration.SkipUnlessMoldau(t)
	const secret = "hush"
	var signed atomic.Bool
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		token := r.Header.Get("X-Amz-Security-Token")
		signed.Store(strings.Contains(token, secret))
		w.WriteHeader(http.StatusForbidden)
		fmt.Fprintf(w, "<Error><Code>InvalidToken</Code><Message>The token is not valid.</Message><Token-0>%s</Token-0></Error>", token)
	}))
	defer server.Close()
	t.Setenv("AWS_ACCESS_KEY_ID", accessKey)
	t.Setenv("AWS_SECRET_ACCESS_KEY", secret+"-key")
	t.Setenv("AWS_SESSION_TOKEN", secret+"-token")
	url := s3URL(server.Listener.Addr().String())
	m := integration.NewMoldauBroker(t, "--log-level", "debug", "--set", "moldau.remote.url="+url, "--set", "moldau.backup.enable=true",
		"--set", "moldau.backup.interval.ms=1000", "--set", "moldau.backup.allow.unencrypted=true")
	m.Start(t)
	integration.WaitUntil(t, patience, "the log has the refusal", func() bool {
		return strings.Contains(m.LogOutput(), "InvalidToken")
	})

	const withKeys = "s3://key:" + secret + "@backups"
	for command, want := range map[string]string{
		"tool kafka-configs --describe --all --broker 1 --bootstrap-server " + m.Addr(): "moldau.remote.url",
		"cluster status -b " + m.Addr():                                            "InvalidToken",
		"remote check " + url:                                                      "InvalidToken",
		"remote check " + withKeys:                                                 "must not hold credentials",
		"restore --data-dir " + t.TempDir() + " --from " + withKeys:                "must not hold credentials",
		"serve --data-dir " + t.TempDir() + " --set moldau.remote.url=" + withKeys: "must not hold credentials",
	} {
		out, _ := exec.CommandContext(t.Context(), m.Bin, strings.Fields(command)...).CombinedOutput()
		if strings.Contains(string(out), secret) || !strings.Contains(string(out), want) {
			t.Errorf("moldau %s must print %q and no secret:\n%s", command, want, tail(string(out)))
		}
	}
	if !signed.Load() || strings.Contains(m.LogOutput(), secret) {
		t.Error("the log has a secret, or the broker has not used it")
	}
}
