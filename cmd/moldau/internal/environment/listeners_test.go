package environment

import (
	"strings"
	"testing"
)

func TestDefaultListenersOutsideAContainer(t *testing.T) {
	for variables, want := range map[string]struct{ listeners, admin string }{
		"":                {"PLAINTEXT://localhost:9092", ""},
		"KAFKA_NODE_ID=1": {"PLAINTEXT://localhost:9092", ""},
		"MOLDAU_TLS=true": {"PLAINTEXT://localhost:9092", "localhost:9464"},
		"KAFKA_ADVERTISED_LISTENERS=A://localhost:1,B://[::1]:2":  {"A://localhost:1,B://localhost:2", ""},
		"KAFKA_ADVERTISED_HOST_NAME=127.0.0.1":                    {"PLAINTEXT://localhost:9092", ""},
		"KAFKA_ZOOKEEPER_CONNECT=localhost:2181/kafka":            {"PLAINTEXT://localhost:9092", ""},
		"KAFKA_ZOOKEEPER_CONNECT=host-2:2181/kafka":               {"PLAINTEXT://:9092", ""},
		"KAFKA_ADVERTISED_LISTENERS=A://host-1:1 MOLDAU_TLS=true": {"A://0.0.0.0:1", ":9464"},
		"KAFKA_LISTENERS=A://:1":                                  {"A://:1", ""},
	} {
		src := fakeContainer(variables)
		src.OutsideContainer = true
		start, err := BuildStartupConfig(src)
		if err != nil || start.Settings["listeners"] != want.listeners || start.Settings["moldau.admin.listener"] != want.admin {
			t.Errorf("%q: got %v, want %v: %v", variables, start.Settings, want, err)
		}
		if says := strings.Contains(strings.Join(start.Warnings, ""), "set KAFKA_LISTENERS="); says != strings.Contains(want.listeners, "localhost") {
			t.Errorf("%q: the warnings are %q", variables, start.Warnings)
		}
		if says := strings.Contains(strings.Join(start.Warnings, ""), "all interfaces are served"); says != strings.Contains(variables, "host-") {
			t.Errorf("%q: the warnings are %q", variables, start.Warnings)
		}
	}
}

func TestSignsOfAContainer(t *testing.T) {
	for variables, want := range map[string]bool{
		"": false, "MOLDAU_IN_CONTAINER=true": true, "KUBERNETES_SERVICE_HOST=10.0.0.1": true, "container=podman": true,
	} {
		if got := fakeContainer(variables).showsContainer(); got != want {
			t.Errorf("%q: got %t", variables, got)
		}
	}
	if !fakeContainer("", "/.dockerenv").showsContainer() {
		t.Error("Docker's file is no sign")
	}
}

func TestGeneratedTLSServesNoMetricsByItself(t *testing.T) {
	for variables, want := range map[string]string{
		"MOLDAU_TLS=true": "false", "MOLDAU_TLS=true MOLDAU_ADMIN_METRICS=true": "true", "MOLDAU_TLS=true MOLDAU_ADMIN_LISTENER=:1": "",
	} {
		if start, err := BuildStartupConfig(fakeContainer(variables)); err != nil || start.Settings["moldau.admin.metrics"] != want {
			t.Errorf("%q: got %v: %v", variables, start.Settings, err)
		}
	}
}

// containerImageDefaults returns the settings of a container that was given none.
func containerImageDefaults() map[string]string {
	settings := QuickStartDefaults()
	settings["listeners"] = "PLAINTEXT://:9092"
	return settings
}
