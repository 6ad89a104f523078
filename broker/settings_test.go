package broker

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/moldau-broker/moldau/logstore/vfs"
)

func TestResolveListeners(t *testing.T) {
	for name, tc := range map[string]struct {
		listen   string
		settings map[string]string
		want     []listener
		wantErr  string
	}{
		"nothing set": {
			want: []listener{{Name: "PLAINTEXT", Protocol: "PLAINTEXT", Host: "localhost", Port: 9092, AdvertisedHost: "localhost"}},
		},
		"a free port": {
			listen: "127.0.0.1:0",
			want:   []listener{{Name: "PLAINTEXT", Protocol: "PLAINTEXT", Host: "127.0.0.1", AdvertisedHost: "127.0.0.1"}},
		},
		"every interface advertises what the client reached": {
			settings: map[string]string{"listeners": "PLAINTEXT://:9092"},
			want:     []listener{{Name: "PLAINTEXT", Protocol: "PLAINTEXT", Port: 9092}},
		},
		"Kafka's own single node compose file": {
			settings: map[string]string{
				"listeners":                      "CONTROLLER://:29093,PLAINTEXT_HOST://:9092,PLAINTEXT://:19092",
				"advertised.listeners":           "PLAINTEXT_HOST://localhost:9092,PLAINTEXT://broker:19092",
				"listener.security.protocol.map": "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,PLAINTEXT_HOST:PLAINTEXT",
				"controller.listener.names":      "CONTROLLER",
				"controller.quorum.voters":       "1@broker:29093",
				"inter.broker.listener.name":     "PLAINTEXT",
			},
			want: []listener{
				{Name: "PLAINTEXT_HOST", Protocol: "PLAINTEXT", Port: 9092, AdvertisedHost: "localhost", AdvertisedPort: 9092},
				{Name: "PLAINTEXT", Protocol: "PLAINTEXT", Port: 19092, AdvertisedHost: "broker", AdvertisedPort: 19092},
			},
		},
		"a trailing comma and a dash in a name": {
			settings: map[string]string{
				"listeners":                      "TC-0://0.0.0.0:9092",
				"advertised.listeners":           "TC-0://localhost:49153,",
				"listener.security.protocol.map": "tc-0:plaintext",
			},
			want: []listener{{Name: "TC-0", Protocol: "PLAINTEXT", Host: "0.0.0.0", Port: 9092, AdvertisedHost: "localhost", AdvertisedPort: 49153}},
		},
		"an IPv6 address": {
			settings: map[string]string{"listeners": "PLAINTEXT://[::1]:9092"},
			want:     []listener{{Name: "PLAINTEXT", Protocol: "PLAINTEXT", Host: "::1", Port: 9092, AdvertisedHost: "::1"}},
		},
		"encryption asked for": {
			settings: map[string]string{"listeners": "SSL://:9093"},
			want:     []listener{{Name: "SSL", Protocol: "SSL", Port: 9093}},
		},
		"the shortcuts secure a plaintext listener": {
			settings: map[string]string{"listeners": "PLAINTEXT://:9092", "moldau.users": "a:b", "moldau.tls": "true"},
			want:     []listener{{Name: "PLAINTEXT", Protocol: "SASL_SSL", Port: 9092}},
		},
		"the shortcuts change nothing if a listener is secured": {
			settings: map[string]string{"listeners": "PLAINTEXT://:9092,SASL_SSL://:9094", "moldau.users": "a:b", "moldau.tls": "true"},
			want:     []listener{{Name: "PLAINTEXT", Protocol: "PLAINTEXT", Port: 9092}, {Name: "SASL_SSL", Protocol: "SASL_SSL", Port: 9094}},
		},
		"--listen must not replace a secured listener": {
			listen:   "127.0.0.1:0",
			settings: map[string]string{"listeners": "SSL://:9093"},
			wantErr:  "without TLS and SASL",
		},
		"--listen must not replace a secured listener beside a controller listener": {
			listen:   "127.0.0.1:0",
			settings: map[string]string{"listeners": "SSL://:9092,CONTROLLER://:9093"},
			wantErr:  "without TLS and SASL",
		},
		"--listen keeps the protocol of the default listener": {
			listen:   "127.0.0.1:0",
			settings: map[string]string{"listener.security.protocol.map": "PLAINTEXT:SASL_SSL"},
			want:     []listener{{Name: "PLAINTEXT", Protocol: "SASL_SSL", Host: "127.0.0.1", AdvertisedHost: "127.0.0.1"}},
		},
		"--listen does not hide a misspelled protocol": {
			listen:   "127.0.0.1:0",
			settings: map[string]string{"listener.security.protocol.map": "PLAINTEXT:SASL_TLS"},
			wantErr:  "SASL_TLS",
		},
		"a controller listener beside a secured one needs a protocol": {
			settings: map[string]string{"listeners": "SSL://:9092,CONTROLLER://:9093"},
			wantErr:  "no entry for the controller listener",
		},
		"no protocol for a name": {
			settings: map[string]string{"listeners": "INSIDE://:9093"},
			wantErr:  "add INSIDE:PLAINTEXT",
		},
		"advertised wildcard": {
			settings: map[string]string{"advertised.listeners": "PLAINTEXT://0.0.0.0:9092"},
			wantErr:  "clients cannot connect to 0.0.0.0",
		},
		"advertised without a listener": {
			settings: map[string]string{"advertised.listeners": "OUTSIDE://h:9092"},
			wantErr:  "OUTSIDE is not in listeners",
		},
		"two listeners on a port": {
			settings: map[string]string{
				"listeners":                      "A://:9092,B://:9092",
				"listener.security.protocol.map": "A:PLAINTEXT,B:PLAINTEXT",
			},
			wantErr: "A and B have the same port 9092",
		},
		"no port":         {settings: map[string]string{"listeners": "PLAINTEXT://host"}, wantErr: "NAME://HOST:PORT"},
		"port too large":  {settings: map[string]string{"listeners": "PLAINTEXT://host:70000"}, wantErr: "0 to 65535"},
		"controller only": {settings: map[string]string{"listeners": "CONTROLLER://:9093"}, wantErr: "no listener for clients"},
	} {
		t.Run(name, func(t *testing.T) {
			s, err := resolveSettings(Config{Dir: "d", Listen: tc.listen, Settings: tc.settings})
			if tc.wantErr != "" {
				if err == nil || !strings.Contains(err.Error(), tc.wantErr) {
					t.Fatalf("error %v, want one about %q", err, tc.wantErr)
				}
				return
			}
			if err != nil {
				t.Fatal(err)
			}
			if diff := cmp.Diff(tc.want, s.listeners); diff != "" {
				t.Error(diff)
			}
		})
	}
}

