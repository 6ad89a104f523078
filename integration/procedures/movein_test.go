package procedures

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/moldau-broker/moldau/integration"
	"github.com/moldau-broker/moldau/integration/cluster"
)

// playMoveIn lets two Moldau clusters mirror one Apache Kafka. The first is promoted as planned. The second has a login
// with nothing but Read, and is promoted after the source was killed.
func playMoveIn(p *player) {
	integration.KcatPath(p.t)
	p.replaceInSteps("/etc/moldau", p.dir)
	old := p.startApacheSource(*kafkaRelease)
	planned, spare := p.startMirrorCluster(old, "mirror"), p.startMirrorCluster(old, "consumer")
	p.set("NEW="+strings.Join(planned.Addrs(), ","), "WEST="+strings.Join(spare.Addrs(), ","))
	p.wantOutput(old.run("moldau migrate check -b $B || true"), old.pick(`(?s)STOPS \[zookeeper\].*`, "")+`guide/mirrors\.md`)

	topics := old.fill()
	open := old.newClient(kgo.TransactionalID("open"), kgo.TransactionTimeout(15*time.Minute))
	p.must(open.BeginTransaction())
	old.write(open, "orders", "open", 5)
	old.write(old.newClient(), "orders", "behind-open", 5)
	groups := []string{"java", "librdkafka", "franz-go"}
	for _, group := range groups {
		old.commitWithEpoch(group, 12)
	}
	p.t.Log(p.runStep("mirror start"))
	p.wantOutput(p.runStep("mirror start", "NEW="+strings.Join(spare.Addrs(), ",")), "lacks DescribeConfigs")
	old.awaitSameRecords(topics, planned, spare)
	p.wantOutput(old.kcat("orders", "read_uncommitted"), "(?s)aborted.*open")
	if out := old.kcat("orders", "read_committed"); strings.Contains(out, "aborted") || strings.Contains(out, "open") {
		p.t.Fatalf("the source shows an aborted or an open transaction:\n%s", out)
	}
	p.wantOutput(planned.run("moldau topics describe compacted -b $B"), "compact")
	planned.run("moldau mirror verify old -b $B") // The compacted topic has gaps, so a promotion asks for that first.
	out, _ := p.try(p.step("mirror promote"))
	p.wantOutput(out, "nothing was promoted.*transaction")
	p.must(open.EndTransaction(p.t.Context(), kgo.TryCommit))
	for _, group := range groups {
		planned.awaitCommitted(group, 12)
		spare.awaitCommitted(group, 12)
	}
	p.t.Log(p.awaitStep("mirror verify", `(?s).*the mirror matches the source.*`)[0])

	var words *wordStream
	if hasStreams := !strings.HasPrefix(*kafkaRelease, "2.1."); hasStreams { // exactly_once_v2 needs brokers of Kafka 2.5.
		words = old.newWordStream()
		stop := old.startCounting()
		words.feedUntil(old.shell, func() bool { return len(old.readCounts()) > 200 })
		stop()
		words.feed(old.shell, 20) // The application must count these after the move.
	}
	old.commitWithEpoch("java", 13) // The promotion must fetch the last offsets itself.
	p.t.Log(p.awaitStep("mirror promote", `(?s).*it now accepts writes.*`)[0])
	old.awaitSameRecords(topics, planned)
	planned.write(planned.newClient(), "orders", "promoted", 3)
	planned.wantGroupsGoOn(map[string]int{"java": 13, "librdkafka": 12, "franz-go": 12})
	planned.wantOutput(planned.run("kafka-transactions.sh --bootstrap-server $B find-hanging --broker-id 1 --max-transaction-timeout 0"), `^Topic[^\n]*\n$`)
	if words != nil {
		words.feed(planned.shell, 20)
		planned.wantCounts(true)
	}

	old.write(old.newClient(), "orders", "forgotten", 1)
	p.awaitStep("mirror status", "orders-0 was promoted, and the source has records")
	p.must(open.BeginTransaction())
	if words != nil {
		before := len(old.readCounts())
		old.startCounting()
		words.feedUntil(old.shell, func() bool { return len(old.readCounts()) > before+400 })
	}
	old.write(open, "orders", "lost", 5)
	spare.awaitOutput(func() (string, error) { return spare.kcat("orders", "read_uncommitted"), nil }, "lost")
	if words != nil {
		words.feed(old.shell, 30)
	}
	old.broker.Kill(p.t)
	lost := p.follow("failover.md: Emergency failover")
	lost.replaceInSteps("east", "old")
	p.t.Log(lost.runStep("promote"))
	spare.write(spare.newClient(), "orders", "promoted", 3)
	spare.awaitOutput(func() (string, error) { return spare.kcat("orders", "read_committed"), nil }, "promoted")
	if out := spare.kcat("orders", "read_committed"); strings.Contains(out, "lost") {
		p.t.Errorf("the open transaction was not aborted:\n%s", out)
	}
	if words != nil {
		spare.wantCounts(false)
	}
	planned.CheckNoFatalLogLines(p.t)
	spare.CheckNoFatalLogLines(p.t)
}

