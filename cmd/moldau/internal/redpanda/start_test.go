package redpanda

import (
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strings"
	"testing"

	"github.com/moldau-broker/moldau/broker"
	"github.com/moldau-broker/moldau/protocol/config"
)

func TestParseStart(t *testing.T) {
	for name, tc := range map[string]struct {
		args     []string
		env      map[string]string
		files    map[string]string // In /etc/redpanda.
		want     []string          // Settings.
		warnings []string          // The beginning of each.
		err      string
	}{
		"tuning is silent": {
			args: []string{"--overprovisioned", "--smp 1", "--memory=1G", "--check=false", "--mode", "dev-container", "--"},
			want: []string{"node.id=0", "listeners=PLAINTEXT://:9092", "advertised.listeners=", "log.dirs=/var/lib/redpanda/data", "moldau.registry.listener=:8081"},
		},
		"a flag and its value in one argument": {
			args: []string{"--kafka-addr internal://0.0.0.0:9092,external://0.0.0.0:19092", "--advertise-kafka-addr internal://a:9092,external://localhost:19092"},
			want: []string{"listeners=INTERNAL://:9092,EXTERNAL://:19092", "advertised.listeners=INTERNAL://a:9092,EXTERNAL://localhost:19092"},
		},
		"one listener with one name":   {args: []string{"--advertise-kafka-addr", "OUT://a"}, want: []string{"advertised.listeners=PLAINTEXT://a:9092"}},
		"a variable in place of flags": {env: map[string]string{"REDPANDA_ADVERTISE_KAFKA_ADDRESS": "a:1"}, want: []string{"advertised.listeners=PLAINTEXT://a:1"}},
		"a seed has its place as id, in any order": {
			args: []string{"--seeds c:33145,b:33145,a", "--rpc-addr 0.0.0.0:33145", "--advertise-rpc-addr a:33145"},
			want: []string{
				"node.id=0", "controller.quorum.bootstrap.servers=a:33145,b:33145,c:33145",
				"advertised.listeners=REPLICATION://a:33146,CONTROLLER://a:33145",
			},
		},
		"a node without seeds founds a cluster": {args: []string{"--rpc-addr a-7:1"}, want: []string{"node.id=0", "controller.quorum.bootstrap.servers=a-7:1"}},
		"a node that joins has its number":      {args: []string{"-s a-0", "--advertise-rpc-addr a-12.net"}, want: []string{"node.id=12"}},
		"or its flag":                           {args: []string{"-s a-0", "--advertise-rpc-addr a-12 --node-id 4"}, want: []string{"node.id=4"}},
		"an IP address has no number":           {args: []string{"-s a-0", "--advertise-rpc-addr 10.0.0.2"}, err: "--node-id"},
		"seeds need an address":                 {args: []string{"-s a-0"}, err: "--advertise-rpc-addr"},
		"properties": {
			args:     []string{"--set redpanda.auto_create_topics_enabled=false", "--set=redpanda.enable_sasl=false", "--set redpanda.iceberg_enabled=true"},
			want:     []string{"auto.create.topics.enable=false"},
			warnings: []string{"redpanda.iceberg_enabled has no effect"},
		},
		"what is missing is named": {args: []string{"--pandaproxy-addr 0.0.0.0:8082 --new 1 2"}, warnings: []string{"2 has", "--new has", "--pandaproxy-addr has"}},
		"logins are not dropped":   {args: []string{"--set redpanda.enable_sasl=true"}, err: "does not start"},
		"nor those of a listener":  {args: []string{"--kafka-addr in://a:1|sasl"}, err: "asks for sasl"},
		"a file may have logins":   {files: map[string]string{".bootstrap.yaml": "enable_sasl: true"}, err: "does not start"},
		"also for one listener":    {files: map[string]string{"redpanda.yaml": "redpanda: {kafka_api: {address: a, port: 1, authentication_method: sasl}}"}, err: "asks for sasl"},
		"a named file must exist":  {args: []string{"--config /a.yaml"}, err: "cannot read /a.yaml"},
		"flags override files": {
			args: []string{"--advertise-kafka-addr in://b:2 --set redpanda.rack=flag"},
			files: map[string]string{
				".bootstrap.yaml": "{rack: file, default_topic_partitions: 3}",
				"redpanda.yaml": `redpanda: {node_id: 5, kafka_api_tls: [], kafka_api: [{name: in, address: 0.0.0.0, port: 1}], advertised_kafka_api: {address: a, port: 1}, ` +
					`seed_servers: [{host: {address: s, port: 3}}], advertised_rpc_api: {address: s, port: 3}}`,
			},
			want: []string{"broker.rack=flag", "num.partitions=3", "node.id=5", "advertised.listeners=IN://b:2,REPLICATION://s:4,CONTROLLER://s:3"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			n, err := ParseStart(tc.args, func(name string) string { return tc.env[name] }, func(file string) ([]byte, error) {
				if text, ok := tc.files[path.Base(file)]; ok {
					return []byte(text), nil
				}
				return nil, fs.ErrNotExist
			})
			if err != nil || tc.err != "" {
				if tc.err == "" || !strings.Contains(fmt.Sprint(err), tc.err) {
					t.Fatalf("the error is %v, want %q", err, tc.err)
				}
				return
			}
			for _, pair := range tc.want {
				if name, want, _ := strings.Cut(pair, "="); n.Settings[name] != want {
					t.Errorf("%s is %q, want %q", name, n.Settings[name], want)
				}
			}
			if !slices.EqualFunc(n.Warnings, tc.warnings, strings.HasPrefix) {
				t.Errorf("the warnings are %q, want %q", n.Warnings, tc.warnings)
			}
			delete(n.Settings, config.RegistryListener) // It needs the plug-in.
			if _, err := broker.New(broker.Config{Settings: n.Settings}); err != nil {
				t.Error(err)
			}
		})
	}
}

func TestPropertiesNameSettings(t *testing.T) {
	for property, setting := range properties {
		if _, known := config.LookupBrokerSetting(setting); !known && setting != "" {
			t.Errorf("%s stands for %s, which is no setting", property, setting)
		}
	}
}
