package migration_test

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker"
	"github.com/moldau-broker/moldau/broker/internal/harness/memnet"
	"github.com/moldau-broker/moldau/broker/migration"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/config"
)

func mustSucceed(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

// writeStores writes a keystore whose certificate has the given signature, and the truststore of its issuer. The
// result puts their paths in place of KEYSTORE and TRUSTSTORE. ODDSTORE is that truststore with one more, unreadable certificate.
func writeStores(t *testing.T, signature x509.SignatureAlgorithm) *strings.Replacer {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	mustSucceed(t, err)
	issuer := &x509.Certificate{Subject: pkix.Name{CommonName: "issuer"}, NotAfter: time.Now().AddDate(1, 0, 0), IsCA: true, BasicConstraintsValid: true}
	root, rootErr := x509.CreateCertificate(rand.Reader, issuer, issuer, key.Public(), key)
	leaf, leafErr := x509.CreateCertificate(rand.Reader,
		&x509.Certificate{Subject: pkix.Name{CommonName: "node"}, NotAfter: issuer.NotAfter, SignatureAlgorithm: signature}, issuer, key.Public(), key)
	private, keyErr := x509.MarshalPKCS8PrivateKey(key)
	encode := func(kind string, der []byte) []byte { return pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}) }
	keystore, truststore := filepath.Join(t.TempDir(), "node.pem"), filepath.Join(t.TempDir(), "ca.pem")
	mustSucceed(t, rootErr, leafErr, keyErr, os.WriteFile(keystore, append(encode("PRIVATE KEY", private), encode("CERTIFICATE", leaf)...), 0o600),
		os.WriteFile(truststore, encode("CERTIFICATE", root), 0o600))
	odd := truststore + ".odd"
	mustSucceed(t, os.WriteFile(odd, append(encode("CERTIFICATE", root), encode("CERTIFICATE", []byte{0x30, 0})...), 0o600))
	return strings.NewReplacer("KEYSTORE", filepath.ToSlash(keystore), "TRUSTSTORE", filepath.ToSlash(truststore), "ODDSTORE", filepath.ToSlash(odd))
}

func parse(t *testing.T, text string) map[string]string {
	t.Helper()
	settings, _, err := config.ParseProperties("the test's file", []byte(text))
	mustSucceed(t, err)
	return settings
}

// wantFindings checks that each pattern matches one finding in order, and that nothing else stops or differs.
func wantFindings(t *testing.T, r *migration.Report, patterns ...string) {
	t.Helper()
	var got []string
	for _, f := range r.Findings() {
		if f.Level != migration.Note {
			got = append(got, string(f.Level)+" "+string(f.Kind)+" "+f.String())
		}
	}
	if !slices.EqualFunc(got, patterns, func(line, pattern string) bool { return regexp.MustCompile(pattern).MatchString(line) }) {
		t.Errorf("got:\n%s\nwant:\n%s", strings.Join(got, "\n"), strings.Join(patterns, "\n"))
	}
}

const (
	kraftNode = "process.roles=broker,controller\nnode.id=1\ncontroller.listener.names=CONTROLLER\ncontroller.quorum.voters=1@a:9093,2@b:9093\n" +
		"listeners=IN://:9092,OUT://:9094,CONTROLLER://:9093\ninter.broker.listener.name=IN\n" + protocols + "IN:PLAINTEXT,OUT:PLAINTEXT\n"
	protocols = "listener.security.protocol.map=CONTROLLER:PLAINTEXT,"
	tiering   = "remote.log.storage.manager.class.name=a.B\nremote.log.storage.system.enable="
	stores    = "ssl.keystore.location=KEYSTORE\nssl.truststore.location=TRUSTSTORE\n"
)