// startMirrorCluster starts three nodes that log in at the source as the user.
func (p *player) startMirrorCluster(old *apacheSource, user string) *player {
	site := newPlayer(p.t, p.all, "cluster.md: Configure the nodes")
	file := strings.NewReplacer("old-1:9093", old.secureAddr, `"mirror"`, `"`+user+`"`).Replace(p.step("security.protocol"))
	p.must(os.WriteFile(filepath.Join(site.dir, "old.properties"), []byte(file), 0o600))
	site.startThree(site.pageFile().with(strings.TrimSpace(strings.ReplaceAll(p.step("moldau.mirror.sources"), p.dir, site.dir)), quickRounds))
	return site
}

// apacheSource is one node of Apache Kafka. The test uses its plain listener, and the mirrors one with SASL_SSL and ACLs.
type apacheSource struct {
	*player

	broker     *integration.ApacheBroker
	secureAddr string
}

// pick returns its first argument if the source has ZooKeeper.
func (a *apacheSource) pick(withZooKeeper, withKRaft string) string {
	if strings.HasPrefix(a.broker.Release, "2.") {
		return withZooKeeper
	}
	return withKRaft
}

func (p *player) startApacheSource(release string) *apacheSource {
	integration.InstallApacheKafka(p.t, "") // For its tools.
	integration.InstallApacheKafka(p.t, release)
	a := &apacheSource{newPlayer(p.t, p.all, "cluster.md: Configure the nodes"), integration.NewApacheBroker(p.t), integration.FindFreeAddr(p.t)}
	a.broker.Release, a.broker.JVM = release, "-Xmx256m -XX:+UseSerialGC -XX:TieredStopAtLevel=1"
	certificate, key := cluster.NewSelfSignedPEM(p.t, []string{a.secureAddr})
	p.must(errors.Join(os.WriteFile(p.dir+"/old-ca.pem", certificate, 0o600), os.WriteFile(a.dir+"/node.pem", append(key, certificate...), 0o600)))
	a.run("openssl pkcs12 -export -in node.pem -out node.p12 -passout pass:secret") // Kafka reads PEM only from 2.7 on.
	authorizer := a.pick("kafka.security.auth.SimpleAclAuthorizer", "org.apache.kafka.metadata.authorizer.StandardAuthorizer")
	listeners := "PLAINTEXT://" + a.broker.Addr() + ",SASL_SSL://" + a.secureAddr
	a.broker.Settings = strings.Join([]string{
		"listeners=" + listeners + a.pick("", ",CONTROLLER://"+a.broker.ControllerAddr()), "advertised.listeners=" + listeners,
		"listener.security.protocol.map=PLAINTEXT:PLAINTEXT,SASL_SSL:SASL_SSL,CONTROLLER:PLAINTEXT",
		"ssl.keystore.type=PKCS12", "ssl.keystore.location=" + a.dir + "/node.p12", "ssl.keystore.password=secret", "sasl.enabled.mechanisms=PLAIN",
		`listener.name.sasl_ssl.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required user_mirror="PASSWORD" user_consumer="PASSWORD";`,
		"authorizer.class.name=" + authorizer, "super.users=User:ANONYMOUS",
		"auto.create.topics.enable=false", "log.cleaner.backoff.ms=500", "log.cleaner.dedupe.buffer.size=4194304",
	}, "\n")
	a.broker.Start(p.t)
	a.Cluster = &cluster.Cluster{Nodes: []*integration.MoldauBroker{{Address: a.broker.Addr()}}}
	a.Connect(p.t)
	for _, rights := range []*kadm.ACLBuilder{
		kadm.NewACLs().Allow("User:mirror").Topics("*").Operations(kadm.OpRead, kadm.OpDescribeConfigs),
		kadm.NewACLs().Allow("User:mirror").Groups("*").Operations(kadm.OpDescribe),
		kadm.NewACLs().Allow("User:consumer").Topics("*").Groups("*").Operations(kadm.OpRead),
	} {
		created, err := a.Admin.CreateACLs(p.t.Context(), rights.ResourcePatternType(kadm.ACLPatternLiteral))
		p.must(err)
		for _, c := range created {
			p.must(c.Err)
		}
	}
	return a
}

