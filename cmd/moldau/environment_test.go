package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestEnvironmentCommand checks that "moldau environment" prints the settings that "moldau serve"
// would use, and that both commands reject the same invalid variable.
func TestEnvironmentCommand(t *testing.T) {
	for _, pair := range os.Environ() {
		if name, _, _ := strings.Cut(pair, "="); strings.HasPrefix(name, "KAFKA_") {
			t.Setenv(name, "") // Restored after the test.
			os.Unsetenv(name)
		}
	}
	file := filepath.Join(t.TempDir(), "server.properties")
	if err := os.WriteFile(file, []byte("num.partitions=2\nlog.dirs=/d\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	t.Setenv("KAFKA_NUM_PARTITIONS", "7")
	t.Setenv("KAFKA_ADVERTISED_LISTENERS", "PLAINTEXT://h:9092")
	want := "advertised.listeners=PLAINTEXT://h:9092\nlisteners=PLAINTEXT://0.0.0.0:9092\nlog.dirs=/d\nnum.partitions=7\n"
	if out, errs, code := executeCommand(t, "", "environment", "--config", file); out != want || code != 0 {
		t.Errorf("printed %q, %q and exit code %d, want %q", out, errs, code, want)
	}
	written := filepath.Join(t.TempDir(), "written")
	if out, errs, code := executeCommand(t, "", "environment", "--config", file, "--write-config", written); out != "" || code != 0 {
		t.Errorf("printed %q, %q and exit code %d, want nothing", out, errs, code)
	}
	if text, err := os.ReadFile(written); err != nil || string(text) != want {
		t.Errorf("wrote %q (%v), want %q", text, err, want)
	}
	t.Setenv("KAFKA_LOG4J_ROOT_LOGLEVEL", "ERROR")
	for given, want := range map[bool]string{false: "error", true: "debug"} {
		f := serveFlags{configFile: file, fromEnvironment: true, logLevel: "debug", levelGiven: given}
		if _, err := f.loadConfig(); err != nil || f.logLevel != want || f.rootLevel == given {
			t.Errorf("--log-level given is %t: level %s (%v), want %s", given, f.logLevel, err, want)
		}
	}
	for _, name := range []string{"MOLDAU_USERS", "KAFKA_SSL_KEY_PHRASE", "KAFKA_LISTENER_NAME_PLAINTEXT_PLAIN_SASL_JAAS_CONFIG"} {
		t.Setenv(name, "alice:hunter2")
	}
	if out, errs, _ := executeCommand(t, "", "environment", "--config", file); strings.Count(out, "=[hidden]\n") != 3 || strings.Contains(out+errs, "hunter2") {
		t.Errorf("printed %q and %q, want three hidden values and no password", out, errs)
	}
	t.Setenv("KAFKA_CLIENT_USERS", "alice")
	for _, command := range []string{"environment", "serve --from-environment"} {
		_, errs, code := executeCommand(t, "", append(strings.Fields(command), "--config", file)...)
		if code == 0 || !strings.Contains(errs, "KAFKA_CLIENT_USERS has no effect") {
			t.Errorf("%s: exit code %d, %q", command, code, errs)
		}
	}
}

// TestSettingsWithoutAFile checks that group.initial.rebalance.delay.ms defaults to 0 only if the
// broker has no settings file. With a file, Kafka's documented default applies.
func TestSettingsWithoutAFile(t *testing.T) {
	const delay = "group.initial.rebalance.delay.ms"
	file := filepath.Join(t.TempDir(), "server.properties")
	if err := os.WriteFile(file, []byte("num.partitions=2\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	for name, tc := range map[string]struct {
		flags serveFlags
		want  string
	}{
		"nothing":              {serveFlags{}, "0"},
		"other flags":          {serveFlags{set: []string{"num.partitions=2"}}, "0"},
		"its own flag":         {serveFlags{set: []string{delay + "=100"}}, "100"},
		"a file of the user's": {serveFlags{configFile: file}, ""},
	} {
		cfg, err := tc.flags.loadConfig()
		if err != nil {
			t.Fatal(err)
		}
		if got := cfg.Settings[delay]; got != tc.want {
			t.Errorf("%s: %s is %q, want %q", name, delay, got, tc.want)
		}
	}
}

// TestClusterByFlagsReplicatesInternalTopics checks that offsets.topic.replication.factor does not
// default to 1 if the flags configure a cluster. Otherwise each group's data would be on only one
// broker.
func TestClusterByFlagsReplicatesInternalTopics(t *testing.T) {
	const factor = "offsets.topic.replication.factor"
	for flags, want := range map[string]string{
		"num.partitions=2":                                       "1",
		"controller.quorum.voters=1@a:9093,2@b:9093":             "",
		"controller.quorum.bootstrap.servers=a:9093":             "",
		factor + "=1 controller.quorum.voters=1@a:9093,2@b:9093": "1",
	} {
		cfg, err := (&serveFlags{set: strings.Fields(flags)}).loadConfig()
		if got := cfg.Settings[factor]; err != nil || got != want {
			t.Errorf("%s: %s is %q (%v), want %q", flags, factor, got, err, want)
		}
	}
}

// TestServeWithoutTheContainersVariables checks the variables of a start without --from-environment,
// which kafka-server-start is too.
func TestServeWithoutTheContainersVariables(t *testing.T) {
	t.Setenv("KAFKA_OPTS", "-Djava.security.auth.login.config=/jaas")
	if cfg, err := new(serveFlags).loadConfig(); err != nil || cfg.Settings["moldau.jaas.file"] != "/jaas" {
		t.Errorf("settings %v and error %v, want the JAAS file", cfg.Settings, err)
	}
	t.Setenv("MOLDAU_USERS", "a:b")
	if _, err := new(serveFlags).loadConfig(); err == nil {
		t.Error("the broker would start without the users")
	}
}
