package environment

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

func TestReviewVariables(t *testing.T) {
	type settings = map[string]string
	for name, tc := range map[string]struct {
		variables       string // Separated by "|".
		fromEnvironment bool
		settings        settings
		refused, warned string
	}{
		"a misspelled variable": {variables: "MOLDAU_USER=a:hunter2", fromEnvironment: true, refused: "moldau.accept.unsupported=MOLDAU_USER"},
		"the user accepts it":   {variables: "MOLDAU_USER=a:hunter2", settings: settings{"moldau.accept.unsupported": "x,MOLDAU_USER"}, warned: "MOLDAU_USER has no effect"},
		"our variables":         {variables: "MOLDAU_USERS_FILE=/users|KAFKA_MOLDAU_TLS=true|MOLDAU_JAAS_FILE=/j|MOLDAU_CONSOLE=off"},
		"only secrets in files": {variables: "MOLDAU_TLS_FILE=/users", refused: "MOLDAU_TLS_FILE"},
		"a file with a prefix":  {variables: "KAFKA_MOLDAU_USERS_FILE=/users", refused: "KAFKA_MOLDAU_USERS_FILE"},
		"services of Kubernetes": {
			variables: "MOLDAU_PORT=tcp://10.0.0.1:9092|MOLDAU_SERVICE_HOST=10.0.0.1|MOLDAU_SERVICE_PORT_CLIENT=9092|MOLDAU_PORT_9092_TCP_PROTO=tcp|" +
				"MOLDAU_HEADLESS_SERVICE_PORT=9092|MOLDAU_0_EXTERNAL_PORT_9094_TCP=tcp://10.0.0.2:9094",
		},
		"a JAAS file without SASL":   {settings: settings{"moldau.jaas.file": "/j"}, warned: "/j has no effect"},
		"a port is no service":       {variables: "MOLDAU_PORT=9092", refused: "MOLDAU_PORT"},
		"a setting is not read":      {variables: "KAFKA_NUM_PARTITIONS=3|KAFKA_BOOTSTRAP_SERVERS=h:1", warned: "KAFKA_NUM_PARTITIONS has no effect"},
		"flags of bitnami's image":   {variables: "KAFKA_EXTRA_FLAGS=--override a=hunter2", fromEnvironment: true, refused: "KAFKA_EXTRA_FLAGS"},
		"JMX":                        {variables: "KAFKA_JMX_PORT=9101|KAFKA_JMX_HOSTNAME=h", fromEnvironment: true, warned: "no JMX"},
		"options that tune the JVM":  {variables: `KAFKA_HEAP_OPTS=-Xmx1g -XX:+UseG1GC|KAFKA_OPTS=--add-opens a/b=C -Dfile.encoding="UTF 8"`},
		"a security manager":         {variables: "KAFKA_OPTS=-Djava.security.manager", refused: "java.security.manager"},
		"one that is only allowed":   {variables: "KAFKA_JVM_PERFORMANCE_OPTS=-Djava.security.manager=allow"},
		"a file of options":          {variables: "KAFKA_OPTS=@/etc/options", refused: "@/etc/options"},
		"an agent in EXTRA_ARGS":     {variables: "EXTRA_ARGS=-javaagent:/jmx.jar", warned: "-javaagent has no effect"},
		"an agent":                   {variables: "KAFKA_OPTS=-javaagent:/jmx.jar=7071:/c.yml", warned: "-javaagent has no effect"},
		"an unknown property":        {variables: "KAFKA_OPTS=-Dmy.password=hunter2", warned: "my.password has no effect"},
		"a limit of TLS without TLS": {variables: "KAFKA_OPTS=-Djdk.tls.server.protocols=TLSv1.3", warned: "jdk.tls.server.protocols"},
		"revocation with TLS": {
			variables: "KAFKA_OPTS=-Dcom.sun.net.ssl.checkRevocation=true", settings: settings{"ssl.client.auth": "required"}, refused: "checkRevocation",
		},
	} {
		src := fakeContainer("", "/users")
		src.Environ = strings.Split(tc.variables, "|")
		warnings, err := ReviewVariables(src, tc.fromEnvironment, tc.settings)
		if (err == nil) != (tc.refused == "") || !strings.Contains(fmt.Sprint(err), tc.refused) || strings.Contains(fmt.Sprint(err, warnings), "hunter2") {
			t.Errorf("%s: error %v, want %q and no password", name, err, tc.refused)
		}
		if err == nil && (len(warnings) != min(len(tc.warned), 1) || !strings.Contains(fmt.Sprint(warnings), tc.warned)) {
			t.Errorf("%s: warnings %q, want %q", name, warnings, tc.warned)
		}
	}
}

// TestOurOwnVariablesStart checks that no MOLDAU_ variable of our documents, examples and deployments
// stops a container.
func TestOurOwnVariablesStart(t *testing.T) {
	for _, pattern := range []string{"README.md", "docs/*/*.md", "examples/*/*", "deploy/*/*", "deploy/helm/*/templates/*"} {
		paths, _ := filepath.Glob("../../../../" + pattern)
		if len(paths) == 0 {
			t.Errorf("no file matches %s", pattern)
		}
		for _, path := range paths {
			text, _ := os.ReadFile(path) // A directory has no text.
			for _, name := range regexp.MustCompile(`\bMOLDAU_[A-Z_]*[A-Z]\b`).FindAllString(string(text), -1) {
				if _, err := ReviewVariables(fakeContainer(name+"=x"), true, nil); err != nil {
					t.Errorf("%s: %v", path, err)
				}
			}
		}
	}
}

func TestVariablesOutsideContainers(t *testing.T) {
	src := fakeContainer("MOLDAU_USERS_FILE=/a:b KAFKA_MOLDAU_TLS=true KAFKA_MOLDAU_CONSOLE=read-write MOLDAU_CONSOLE=off KAFKA_NODE_ID=2", "/a:b")
	src.Environ = append(src.Environ, `KAFKA_OPTS=-Xmx1g -Djava.security.auth.login.config="/my files/jaas"`)
	settings := map[string]string{"moldau.users": "of:file"}
	err := ApplyVariables(src, settings)
	want := map[string]string{"moldau.jaas.file": "/my files/jaas", "moldau.users": "a:b", "moldau.tls": "true", "moldau.console": "off"}
	if diff := cmp.Diff(want, settings); diff != "" || err != nil {
		t.Error(diff, err)
	}
}

func TestVariablesThatDisagreeOnAProtection(t *testing.T) {
	for variables, refused := range map[string]bool{
		"KAFKA_MOLDAU_TLS=true MOLDAU_TLS=false":     true,
		"KAFKA_CFG_MOLDAU_TLS=true MOLDAU_TLS=false": true,
		"KAFKA_MOLDAU_USERS=a:b MOLDAU_USERS=c:d":    true,
		"KAFKA_MOLDAU_TLS=true MOLDAU_TLS=true":      false,
	} {
		if _, err := BuildStartupConfig(fakeContainer(variables)); (err != nil) != refused {
			t.Errorf("%s: got %v", variables, err)
		}
	}
}