func TestResolveSettings(t *testing.T) {
	for name, tc := range map[string]struct {
		settings map[string]string
		wantErr  string // Part of the error; empty for none.
		warning  string // Part of a warning; empty for none at all.
	}{
		"ranges are Kafka's": {
			map[string]string{"num.partitions": "0"}, "Value must be at least 1", "",
		},
		"an unknown name warns":       {map[string]string{"heap.opts": "x"}, "", "heap.opts has no effect in Moldau: the name is unknown"},
		"a setting of tiered storage": {map[string]string{"rsm.config.dir": "/x"}, "", "there is no tiered storage"},
		"settings of TLS and SASL warn together": {
			map[string]string{
				"ssl.keystore.location": "/k", "sasl.enabled.mechanisms": "PLAIN", "ssl.client.auth": "none",
				"listener.name.plaintext.plain.sasl.jaas.config": "x;",
			},
			"",
			"listener.name.plaintext.plain.sasl.jaas.config, sasl.enabled.mechanisms, ssl.keystore.location has no effect in Moldau: every listener is PLAINTEXT",
		},
		"a default of TLS stays unspoken": {map[string]string{"ssl.client.auth": "none"}, "", ""},
		"a name of old warns":             {map[string]string{"zookeeper.connect": "zk:2181"}, "", "it was taken out"},
		"the settings of the authorizer cause no warning": {
			map[string]string{
				"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
				"super.users":           "User:admin", "allow.everyone.if.no.acl.found": "true",
			},
			"", "",
		},
		"a user needs a password": {map[string]string{"moldau.users": "a:b,c"}, "entry 2 is not NAME:PASSWORD", ""},
		"a node of a cluster cannot generate its certificate": {
			map[string]string{"process.roles": "broker", "controller.quorum.voters": "2@h:9093", "moldau.tls": "true"}, "only a single node", "",
		},
		"users in a cluster need a SASL listener": {
			map[string]string{"process.roles": "broker", "controller.quorum.voters": "2@h:9093", "moldau.users": "a:b"}, "no listener uses SASL", "",
		},
		"the replica selector of compose files": {
			map[string]string{"replica.selector.class": "org.apache.kafka.common.replica.RackAwareReplicaSelector"},
			"", "replica.selector.class has no effect in Moldau: every consumer reads from the leader",
		},
		"tiered storage": {
			map[string]string{"remote.log.storage.system.enable": "true"}, "", "all records stay in the data directory",
		},
		"no tiered storage": {map[string]string{"remote.log.storage.system.enable": "FALSE"}, "", ""},
		"quotas of the user's own": {
			map[string]string{"client.quota.callback.class": "io.strimzi.kafka.quotas.StaticQuotaCallback"}, "", "only the quotas of kafka-configs apply",
		},
		"two-phase commits": {map[string]string{"transaction.two.phase.commit.enable": "true"}, "", "asks for a two-phase commit is refused"},
		"a policy for new topics is refused": {
			map[string]string{"create.topic.policy.class.name": "org.example.Names"}, "create.topic.policy.class.name", "",
		},
		"a principal builder is refused without TLS and SASL too": {
			map[string]string{"principal.builder.class": "a.B"}, "moldau.accept.unsupported=principal.builder.class", "",
		},
		"the user accepts one of two": {
			map[string]string{"principal.builder.class": "a.B", "sasl.login.class": "a.B", "moldau.accept.unsupported": "sasl.login.class"},
			"moldau.accept.unsupported=sasl.login.class,principal.builder.class", "",
		},
		"the user accepts it": {
			map[string]string{"principal.builder.class": "a.B", "moldau.accept.unsupported": "principal.builder.class"}, "", "its SASL user",
		},
		"a file that relies on Kerberos":    {map[string]string{"listeners": "SASL_PLAINTEXT://:9092", "sasl.kerberos.service.name": "kafka"}, "", "no Kerberos"},
		"the classic protocol is required":  {map[string]string{"group.coordinator.rebalance.protocols": "consumer"}, "must contain classic", ""},
		"a misspelled migration policy":     {map[string]string{"group.consumer.migration.policy": "both"}, "must be one of", ""},
		"super users without an authorizer": {map[string]string{"super.users": "User:a"}, "", "every client may do everything"},
		"two ids":                           {map[string]string{"broker.id": "7", "node.id": "1"}, "", "node.id counts"},
		"an empty authorizer is none":       {map[string]string{"authorizer.class.name": ""}, "", ""},
		"broker.id names the node":          {map[string]string{"broker.id": "7", "controller.quorum.voters": "7@h:9093"}, "", ""},
		"another node's voter":              {map[string]string{"controller.quorum.voters": "2@h:9093"}, "has to be in the list", ""},
		"a controller without a listener":   {map[string]string{"controller.quorum.voters": "1@a:1,2@b:1,3@c:1"}, "add CONTROLLER://:9093", ""},
		"one of three controllers": {
			map[string]string{"controller.quorum.voters": "1@a:1,2@b:1,3@c:1", "listeners": "PLAINTEXT://a:9092,CONTROLLER://a:1"}, "", "",
		},
		"a controller with encryption, one of three": {
			map[string]string{
				"controller.quorum.voters": "1@a:1,2@b:1,3@c:1", "listeners": "PLAINTEXT://a:9092,CONTROLLER://a:1",
				"listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:SSL",
			},
			"", "",
		},
		"node ids from 0":              {map[string]string{"node.id": "-1"}, "at least 0", ""},
		"node 0":                       {map[string]string{"node.id": "0", "controller.quorum.voters": "0@h:9093"}, "", ""},
		"encryption between brokers":   {map[string]string{"security.inter.broker.protocol": "SSL"}, "no listener has this name", ""},
		"a broker alone":               {map[string]string{"process.roles": "broker"}, "needs the addresses of its controllers", ""},
		"two directories":              {map[string]string{"log.dirs": "/a,/b"}, "name one", ""},
		"inert settings stay unspoken": {map[string]string{"num.io.threads": "4"}, "", ""},
	} {
		t.Run(name, func(t *testing.T) {
			s, err := resolveSettings(Config{Settings: tc.settings})
			if tc.wantErr != "" {
				if err == nil || !strings.Contains(err.Error(), tc.wantErr) {
					t.Fatalf("error %v, want one about %q", err, tc.wantErr)
				}
				return
			}
			if err != nil {
				t.Fatal(err)
			}
			if got := fmt.Sprintln(s.warnings); len(s.warnings) > 0 && tc.warning == "" && got != "" || !strings.Contains(got, tc.warning) {
				t.Errorf("warnings %q, want one about %q", got, tc.warning)
			}
		})
	}
}

