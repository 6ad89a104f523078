package environment

import (
	"maps"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/google/go-cmp/cmp"

	"github.com/moldau-broker/moldau/internal/auth/jaas"
)

// fakeContainer returns the ConfigSources of a fake container. variables holds NAME=VALUE pairs,
// separated by white space. paths lists the container's files; each file contains its own base name
// and a line break.
func fakeContainer(variables string, paths ...string) ConfigSources {
	files := fstest.MapFS{"empty": {}}
	for _, path := range paths {
		files[path[1:]] = &fstest.MapFile{Data: []byte(path[strings.LastIndex(path, "/")+1:] + "\n")}
	}
	return ConfigSources{
		Environ:  strings.Fields(variables),
		ReadFile: func(path string) ([]byte, error) { return files.ReadFile(strings.TrimPrefix(path, "/")) },
	}
}

func TestSecurityVariables(t *testing.T) {
	const (
		certs = "/bitnami/kafka/config/certs/kafka."
		plain = jaas.PlainModule + " required "
		scram = jaas.SCRAMModule + " required "
	)
	for name, tc := range map[string]struct {
		src  ConfigSources
		want map[string]string // An empty value means that the setting is missing or empty.
	}{
		"Moldau's variables keep the defaults and open the admin listener": {
			fakeContainer("MOLDAU_USERS=a:b MOLDAU_TLS=true"),
			map[string]string{"moldau.users": "a:b", "moldau.tls": "true", "moldau.admin.listener": ":9464", "group.initial.rebalance.delay.ms": "0"},
		},
		"the admin listener can stay closed": {
			fakeContainer("MOLDAU_TLS=true MOLDAU_ADMIN_LISTENER="), map[string]string{"moldau.admin.listener": ""},
		},
		"users come from a file": {
			fakeContainer("MOLDAU_USERS_FILE=/run/a:b", "/run/a:b"), map[string]string{"moldau.users": "a:b", "moldau.admin.listener": ""},
		},
		"the JAAS file may be a quoted URL": {
			fakeContainer(`KAFKA_OPTS="-Djava.security.auth.login.config==file:///j.conf"`), map[string]string{"moldau.jaas.file": "/j.conf"},
		},
		"the JVM's allow list of URLs becomes a setting": {
			fakeContainer("KAFKA_OPTS=-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls=https://a/keys,file:/t"),
			map[string]string{"moldau.oauthbearer.allowed.urls": "https://a/keys,file:/t"},
		},
		"Apache's variables name files, and a setting's own variable wins": {
			fakeContainer(`KAFKA_SSL_KEYSTORE_FILENAME=k.jks KAFKA_SSL_KEYSTORE_CREDENTIALS=word
				KAFKA_SSL_KEY_CREDENTIALS=missing KAFKA_SSL_KEY_PASSWORD=own`, secretsDir+"word"),
			map[string]string{
				"ssl.keystore.location": "/etc/kafka/secrets/k.jks", "ssl.keystore.password": "word",
				"ssl.key.password": "own", "ssl.keystore.filename": "",
			},
		},
		"single underscores are enough in the names of listeners and mechanisms": {
			fakeContainer(`KAFKA_LISTENERS=OUT://:1,OUT_SSL://:2,OUT_PLAIN://:3
				KAFKA_LISTENER_NAME_OUT_SSL_CLIENT_AUTH=1 KAFKA_LISTENER_NAME_OUT_SSL_SSL_CLIENT_AUTH=2
				KAFKA_LISTENER_NAME_OUT_PLAIN_SASL_JAAS_CONFIG=3 KAFKA_LISTENER_NAME_OUT_PLAIN_SCRAM_SHA_256_SASL_JAAS_CONFIG=4
				KAFKA_LISTENER_NAME_OUT__SSL_SCRAM-SHA-512_SASL_JAAS_CONFIG=5`),
			map[string]string{
				"listener.name.out.ssl.client.auth":                      "1",
				"listener.name.out_ssl.ssl.client.auth":                  "2",
				"listener.name.out.ssl.ssl.client.auth":                  "",
				"listener.name.out.plain.sasl.jaas.config":               "3",
				"listener.name.out_plain.scram-sha-256.sasl.jaas.config": "4",
				"listener.name.out_ssl.scram-sha-512.sasl.jaas.config":   "5",
			},
		},
		"Bitnami's users are valid on their own listeners": {
			fakeContainer(`KAFKA_CFG_LISTENERS=CLIENT://:1,INTERNAL://:2 KAFKA_CFG_SASL_MECHANISM_CONTROLLER_PROTOCOL=PLAIN
				KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP=CLIENT:SASL_PLAINTEXT,INTERNAL:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT
				KAFKA_CLIENT_USERS=a,b KAFKA_CLIENT_PASSWORDS=1;2" KAFKA_INTER_BROKER_USER=i KAFKA_INTER_BROKER_PASSWORD=3;3
				KAFKA_CONTROLLER_USER=c KAFKA_CONTROLLER_PASSWORD_FILE=/run/4`, "/run/4"),
			map[string]string{
				"moldau.users": `a:1,b:2",i:3;3`, "client.passwords": "", "controller.password.file": "",

				"listener.name.client.plain.sasl.jaas.config":           plain + `moldauUsers="true";`,
				"listener.name.internal.plain.sasl.jaas.config":         plain + `username="i" password="3;3" moldauUsers="true";`,
				"listener.name.internal.scram-sha-512.sasl.jaas.config": scram + `username="i" password="3;3";`,
				"listener.name.controller.plain.sasl.jaas.config":       plain + `username="c" password="4" "user_c"="4";`,
				"listener.name.controller.sasl.enabled.mechanisms":      "PLAIN",
			},
		},
		"Bitnami's JAAS file replaces the login modules": {
			fakeContainer("KAFKA_CFG_LISTENERS=SASL_PLAINTEXT://:1 KAFKA_CLIENT_USERS=a KAFKA_CLIENT_PASSWORDS=1", "/opt/bitnami/kafka/config/kafka_jaas.conf"),
			map[string]string{"moldau.jaas.file": "/opt/bitnami/kafka/config/kafka_jaas.conf", "listener.name.sasl_plaintext.plain.sasl.jaas.config": ""},
		},
		"Bitnami's keystore requires client certificates by default": {
			fakeContainer("KAFKA_CFG_LISTENERS=SSL://:1 KAFKA_CERTIFICATE_PASSWORD=p", certs+"keystore.jks", certs+"truststore.jks"),
			map[string]string{
				"ssl.keystore.location": certs + "keystore.jks", "ssl.truststore.location": certs + "truststore.jks",
				"ssl.keystore.password": "p", "ssl.truststore.password": "p", "ssl.client.auth": "required",
			},
		},
		"Bitnami's PEM files become inline settings": {
			fakeContainer("KAFKA_CFG_LISTENERS=SASL_SSL://:1 KAFKA_TLS_TYPE=PEM KAFKA_TLS_SASL_SSL_CLIENT_AUTH=requested KAFKA_TLS_TRUSTSTORE_FILE=/ca",
				certs+"keystore.pem", certs+"keystore.key"),
			map[string]string{
				"ssl.keystore.key": "kafka.keystore.key\n", "ssl.keystore.certificate.chain": "kafka.keystore.pem\n", "ssl.keystore.location": "",
				"ssl.truststore.location": "/ca", "listener.name.sasl_ssl.ssl.client.auth": "requested",
			},
		},
	} {
		t.Run(name, func(t *testing.T) {
			start, err := BuildStartupConfig(tc.src)
			if err != nil {
				t.Fatal(err)
			}
			got := maps.Clone(tc.want)
			for name := range got {
				got[name] = start.Settings[name]
			}
			if diff := cmp.Diff(tc.want, got); diff != "" {
				t.Errorf("settings (-want +got):\n%s", diff)
			}
			// Confluent's scripts convert the variables a second time, with the first result as the
			// settings file. The result must not change.
			tc.src.File = start.Settings
			again, err := BuildStartupConfig(tc.src)
			if diff := cmp.Diff(start.Settings, again.Settings); diff != "" {
				t.Errorf("the second conversion (error %v) differs:\n%s", err, diff)
			}
		})
	}
}

