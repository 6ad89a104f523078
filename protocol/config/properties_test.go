package config_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/moldau-broker/moldau/internal/testkit/saved"
	"github.com/moldau-broker/moldau/protocol/config"
)

func saveFile(t *testing.T, content string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestReadPropertiesInEveryForm(t *testing.T) {
	const text = "users=a:crème,\\\n  b:😀\n# a comment \\\ncolon: \\ud83d\\ude00\\\\ud83d\\\\ude00\n\ufeffjoined\tC:\\\\\nspace=\\u0020\nlast=x\\\n"
	want := map[string]string{"users": "a:crème,b:😀", "colon": `😀\ud83d\ude00`, "joined": `C:\`, "space": " ", "last": "x"}
	for form, content := range saved.Forms(text) {
		got, err := config.ReadProperties(saveFile(t, content))
		if diff := cmp.Diff(want, got); err != nil || diff != "" {
			t.Errorf("%s: %v\n%s", form, err, diff)
		}
	}
}

func TestSeparatorKeepsItsLastSpace(t *testing.T) {
	got, err := config.ReadProperties(saveFile(t, "key.separator=, \r\nheaders.delimiter=\\ \r\n"))
	if diff := cmp.Diff(map[string]string{"key.separator": ", ", "headers.delimiter": " "}, got); err != nil || diff != "" {
		t.Errorf("%v\n%s", err, diff)
	}
}

func TestReadPropertiesNamesTheCause(t *testing.T) {
	files := saved.Refused("a=hunter2\n")
	files["line 2: white space follows the last backslash"] = "\r\na=hunter2,\\ \r\n b"
	files["line 1: the name has the invisible character U+00A0"] = "moldau.users\u00a0=a:hunter2"
	files["line 2: the name of the setting is missing"] = "a\n=hunter2"
	files["the quotes in log.dirs"] = `log.dirs="/data"`
	files["is larger than 4.0 MiB"] = strings.Repeat("\n", 4<<20+1)
	for want, content := range files {
		path := saveFile(t, content)
		if _, err := config.ReadProperties(path); err == nil || !strings.Contains(err.Error(), want) ||
			!strings.Contains(err.Error(), path) || strings.Contains(err.Error(), "hunter") {
			t.Errorf("got %v, want the file, %q and no password", err, want)
		}
	}
}

func TestGarbledTwinOfAPathIsRefused(t *testing.T) {
	for name, tc := range map[string]struct{ line, existing string }{
		"a data directory":             {"log.dirs=données", "donnÃ©es"},
		"the second of a list":         {"log.dirs=a, données/b", "donnÃ©es/b"},
		"beside an escape":             {`metadata.log.dir=\u00e9é`, "éÃ©"},
		"a no-break space in Java":     {"log.dir=città", "cittÃ\u00a0"},
		"a no-break space in Go":       {"log.dir=città", "cittÃ"},
		"a name of a config provider":  {"place=données", "donnÃ©es"},
		"the directory of the backups": {"moldau.remote.url=file://HERE/données?key-file=k", "donnÃ©es"},
	} {
		t.Run(name, func(t *testing.T) {
			here := t.TempDir()
			t.Chdir(here)
			line := strings.Replace(tc.line, "HERE", "/"+strings.TrimPrefix(filepath.ToSlash(here), "/"), 1)
			if _, err := config.ReadProperties(saveFile(t, line)); err != nil {
				t.Errorf("without the twin: %v", err)
			}
			if err := os.MkdirAll(tc.existing, 0o700); err != nil {
				t.Fatal(err)
			}
			_, err := config.ReadProperties(saveFile(t, line))
			if err == nil || !strings.Contains(err.Error(), "Latin-1") {
				t.Fatalf("got %v, want an error that names the cause", err)
			}
			_, advice, _ := strings.Cut(err.Error(), "by writing ")
			kept, err := config.ReadProperties(saveFile(t, advice))
			if key, _, _ := strings.Cut(line, "="); err != nil || !strings.Contains(kept[key], tc.existing) {
				t.Errorf("the advice %s gives %q, %v", advice, kept, err)
			}
		})
	}
}

func TestWarningOfSecretsThatJavaGarbles(t *testing.T) {
	_, warnings, err := config.ParseProperties("f", []byte("moldau.users=a:è\nssl.key.password=\\u00e8\nbroker.rack=Zürich\n# è"))
	if err != nil || len(warnings) != 1 || !strings.HasPrefix(warnings[0], "moldau.users in f") || strings.Contains(warnings[0], "è") {
		t.Errorf("got %q, %v, want one warning without the password", warnings, err)
	}
}

func TestProvidersReadEveryForm(t *testing.T) {
	const class = "org.apache.kafka.common.config.provider."
	secrets := saved.Forms("crème\n")
	for form, content := range saved.Forms("key=crème\n") {
		t.Chdir(filepath.Dir(saveFile(t, content)))
		if err := os.WriteFile("secret", []byte(secrets[form]), 0o600); err != nil {
			t.Fatal(err)
		}
		got, err := config.ResolveProviderReferences(map[string]string{
			"config.providers": "f,d", "config.providers.f.class": class + "FileConfigProvider", "config.providers.d.class": class + "DirectoryConfigProvider",
			"both": "<${f:file:key}><${d:.:secret}>",
		})
		if err != nil || got["both"] != "<crème><crème>" {
			t.Errorf("%s: got %q, %v", form, got["both"], err)
		}
	}
}
