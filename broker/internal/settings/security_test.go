package settings

import (
	"strings"
	"testing"
)

func TestSettingsThatWouldLeaveTheBrokerOpen(t *testing.T) {
	for name, tc := range map[string]struct {
		settings map[string]string
		want     string
	}{
		"an empty list of users":    {map[string]string{"moldau.users": ""}, "at least one user"},
		"a misspelled setting":      {map[string]string{"moldau.user": "alice:hunter2"}, "does not exist"},
		"a reference as the secret": {map[string]string{"delegation.token.secret.key": "${env:KEY}"}, "config.providers"},
		"a misspelled controller listener": {map[string]string{
			"process.roles": "controller", "listeners": "CONTROLLER://:9093", "listener.security.protocol.map": "CONTROLER:SASL_SSL",
		}, "no entry for the controller listener"},
	} {
		_, err := Parse(tc.settings, "/data", "")
		if err == nil || !strings.Contains(err.Error(), tc.want) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%s: error %v, want %q without the password", name, err, tc.want)
		}
	}
}

func TestAddingUsersKeepsClientCertificates(t *testing.T) {
	s, err := Parse(map[string]string{
		"listeners": "SSL://:9092", "ssl.client.auth": "required", "moldau.users": "alice:secret",
	}, "/data", "")
	if err != nil {
		t.Fatal(err)
	}
	if protocol, auth := s.Listeners[0].Protocol, s.Static["listener.name.ssl.ssl.client.auth"]; protocol != "SASL_SSL" || auth != "required" {
		t.Errorf("the listener has %s with ssl.client.auth=%q", protocol, auth)
	}
}

func TestSecurityShortcutsCloseThePlaintextControllerListener(t *testing.T) {
	s, err := Parse(map[string]string{"listeners": "PLAINTEXT://:9092,CONTROLLER://:9093", "moldau.users": "a:b"}, "", "")
	if err != nil {
		t.Fatal(err)
	}
	if len(s.ControllerListeners) > 0 {
		t.Errorf("the node would open %v", s.ControllerListeners)
	}
}

func TestServicesTakeTheListenerThatRequiresCertificates(t *testing.T) {
	for name, auth := range map[string]map[string]string{
		"only the second requires them": {"listener.name.out.ssl.client.auth": "REQUIRED"},
		"only the first does not":       {"ssl.client.auth": "required", "listener.name.in.ssl.client.auth": "none"},
		"the first only asks for them":  {"ssl.client.auth": "required", "listener.name.in.ssl.client.auth": "requested"},
	} {
		auth["listeners"], auth["listener.security.protocol.map"] = "IN://:1,OUT://:2", "IN:SSL,OUT:SSL"
		if s, err := Parse(auth, "/data", ""); err != nil {
			t.Fatal(err)
		} else if s.ServiceListener.Name != "OUT" {
			t.Errorf("%s: the services use %s", name, s.ServiceListener.Name)
		}
	}
}

func TestIgnoredClientAuthIsReported(t *testing.T) {
	for setting, want := range map[string]int{"ssl.client.auth": 1, "listener.name.sasl_ssl.ssl.client.auth": 0} {
		if s, err := Parse(map[string]string{"listeners": "SASL_SSL://:1", setting: "required"}, "/data", ""); err != nil {
			t.Fatal(err)
		} else if len(s.Warnings) != want {
			t.Errorf("%s: the warnings are %v, want %d", setting, s.Warnings, want)
		}
	}
}
