package config_test

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/moldau-broker/moldau/protocol/config"
)

func TestResolveProviders(t *testing.T) {
	t.Chdir(t.TempDir()) // Use relative paths, because an absolute path has a colon on Windows.
	t.Setenv("TEST_PASSWORD", "hunter2")
	if err := os.WriteFile("secrets", []byte("a=hunter2\nempty=\nb=$1${env:TEST_PASSWORD}\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for name, tc := range map[string]struct{ value, want, wantErr string }{
		"a variable":                           {"${env:TEST_PASSWORD}", "hunter2", ""},
		"several references":                   {"<${file:secrets:a}|${file:secrets:empty}>", "<hunter2|>", ""},
		"a result is not expanded":             {"${file:secrets:b}", "$1${env:TEST_PASSWORD}", ""},
		"a whole file loses its last line end": {"${dir:.:secrets}", "a=hunter2\nempty=\nb=$1${env:TEST_PASSWORD}", ""},
		"an undeclared provider":               {"${other:a}", "", "not in config.providers"},
		"no reference":                         {"${env}", "${env}", ""},
		"a missing variable":                   {"hunter2${env:TEST_MISSING}${env:TEST_PASSWORD}", "", "TEST_MISSING is not set"},
		"a missing key":                        {"${file:secrets:c}", "", "c is not set"},
		"a missing file":                       {"${file:none:a}", "", "setting ssl.key.password"},
		"a missing file in a directory":        {"${dir:.:none}", "", "setting ssl.key.password"},
		"a custom class":                       {"${vault:a}", "", "com.example.FileConfigProvider"},
	} {
		const kafka = "org.apache.kafka.common.config.provider."
		settings := map[string]string{
			"ssl.key.password":             tc.value,
			"config.providers":             "env, file,dir,vault",
			"config.providers.env.class":   kafka + "EnvVarConfigProvider",
			"config.providers.file.class":  kafka + "FileConfigProvider",
			"config.providers.dir.class":   kafka + "DirectoryConfigProvider",
			"config.providers.vault.class": "com.example.FileConfigProvider",
		}
		before := maps.Clone(settings)
		got, err := config.ResolveProviderReferences(settings)
		if text := fmt.Sprint(err); (err == nil) != (tc.wantErr == "") || !strings.Contains(text, tc.wantErr) || strings.Contains(text, "hunter2") {
			t.Errorf("%s: error %v, want %q without the password", name, err, tc.wantErr)
		}
		if got["ssl.key.password"] != tc.want {
			t.Errorf("%s: got %q, want %q", name, got["ssl.key.password"], tc.want)
		}
		if diff := cmp.Diff(before, settings); diff != "" {
			t.Errorf("%s: the argument changed\n%s", name, diff)
		}
	}
}

func TestProvidersKeepToTheirLimits(t *testing.T) {
	dir := t.TempDir()
	t.Chdir(dir)
	t.Setenv("TEST_PASSWORD", "hunter2")
	for _, name := range []string{"open", "open2"} {
		if err := errors.Join(os.Mkdir(name, 0o700), os.WriteFile(filepath.Join(name, "f"), []byte("a=b"), 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	cases := map[string]bool{
		"${file:open/f:a}": true, "${file:open2/f:a}": false, "${file:open/../open2/f:a}": false,
		"${dir:open:f}": true, "${dir:open2:f}": false, "${dir:open:../open2/f}": false,
		"${env:TEST_PASSWORD}": true, "${env:PATH}": false,
	}
	if os.Symlink(filepath.Join(dir, "open2"), filepath.Join("open", "link")) == nil { // Windows may refuse.
		cases["${file:open/link/f:a}"] = false
	}
	for reference, allowed := range cases {
		const kafka = "org.apache.kafka.common.config.provider."
		_, err := config.ResolveProviderReferences(map[string]string{
			"ssl.key.password": reference, "config.providers": "env,file,dir",
			"config.providers.env.class": kafka + "EnvVarConfigProvider", "config.providers.env.param.allowlist.pattern": "TEST_.*|PAT",
			"config.providers.file.class": kafka + "FileConfigProvider", "config.providers.file.param.allowed.paths": filepath.Join(dir, "open"),
			"config.providers.dir.class": kafka + "DirectoryConfigProvider", "config.providers.dir.param.allowed.paths": filepath.Join(dir, "open"),
		})
		if allowed && err != nil || !allowed && !strings.Contains(fmt.Sprint(err), "does not allow") {
			t.Errorf("%s: error %v, want allowed=%t", reference, err, allowed)
		}
	}
}
