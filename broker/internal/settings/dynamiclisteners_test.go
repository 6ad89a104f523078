package settings

import (
	"strings"
	"testing"
)

// TestServiceListenerStays checks that a service cannot lose the listener that checks its logins.
func TestServiceListenerStays(t *testing.T) {
	for service, stays := range map[string]bool{"broker.rack": false, "moldau.admin.listener": true, "moldau.registry.listener": true} {
		s, err := Parse(map[string]string{"listeners": "PLAINTEXT://:1,SASL_PLAINTEXT://:2", service: "localhost:3"}, "/data", "")
		if err != nil {
			t.Fatal(err)
		}
		if plan, err := s.PlanListeners(map[string]string{"listeners": "PLAINTEXT://:1"}); (err != nil) != stays || (len(plan.Listeners) == 2) != stays {
			t.Errorf("with %s, the listeners are %v, %v", service, plan.Listeners, err)
		}
	}
}

// TestServicesDoNotPassOverAnAddedLogin checks that a service lets nobody in whom an added listener asks for a login.
func TestServicesDoNotPassOverAnAddedLogin(t *testing.T) {
	const catalog, sasl = "moldau.tables.url=file:///lake moldau.tables.listener=localhost:3 ", "listeners=PLAINTEXT://:1,SASL_PLAINTEXT://:2"
	const tls = "listeners=PLAINTEXT://:1,SSL://:2 listener.name.ssl.ssl.client.auth="
	parse := func(text string) map[string]string {
		out := map[string]string{}
		for _, pair := range strings.Fields(text) {
			name, value, _ := strings.Cut(pair, "=")
			out[name] = value
		}
		return out
	}
	for name, tc := range map[string]struct {
		static, dynamic string
		isRefused       bool
	}{
		"no service runs":                  {"", sasl, false},
		"the catalog runs":                 {catalog, sasl, true},
		"the registry runs":                {"moldau.registry.listener=localhost:3", sasl, true},
		"the console is local":             {"moldau.admin.listener=localhost:3", sasl, false},
		"the console admits others":        {"moldau.admin.listener=localhost:3 moldau.console.password=p", sasl, true},
		"the file names the listener":      {catalog + "moldau.console.listener=PLAINTEXT", sasl, false},
		"the catalog has a login":          {catalog + sasl, sasl + ",SASL_SSL://:4", false},
		"the listener needs a certificate": {catalog, tls + "required", true},
		"the listener takes a certificate": {catalog, tls + "requested", true},
		"the listener only encrypts":       {catalog, tls + "none", false},
	} {
		s, err := Parse(parse("listeners=PLAINTEXT://:1 "+tc.static), "/data", "")
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		if plan, err := s.PlanListeners(parse(tc.dynamic)); (err != nil) != tc.isRefused || (len(plan.Listeners) == len(s.Listeners)) != tc.isRefused {
			t.Errorf("%s: the listeners are %v, %v", name, plan.Listeners, err)
		}
	}
}