func TestSecurityVariablesAreNeverIgnored(t *testing.T) {
	const (
		alice = "KAFKA_CLIENT_USERS=alice KAFKA_CLIENT_PASSWORDS=hunter2 "
		sasl  = "KAFKA_CFG_LISTENERS=SASL_SSL://:1 KAFKA_CFG_INTER_BROKER_LISTENER_NAME=SASL_SSL "
	)
	withFile := fakeContainer(alice)
	withFile.File, withFile.FileAlone = map[string]string{}, true
	for name, tc := range map[string]struct {
		src  ConfigSources
		want string
	}{
		"users need a SASL listener":         {fakeContainer(alice), "does not use SASL"},
		"users do not work with a file":      {withFile, "disables the variables"},
		"there is no default password":       {fakeContainer(sasl + "KAFKA_CLIENT_USERS=alice"), "one password"},
		"two lists of users are in conflict": {fakeContainer(sasl + alice + "MOLDAU_USERS=a:hunter2"), "both list users"},
		"a comma must not begin a user":      {fakeContainer(sasl + "KAFKA_INTER_BROKER_USER=i KAFKA_INTER_BROKER_PASSWORD=hunter2,a:b"), "comma"},
		"TLS needs a listener":               {fakeContainer("KAFKA_TLS_TYPE=JKS"), "KAFKA_TLS_TYPE has no effect"},
		"TLS needs a keystore":               {fakeContainer(sasl + "KAFKA_CERTIFICATE_PASSWORD=hunter2"), "kafka.keystore.jks"},
		"a password is not a file name":      {fakeContainer("KAFKA_SSL_KEY_CREDENTIALS=hunter2"), "KAFKA_SSL_KEY_CREDENTIALS must name"},
		"TLS is not turned off in silence":   {fakeContainer("MOLDAU_TLS="), "MOLDAU_TLS is empty"},
		"a file of users must not be empty":  {fakeContainer("MOLDAU_USERS_FILE=/empty"), "empty file"},
		"the JAAS option needs a path":       {fakeContainer("KAFKA_OPTS=-Djava.security.auth.login.config="), "config=PATH"},
	} {
		_, err := BuildStartupConfig(tc.src)
		if err == nil || !strings.Contains(err.Error(), tc.want) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%s: error %v, want one with %q and without the password", name, err, tc.want)
		}
	}
	start, err := BuildStartupConfig(fakeContainer("KAFKA_OPTS=-Djava.security.auth.login.config=/j.conf"))
	if !strings.Contains(strings.Join(start.Warnings, "\n"), "/j.conf has no effect") {
		t.Errorf("a JAAS file without a SASL listener: warnings %q, error %v", start.Warnings, err)
	}
}
