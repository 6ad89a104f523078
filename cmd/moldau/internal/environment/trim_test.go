package environment

import (
	"os"
	"testing"
)

func TestTrimVariables(t *testing.T) {
	variables := map[string]struct{ value, want string }{
		"MOLDAU_LOG_FORMAT":             {"json \r", "json"},
		"KAFKA_SSL_KEYSTORE_FILENAME":   {"a b.jks\r", "a b.jks"},
		"KAFKA_CREATE_TOPICS_SEPARATOR": {" \r", " "},
		"OF_ANOTHER_PROGRAM":            {"a ", "a "},
	}
	for name, v := range variables {
		t.Setenv(name, v.value)
	}
	TrimVariables()
	for name, v := range variables {
		if got := os.Getenv(name); got != v.want {
			t.Errorf("%s is %q, want %q", name, got, v.want)
		}
	}
}