func TestSecurityShortcutsCloseThePlaintextControllerListener(t *testing.T) {
	s, err := resolveSettings(Config{Settings: map[string]string{"listeners": "PLAINTEXT://:9092,CONTROLLER://:9093", "moldau.users": "a:b"}})
	if err != nil {
		t.Fatal(err)
	}
	if len(s.controllers) > 0 {
		t.Errorf("the node would open %v", s.controllers)
	}
}

// TestUnsupportedProtectionStopsTheStart checks that the broker refuses to start if it cannot provide
// a security feature that its settings ask for.
func TestUnsupportedProtectionStopsTheStart(t *testing.T) {
	for wantErr, given := range map[string]map[string]string{
		"org.example.Opa":       {"authorizer.class.name": "org.example.Opa", "allow.everyone.if.no.acl.found": "true"},
		"GSSAPI":                {"listeners": "SASL_PLAINTEXT://:9092", "sasl.enabled.mechanisms": "GSSAPI"},
		"ssl.keystore.location": {"listeners": "SSL://:9092"},
	} {
		b, err := New(Config{Dir: "/data", FS: vfs.NewMemFS(), ListenFunc: listenIdle, Settings: given})
		if err == nil {
			ctx, cancel := context.WithCancel(t.Context())
			cancel()
			err = b.Run(ctx)
		}
		if err == nil || !strings.Contains(err.Error(), wantErr) {
			t.Errorf("error %v, want one about %q", err, wantErr)
		}
	}
}
