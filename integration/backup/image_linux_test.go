package backup

import (
	"context"
	"crypto/rand"
	"crypto/rsa"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"flag"
	"fmt"
	"net"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/moldau-broker/moldau/integration"
)

var image = flag.String("image", "", "test this image, and its variant with -scratch, in containers")

// newImagePlayer returns a player whose command moldau runs in a new container of the image. The container sees the test's
// directories and network. kill removes all such containers.
func newImagePlayer(t *testing.T, image, url string, nodes int) (p *player, kill func()) {
	p = newPlayer(t, url, nodes)
	bin, label := t.TempDir(), "moldau-test="+rand.Text()
	must(t, os.WriteFile(filepath.Join(bin, "moldau"), fmt.Appendf(nil, `#!/bin/sh
exec docker run --rm --label %s --network host --no-healthcheck --user %d -v '%[3]s:%[3]s' -w "$PWD" \
	-e AWS_ACCESS_KEY_ID -e AWS_SECRET_ACCESS_KEY -e AWS_CA_BUNDLE -e MOLDAU_REMOTE_URL %s moldau "$@"
`, label, os.Getuid(), filepath.Dir(bin), image), 0o700))
	p.env[0] = "PATH=" + bin + ":" + os.Getenv("PATH")
	p.env = append(p.env, "AWS_CA_BUNDLE=", "MOLDAU_REMOTE_URL="+url) // Not those of the machine.
	kill = func() {
		if out, err := exec.Command("sh", "-c", "docker ps -q --filter label="+label+" | xargs -r docker kill").CombinedOutput(); err != nil {
			t.Errorf("%v: %s", err, out)
		}
	}
	t.Cleanup(kill)
	return p, kill
}

func skipWithoutImage(t *testing.T) {
	if *image == "" {
		t.Skip("it needs an image; run make check WHAT=backup/image")
	}
}

// newCertificate returns a certificate for 127.0.0.1 and its key, as PEM. The key has signed it in the name of the issuer.
func newCertificate(t *testing.T, issuer pkix.Name) (cert, key []byte) {
	private, err := rsa.GenerateKey(rand.Reader, 2048)
	must(t, err)
	own := &x509.Certificate{
		Subject: pkix.Name{CommonName: "store"}, IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}, NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(time.Hour),
	}
	der, err := x509.CreateCertificate(rand.Reader, own, &x509.Certificate{Subject: issuer}, private.Public(), private)
	must(t, err)
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}), pem.EncodeToMemory(&pem.Block{Type: "RSA PRIVATE KEY", Bytes: x509.MarshalPKCS1PrivateKey(private)})
}

// The server claims that Amazon has signed its certificate. Only a client that knows Amazon's root can say that the signature is wrong.
func TestImagesKnowThePublicAuthorities(t *testing.T) {
	skipWithoutImage(t)
	pair, err := tls.X509KeyPair(newCertificate(t, pkix.Name{Country: []string{"US"}, Organization: []string{"Amazon"}, CommonName: "Amazon Root CA 1"}))
	must(t, err)
	server := httptest.NewUnstartedServer(nil)
	server.TLS = &tls.Config{Certificates: []tls.Certificate{pair}}
	server.StartTLS()
	defer server.Close()
	for _, name := range []string{*image, *image + "-scratch"} {
		p, _ := newImagePlayer(t, name, "", 1)
		for _, command := range []string{"remote check s3://b?endpoint=" + server.URL, "schemas list --registry " + server.URL} {
			p.run(0, "! moldau "+command, `candidate authority certificate "Amazon Root CA 1"`)
		}
	}
}