// write writes n records with keys and values that begin with the label.
func (s *shell) write(cl *kgo.Client, topic, label string, n int, change ...func(int, *kgo.Record)) {
	s.t.Helper()
	records := make([]*kgo.Record, n)
	for i := range records {
		records[i] = &kgo.Record{Topic: topic, Key: fmt.Append(nil, label, i), Value: fmt.Append(nil, label, strings.Repeat(".", 50+i))} // The dots compress.
		for _, c := range change {
			c(i, records[i])
		}
	}
	ctx, cancel := context.WithTimeout(s.t.Context(), cluster.HealIn)
	defer cancel()
	s.must(cl.ProduceSync(ctx, records...).FirstErr())
}

func (a *apacheSource) create(topic string, partitions int32, settings ...string) string {
	configs := map[string]*string{}
	for _, s := range settings {
		name, value, _ := strings.Cut(s, "=")
		configs[name] = &value
	}
	_, err := a.Admin.CreateTopic(a.t.Context(), partitions, 1, configs, topic)
	a.must(err)
	return topic
}

// fill writes each kind of batch that the release has, and returns the topics.
func (a *apacheSource) fill() []string {
	topics := []string{
		a.create("orders", 1), a.create("codecs", 3), a.create("stamped", 1, "message.timestamp.type=LogAppendTime"), a.create("shortened", 1), a.create("empty", 1),
		a.create("compacted", 1, "cleanup.policy=compact", "segment.ms=60000", "min.cleanable.dirty.ratio=0"),
	}
	codecs := []kgo.CompressionCodec{kgo.NoCompression(), kgo.GzipCompression(), kgo.SnappyCompression(), kgo.Lz4Compression(), kgo.ZstdCompression()}
	for _, codec := range codecs {
		cl := a.newClient(kgo.ProducerBatchCompression(codec))
		a.write(cl, "codecs", "packed", 30, func(i int, r *kgo.Record) {
			if r.Headers = []kgo.RecordHeader{{Key: "n", Value: r.Key}, {Key: "null"}}; i%7 == 0 {
				r.Key, r.Value = nil, nil
			}
		})
		a.write(cl, "stamped", "stamped", 5)
		a.write(cl, "shortened", "early", 10)
	}
	deleted, err := a.Admin.DeleteRecords(a.t.Context(), kadm.Offsets{"shortened": {0: {Topic: "shortened", At: 13}}}) // In the middle of a batch.
	a.must(errors.Join(err, deleted.Error()))

	hourAgo := func(_ int, r *kgo.Record) { r.Timestamp = time.Now().Add(-time.Hour) }
	one, other := a.newClient(kgo.TransactionalID("one"), kgo.ProducerBatchCompression(codecs[3])), a.newClient(kgo.TransactionalID("other"), kgo.ProducerBatchCompression(codecs[4]))
	for round := range 3 {
		a.must(errors.Join(one.BeginTransaction(), other.BeginTransaction()))
		for range 2 {
			a.write(one, "orders", "committed", 10)
			a.write(other, "orders", "aborted", 10)
		}
		a.write(one, "compacted", "key", 20-5*round, hourAgo)
		a.write(other, "compacted", "key", 20, hourAgo)
		a.must(errors.Join(other.EndTransaction(a.t.Context(), kgo.TryAbort), one.EndTransaction(a.t.Context(), kgo.TryCommit)))
	}
	plain := a.newClient()
	a.write(plain, "compacted", "key", 3, hourAgo, func(_ int, r *kgo.Record) { r.Value = nil })
	a.write(plain, "compacted", "rolls", 1, func(_ int, r *kgo.Record) { r.Timestamp = time.Now().Add(10 * time.Minute) })
	cluster.Retry(a.t, "the compaction at the source", func(context.Context) error {
		if out := a.kcat("compacted", "read_uncommitted"); strings.Count(out, "\n") != 21 {
			return errors.New(out)
		}
		return nil
	})
	if a.pick("old formats", "") != "" {
		topics = append(topics, a.fillOldFormats(codecs[:4]))
	}
	return topics
}

