package main

import (
	"os"
	"strings"
	"testing"

	"github.com/moldau-broker/moldau/internal/testkit/saved"
)

func TestSettingsFileInEveryForm(t *testing.T) {
	for form, content := range saved.Forms("moldau.users=alice:crème,\\\n  bob:x\n") {
		f := serveFlags{configFile: writeTempFile(t, content)}
		cfg, err := f.loadConfig()
		if err != nil || cfg.Settings["moldau.users"] != "alice:crème,bob:x" || !strings.Contains(strings.Join(f.warnings, ""), "Latin-1") {
			t.Errorf("%s: got %q, the warnings %q and %v", form, cfg.Settings, f.warnings, err)
		}
	}
}

func TestSecretFileVariableInEveryForm(t *testing.T) {
	for form, content := range saved.Forms("crème\n") {
		t.Setenv("MOLDAU_CONSOLE_PASSWORD_FILE", writeTempFile(t, content))
		if cfg, err := new(serveFlags).loadConfig(); err != nil || cfg.Settings["moldau.console.password"] != "crème" {
			t.Errorf("%s: got %q, %v", form, cfg.Settings, err)
		}
	}
}

func TestJAASFileInEveryForm(t *testing.T) {
	const jaas = "KafkaServer {\n org.apache.kafka.common.security.plain.PlainLoginModule required\n username=a password=b user_a=b;\n};\n"
	for form, content := range saved.Forms(jaas) {
		_, errs, code := executeCommand(t, "", "serve", "--check", "--set", "moldau.jaas.file="+writeTempFile(t, content),
			"--set", "listeners=SASL_PLAINTEXT://127.0.0.1:0", "--set", "sasl.enabled.mechanisms=PLAIN",
			"--set", "security.inter.broker.protocol=SASL_PLAINTEXT", "--set", "sasl.mechanism.inter.broker.protocol=PLAIN")
		if code != 0 {
			t.Errorf("%s: %s", form, errs)
		}
	}
}

// TestWrongFilesAreRefusedByName gives each command files that are too large or no text. No command gets as far as a connection.
func TestWrongFilesAreRefusedByName(t *testing.T) {
	files := map[string]string{"is larger than": writeTempFile(t, "")}
	if err := os.Truncate(files["is larger than"], 17<<20); err != nil {
		t.Fatal(err)
	}
	for want, content := range saved.Refused("a=b\n") {
		files[want] = writeTempFile(t, content)
	}
	const client = " -b 127.0.0.1:0 --timeout 1ms "
	for _, line := range []string{
		"serve --check --config",
		"apply" + client + "-f",
		"topics list" + client + "--command-config",
		"topics list" + client + "--user a --password-file",
		"schemas register --registry http://127.0.0.1:0 --type avro s",
		"schemas list --registry https://127.0.0.1:0 --ca-file",
	} {
		for want, file := range files {
			_, errs, code := executeCommand(t, "", append(strings.Fields(line), file)...)
			if code == 0 || !strings.Contains(errs, want) || !strings.Contains(errs, file) {
				t.Errorf("%s: exit code %d, want the file and %q in: %s", line, code, want, errs)
			}
		}
	}
}
