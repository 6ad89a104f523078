package environment

import (
	"os"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/moldau-broker/moldau/protocol/config"
)

func TestFileOfBitnamisChart(t *testing.T) {
	ownFile, err := os.ReadFile("../../../../deploy/image/rootfs/opt/kafka/config/server.properties")
	if err != nil {
		t.Fatal(err)
	}
	const (
		file = "node.id=7\nlisteners=CLIENT://:9092,INTERNAL://:9094\nlistener.security.protocol.map=CLIENT:SASL_PLAINTEXT,INTERNAL:SASL_PLAINTEXT\n" +
			"listener.name.internal.plain.sasl.jaas.config=of the file\nsasl.mechanism.controller.protocol=PLAIN\nsasl.mechanism.inter.broker.protocol="
		users = "KAFKA_KRAFT_BOOTSTRAP_SCRAM_USERS=true KAFKA_CLIENT_USERS=user1 KAFKA_CLIENT_PASSWORDS=a " +
			"KAFKA_INTER_BROKER_USER=broker KAFKA_INTER_BROKER_PASSWORD=b KAFKA_CONTROLLER_USER=controller KAFKA_CONTROLLER_PASSWORD=c"
	)
	for name, tc := range map[string]struct {
		file, variables string
		want            map[string]string
	}{
		"the file counts alone":          {file, "KAFKA_CFG_NODE_ID=3", map[string]string{"node.id": "7"}},
		"the image's own file does not":  {string(ownFile), "KAFKA_CFG_NODE_ID=3", map[string]string{"node.id": "3"}},
		"nor one that a start has left":  {WrittenMark + file, "KAFKA_CFG_NODE_ID=3", map[string]string{"node.id": "3"}},
		"nodes that log in with PLAIN":   {file + "PLAIN", users, map[string]string{config.FirstUsers: "user1:a", "listener.name.internal.plain.sasl.jaas.config": "of the file"}},
		"brokers that log in with SCRAM": {file + "SCRAM-SHA-256", users, map[string]string{config.FirstUsers: "user1:a,broker:b"}},
	} {
		files := fstest.MapFS{chartFile[1:]: {Data: []byte(tc.file)}}
		src := ConfigSources{Environ: strings.Fields(tc.variables), ReadFile: func(path string) ([]byte, error) { return files.ReadFile(path[1:]) }}
		if err := src.readMountedFile(); err != nil {
			t.Fatal(err)
		}
		start, err := BuildStartupConfig(src)
		for setting, want := range tc.want {
			if got := start.Settings[setting]; got != want || err != nil {
				t.Errorf("%s: %s is %q (%v), want %q", name, setting, got, err, want)
			}
		}
	}
}

func TestDataDirOnVolumesOfOtherImages(t *testing.T) {
	anonymous := "1 2 8:1 /var/lib/docker/volumes/" + strings.Repeat("0a", 32) + "/_data /var/lib/kafka/data rw\n"
	named := func(target string) string { return "1 2 8:1 /var/lib/docker/volumes/mine/_data " + target + " rw\n" }
	for name, tc := range map[string]struct{ mountinfo, hostname, dir, warning string }{
		"wurstmeister":            {anonymous + named("/kafka"), "k1", "/kafka/kafka-logs-k1", ""},
		"its directory alone":     {anonymous + named("/kafka/kafka-logs-k1"), "k1", "/kafka/kafka-logs-k1", ""},
		"without a host name":     {anonymous + named("/kafka"), "0123456789ab", "/kafka/kafka-logs-0123456789ab", "set a host name"},
		"/kafka for other files":  {named(imageVolume) + named("/kafka"), "k1", imageVolume, ""},
		"above the image's own":   {anonymous + named("/var/lib/kafka"), "k1", imageVolume, "gets no data"},
		"only the image's volume": {anonymous, "k1", imageVolume, ""},
	} {
		dir, warnings := chooseDataDir(parseMountPoints(tc.mountinfo), tc.hostname)
		if said := strings.Join(warnings, ""); dir != tc.dir || !strings.Contains(said, tc.warning) || tc.warning == "" && said != "" {
			t.Errorf("%s: got %s and %q, want %s and %q", name, dir, said, tc.dir, tc.warning)
		}
	}
}