func TestSettings(t *testing.T) {
	for name, c := range map[string]struct {
		to, settings string
		sha1         bool
		want         []string
	}{
		"nothing": {},
		"all plugins are listed, not only the first": {
			settings: "create.topic.policy.class.name=a.B\nauthorizer.class.name=a.C\nmetric.reporters=a.D\n" + protocols + "IN:PLAINTEXT,OUT:SASL_PLAINTEXT\n" +
				"listener.name.out.plain.sasl.jaas.config=a.E required;",
			want: []string{"^stops plugin.*create.topic.policy", "^stops plugin.*a.C", "^stops plugin.*a.E", "^differs plugin.*metric.reporters"},
		},
		"a plugin for tiered storage": {settings: tiering + "true", want: []string{"^stops plugin.*manager.class.name.*moldau.remote.url", "^differs setting"}},
		"such a plugin that is off":   {settings: tiering + "false", want: []string{"^differs plugin"}},
		"such a plugin and a bucket":  {settings: tiering + "true\nmoldau.remote.url=s3://b", want: []string{"^differs plugin"}},
		"an accepted plugin": {
			settings: "create.topic.policy.class.name=a.B\nmoldau.accept.unsupported=create.topic.policy.class.name", want: []string{"^differs plugin"},
		},
		"a config provider":  {settings: "config.providers=v\nconfig.providers.v.class=a.Vault\nbroker.rack=${v:rack}", want: []string{"^stops plugin.*a.Vault"}},
		"an invalid setting": {settings: "num.partitions=many", want: []string{"^stops setting.*num.partitions"}},
		"a running migration": {
			settings: "zookeeper.metadata.migration.enable=true", want: []string{"^stops zookeeper.*Kafka 3.9", "^differs setting"},
		},
		"a missing keystore and an unknown mechanism": {
			settings: protocols + "IN:PLAINTEXT,OUT:SASL_SSL\nssl.keystore.location=/missing\nsasl.enabled.mechanisms=AWS_MSK_IAM",
			want:     []string{"^stops certificate.*/missing", "^stops login.*AWS_MSK_IAM"},
		},
		"SHA-256 between nodes":   {settings: stores + protocols + "IN:SSL,OUT:PLAINTEXT"},
		"SHA-1 between nodes":     {settings: stores + protocols + "IN:SSL,OUT:PLAINTEXT", sha1: true, want: []string{"^stops certificate.*listener IN.*CN=node.*SHA-1"}},
		"SHA-1 for clients":       {settings: stores + protocols + "IN:PLAINTEXT,OUT:SSL", sha1: true, want: []string{"^differs certificate.*listener OUT.*SHA-1"}},
		"SHA-1 that is an anchor": {settings: "ssl.keystore.location=KEYSTORE\nssl.truststore.location=KEYSTORE\n" + protocols + "IN:SSL,OUT:PLAINTEXT", sha1: true},
		"an issuer that the node does not trust": {
			settings: "ssl.keystore.location=KEYSTORE\n" + protocols + "IN:SSL,OUT:SSL", want: []string{"^differs certificate.*listener IN.*would reject"},
		},
		"RSA key exchange and TLS 1.1": {
			settings: stores + protocols + "IN:SSL,OUT:SSL\nssl.enabled.protocols=TLSv1.1,TLSv1.2\nssl.cipher.suites=TLS_RSA_WITH_AES_128_GCM_SHA256,TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256",
			want:     []string{"^differs certificate.*offer TLS_RSA_WITH_AES_128_GCM_SHA256, TLSv1.1;"},
		},

		"a trusted certificate that Go cannot read": {
			settings: "ssl.keystore.location=KEYSTORE\nssl.truststore.location=ODDSTORE\n" + protocols + "IN:SSL,OUT:PLAINTEXT", want: []string{"^differs certificate.*skips"},
		},

		"back, nothing":                   {to: "kafka"},
		"back, small segments":            {to: "kafka", settings: "log.segment.bytes=1048575", want: []string{"^stops setting.*log.segment.bytes"}},
		"back, the smallest segments":     {to: "kafka", settings: "log.segment.bytes=1048576"},
		"back to Kafka 3, small segments": {to: "kafka-3.9", settings: "log.segment.bytes=100000"},
		"back, Moldau's defaults": {
			to: "kafka", settings: "controller.quorum.voters=\nlisteners=IN://:9092", want: []string{"^stops setting.*bootstrap.servers, a controller listener"},
		},
		"back, Moldau's own settings": {
			to: "kafka", settings: protocols + "IN:PLAINTEXT,OUT:SASL_PLAINTEXT\nmoldau.users=a:b\nmoldau.admin.listener=localhost:1",
			want: []string{"^stops login.*moldau.users", "^stops login.*listener OUT has no sasl.enabled.mechanisms", "^differs setting.*moldau.admin.listener"},
		},
		"back, a folder as a store": {
			to: "kafka", settings: "ssl.keystore.location=testdata\n" + protocols + "IN:SSL,OUT:SSL", want: []string{"^stops certificate testdata.*a folder"},
		},
		"back, PEM without its type": {
			to: "kafka", settings: stores + protocols + "IN:SSL,OUT:SSL\nssl.truststore.type=PEM", want: []string{"^stops certificate.*ssl.keystore.type=PEM"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			signature := x509.ECDSAWithSHA256
			if c.sha1 {
				signature = x509.ECDSAWithSHA1
			}
			var r migration.Report
			r.To, _ = migration.ParseTarget(c.to)
			r.CheckNode(t.Context(), migration.Node{Settings: parse(t, writeStores(t, signature).Replace(kraftNode+c.settings)), SkipData: true})
			wantFindings(t, &r, c.want...)
		})
	}
}