// TestImageRestoresFiveNodesOnThree plays the guide in containers, with an encrypted store behind HTTPS and a tiered topic.
func TestImageRestoresFiveNodesOnThree(t *testing.T) {
	skipWithoutImage(t)
	secrets := t.TempDir()
	certFile, tlsKeyFile, keyFile := filepath.Join(secrets, "store.crt"), filepath.Join(secrets, "store.key"), filepath.Join(secrets, "backup.key")
	cert, tlsKey := newCertificate(t, pkix.Name{CommonName: "store"})
	must(t, os.WriteFile(certFile, cert, 0o600))
	must(t, os.WriteFile(tlsKeyFile, tlsKey, 0o600))
	plainURL := strings.Replace(startSeaweedFS(t, "-s3.cert.file="+certFile, "-s3.key.file="+tlsKeyFile), "http:", "https:", 1)
	url := plainURL + "&key-file=" + keyFile

	old, kill := newImagePlayer(t, *image, url, 5)
	old.env = append(old.env, "AWS_CA_BUNDLE="+certFile)
	old.run(0, strings.NewReplacer(exampleURL, plainURL, "backup.key", keyFile).Replace(blockOf(t, "bucket.md", "new-key")), "(?s)Objects are encrypted.*The store works")
	const tiering = "log.retention.check.interval.ms=1000\nlog.initial.task.delay.ms=0\n"
	old.writeSettings(old.find("moldau.backup.enable")+tiering, time.Second)
	old.startCluster()
	const records = 3000
	old.run(0, fmt.Sprintf("moldau tool kafka-topics --bootstrap-server %s --create --topic history --partitions 5 "+
		"--config remote.storage.enable=true --config local.retention.ms=1000", old.addrs[0]), "Created")
	old.run(0, fmt.Sprintf("moldau topics create orders -p %d -b %s", partitions, old.addrs[0]), "")
	history, orders := produceRecords(t, old.addrs, "history", 5, records), produceRecords(t, old.addrs, "orders", partitions, 30)
	old.waitFor("moldau tool kafka-get-offsets --topic history --time earliest-local --bootstrap-server "+old.addrs[0], fmt.Sprintf(`(history:\d:%d\n){5}`, records/5))
	tiered := time.Now()
	integration.WaitUntil(t, patience, "a restore point has the tiered records only in the store", func() bool {
		at := old.run(0, fmt.Sprintf("moldau remote verify '%s' || true", url), `It contains the cluster as of (\S+) |$`)[1]
		point, _ := time.Parse(time.RFC3339, at)
		produceRecords(t, old.addrs, "ticks", 1, 1) // An idle cluster takes no restore point.
		return point.After(tiered)
	})
	old.waitFor(old.find("moldau remote check"), `The store works.*backup: the newest consistent backup is`)
	kill()

	p, kill := newImagePlayer(t, *image, url, 3)
	p.env = append(p.env, "AWS_CA_BUNDLE="+certFile)
	p.run(0, fmt.Sprintf("! moldau remote verify '%s'", plainURL), "it needs the key")
	p.writeSettings(p.find("moldau.backup.enable")+tiering, time.Second)
	const brokers = " --brokers 1,2,3" // The guide names the flag in its text.
	p.replace = append(p.replace, "RESTORE_POINT", p.run(0, strings.TrimSpace(p.find("moldau restore server.properties\n"))+brokers, `--restore-point (\d\S+) `)[1])
	for node := range p.dirs {
		p.run(node, strings.TrimSpace(p.find("--restore-point RESTORE_POINT"))+brokers, "has been restored")
	}
	p.startCluster()
	expectRecords(t, p.addrs, "history", history)
	expectRecords(t, p.addrs, "orders", orders)
	p.waitFor("moldau cluster status -b "+p.addrs[0], "backup: the newest consistent backup is")
	p.waitFor(p.find("remote verify"), `restore point 0001-.*The restore point can be restored`)

	kill()
	newURL := "file://" + t.TempDir()
	p.run(0, fmt.Sprintf("OLD_URL='%s' NEW_URL=%s\n%s", url, newURL, blockOf(t, "bucket.md", "remote copy")), "The copy is complete")
	p.run(0, "moldau remote verify "+newURL, "The restore point can be restored")
}

// produceRecords writes records with random values to the partitions in turn, and returns them as partition:offset:value.
func produceRecords(t *testing.T, addrs []string, topic string, partitions, n int) (written []string) {
	cl := newClient(t, addrs, kgo.AllowAutoTopicCreation())
	defer cl.Close()
	var records []*kgo.Record
	for i := range n {
		records = append(records, &kgo.Record{Topic: topic, Partition: int32(i % partitions), Value: []byte(strings.Repeat(rand.Text(), 40))})
	}
	must(t, cl.ProduceSync(t.Context(), records...).FirstErr())
	for _, r := range records {
		written = append(written, fmt.Sprintf("%d:%d:%s", r.Partition, r.Offset, r.Value))
	}
	return written
}

func expectRecords(t *testing.T, addrs []string, topic string, want []string) {
	cl := newClient(t, addrs, kgo.ConsumeTopics(topic), kgo.FetchMaxWait(200*time.Millisecond))
	defer cl.Close()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	var got []string
	for len(got) < len(want) && ctx.Err() == nil {
		cl.PollFetches(ctx).EachRecord(func(r *kgo.Record) { got = append(got, fmt.Sprintf("%d:%d:%s", r.Partition, r.Offset, r.Value)) })
	}
	if slices.Sort(got); !slices.Equal(got, slices.Sorted(slices.Values(want))) {
		t.Errorf("%s has %d records, which differ from the %d that were written", topic, len(got), len(want))
	}
}

// waitFor repeats commands until they succeed, and their output matches a pattern.
func (p *player) waitFor(script, pattern string) {
	p.t.Helper()
	passes := regexp.MustCompile("(?s)" + pattern + ".*passed\n$")
	integration.WaitUntil(p.t, patience, script+" prints "+pattern, func() bool {
		return passes.MatchString(p.run(0, "("+script+"\n) && echo passed || true", "(?s).*")[0])
	})
}

// find returns the first block of the guide that has a text.
func (p *player) find(has string) string {
	return strings.NewReplacer(p.replace...).Replace(p.blocks[indexOfBlock(p.t, p.blocks, has)])
}

func blockOf(t *testing.T, page, has string) string {
	blocks := blocksOf(t, page)
	return blocks[indexOfBlock(t, blocks, has)]
}
