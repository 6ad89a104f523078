package securitytest

import (
	"bytes"
	"context"
	"crypto/subtle"
	"crypto/tls"
	"encoding/base64"
	"net"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl"

	"github.com/moldau-broker/moldau/broker"
	"github.com/moldau-broker/moldau/broker/internal/security"
	"github.com/moldau-broker/moldau/protocol/scram"
)

const benchRecordBytes = 1 << 10

// forEachProtocol runs a benchmark on a broker with real sockets and files, once for each protocol.
func forEachProtocol(b *testing.B, protocols []security.Protocol, run func(b *testing.B, bed *testbed, address string, config *tls.Config)) {
	for _, protocol := range protocols {
		b.Run(string(protocol), func(b *testing.B) {
			bed := newTestbed(b)
			bed.dial = new(net.Dialer).DialContext
			s := settings{"listeners": string(protocol) + "://127.0.0.1:0", "moldau.tls": strconv.FormatBool(protocol.UsesTLS())}
			if protocol.UsesSASL() {
				s["moldau.users"] = formatUsers("alice")
			}
			n := bed.start(broker.Config{Dir: b.TempDir(), Settings: s, Topics: []broker.Topic{{Name: topic}}})
			var config *tls.Config
			if protocol.UsesTLS() {
				config = tlsTrusting(n.CACertificate())
			}
			run(b, bed, n.Addr().String(), config)
		})
	}
}

func produceRecords(b *testing.B, client *kgo.Client, count int) {
	value, records := make([]byte, benchRecordBytes), make([]*kgo.Record, count)
	for i := range records {
		records[i] = kgo.SliceRecord(value)
	}
	stopOnError(b, client.ProduceSync(b.Context(), records...).FirstErr())
}

func BenchmarkProduce(b *testing.B) {
	forEachProtocol(b, []security.Protocol{"PLAINTEXT", "SSL"}, func(b *testing.B, bed *testbed, address string, config *tls.Config) {
		const records = 8 << 10
		client := bed.newClient(address, config, kgo.ProducerLinger(0))
		defer client.Close()
		produceRecords(b, client, 1)
		b.SetBytes(records * benchRecordBytes)
		for b.Loop() {
			produceRecords(b, client, records)
		}
	})
}

// In each iteration, a new client reads the whole topic.
func BenchmarkConsume(b *testing.B) {
	forEachProtocol(b, []security.Protocol{"PLAINTEXT", "SSL"}, func(b *testing.B, bed *testbed, address string, config *tls.Config) {
		const records = 128 << 10
		producer := bed.newClient(address, config)
		defer producer.Close()
		produceRecords(b, producer, records)
		b.SetBytes(records * benchRecordBytes)
		for b.Loop() {
			consumer := bed.newClient(address, config, kgo.ConsumeTopics(topic))
			for count := 0; count < records; {
				fetches := consumer.PollFetches(b.Context())
				stopOnError(b, fetches.Err())
				count += fetches.NumRecords()
			}
			consumer.Close()
		}
	})
}

// BenchmarkLatencyDuringLogins reports the slowest request of one client while 1,000 others log in.
// The clients share the CPU with the broker, so the result is an upper bound.
func BenchmarkLatencyDuringLogins(b *testing.B) {
	forEachProtocol(b, []security.Protocol{"SASL_PLAINTEXT", "SASL_SSL"}, func(b *testing.B, bed *testbed, address string, config *tls.Config) {
		login, dial := new(cachedSCRAM), bed.dialer(config)
		other := bed.connect(address, config).mustLogIn(login)
		connectAndLogIn := func() error {
			socket, err := dial(b.Context(), "tcp", address)
			if err != nil {
				return err
			}
			defer socket.Close()
			return (&conn{Conn: socket, t: b}).logIn(login)
		}
		var worst time.Duration
		for b.Loop() {
			const logins = 1000
			results := make(chan error, logins)
			began := time.Now()
			for range logins {
				go func() { results <- connectAndLogIn() }()
			}
			for done := false; !done; done = len(results) == logins {
				other.send(metadataRequest(topic))
				worst, began = max(worst, time.Since(began)), time.Now()
			}
			for range logins {
				stopOnError(b, <-results)
			}
		}
		b.ReportMetric(worst.Seconds()*1000, "worst-ms")
	})
}

// cachedSCRAM logs in as alice, and salts the password only once. Otherwise a benchmark would
// measure the clients. After the first login, any goroutine may use it.
type cachedSCRAM struct{ saltedPassword []byte }

const scramClientFirst = "n=alice,r=nonce"

func (*cachedSCRAM) Name() string { return scram.SHA512.String() }

func (c *cachedSCRAM) Authenticate(context.Context, string) (sasl.Session, []byte, error) {
	return c, []byte("n,," + scramClientFirst), nil
}

func (c *cachedSCRAM) Challenge(message []byte) (done bool, reply []byte, err error) {
	const m = scram.SHA512
	if bytes.HasPrefix(message, []byte("v=")) {
		return true, nil, nil
	}
	fields := strings.Split(string(message), ",") // The nonce, the salt and the iterations.
	if c.saltedPassword == nil {
		salt, err := base64.StdEncoding.DecodeString(strings.TrimPrefix(fields[1], "s="))
		if err != nil {
			return false, nil, err
		}
		if c.saltedPassword, err = m.SaltPassword(passwordOf("alice"), salt, scram.MinIterations); err != nil {
			return false, nil, err
		}
	}
	final, key := "c=biws,"+fields[0], m.HMAC(c.saltedPassword, "Client Key")
	proof := m.HMAC(m.Hash(key), scramClientFirst+","+string(message)+","+final)
	subtle.XORBytes(proof, proof, key)
	return false, []byte(final + ",p=" + base64.StdEncoding.EncodeToString(proof)), nil
}
