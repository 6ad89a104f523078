package containers

import (
	"cmp"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// TestZooKeeperFiles checks that the brokers of well-known files for ZooKeeper form one cluster. A topic with three
// replicas and a group must survive a killed container, and the cluster must survive new containers and an empty ZooKeeper.
func TestZooKeeperFiles(t *testing.T) {
	for name, tc := range map[string]struct {
		file, bootstrap, replicas string
		user                      string // Of the scaled service.
	}{
		"conduktor":                       {"conduktor.yml", "kafka1:19092,kafka2:19093", "3:1:2", ""},
		"kafkajs":                         {"kafkajs.yml", "kafka1:29092,kafka2:29095", "2:0:1", ""},
		"wurstmeister":                    {"wurstmeister.yml", "kafka:9092", "1003:1001:1002", "0:0"},
		"wurstmeister, unreadable socket": {"wurstmeister.yml", "kafka:9092", "1003:1001:1002", "1000:1000"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p := newZooKeeperProject(t, tc.file, "BROKER_USER="+tc.user)
			up, b := []string{"up", "-d"}, " -b "+tc.bootstrap
			if tc.user != "" { // The service grows later.
				p.mustRun(t, up...)
				p.waitForOutput(t, "moldau cluster"+b, "1 broker,")
				up = append(up, "--scale", "kafka=3")
			}
			p.mustRun(t, up...)
			p.waitForOutput(t, "moldau cluster status"+b, "3 brokers")
			p.mustExec(t, "kafka-topics --create --topic numbers --replica-assignment "+tc.replicas+" --bootstrap-server "+tc.bootstrap)
			p.mustExec(t, "seq 100 | moldau produce numbers"+b)
			inGroup := "kafka-console-consumer --topic numbers --group readers --from-beginning --max-messages 100 --bootstrap-server " + tc.bootstrap
			p.mustExec(t, inGroup)
			p.waitForOutput(t, "moldau cluster status"+b, "3 brokers") // It fails if the group's topic has one replica.
			if told := strings.Contains(p.mustExec(t, "moldau cluster"+b), bridgeAddress(t)+":"); told != (tc.user == "0:0") {
				t.Errorf("clients are told the host's address: %v", told)
			}

			leader, _, _ := strings.Cut(tc.replicas, ":")
			runDocker(t, "kill", p.containerOfBroker(t, leader))
			p.mustExec(t, "seq 101 200 | moldau produce numbers"+b)
			if read := strings.Fields(p.mustExec(t, inGroup)); len(read) != 100 || read[0] != "101" {
				t.Errorf("after the kill, the group read %q", read)
			}

			p.mustRun(t, append(up, "--force-recreate", "-t", "0")...)
			p.waitForOutput(t, "moldau cluster status"+b, "3 brokers")
			p.waitForOutput(t, "moldau consume numbers"+b+" | wc -l", "200")
		})
	}
}

func newZooKeeperProject(t *testing.T, file string, variables ...string) *composeProject {
	skipWithoutTools(t, "keytool")
	java := hostJava(t)
	if _, err := os.Stat("/usr/share/java/zookeeper.jar"); err != nil {
		t.Skip("SKIP files for ZooKeeper: they need Debian's libzookeeper-java")
	}
	const dir = "../../integration/containers/zookeeper/"
	secrets := t.TempDir() // It must outlive the project.
	p := newComposeProject(t, dir+file)
	p.command = append(p.command, "-f", dir+"common.yml")
	p.env = slices.Concat(p.env, variables, java, []string{
		"SECRETS=" + secrets,
		"HOST_ADDRESS=" + bridgeAddress(t), "ENGINE_SOCKET=" + cmp.Or(strings.TrimPrefix(os.Getenv("DOCKER_HOST"), "unix://"), "/var/run/docker.sock"),
	})
	if file == "kafkajs.yml" {
		cmd := exec.CommandContext(t.Context(), "sh", "-ec", `
			keytool -genkeypair -keyalg EC -dname CN=localhost -storetype JKS -keystore kafka.server.keystore.jks -storepass secret -keypass secret
			cp kafka.server.keystore.jks kafka.server.truststore.jks
			echo secret | tee keystore_creds sslkey_creds truststore_creds
			echo 'KafkaServer { org.apache.kafka.common.security.plain.PlainLoginModule required username=test password=secret user_test=secret;
				org.apache.kafka.common.security.scram.ScramLoginModule required username=admin password=secret;
				org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required unsecuredLoginStringClaim_sub=admin; };' >server-jaas.conf
			chmod -R a+rX .`)
		cmd.Dir = secrets
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
	}
	return p
}

// hostJava returns the variables with which a compose file mounts and runs the Java of the host.
func hostJava(t *testing.T) []string {
	skipWithoutTools(t, "java")
	java, _ := exec.LookPath("java")
	if java, _ = filepath.EvalSymlinks(java); !strings.HasPrefix(java, "/usr/lib/") {
		t.Skip("SKIP Java in a container: it needs Debian's Java")
	}
	security, _ := filepath.EvalSymlinks(filepath.Join(java, "../../conf/security/java.security"))
	loader := "/usr/lib64"
	if _, err := os.Stat(loader); err != nil {
		loader = "/usr/lib"
	}
	return []string{"JAVA_BINARY=" + java, "JAVA_SETTINGS=" + filepath.Dir(filepath.Dir(security)), "LOADER_DIR=" + loader}
}

func (p *composeProject) containerOfBroker(t *testing.T, id string) string {
	for container := range strings.FieldsSeq(p.queryDocker(t, "ps", "-q")) {
		if strings.Contains(runDocker(t, "logs", container), "[KafkaServer id="+id+"] started") {
			return container
		}
	}
	t.Fatalf("no container has broker %s", id)
	return ""
}

// bridgeAddress returns an address of the host that containers reach, and other machines do not.
func bridgeAddress(t *testing.T) string {
	out, err := exec.CommandContext(t.Context(), "ip", "-4", "-br", "address", "show", "docker0").Output()
	if fields := strings.Fields(string(out)); err == nil && len(fields) > 2 {
		address, _, _ := strings.Cut(fields[2], "/")
		return address
	}
	t.Skipf("SKIP files for ZooKeeper: the engine's bridge is not on this machine: %v", err)
	return ""
}

func runDocker(t *testing.T, args ...string) string {
	t.Helper()
	out, err := exec.CommandContext(t.Context(), "docker", args...).CombinedOutput()
	if err != nil {
		t.Fatalf("docker %v: %v\n%s", args, err, out)
	}
	return string(out)
}
