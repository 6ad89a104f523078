package settings

import (
	"fmt"
	"strings"
	"testing"
)

func TestParse(t *testing.T) {
	for name, tc := range map[string]struct {
		settings map[string]string
		wantErr  string // Part of the error; empty for none.
		warning  string // Part of a warning; empty for none at all.
	}{
		"ranges are Kafka's": {
			map[string]string{"num.partitions": "0"}, "Value must be at least 1", "",
		},
		"an unknown name warns":       {map[string]string{"heap.opts": "x"}, "", "heap.opts has no effect in Moldau: the name is unknown"},
		"a setting of tiered storage": {map[string]string{"rsm.config.dir": "/x"}, "", "has no plugins"},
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
		"a replica selector in Java": {
			map[string]string{"replica.selector.class": "com.example.NearestSelector"},
			"", "replica.selector.class has no effect in Moldau: every consumer reads from the leader",
		},
		"tiered storage": {
			map[string]string{"remote.log.storage.system.enable": "true"}, "", "tiered storage is on if moldau.remote.url is set",
		},
		"no tiered storage": {map[string]string{"remote.log.storage.system.enable": "FALSE"}, "", ""},
		"quotas of the user's own": {
			map[string]string{"client.quota.callback.class": "io.strimzi.kafka.quotas.StaticQuotaCallback"}, "", "only the quotas of kafka-configs apply",
		},
		"two-phase commits": {map[string]string{"transaction.two.phase.commit.enable": "true"}, "", "asks for a two-phase commit is rejected"},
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
		"a stop delay without a controlled shutdown": {
			map[string]string{"moldau.shutdown.delay.ms": "2000", "controlled.shutdown.enable": "false"}, "", "the broker stops at once",
		},
		"a stop delay of an hour":           {map[string]string{"moldau.shutdown.delay.ms": "3600000"}, "60000", ""},
		"a command that renews tickets":     {map[string]string{"listeners": "SASL_PLAINTEXT://:9092", "sasl.kerberos.kinit.cmd": "k"}, "", "with its keytab"},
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
		"one directory twice":          {map[string]string{"log.dirs": "/a,/b,/a/"}, "twice", ""},
		"inert settings stay unspoken": {map[string]string{"num.io.threads": "4"}, "", ""},
	} {
		t.Run(name, func(t *testing.T) {
			s, err := Parse(tc.settings, "", "")
			if tc.wantErr != "" {
				if err == nil || !strings.Contains(err.Error(), tc.wantErr) {
					t.Fatalf("error %v, want one about %q", err, tc.wantErr)
				}
				return
			}
			if err != nil {
				t.Fatal(err)
			}
			if got := fmt.Sprintln(s.Warnings); len(s.Warnings) > 0 && tc.warning == "" && got != "" || !strings.Contains(got, tc.warning) {
				t.Errorf("warnings %q, want one about %q", got, tc.warning)
			}
		})
	}
}

func TestDefaultDirectoryIsNotTemporary(t *testing.T) {
	s, err := Parse(nil, "", "")
	if err != nil {
		t.Fatal(err)
	}
	if s.Dir != "moldau-data" {
		t.Errorf("the default directory is %s", s.Dir)
	}
}