// TestEveryPluginIsAFinding names a foreign class in each setting that takes one. It must stop the move, unless the
// plugin can neither guard access nor hold records.
func TestEveryPluginIsAFinding(t *testing.T) {
	harmless := []string{
		"client.quota.callback.class", "group.consumer.assignors", "group.share.assignors", "group.streams.assignors",
		"group.streams.topology.description.plugin.class", "kafka.metrics.reporters", "metric.reporters", "replica.selector.class", "security.providers",
		"group.share.dlq.manager.class.name", "group.share.persister.class.name", // Kafka accepts only its own classes.
		"remote.log.metadata.manager.class.name", "remote.log.storage.manager.class.name", // Tiered storage is off.
	}
	names := slices.Clone(harmless)
	for _, d := range config.AllSettings()["broker"] {
		if d.Type == config.ClassRef || regexp.MustCompile(`\.class(es|\.name)?$`).MatchString(d.Name) {
			names = append(names, d.Name)
		}
	}
	for _, name := range slices.Compact(slices.Sorted(slices.Values(names))) {
		t.Run(name, func(t *testing.T) {
			want := "^stops plugin"
			if slices.Contains(harmless, name) {
				want = "^differs plugin.*" + name
			}
			var r migration.Report
			r.CheckNode(t.Context(), migration.Node{Settings: parse(t, kraftNode+name+"=org.example.Plugin"), SkipData: true})
			wantFindings(t, &r, want)
		})
	}
}

func TestCluster(t *testing.T) {
	topic := func(name string) migration.Resource {
		return migration.Resource{Type: kmsg.ConfigResourceTypeTopic, Name: name}
	}
	tiered := map[string]string{"remote.storage.enable": "true"}
	for name, c := range map[string]struct {
		to, static string
		features   map[string]int16
		dynamic    map[migration.Resource]map[string]string
		byApache   bool
		want       []string
	}{
		"the newest Kafka": {},
		"ZooKeeper":        {features: map[string]int16{"metadata.version": 0}, want: []string{"^stops zookeeper"}},
		"Kafka 3.9":        {features: map[string]int16{"metadata.version": 21}, want: []string{"^differs kafka-3"}},
		"a preview level":  {features: map[string]int16{"metadata.version": 6}, want: []string{"^stops feature.*at least 7", "^differs kafka-3"}},
		"a newer Kafka": {
			features: map[string]int16{"metadata.version": 34, "mirror.version": 1, "other.version": 0}, want: []string{"^stops feature.*level 34", "^stops feature.*mirror"},
		},
		"tiered topics share one finding": {
			dynamic: map[migration.Resource]map[string]string{topic("b"): tiered, topic("a"): tiered}, want: []string{"^stops tiered topic a, topic b:"},
		},
		"a topic that Moldau has tiered": {static: "moldau.remote.url=s3://b", dynamic: map[migration.Resource]map[string]string{topic("a"): tiered}},
		"a bucket does not help a topic that Kafka has tiered": {
			static: "moldau.remote.url=s3://b", dynamic: map[migration.Resource]map[string]string{topic("a"): tiered}, byApache: true, want: []string{"^stops tiered topic a:"},
		},
		"an old version of TLS": {static: protocols + "IN:SSL,OUT:SSL\nssl.enabled.protocols=TLSv1,TLSv1.2", want: []string{"^differs certificate broker 1.*TLSv1;"}},
		"hidden values are no mistakes": {
			static: protocols + "IN:SASL_SSL,OUT:SSL\nsasl.enabled.mechanisms=PLAIN\nssl.keystore.location=/elsewhere\nlistener.name.in.plain.sasl.jaas.config=" + migration.Hidden,
		},
		"a mechanism and an authorizer": {
			static: protocols + "IN:SASL_SSL,OUT:SSL\nlistener.name.in.sasl.enabled.mechanisms=PLAIN,AWS_MSK_IAM\nauthorizer.class.name=a.B",
			want:   []string{"^stops login broker 1.*AWS_MSK_IAM", "^stops plugin broker 1.*a.B"},
		},
		"a broker cannot make the check read a file": {
			static: "config.providers=f\nconfig.providers.f.class=org.apache.kafka.common.config.provider.FileConfigProvider\nbroker.rack=${f:/missing:key}",
		},
		"back, a feature that was turned on": {
			to: "kafka-3.9", features: map[string]int16{"metadata.version": 21, "kraft.version": 1, "group.version": 1}, want: []string{"^stops feature.*group.version.*downgrade"},
		},
		"back, a topic that Moldau has tiered": {
			to: "kafka", dynamic: map[migration.Resource]map[string]string{topic("a"): tiered}, want: []string{"^stops tiered topic a: Apache Kafka cannot"},
		},
		"back, a schema check": {
			to: "kafka", dynamic: map[migration.Resource]map[string]string{topic("a"): {config.ValueSchemaValidation: "true"}}, want: []string{"^differs setting topic a"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			var r migration.Report
			r.To, _ = migration.ParseTarget(c.to)
			features := map[string]int16{"metadata.version": 33}
			maps.Copy(features, c.features)
			r.CheckCluster(t.Context(), migration.Cluster{Features: features, Dynamic: c.dynamic, TieredByApache: c.byApache, Brokers: map[int32]map[string]string{1: parse(t, kraftNode+c.static)}})
			wantFindings(t, &r, c.want...)
		})
	}
}

