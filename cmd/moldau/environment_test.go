package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/moldau-broker/moldau/cmd/moldau/internal/environment"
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
	file := writeTempFile(t, "num.partitions=2\nlog.dirs=/d\n")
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
	if text, err := os.ReadFile(written); err != nil || string(text) != environment.WrittenMark+want {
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

// TestSourcesOfSettings checks a start without --from-environment, which kafka-server-start is too.
func TestSourcesOfSettings(t *testing.T) {
	const delay, factor = "group.initial.rebalance.delay.ms", "offsets.topic.replication.factor"
	file := writeTempFile(t, "moldau.console=read-write\n")
	t.Setenv("MOLDAU_CONSOLE", "off")
	for name, tc := range map[string]struct{ file, set, setting, want string }{
		"without a file, groups start at once": {"", "num.partitions=2", delay, "0"},
		"with a file, Kafka's defaults hold":   {file, "", delay, ""},
		"the controller chooses the replicas":  {"", "", factor, ""},
		"a flag overrides a default":           {"", delay + "=100", delay, "100"},
		"a variable overrides the file":        {file, "", "moldau.console", "off"},
		"a flag overrides the variable":        {file, "moldau.console=read-only", "moldau.console", "read-only"},
	} {
		cfg, err := (&serveFlags{configFile: tc.file, set: strings.Fields(tc.set)}).loadConfig()
		if got := cfg.Settings[tc.setting]; err != nil || got != tc.want {
			t.Errorf("%s: %s is %q (%v), want %q", name, tc.setting, got, err, tc.want)
		}
	}
}

func TestMountedSettingsAreNotOverwritten(t *testing.T) {
	const mounted = "# Of a chart.\nnode.id=7\n"
	file := writeTempFile(t, mounted)
	f := serveFlags{mountedFile: file, writeConfig: file}
	if err := f.writeSettings(map[string]string{"node.id": "7"}); err != nil {
		t.Fatal(err)
	}
	if text, err := os.ReadFile(file); string(text) != mounted {
		t.Errorf("the file now has %q (%v)", text, err)
	}
}

func TestRemoteCommandsSeeTheSettingsOfTheirContainer(t *testing.T) {
	t.Setenv("MOLDAU_IN_CONTAINER", "true")
	t.Setenv("KAFKA_CFG_MOLDAU_REMOTE_URL", "file://"+filepath.ToSlash(t.TempDir()))
	if out, errs, code := executeCommand(t, "", "remote", "check"); code != 0 || !strings.Contains(out, "The store works") {
		t.Errorf("exit code %d: %s%s", code, out, errs)
	}
}
