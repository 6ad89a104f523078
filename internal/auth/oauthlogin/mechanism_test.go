package oauthlogin

import (
	"encoding/pem"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/moldau-broker/moldau/internal/auth/keystore"
)

// serveToken is a fake OAuth token endpoint. Its token consists of the request's client id, grant
// type and scope.
func serveToken(w http.ResponseWriter, r *http.Request) {
	switch id, secret, _ := r.BasicAuth(); {
	case r.URL.Path == "/moved":
		http.Redirect(w, r, "/", http.StatusTemporaryRedirect)
	case r.URL.Path == "/empty":
		fmt.Fprint(w, "{}")
	case secret != "hunter2":
		http.Error(w, fmt.Sprintf(`{"error":"invalid_client","error_description":%q}`, secret), http.StatusUnauthorized)
	default:
		fmt.Fprintf(w, `{"access_token":"%s,%s,%s"}`, id, r.PostFormValue("grant_type"), r.PostFormValue("scope"))
	}
}

func TestFirstMessage(t *testing.T) {
	server := httptest.NewTLSServer(http.HandlerFunc(serveToken))
	defer server.Close()
	trusted := string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}))
	const client = "sasl.oauthbearer.client.credentials.client."
	type values = map[string]string
	for name, tc := range map[string]struct {
		settings, options values
		want              string // A part of the message or of the error.
	}{
		"the module has the credentials": {nil, values{"scope": "a&b"}, "auth=Bearer my/app,client_credentials,a&b\x01"},
		"settings override the module":   {values{client + "id": "other"}, nil, "Bearer other,"},
		"the header is URL-encoded":      {values{"sasl.oauthbearer.header.urlencode": "true"}, nil, "Bearer my%2Fapp,"},
		"the module has an extension":    {nil, values{"extension_pool": "7"}, "\x01pool=7\x01"},
		"the secret is wrong":            {values{client + "secret": "hunter3"}, nil, `401 and the error "invalid_client"`},
		"the secret is missing":          {nil, values{"clientSecret": ""}, client + "secret"},
		"the provider is not trusted":    {nil, values{"ssl.truststore.certificates": ""}, "x509"},
		"the provider redirects":         {values{endpointSetting: server.URL + "/moved"}, nil, "status 307"},
		"the response has no token":      {values{endpointSetting: server.URL + "/empty"}, nil, "no access_token"},
		"the Java class is unknown":      {values{"sasl.login.callback.handler.class": "my.Handler"}, nil, "my.Handler"},
	} {
		settings := values{endpointSetting: server.URL}
		options := values{"clientId": "my/app", "clientSecret": "hunter2", "ssl.truststore.certificates": trusted}
		maps.Copy(settings, tc.settings)
		maps.Copy(options, tc.options)
		var message []byte
		m, err := NewMechanism(keystore.NewClientSettingLookup(settings), options)
		if err == nil {
			_, message, err = m.Authenticate(t.Context(), "broker:9092")
		}
		if got := fmt.Sprint(string(message), err); !strings.Contains(got, tc.want) || strings.Contains(got, "hunter") {
			t.Errorf("%s: got %q, want %q and no secret", name, got, tc.want)
		}
	}
}