// TestRealFiles checks settings from public repositories. The line "want" of each names the kinds that stop it. If only
// ZooKeeper does, the file must start as it would be after a migration to KRaft.
func TestRealFiles(t *testing.T) {
	paths, _ := filepath.Glob("testdata/*.properties")
	if len(paths) < 10 {
		t.Fatalf("only %d files", len(paths))
	}
	for _, path := range paths {
		t.Run(filepath.Base(path), func(t *testing.T) {
			text, err := os.ReadFile(path)
			mustSucceed(t, err)
			settings := parse(t, writeStores(t, x509.ECDSAWithSHA256).Replace(string(text)))
			want := regexp.MustCompile(`(?m)^# want: (.*)$`).FindStringSubmatch(string(text))[1]
			if got := stoppingKinds(t, settings); got != want {
				t.Fatalf("%s, want %s", got, want)
			}
			if want == "zookeeper" {
				want = stoppingKinds(t, withoutZooKeeper(settings))
			}
			if err := tryStart(t, settings); (err == nil) != (want == "starts") || want != "starts" && !strings.Contains(string(text), want) {
				t.Errorf("the check says %s, the start %v", want, err)
			}
		})
	}
}

func stoppingKinds(t *testing.T, settings map[string]string) string {
	var r migration.Report
	r.CheckNode(t.Context(), migration.Node{Settings: settings, Dir: "/data", FS: vfs.NewMemFS()})
	var kinds []string
	for _, f := range r.Findings() {
		t.Log(f.Level, f.Kind, f)
		if f.Level == migration.Stops {
			kinds = append(kinds, string(f.Kind))
		}
	}
	if kinds == nil {
		return "starts"
	}
	return strings.Join(slices.Compact(kinds), " ")
}

// withoutZooKeeper changes the settings as the last step of Kafka's migration does, for a cluster of one node.
func withoutZooKeeper(settings map[string]string) map[string]string {
	delete(settings, "zookeeper.connect")
	settings["process.roles"], settings["controller.listener.names"] = "broker,controller", "CONTROLLER"
	return settings
}

func tryStart(t *testing.T, settings map[string]string) (err error) {
	synctest.Test(t, func(t *testing.T) {
		network := memnet.New()
		var b *broker.Broker
		b, err = broker.New(broker.Config{
			Settings: settings, Dir: "/data", FS: vfs.NewMemFS(), DialFunc: network.Dial,
			ListenFunc: network.Listen,
		})
		if err != nil {
			return
		}
		ctx, stop := context.WithTimeout(t.Context(), time.Minute)
		defer stop()
		if err = b.Run(ctx); err == nil {
			select {
			case <-b.Ready():
			default:
				err = errors.New("the node has not become ready")
			}
		}
	})
	return err
}
