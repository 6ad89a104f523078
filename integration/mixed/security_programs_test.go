//go:build mixed

package mixed

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// pinnedClients is the directory with the files that fix the versions of the Python and JavaScript
// client libraries.
const pinnedClients = "../../compat/clients"

// clientProgram is a program in testdata that runs a client library of another language.
//
// It gets an argument "ADDRESS PROTOCOL MECHANISM NAME" for each run, and alice's credentials in the
// environment. It prints one line for each run: the consumed values, or the error.
type clientProgram struct{ command, env []string }

func (p *nodePair) javaProgram(options ...string) clientProgram {
	return clientProgram{command: slices.Concat([]string{"java"}, options, []string{
		"-Xmx256m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", allowedURLs + p.provider.tokenURL,
		"-Dlog4j2.configurationFile=" + filepath.Join(apache.installDir(), "bin", "log4j2-tools.properties"),
		"-cp", filepath.Join(apache.installDir(), "libs", "*"), "testdata/SecureClient.java",
	})}
}

func installPythonProgram(t *testing.T, library string) clientProgram {
	dir := t.TempDir()
	installOrSkip(t, pinnedClients, "python3", "-m", "pip", "install", "--quiet", "--no-compile", "--disable-pip-version-check",
		"--target", dir, "--constraint", "python/requirements.txt", library)
	return clientProgram{[]string{"python3", "testdata/secure_client.py", library}, []string{"PYTHONPATH=" + dir}}
}

func installKafkaJSProgram(t *testing.T) clientProgram {
	dir := t.TempDir() // "make check WHAT=clients/matrix" may be using its own installation at the same time.
	for _, name := range []string{"package.json", "package-lock.json"} {
		text, err := os.ReadFile(filepath.Join(pinnedClients, "node", name))
		must(t, err)
		must(t, os.WriteFile(filepath.Join(dir, name), text, 0o600))
	}
	installOrSkip(t, dir, "npm", "ci", "--omit=optional", "--ignore-scripts", "--no-audit")
	return clientProgram{[]string{"node", "testdata/secure_client.js"}, []string{"NODE_PATH=" + filepath.Join(dir, "node_modules")}}
}

func installOrSkip(t *testing.T, dir, installer string, args ...string) {
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	cmd := exec.CommandContext(ctx, installer, args...)
	cmd.Dir = dir
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Skipf("SKIP clients in Python and JavaScript: %s: %v\n%s", cmd, err, out)
	}
}

func (p *nodePair) clientCommand(ctx context.Context, program clientProgram, runs []clientCase) *exec.Cmd {
	cmd := exec.CommandContext(ctx, program.command[0], program.command[1:]...)
	cmd.Env = slices.Concat(os.Environ(), program.env, []string{
		"CA_FILE=" + p.certificateFile, "KEY_AND_CERTIFICATE_FILE=" + p.aliceCertificateFile,
		"TOKEN_URL=" + p.provider.tokenURL, "OAUTH_CLIENT_ID=" + oauthClientID, "PASSWORD=" + password,
	})
	for _, r := range runs {
		cmd.Args = append(cmd.Args, strings.Join([]string{r.addr(), r.protocol(), r.mechanism, r.name}, " "))
	}
	return cmd
}

// runProgram runs all test cases of a client library in one process, and checks the values that each
// case has consumed.
func (p *nodePair) runProgram(t *testing.T, library string, program clientProgram) {
	runs := p.prepareClientCases(t, library)
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	cmd := p.clientCommand(ctx, program, runs)
	var complaints strings.Builder
	cmd.Stderr = &complaints
	out, err := cmd.Output()
	lines := strings.Split(strings.TrimSpace(string(out)), "\n")
	if err != nil || len(lines) != len(runs) {
		t.Fatalf("%s: %v\n%s%.3000s", library, err, out, complaints.String())
	}
	for i, r := range runs {
		if !slices.Equal(strings.Fields(lines[i]), clientValues) {
			t.Errorf("%s on %s: %s, want %q", r.name, pairProducts[r.side], lines[i], clientValues)
		}
	}
}