// fillOldFormats makes a log with the formats 0, 1 and 2, and then 1 again, so that the log ends with an old batch.
func (a *apacheSource) fillOldFormats(codecs []kgo.CompressionCodec) string {
	topic, size := a.create("formats", 1), 0
	for _, format := range []struct {
		release string
		magic   byte
	}{{"0.9.0", 0}, {"0.10.2", 1}, {"2.1", 2}, {"0.10.2", 1}} {
		_, err := a.Admin.AlterTopicConfigsState(a.t.Context(), []kadm.AlterConfig{{Name: "message.format.version", Value: &format.release}}, topic)
		a.must(err)
		for _, codec := range codecs {
			cl := a.newClient(kgo.ProducerBatchCompression(codec), kgo.DisableIdempotentWrite())
			cluster.Retry(a.t, "a batch for Kafka "+format.release, func(context.Context) error {
				a.write(cl, topic, "old", 5)
				const magicAt = 16
				segment := integration.ReadFile(a.t, filepath.Join(a.broker.Dir(), topic+"-0", "00000000000000000000.log"))
				magic := segment[size+magicAt]
				if size = len(segment); magic != format.magic {
					return fmt.Errorf("it has the format %d", magic)
				}
				return nil
			})
		}
	}
	return topic
}

// kcat returns all that kcat prints about the records of a topic, by partition.
func (s *shell) kcat(topic, isolation string) string {
	s.t.Helper()
	return s.run(fmt.Sprintf(`timeout 60 kcat -b $B -C -t %s -e -q -Z -X check.crcs=true -X fetch.wait.max.ms=10 -X isolation.level=%s -f '%%p %%o %%T %%k %%s %%h\n' | sort -s -n -k1,1`, topic, isolation))
}

func (a *apacheSource) awaitSameRecords(topics []string, mirrors ...*player) {
	a.t.Helper()
	for _, topic := range topics {
		for _, isolation := range []string{"read_uncommitted", "read_committed"} {
			// Format 0 has no timestamps. librdkafka shows 0 for that, and Java's consumer -1, which the later formats store.
			want := regexp.MustCompile(`(?m)^(\d+ \d+) 0 `).ReplaceAllString(a.kcat(topic, isolation), "$1 -1 ")
			for _, m := range mirrors {
				cluster.Retry(a.t, "the records of "+topic+" with "+isolation, func(context.Context) error {
					if diff := cmp.Diff(want, m.kcat(topic, isolation)); diff != "" {
						return fmt.Errorf("%s\n%s", diff, m.run("moldau mirror status -b $B || true"))
					}
					return nil
				})
			}
			a.t.Logf("kcat prints the same %d records of %s with %s", strings.Count(want, "\n"), topic, isolation)
		}
	}
}

// wantGroupsGoOn lets three clients read the topic orders from the offsets of their groups to its end.
func (s *shell) wantGroupsGoOn(offsets map[string]int) {
	all := strings.Fields(s.run(`kcat -b $B -C -t orders -e -q -X isolation.level=read_uncommitted -f '%o\n'`))
	for group, offset := range offsets {
		var got []string
		want := all[slices.Index(all, strconv.Itoa(offset)):]
		switch group {
		case "java":
			out := s.run(fmt.Sprint("kafka-console-consumer.sh --bootstrap-server $B --topic orders --group java --timeout-ms 60000 ",
				"--formatter-property print.offset=true --formatter-property print.value=false 2>/dev/null --max-messages ", len(want)))
			got = strings.Fields(strings.ReplaceAll(out, "Offset:", ""))
		case "librdkafka":
			got = strings.Fields(s.run(`timeout 60 kcat -b $B -G librdkafka -e -q -X isolation.level=read_uncommitted -f '%o\n' orders`))
		default:
			ctx, cancel := context.WithTimeout(s.t.Context(), cluster.HealIn)
			for cl := s.newClient(kgo.ConsumerGroup(group), kgo.ConsumeTopics("orders")); len(got) < len(want) && ctx.Err() == nil; {
				cl.PollFetches(ctx).EachRecord(func(r *kgo.Record) { got = append(got, fmt.Sprint(r.Offset)) })
			}
			cancel()
		}
		if !slices.Equal(got, want) {
			s.t.Errorf("the group %s has read the offsets %v, want %v", group, got, want)
		}
	}
}
